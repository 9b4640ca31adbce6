//! Runs the shell commands in docs/operations/audit.md.

use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::tenure_binary;

use crate::{run, run_with_input};

const PAGE: &str = include_str!("../../../../docs/operations/audit.md");
/// The server address that the page uses.
const ADDRESS: &str = "127.0.0.1:8200";

#[test]
#[ignore = "system: other programs"]
fn audit_guide_works() {
    run(async |scenario| {
        let blocks = PAGE.split("```sh\n").skip(1);
        let blocks: Vec<_> = blocks.filter_map(|rest| rest.split("```").next()).collect();
        ensure!(blocks.len() >= 5, "the page has no commands");
        let script =
            tenure_tests::redirect(&blocks.concat(), &[(ADDRESS, &free_address().to_string())])?;
        let binary = tenure_binary()?;
        let dir = binary.parent().ok_or("the binary has no parent directory")?;
        let path = format!("{}:{}", dir.display(), std::env::var("PATH")?);
        let mut command = tenure_tests::command("timeout");
        command
            .args(["100", "bash", "-e", "-u", "-x"])
            .env("HOME", scenario.dir())
            .env("PATH", path);
        let output = run_with_input(&mut command, &script)?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let steps = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}\n{stdout}\n{steps}", output.status);
        Ok(())
    });
}
