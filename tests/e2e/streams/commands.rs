//! The `tenure lease watch` and `tenure lease keep-alive` commands.

use std::process::{Command, Output};

use tenure_client::Secret;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario};

use super::grant_lease;
use crate::{TestResult, create_token, run, run_with_input, seconds, three_nodes, token_request};

/// The exit code after Ctrl-C.
const INTERRUPTED: i32 = 130;

/// Builds a CLI command with this token and the addresses of all nodes.
pub fn command(
    scenario: &Scenario,
    cluster: &ServerCluster,
    token: &Secret,
    arguments: &[&str],
) -> TestResult<Command> {
    let ca = scenario.dir().join("ca.pem");
    std::fs::write(&ca, cluster.ca.pem())?;
    let urls: Vec<_> = cluster.nodes.iter().map(|node| node.url()).collect();
    let mut command = tenure_tests::command(tenure_binary()?);
    command
        .args(arguments)
        .env("HOME", scenario.dir())
        .env("TENURE_ADDR", urls.join(","))
        .env("TENURE_CACERT", &ca)
        .env("TENURE_TOKEN", token.expose());
    Ok(command)
}

fn describe(output: &Output) -> String {
    let out = String::from_utf8_lossy(&output.stdout);
    format!("{}: {out}{}", output.status, String::from_utf8_lossy(&output.stderr))
}

/// Parses each complete output line of a process as JSON.
pub fn json_lines(process: &Process) -> TestResult<Vec<serde_json::Value>> {
    let written = std::fs::read_to_string(process.stdout())?;
    let complete_lines = written.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    complete_lines
        .map(|line| serde_json::from_str(line).map_err(|error| failure!("{line}: {error}")))
        .collect()
}

/// The command prints each event once, even across a failover, and exits on Ctrl-C.
#[test]
#[ignore = "system: elections"]
fn cli_watch_prints_each_event_once() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.root();
        let watching = command(
            scenario,
            &cluster,
            &root,
            &["lease", "watch", "-since=1", "-format=json", "cli/"],
        )?;
        let mut watch = Process::spawn(watching, &scenario.logs(), "watch")?;
        let (mut ids, client) = (Vec::new(), cluster.client()?);
        for number in 0..6 {
            if number == 3 {
                let active = cluster.wait_active().await?;
                cluster.node_mut(active)?.kill();
                cluster.wait_active().await?;
            }
            ids.push(grant_lease(&client, &format!("cli/{number}"), 3600).await?);
        }
        client.revoke_lease(&ids[0]).await?;
        let mut expected: Vec<_> = ids.iter().map(|id| format!("granted {id}")).collect();
        expected.push(format!("revoked {}", ids[0]));
        wait_until("all events are printed", WAIT_TIMEOUT, async || {
            if let Some(exit) = watch.exited() {
                return Ok(Err(failure!("the command exited: {exit} {}", watch.log_tail(9))));
            }
            let field = |line: &serde_json::Value, key: &str| {
                line[key].as_str().unwrap_or_default().to_owned()
            };
            let actual: Vec<_> = json_lines(&watch)?
                .iter()
                .map(|line| format!("{} {}", field(line, "event"), field(line, "lease_id")))
                .collect();
            if actual == expected {
                return Ok(Ok(()));
            }
            Err(failure!("{actual:?}"))
        })
        .await??;
        watch.interrupt();
        let exit = watch.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.code() == Some(INTERRUPTED), "{exit}");
        // A token without permission makes the command fail.
        let no_default_request = tenure_client::proto::CreateTokenRequest {
            no_default_policy: true,
            ..token_request("watcher")
        };
        let (token, _) = create_token(&client, no_default_request).await?;
        client.delete_policy("service").await?;
        let mut denied = command(scenario, &cluster, &token, &["lease", "watch", "cli"])?;
        let output = run_with_input(&mut denied, "")?;
        ensure!(output.status.code() == Some(2), "{}", describe(&output));
        Ok(())
    });
}

/// The command keeps leases alive across a failover, and exits once none is left.
#[test]
#[ignore = "system: elections"]
fn cli_keep_alive_renews_across_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let short_lived = tenure_client::proto::CreateTokenRequest {
            ttl: seconds(10),
            ..token_request("keeper")
        };
        let (token, accessor) = create_token(&root, short_lived).await?;
        let token_client = cluster.client()?.with_token(token.clone())?;
        let (first, second) = (
            grant_lease(&token_client, "kept/first", 10).await?,
            grant_lease(&token_client, "kept/second", 10).await?,
        );
        let args = ["lease", "keep-alive", "-and-token", "-format=json", &first, &second];
        let keep_alive = command(scenario, &cluster, &token, &args)?;
        let mut keep_alive = Process::spawn(keep_alive, &scenario.logs(), "keep")?;
        tokio::time::sleep(std::time::Duration::from_secs(4)).await;
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        tokio::time::sleep(std::time::Duration::from_secs(12)).await;
        for id in [&first, &second] {
            let alive = root.lookup_lease(id).await;
            alive.map_err(|error| format!("{error} {}", keep_alive.log_tail(20)))?;
        }
        root.lookup_accessor(&accessor).await?;
        root.revoke_token(&token).await?;
        let exit = keep_alive.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.code() == Some(2), "{exit}");
        let mut gone: Vec<_> = json_lines(&keep_alive)?
            .into_iter()
            .filter(|line| line["event"] == "gone")
            .map(|line| line["lease_id"].as_str().unwrap_or("token").to_owned())
            .collect();
        gone.sort();
        let mut expected = vec![first, second, "token".to_owned()];
        expected.sort();
        ensure!(gone == expected, "{}", keep_alive.log_tail(20));
        // Lease IDs can also come from standard input.
        let mut unknown =
            command(scenario, &cluster, &cluster.root(), &["lease", "keep-alive", "-"])?;
        let output = run_with_input(&mut unknown, "no/such/lease\nand/this\n")?;
        ensure!(
            output.status.code() == Some(2) && describe(&output).contains("gone  and/this"),
            "{}",
            describe(&output)
        );
        Ok(())
    });
}
