//! Restarts: revocations persist, an initialized node can be unsealed, and a leadership transfer
//! survives the loss of its target.

use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant};

use tenure_client::Secret;
use tenure_tests::server_cluster::{
    ServerCluster, ServerNode, ServerOptions, Traffic, WAIT_TIMEOUT, in_parallel, is_invalid_token,
    wait_until,
};
use tenure_tests::{scale, time_bound};

use crate::{
    ALL_NODES, TestResult, create_token, other_nodes_of, run, three_nodes, token_request,
    write_service_policy,
};

/// Number of concurrent calls when creating or checking tokens.
const WORKERS: usize = 16;

/// A token, and whether it must be accepted.
type ExpectedValidity = (Secret, bool);

/// Tokens are revoked with and without their children, and all nodes are shut down at once. From
/// its first response, each node rejects the revoked tokens and accepts the orphans.
///
/// A node must load the tombstones (revocation records) before it serves. A revoked token's
/// children may still be stored, and only the tombstone marks them as revoked.
#[test]
#[ignore = "system: elections"]
fn revocations_survive_a_restart() {
    run(async |scenario| {
        for nodes in [1, 3] {
            let name = format!("of-{nodes}");
            let (dir, logs) = (scenario.dir().join(&name), scenario.logs().join(&name));
            let options = ServerOptions::new(nodes)?.with_elections();
            let mut cluster = ServerCluster::start(&dir, &logs, options).await?;
            write_service_policy(&cluster).await?;
            let tokens = revoke_some(&cluster).await?;
            for index in 0..nodes {
                cluster.node_mut(index)?.process()?.terminate();
            }
            for index in 0..nodes {
                wait_for_clean_exit(cluster.node_mut(index)?).await?;
            }
            for index in 0..nodes {
                cluster.restart(index).await?;
            }
            for index in 0..nodes {
                cluster.unseal(index).await?;
                // Check immediately, when this may be the only unsealed node.
                check_tokens(&cluster, index, tokens.clone()).await?;
            }
            cluster.wait_converged().await?;
            let deadline = Instant::now() + Duration::from_secs(3);
            let mut rounds = 0;
            while Instant::now() < deadline {
                for index in 0..nodes {
                    check_tokens(&cluster, index, tokens.clone()).await?;
                }
                rounds += 1;
            }
            scenario.log(format!("{nodes} nodes: consistent in {rounds} rounds of checks"));
        }
        Ok(())
    });
}

/// Revokes one token with its children, and another without them. The revocations come last, to
/// leave little time for background cleanup before the shutdown.
async fn revoke_some(cluster: &ServerCluster) -> TestResult<Vec<ExpectedValidity>> {
    let root = cluster.client()?;
    let (revoked, _) = create_token(&root, token_request("gone")).await?;
    let (orphaning, _) = create_token(&root, token_request("alone")).await?;
    let (bystander, _) = create_token(&root, token_request("bystander")).await?;
    let mut tokens = vec![(revoked.clone(), false), (orphaning.clone(), false), (bystander, true)];
    for (parent, valid) in [(&revoked, false), (&orphaning, true)] {
        let parent = cluster.node(0)?.client_with_token(parent);
        let mut descendants = Vec::new();
        for number in 0..100 {
            descendants
                .push(create_token(&parent, token_request(&format!("child-{number}"))).await?.0);
        }
        let child = cluster.node(0)?.client_with_token(&descendants[0]);
        descendants.push(create_token(&child, token_request("grandchild")).await?.0);
        tokens.extend(descendants.into_iter().map(|token| (token, valid)));
    }
    root.revoke_orphan(&orphaning).await?;
    root.revoke_token(&revoked).await?;
    Ok(tokens)
}

/// Checks each token on one node, both with `lookup-self` and as root.
async fn check_tokens(
    cluster: &ServerCluster,
    index: usize,
    tokens: Vec<ExpectedValidity>,
) -> TestResult {
    let node = cluster.node(index)?;
    let (name, root) = (node.name.clone(), cluster.root_at(index)?);
    in_parallel(tokens, WORKERS, |(token, valid)| {
        let token_client = node.client_with_token(&token);
        let (name, root) = (name.clone(), root.clone());
        async move {
            check_validity(&name, valid, || token_client.lookup_self()).await?;
            check_validity(&name, valid, || root.lookup_token(&token)).await
        }
    })
    .await
}

/// Checks that the token is accepted or rejected as expected. Retries while no node is active.
async fn check_validity<T, F>(name: &str, valid: bool, lookup: impl Fn() -> F) -> TestResult
where
    F: Future<Output = Result<T, tenure_client::Error>>,
{
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match lookup().await {
            Ok(_) if valid => return Ok(()),
            Ok(_) => bail!("{name} accepts a token that was revoked"),
            Err(error) if is_invalid_token(&error) && !valid => return Ok(()),
            Err(error) if is_invalid_token(&error) => {
                bail!("{name} rejects a valid token: {error}");
            }
            Err(error) if Instant::now() >= deadline => bail!("{name}: {error}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

async fn wait_for_clean_exit(node: &mut ServerNode) -> TestResult {
    let label = format!("{} exits", node.name);
    let exit = wait_until(&label, WAIT_TIMEOUT, async || {
        node.process()?.exited().ok_or_else(|| "still running".to_owned())
    })
    .await?;
    ensure!(exit.success(), "exited with {exit}");
    Ok(())
}

/// Init returns the key shares only once. After it has responded, the node must stay initialized
/// and accept those shares, even if it crashes immediately.
#[test]
fn a_single_node_killed_after_init_can_be_unsealed() {
    run(async |scenario| {
        for (shares, threshold) in [(1, 1), (3, 2)] {
            for round in 0..scale() {
                let name = format!("{threshold}-of-{shares}-{round}");
                let (dir, logs) = (scenario.dir().join(&name), scenario.logs().join(&name));
                let options = ServerOptions::new(1)?;
                let mut cluster = ServerCluster::spawn(&dir, &logs, options).await?;
                cluster.init(shares, threshold).await?;
                cluster.node_mut(0)?.kill();
                restart_and_unseal(&mut cluster, shares, threshold)
                    .await
                    .map_err(|reason| format!("{name}: {reason}"))?;
                scenario.log(format!("{name}: unsealed after the restart"));
            }
        }
        Ok(())
    });
}

async fn restart_and_unseal(
    cluster: &mut ServerCluster,
    shares: u32,
    threshold: u32,
) -> TestResult {
    cluster.restart(0).await?;
    let node = cluster.node(0)?;
    let status =
        wait_until("the node reports being initialized", WAIT_TIMEOUT, async || {
            match node.status().await {
                Ok(status) if status.initialized => Ok(status),
                Ok(status) => Err(failure!("{status:?}")),
                Err(error) => Ok(Err(error.to_string())?),
            }
        })
        .await?;
    let split = (status.shares, status.threshold);
    ensure!(status.sealed && split == (shares, threshold), "{status:?}");
    let again = node.client().init(shares, threshold).await;
    let reason = again.err().and_then(|error| error.reason().map(str::to_owned));
    ensure!(reason.as_deref() == Some("ALREADY_INITIALIZED"), "init again: {reason:?}");
    // Use the last shares, to check that all of them are valid.
    let mut keys = cluster.keys()?.shares.clone();
    keys.reverse();
    keys.truncate(threshold as usize);
    node.unseal(&keys).await?;
    let root = cluster.root_at(0)?;
    root.lookup_self().await?;
    let (token, _) = create_token(&root, token_request("first")).await?;
    node.ensure_accepts(&token).await?;
    Ok(())
}

/// The longest acceptable time without an acknowledged write when a leadership transfer fails. It
/// covers waiting for the target (2 s to catch up and two leader lease periods to take over), an
/// election, and a margin for a busy machine.
const TRANSFER_GAP_MAX: Duration = Duration::from_secs(10);

/// The active node steps down while its transfer target is paused, and then while the target is
/// killed. Service resumes promptly and no acknowledged write is lost.
#[test]
#[ignore = "system: elections"]
fn leadership_transfer_survives_a_failed_target() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        for round in 0..2 * scale() {
            let gap = transfer_to_paused_target(&mut cluster, round).await;
            let gap = gap.map_err(|reason| format!("paused target, round {round}: {reason}"))?;
            scenario.log(format!("paused target, round {round}: gap {} ms", gap.as_millis()));
        }
        for round in 0..3 * scale() {
            let (victim, gap) = transfer_to_killed_target(&mut cluster)
                .await
                .map_err(|reason| format!("killed, round {round}: {reason}"))?;
            let gap = gap.as_millis();
            scenario.log(format!("killed {victim}, round {round}: gap {gap} ms"));
        }
        Ok(())
    });
}

/// Pauses a standby, makes the active node step down, and returns the longest time without an
/// acknowledged write. The paused standby alternates between rounds, because the leader picks the
/// standby with the lower ID as its target when both are equally up to date.
async fn transfer_to_paused_target(
    cluster: &mut ServerCluster,
    round: usize,
) -> TestResult<Duration> {
    let active = cluster.wait_active().await?;
    let paused = other_nodes_of(active)[round % 2];
    let running = other_nodes_of(paused);
    let traffic = Traffic::start(cluster, &running, 4)?;
    traffic.wait_acked(50).await?;
    let started = Instant::now();
    cluster.node_mut(paused)?.process()?.pause();
    let leader = cluster.root_at(active)?.with_retry_window(Duration::ZERO);
    // The call may fail because no node took over, but service must resume either way.
    let _ = leader.step_down().await;
    cluster.wait_active_except(&[paused]).await?;
    traffic.wait_acked(100).await?;
    let gap = traffic.longest_gap(started);
    cluster.node_mut(paused)?.process()?.resume();
    let ledger = traffic.finish().await?;
    cluster.wait_active().await?;
    cluster.wait_converged().await?;
    ledger.verify(cluster, &ALL_NODES).await?;
    ensure!(gap < time_bound(TRANSFER_GAP_MAX), "a gap of {gap:?}");
    Ok(gap)
}

/// Kills the target as soon as the active node logs the transfer.
async fn transfer_to_killed_target(cluster: &mut ServerCluster) -> TestResult<(usize, Duration)> {
    let active = cluster.wait_active().await?;
    let traffic = Traffic::start(cluster, &ALL_NODES, 4)?;
    traffic.wait_acked(50).await?;
    let mut ids = Vec::new();
    for index in ALL_NODES {
        ids.push(cluster.member(index).await?.node_id);
    }
    let process = cluster.node_mut(active)?.process()?;
    let logs = [process.stdout().to_owned(), process.stderr().to_owned()];
    let mut log_offsets = Vec::new();
    for log in &logs {
        log_offsets.push(fs::metadata(log)?.len());
    }
    let step_down = cluster.root_at(active)?.with_retry_window(Duration::ZERO);
    let started = Instant::now();
    let step_down = tokio::spawn(async move { step_down.step_down().await });
    let target = wait_until("the leader starts the transfer", WAIT_TIMEOUT, async || {
        let found = logs.iter().zip(&log_offsets).find_map(|(log, log_offsets)| {
            let new = read_from(log, *log_offsets).ok()?;
            let line = new.lines().find(|line| line.contains("transferring leadership to="))?;
            parse_target(line)
        });
        found.ok_or("the log does not mention a transfer")
    })
    .await?;
    let victim = ids.iter().position(|id| *id == target);
    let victim = victim.ok_or_else(|| format!("{target} is not a member's ID"))?;
    cluster.node_mut(victim)?.kill();
    let _ = step_down.await?;
    cluster.wait_active().await?;
    traffic.wait_acked(100).await?;
    let gap = traffic.longest_gap(started);
    cluster.restart(victim).await?;
    cluster.unseal(victim).await?;
    cluster.wait_converged().await?;
    let ledger = traffic.finish().await?;
    ledger.verify(cluster, &ALL_NODES).await?;
    ensure!(gap < time_bound(TRANSFER_GAP_MAX), "a gap of {gap:?}");
    Ok((victim, gap))
}

fn read_from(log: &Path, offset: u64) -> std::io::Result<String> {
    let mut file = fs::File::open(log)?;
    file.seek(SeekFrom::Start(offset))?;
    let mut new = Vec::new();
    file.read_to_end(&mut new)?;
    Ok(String::from_utf8_lossy(&new).into_owned())
}

/// Parses the `to` field of a text or JSON log line.
fn parse_target(line: &str) -> Option<u64> {
    let after = ["to=", "\"to\":"].iter().find_map(|field| line.split_once(field))?.1;
    let digits = after.find(|c: char| !c.is_ascii_digit());
    after[..digits.unwrap_or(after.len())].parse().ok()
}
