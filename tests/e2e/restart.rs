//! Restarts: revocations persist, an initialized node can be unsealed, and a leadership transfer
//! survives the loss of its target.

use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant};

use tenure_client::Secret;
use tenure_tests::scale;
use tenure_tests::server_cluster::{
    Outcome, SOON, ServerCluster, ServerNode, ServerOptions, Traffic, in_parallel, refused_token,
    until,
};

use crate::{ALL, ensure, make, others, run, text, three, wish, write_service_policy};

/// Number of concurrent calls when creating or checking tokens.
const WORKERS: usize = 16;

/// A token, and whether it must be accepted.
type Expected = (Secret, bool);

/// Tokens are revoked with and without their children, and all nodes are shut down at once. From
/// its first response, each node rejects the revoked tokens and accepts the orphans.
///
/// A node must load pending tombstones before it serves, because a revoked token's children may not
/// be cleaned up yet.
#[test]
fn revocations_survive_a_restart() {
    run("restart::revocations_survive_a_restart", async |scenario| {
        for nodes in [1, 3] {
            let name = format!("of-{nodes}");
            let (dir, logs) = (scenario.dir().join(&name), scenario.logs().join(&name));
            let options = ServerOptions::new(nodes)?;
            let mut cluster = ServerCluster::start(&dir, &logs, options).await?;
            write_service_policy(&cluster).await?;
            let tokens = revoke_some(&cluster).await?;
            for index in 0..nodes {
                cluster.node_mut(index)?.process()?.terminate();
            }
            for index in 0..nodes {
                ended(cluster.node_mut(index)?).await?;
            }
            for index in 0..nodes {
                cluster.restart(index).await?;
            }
            for index in 0..nodes {
                cluster.unseal(index).await?;
                // Check immediately, when this may be the only unsealed node.
                check(&cluster, index, tokens.clone()).await?;
            }
            cluster.wait_complete().await?;
            let end = Instant::now() + Duration::from_secs(3);
            let mut rounds = 0;
            while Instant::now() < end {
                for index in 0..nodes {
                    check(&cluster, index, tokens.clone()).await?;
                }
                rounds += 1;
            }
            scenario.say(format!("{nodes} nodes: consistent in {rounds} rounds of checks"));
        }
        Ok(())
    });
}

/// Revokes one token with its children, and another without them. The revocations are the last
/// calls.
async fn revoke_some(cluster: &ServerCluster) -> Outcome<Vec<Expected>> {
    let root = cluster.client()?;
    let (gone, _) = make(&root, wish("gone")).await?;
    let (alone, _) = make(&root, wish("alone")).await?;
    let (bystander, _) = make(&root, wish("bystander")).await?;
    let mut tokens = vec![
        (gone.clone(), false),
        (alone.clone(), false),
        (bystander, true),
    ];
    for (parent, good) in [(&gone, false), (&alone, true)] {
        let parent = cluster.node(0)?.client_of(parent);
        let mut made = Vec::new();
        for number in 0..100 {
            made.push(make(&parent, wish(&format!("child-{number}"))).await?.0);
        }
        let child = cluster.node(0)?.client_of(&made[0]);
        made.push(make(&child, wish("grandchild")).await?.0);
        tokens.extend(made.into_iter().map(|token| (token, good)));
    }
    root.revoke_orphan(&alone).await.map_err(text)?;
    root.revoke_token(&gone).await.map_err(text)?;
    Ok(tokens)
}

/// Checks each token on one node, both with `lookup-self` and as root.
async fn check(cluster: &ServerCluster, index: usize, tokens: Vec<Expected>) -> Outcome<()> {
    let node = cluster.node(index)?;
    let (name, root) = (node.name.clone(), cluster.root_at(index)?);
    in_parallel(tokens, WORKERS, |(token, good)| {
        let own = node.client_of(&token);
        let (name, root) = (name.clone(), root.clone());
        async move {
            judge(&name, good, || own.lookup_self()).await?;
            judge(&name, good, || root.lookup_token(&token)).await
        }
    })
    .await
}

/// Checks that the token is accepted or rejected as expected. Retries while no node is active.
async fn judge<T, F>(name: &str, good: bool, ask: impl Fn() -> F) -> Outcome<()>
where
    F: Future<Output = Result<T, tenure_client::Error>>,
{
    let end = Instant::now() + SOON;
    loop {
        match ask().await {
            Ok(_) if good => return Ok(()),
            Ok(_) => return Err(format!("{name} accepts a token that was revoked")),
            Err(error) if refused_token(&error) && !good => return Ok(()),
            Err(error) if refused_token(&error) => {
                return Err(format!("{name} rejects a valid token: {error}"));
            }
            Err(error) if Instant::now() >= end => return Err(format!("{name}: {error}")),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

async fn ended(node: &mut ServerNode) -> Outcome<()> {
    let what = format!("{} exits", node.name);
    let end = until(&what, SOON, async || {
        node.process()?.exited().ok_or_else(|| "still running".to_owned())
    })
    .await?;
    ensure(end.success(), || format!("exited with {end}"))
}

/// Shares are returned only once, so after that the node must be initialized even if it crashes.
#[test]
fn a_single_node_killed_after_init_can_be_unsealed() {
    run(
        "restart::a_single_node_killed_after_init_can_be_unsealed",
        async |scenario| {
            for (shares, threshold) in [(1, 1), (3, 2)] {
                for round in 0..scale() {
                    let name = format!("{threshold}-of-{shares}-{round}");
                    let (dir, logs) = (scenario.dir().join(&name), scenario.logs().join(&name));
                    let options = ServerOptions::new(1)?;
                    let mut cluster = ServerCluster::spawn(&dir, &logs, options).await?;
                    cluster.init(shares, threshold).await?;
                    cluster.node_mut(0)?.kill();
                    open_again(&mut cluster, shares, threshold)
                        .await
                        .map_err(|why| format!("{name}: {why}"))?;
                    scenario.say(format!("{name}: unsealed after the restart"));
                }
            }
            Ok(())
        },
    );
}

async fn open_again(cluster: &mut ServerCluster, shares: u32, threshold: u32) -> Outcome<()> {
    cluster.restart(0).await?;
    let node = cluster.node(0)?;
    let status = until(
        "the node reports being initialized",
        SOON,
        async || match node.status().await {
            Ok(status) if status.initialized => Ok(status),
            Ok(status) => Err(format!("{status:?}")),
            Err(error) => Err(error.to_string()),
        },
    )
    .await?;
    let split = (status.shares, status.threshold);
    ensure(status.sealed && split == (shares, threshold), || {
        format!("{status:?}")
    })?;
    let again = node.client().init(shares, threshold).await;
    let reason = again
        .err()
        .and_then(|error| error.reason().map(str::to_owned));
    ensure(reason.as_deref() == Some("ALREADY_INITIALIZED"), || {
        format!("init again: {reason:?}")
    })?;
    // Use the last shares, to check that all of them are valid.
    let mut keys = cluster.keys()?.shares.clone();
    keys.reverse();
    keys.truncate(threshold as usize);
    node.unseal(&keys).await?;
    let root = cluster.root_at(0)?;
    root.lookup_self().await.map_err(text)?;
    let (token, _) = make(&root, wish("first")).await?;
    node.accepts(&token).await
}

/// The longest acceptable write gap for a failed leadership transfer. It covers waiting for the
/// target (2 s to catch up and two leader leases to take over), an election, and a margin for a
/// busy machine.
const HAND_OVER_GAP: Duration = Duration::from_secs(10);

/// The active node steps down while its transfer target is paused, and then while the target is
/// killed. Service resumes promptly and no acknowledged write is lost.
#[test]
fn a_hand_over_target_that_dies() {
    run("restart::leadership_transfer_survives_a_failed_target", async |scenario| {
        let mut cluster = three(scenario).await?;
        for round in 0..2 * scale() {
            let gap = target_sleeps(&mut cluster, round).await;
            let gap = gap.map_err(|why| format!("paused target, round {round}: {why}"))?;
            scenario.say(format!("paused target, round {round}: gap {} ms", gap.as_millis()));
        }
        for round in 0..3 * scale() {
            let (victim, gap) = target_is_killed(&mut cluster)
                .await
                .map_err(|why| format!("killed, round {round}: {why}"))?;
            let gap = gap.as_millis();
            scenario.say(format!("killed {victim}, round {round}: gap {gap} ms"));
        }
        Ok(())
    });
}

/// Pauses a different standby in each round, because the leader picks the lower ID when both are
/// equally up to date.
async fn target_sleeps(cluster: &mut ServerCluster, round: usize) -> Outcome<Duration> {
    let active = cluster.wait_active().await?;
    let sleeper = others(active)[round % 2];
    let awake = others(sleeper);
    let traffic = Traffic::start(cluster, &awake, 4)?;
    traffic.wait_acked(50).await?;
    let began = Instant::now();
    cluster.node_mut(sleeper)?.process()?.pause();
    let asked = cluster.root_at(active)?.with_retry_window(Duration::ZERO);
    // The call may fail because no node took over, but service must resume either way.
    let _ = asked.step_down().await;
    cluster.wait_active_but(&[sleeper]).await?;
    traffic.wait_acked(100).await?;
    let gap = traffic.longest_gap(began);
    cluster.node_mut(sleeper)?.process()?.resume();
    let notes = traffic.finish().await?;
    cluster.wait_active().await?;
    cluster.wait_complete().await?;
    notes.verify(cluster, &ALL).await?;
    ensure(gap < HAND_OVER_GAP, || format!("a gap of {gap:?}"))?;
    Ok(gap)
}

/// Kills the target as soon as the active node logs the transfer.
async fn target_is_killed(cluster: &mut ServerCluster) -> Outcome<(usize, Duration)> {
    let active = cluster.wait_active().await?;
    let traffic = Traffic::start(cluster, &ALL, 4)?;
    traffic.wait_acked(50).await?;
    let mut ids = Vec::new();
    for index in ALL {
        ids.push(cluster.member(index).await?.node_id);
    }
    let process = cluster.node_mut(active)?.process()?;
    let logs = [process.stdout().to_owned(), process.stderr().to_owned()];
    let mut from = Vec::new();
    for log in &logs {
        from.push(fs::metadata(log).map_err(text)?.len());
    }
    let asked = cluster.root_at(active)?.with_retry_window(Duration::ZERO);
    let began = Instant::now();
    let asked = tokio::spawn(async move { asked.step_down().await });
    let target = until("the leader starts the transfer", SOON, async || {
        let found = logs.iter().zip(&from).find_map(|(log, from)| {
            let new = read_from(log, *from).ok()?;
            let line = new
                .lines()
                .find(|line| line.contains("handing over leadership"))?;
            target_of(line)
        });
        found.ok_or("no line about it in the log")
    })
    .await?;
    let victim = ids.iter().position(|id| *id == target);
    let victim = victim.ok_or_else(|| format!("{target} is not a member's ID"))?;
    cluster.node_mut(victim)?.kill();
    let _ = asked.await.map_err(text)?;
    cluster.wait_active().await?;
    traffic.wait_acked(100).await?;
    let gap = traffic.longest_gap(began);
    cluster.restart(victim).await?;
    cluster.unseal(victim).await?;
    cluster.wait_complete().await?;
    let notes = traffic.finish().await?;
    notes.verify(cluster, &ALL).await?;
    ensure(gap < HAND_OVER_GAP, || format!("a gap of {gap:?}"))?;
    Ok((victim, gap))
}

fn read_from(log: &Path, from: u64) -> std::io::Result<String> {
    let mut file = fs::File::open(log)?;
    file.seek(SeekFrom::Start(from))?;
    let mut new = Vec::new();
    file.read_to_end(&mut new)?;
    Ok(String::from_utf8_lossy(&new).into_owned())
}

/// Parses the `to` field of a text or JSON log line.
fn target_of(line: &str) -> Option<u64> {
    let after = ["to=", "\"to\":"]
        .iter()
        .find_map(|field| line.split_once(field))?
        .1;
    let digits = after.find(|c: char| !c.is_ascii_digit());
    after[..digits.unwrap_or(after.len())].parse().ok()
}
