//! Tests that `tenure kv move` loses and duplicates nothing while active nodes are killed.

use std::{collections::BTreeSet, process::Stdio, time::Duration};

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tenure_client::Client;
use tenure_tests::{Scenario, server_cluster::wait_until};

use super::kv_watch::{mount_kv, write};
use crate::{TestResult, cli::generic_commands::Shell, run, three_nodes};

const SECRETS: usize = 1_000;
const VERSIONS: u64 = 2;
/// The number of concurrent requests that create or check the secrets.
const CLIENTS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "system: elections"]
fn a_directory_moves_through_two_failovers() {
    run(async |scenario| move_through_failovers(scenario).await);
}

async fn move_through_failovers(scenario: &Scenario) -> TestResult {
    let mut cluster = three_nodes(scenario).await?;
    let root = cluster.client()?.with_deadline(TIMEOUT);
    mount_kv(&root, "kv", 2).await?;
    for_each_secret(async |index| create(&root, index).await).await?;

    for round in 1..=2 {
        // The command knows only the node that is killed, so it is interrupted too.
        let active = cluster.wait_active().await?;
        let shell = Shell::new(&cluster, active, scenario.dir())?;
        let mut command = shell.command(&["kv", "move", "kv/old/", "kv/new/"])?;
        let mut mover = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;

        let marker = format!("new/{}", name(round * SECRETS / 4));
        let progressed = wait_until("another quarter has moved", TIMEOUT, async || {
            root.get_secret("kv", &marker).await?;
            TestResult::Ok(())
        })
        .await;
        cluster.node_mut(active)?.kill();
        mover.kill()?;
        mover.wait()?;
        progressed?;

        cluster.restart(active).await?;
        cluster.unseal(active).await?;
        cluster.wait_converged().await?;

        let remaining = check(&root).await?;
        scenario.log(format!("round {round}: {remaining} secrets remain"));
        ensure!(remaining > 0, "the move finished before the node was killed");
    }

    // A standby forwards the last run.
    let standby = (cluster.wait_active().await? + 1) % 3;
    Shell::new(&cluster, standby, scenario.dir())?.run_ok(&["kv", "move", "kv/old/", "kv/new/"])?;

    let remaining = check(&root).await?;
    ensure!(remaining == 0, "{remaining} secrets remain");
    Ok(())
}

/// Returns a secret's name in its directory. The command starts the moves in the order of `index`.
fn name(index: usize) -> String {
    format!("{:02}/{index:04}", index / 50)
}

fn value(index: usize, version: u64) -> Value {
    json!({"index": index, "version": version})
}

async fn for_each_secret(visit: impl AsyncFn(usize) -> TestResult) -> TestResult {
    let visit_share = async |first| {
        for index in (first..SECRETS).step_by(CLIENTS) {
            visit(index).await?;
        }
        TestResult::Ok(())
    };

    try_join_all((0..CLIENTS).map(visit_share)).await.map(drop)
}

async fn create(root: &Client, index: usize) -> TestResult {
    let path = format!("kv/data/old/{}", name(index));

    for version in 1..=VERSIONS {
        write(root, &path, json!({"data": value(index, version)})).await?;
    }
    Ok(())
}

/// Checks that each secret is listed and stored under exactly one name, with all of its versions.
/// Returns the number of secrets that have their old name.
async fn check(root: &Client) -> TestResult<usize> {
    let listed = scan(root).await?;
    ensure!(listed.len() == SECRETS, "{} names are listed", listed.len());

    for_each_secret(async |index| {
        let [old, new] = ["old", "new"].map(|directory| format!("{directory}/{}", name(index)));
        let (present, absent) = if listed.contains(&old) { (old, new) } else { (new, old) };
        ensure!(listed.contains(&present), "{present} is not listed");

        let error = root.get_secret_metadata("kv", &absent).await.err();
        let is_absent = error.is_some_and(|error| error.reason() == Some("SECRET_NOT_FOUND"));
        ensure!(is_absent, "{absent} exists too");

        for version in 1..=VERSIONS {
            let secret = root.get_secret_version("kv", &present, version).await?;
            let data: Value = serde_json::from_str(&secret.json)?;
            ensure!(data == value(index, version), "{present}, version {version}: {data}");
        }
        Ok(())
    })
    .await?;

    Ok(listed.iter().filter(|name| name.starts_with("old/")).count())
}

async fn scan(root: &Client) -> TestResult<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let mut page_token = String::new();

    loop {
        let page = root.scan("kv/metadata", 0, &page_token).await?;
        names.extend(page.keys);

        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(names);
        }
    }
}
