//! Runs each shell block of docs/agent/quick-start.md against a test server and database.

use std::path::Path;
use std::process::Command;

use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario, ports};

use super::wait_for_new_content;
use crate::{TestResult, report_skipped, run};

const PAGE: &str = include_str!("../../../docs/agent/quick-start.md");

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
    let (first_run, restart) = page.split_once("## Restart the agent").ok_or("no restart")?;
    let mut terminals = Vec::new();
    let old_credentials = run_blocks(scenario, first_run, &mut terminals).await?;
    // The last block revokes the database user.
    let file = directory.join("database.env");
    let new_credentials = wait_for_new_content(&file, &old_credentials).await?;
    ensure!(can_log_in(postgres, &new_credentials)?, "the new user can't log in");
    wait_until("the old user is rejected", WAIT_TIMEOUT, async || {
        ensure!(!can_log_in(postgres, &old_credentials)?, "the revoked user can still log in");
        Ok(())
    })
    .await?;
    ensure!(!directory.join("secret-id").exists(), "the secret ID file was not removed");

    stop(terminals.pop().ok_or("the page starts no agent")?)?;
    let after_restart = run_blocks(scenario, restart, &mut terminals).await?;
    ensure!(can_log_in(postgres, &after_restart)?, "the restarted agent's user can't log in");
    terminals.into_iter().rev().try_for_each(stop)
}

/// Runs the `sh` blocks of `text`, and returns the first credentials that its agent writes.
async fn run_blocks(
    scenario: &Scenario,
    text: &str,
    terminals: &mut Vec<Process>,
) -> TestResult<String> {
    let directory = scenario.dir();
    let file = directory.join("database.env");
    let earlier_credentials = std::fs::read_to_string(&file).unwrap_or_default();
    let mut credentials = None;
    for block in text.split("```sh\n").skip(1) {
        let script = block.split("```").next().unwrap_or_default();
        // A reader starts these two commands in their own terminals.
        let mut start = |name| -> TestResult {
            let command = shell(directory, &format!("exec {script}"))?;
            terminals.push(Process::spawn(command, &scenario.logs(), name)?);
            Ok(())
        };
        if script.starts_with("tenure server ") {
            start("server")?;
            let token = async || std::fs::metadata(directory.join(".tenure-token"));
            wait_until("the server has a root token", WAIT_TIMEOUT, token).await?;
        } else if script.starts_with("tenure agent ") {
            start("agent")?;
            credentials = Some(wait_for_new_content(&file, &earlier_credentials).await?);
        } else {
            let output = shell(directory, script)?.output()?;
            ensure!(output.status.success(), "{script}\n{output:?}");
        }
    }
    Ok(credentials.ok_or("the page starts no agent")?)
}

fn stop(mut process: Process) -> TestResult {
    process.terminate();
    let exit = process.wait_exit(WAIT_TIMEOUT)?;
    ensure!(exit.success(), "{exit}: {}", process.log_tail(20));
    Ok(())
}

#[test]
#[ignore = "system: other programs"]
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
