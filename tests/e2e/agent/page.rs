//! Runs each shell block of docs/agent.md against a test server and database.

use std::path::Path;
use std::process::Command;

use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{Outcome, SOON, tenure_binary, until};
use tenure_tests::{Process, Scenario, ports};

use super::content_but;
use crate::partition::say_skipped;
use crate::{ensure, run, text};

const PAGE: &str = include_str!("../../../docs/agent.md");
/// Long-running commands, which a reader would start in their own terminals.
const GO_ON: [&str; 2] = ["tenure server ", "tenure agent "];

/// Returns a shell command that runs in `directory`, with `tenure` on its `PATH`.
fn shell(folder: &Path, script: &str) -> Outcome<Command> {
    let program = tenure_binary()?;
    let programs = program.parent().ok_or("the binary has no parent directory")?;
    let mut command = tenure_tests::command("bash");
    command.args(["-euc", script]).current_dir(folder);
    let path = format!("{}:/usr/bin:/bin", programs.display());
    command.env("PATH", path).env("HOME", folder);
    Ok(command)
}

fn admits(postgres: &Postgres, file: &str) -> Outcome<bool> {
    let value = |name: &str| {
        let mut lines = file.lines();
        let found = lines.find_map(|line| line.strip_prefix(name));
        found.ok_or_else(|| format!("no {name} in {file}"))
    };
    Ok(postgres.admits(value("PGUSER=")?, value("PGPASSWORD=")?))
}

async fn follow(scenario: &Scenario, postgres: &Postgres) -> Outcome<()> {
    let folder = scenario.dir();
    let server = ports::free_address();
    let database = postgres.address;
    let page = tenure_tests::redirect(
        PAGE,
        &[
            ("127.0.0.1:8200", &server.to_string()),
            ("127.0.0.1:5432", &database.to_string()),
            (
                "server -dev",
                &format!("server -dev -dev-listen-address={server}"),
            ),
            (
                "-h 127.0.0.1 -p 5432",
                &format!("-h {} -p {}", database.ip(), database.port()),
            ),
        ],
    )?;
    let file = folder.join("database.env");
    let (mut processes, mut old) = (Vec::new(), String::new());
    let blocks: Vec<_> = page.split("```sh\n").skip(1).collect();
    ensure(blocks.len() > 7, || "the page has no blocks".into())?;
    for block in blocks {
        let script = block.split("```").next().unwrap_or_default();
        if GO_ON.iter().any(|start| script.starts_with(start)) {
            let name = format!("terminal-{}", processes.len());
            let command = shell(folder, &format!("exec {script}"))?;
            processes.push(Process::spawn(command, &scenario.logs(), &name).map_err(text)?);
            match processes.len() {
                1 => until("the server has a root token", SOON, async || {
                    std::fs::metadata(folder.join(".tenure-token")).map_err(text)
                })
                .await
                .map(drop)?,
                _ => old = content_but(&file, "").await?,
            }
            continue;
        }
        let done = shell(folder, script)?.output().map_err(text)?;
        ensure(done.status.success(), || format!("{script}\n{done:?}"))?;
    }
    // The last block revokes the database user.
    let new = content_but(&file, &old).await?;
    ensure(admits(postgres, &new)?, || {
        "the new user can't log in".into()
    })?;
    until("the old user is rejected", SOON, async || {
        ensure(!admits(postgres, &old)?, || "it can log in".into())
    })
    .await?;
    ensure(!folder.join("secret-id").exists(), || {
        "the secret id is still there".into()
    })?;
    for process in processes.iter_mut().rev() {
        process.terminate();
        let end = process.wait_exit(SOON)?;
        ensure(end.success(), || format!("{end}: {}", process.log_tail(20)))?;
    }
    Ok(())
}

#[test]
fn the_ten_minutes_work() {
    let name = "agent::page::agent_quick_start_works";
    if postgres::programs().is_none() {
        return say_skipped(name, "PostgreSQL isn't installed");
    }
    run(name, async |scenario| {
        let postgres = Postgres::start(&scenario.logs())?;
        let statements = PAGE
            .split("```sql\n")
            .nth(1)
            .and_then(|rest| rest.split("```").next());
        postgres.sql(statements.ok_or("no statements")?)?;
        follow(scenario, &postgres).await
    });
}
