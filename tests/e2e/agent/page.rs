//! Runs each shell block of docs/agent/quick-start.md against a test server and database.

use std::path::Path;
use std::process::Command;

use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario, ports};

use super::wait_for_new_content;
use crate::{TestResult, report_skipped, run};

const PAGE: &str = include_str!("../../../docs/agent/quick-start.md");
/// Long-running commands, which a reader would start in their own terminals.
const BACKGROUND_COMMANDS: [&str; 2] = ["tenure server ", "tenure agent "];

/// Returns a shell command that runs in `directory`, with `tenure` on its `PATH`.
fn shell(directory: &Path, script: &str) -> TestResult<Command> {
    let program = tenure_binary()?;
    let programs = program.parent().ok_or("the binary has no parent directory")?;
    let mut command = tenure_tests::command("bash");
    command.args(["-euc", script]).current_dir(directory);
    let path = format!("{}:/usr/bin:/bin", programs.display());
    command.env("PATH", path).env("HOME", directory);
    Ok(command)
}

fn can_log_in(postgres: &Postgres, file: &str) -> TestResult<bool> {
    let value = |name: &str| {
        let mut lines = file.lines();
        let found = lines.find_map(|line| line.strip_prefix(name));
        found.ok_or_else(|| format!("no {name} in {file}"))
    };
    Ok(postgres.can_log_in(value("PGUSER=")?, value("PGPASSWORD=")?))
}

async fn run_guide(scenario: &Scenario, postgres: &Postgres) -> TestResult {
    let directory = scenario.dir();
    let server = ports::free_address();
    let database = postgres.address;
    let page = tenure_tests::redirect(
        PAGE,
        &[
            ("127.0.0.1:8200", &server.to_string()),
            ("127.0.0.1:5432", &database.to_string()),
            ("server -dev", &format!("server -dev -dev-listen-address={server}")),
            ("-h 127.0.0.1 -p 5432", &format!("-h {} -p {}", database.ip(), database.port())),
        ],
    )?;
    let file = directory.join("database.env");
    let (mut processes, mut old_credentials) = (Vec::new(), String::new());
    let blocks: Vec<_> = page.split("```sh\n").skip(1).collect();
    ensure!(blocks.len() > 7, "the page has no blocks");
    for block in blocks {
        let script = block.split("```").next().unwrap_or_default();
        if BACKGROUND_COMMANDS.iter().any(|start| script.starts_with(start)) {
            let name = format!("terminal-{}", processes.len());
            let command = shell(directory, &format!("exec {script}"))?;
            processes.push(Process::spawn(command, &scenario.logs(), &name)?);
            match processes.len() {
                1 => wait_until("the server has a root token", WAIT_TIMEOUT, async || {
                    std::fs::metadata(directory.join(".tenure-token"))
                })
                .await
                .map(drop)?,
                _ => old_credentials = wait_for_new_content(&file, "").await?,
            }
            continue;
        }
        let output = shell(directory, script)?.output()?;
        ensure!(output.status.success(), "{script}\n{output:?}");
    }
    // The last block revokes the database user.
    let new_credentials = wait_for_new_content(&file, &old_credentials).await?;
    ensure!(can_log_in(postgres, &new_credentials)?, "the new user can't log in");
    wait_until("the old user is rejected", WAIT_TIMEOUT, async || {
        ensure!(!can_log_in(postgres, &old_credentials)?, "the revoked user can still log in");
        Ok(())
    })
    .await?;
    ensure!(!directory.join("secret-id").exists(), "the secret ID file was not removed");
    for process in processes.iter_mut().rev() {
        process.terminate();
        let exit = process.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.success(), "{exit}: {}", process.log_tail(20));
    }
    Ok(())
}

#[test]
fn agent_quick_start_works() {
    if postgres::bin_dir().is_none() {
        return report_skipped("PostgreSQL isn't installed");
    }
    run(async |scenario| {
        let postgres = Postgres::start(&scenario.logs())?;
        let statements = PAGE.split("```sql\n").nth(1).and_then(|rest| rest.split("```").next());
        postgres.sql(statements.ok_or("no statements")?)?;
        run_guide(scenario, &postgres).await
    });
}
