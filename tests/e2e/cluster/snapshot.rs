//! A node falls behind the other nodes' retained logs and is sent a Raft snapshot, while the
//! cluster is unsealed and under load.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tenure_client::{Client, Secret};
use tenure_raft::limits::{PEER_BULK_KEEPALIVE_TIMEOUT_MS, PEER_KEEPALIVE_INTERVAL_MS};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, is_invalid_token, wait_until,
};
use tokio::task::JoinHandle;

use crate::{TestResult, create_token, other_nodes_of, run, start, token_request};

/// The entries that may remain after a snapshot: `trailing_logs`, plus slack for purging in batches
/// of 256.
const TRAILING_ENTRIES: u64 = 100 + 300;

/// A paused node's connections stay open and buffer what peers send. After this long, the peers'
/// keepalives have closed them, so later entries no longer reach it.
const DISCONNECT_DELAY: Duration =
    Duration::from_millis(PEER_KEEPALIVE_INTERVAL_MS + PEER_BULK_KEEPALIVE_TIMEOUT_MS + 1_000);

/// Starts a cluster that takes snapshots often and retains few log entries.
async fn start_with_short_log(scenario: &Scenario) -> TestResult<ServerCluster> {
    let options = ServerOptions {
        log_level: "error".to_owned(),
        storage: "  snapshot_threshold_bytes = 1048576\n  trailing_logs = 100\n".to_owned(),
        ..ServerOptions::new(3)?.with_elections()
    };
    start(scenario, options).await
}

/// A standby is killed and misses more entries than the log retains. After restarting, it installs
/// a snapshot and has every creation and revocation that it missed.
///
/// Fails if installing a snapshot does not reload the in-memory copy of the tombstones (revocation
/// records).
#[test]
#[ignore = "system: elections"]
fn restarted_node_is_sent_a_snapshot() {
    run(async |scenario| {
        let mut cluster = start_with_short_log(scenario).await?;
        let lagging = cluster.standby().await?;
        let family = TokenFamily::new(&cluster).await?;
        cluster.node_mut(lagging)?.kill();
        let old_generation = generation(&cluster, lagging)?;
        let traffic = leave_behind(&mut cluster, lagging, &family, Duration::ZERO).await?;

        cluster.restart(lagging).await?;
        cluster.unseal(lagging).await?;
        family.check_revocations(&cluster, lagging).await?;
        traffic.wait_acked(50).await?;
        let ledger = traffic.finish().await?;
        cluster.wait_converged().await?;
        ensure!(generation(&cluster, lagging)? != old_generation, "no snapshot was installed");
        scenario.log(format!("{} live, {} revoked", ledger.live.len(), ledger.revoked.len()));
        ledger.verify(&cluster, &[lagging]).await?;
        family.check_revocations(&cluster, lagging).await
    });
}

/// The lagging node is only paused, so it stays unsealed and clients query it throughout. Once the
/// snapshot replaces its state, it serves only the new state.
///
/// Like the previous test, fails if installing a snapshot does not reload the tombstones.
#[test]
#[ignore = "system: elections"]
fn a_running_node_is_sent_a_snapshot() {
    run(async |scenario| {
        let mut cluster = start_with_short_log(scenario).await?;
        let lagging = cluster.standby().await?;
        let family = TokenFamily::new(&cluster).await?;
        let old_generation = generation(&cluster, lagging)?;
        cluster.node_mut(lagging)?.process()?.pause();
        let traffic = leave_behind(&mut cluster, lagging, &family, DISCONNECT_DELAY).await?;

        // These lookups queue up while the node is paused, and continue during the install.
        let lookup_clients = LookupClients::start(&cluster, lagging, &family)?;
        cluster.node_mut(lagging)?.process()?.resume();
        wait_until("a snapshot is installed", WAIT_TIMEOUT, async || {
            let current_generation = generation(&cluster, lagging)?;
            ensure!(current_generation != old_generation, "the same generation");
            Ok(())
        })
        .await?;
        family.check_revocations(&cluster, lagging).await?;
        traffic.wait_acked(50).await?;
        let ledger = traffic.finish().await?;
        cluster.wait_converged().await?;
        lookup_clients.finish().await?;
        ledger.verify(&cluster, &[lagging]).await?;
        family.check_revocations(&cluster, lagging).await?;
        // The node can also become the leader with the installed state.
        wait_until("the formerly lagging node is active", WAIT_TIMEOUT, async || {
            let active = cluster.wait_active().await?;
            if active != lagging {
                let _ = cluster.root_at(active)?.step_down().await;
            }
            ensure!(active == lagging, "node {active} is active");
            Ok(())
        })
        .await?;
        let (late, _) = create_token(&cluster.root_at(lagging)?, token_request("late")).await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&late).await?;
        }
        family.check_revocations(&cluster, lagging).await
    });
}

/// Two parent tokens that are revoked while a node lags. One is revoked with its child, and the
/// other leaves an orphan.
struct TokenFamily {
    parent: Secret,
    child: Secret,
    orphaning_parent: Secret,
    orphan: Secret,
}

impl TokenFamily {
    async fn new(cluster: &ServerCluster) -> TestResult<Self> {
        let mut tokens = Vec::new();
        for _ in 0..2 {
            let (parent, _) = create_token(&cluster.client()?, token_request("parent")).await?;
            let (child, _) =
                create_token(&cluster.node(0)?.client_with_token(&parent), token_request("child"))
                    .await?;
            for node in &cluster.nodes {
                node.ensure_accepts(&child).await?;
            }
            tokens.extend([parent, child]);
        }
        let [parent, child, orphaning_parent, orphan] =
            tokens.try_into().map_err(|_| "expected two parents and their children".to_owned())?;
        Ok(Self { parent, child, orphaning_parent, orphan })
    }

    async fn revoke(&self, client: &Client) -> TestResult {
        client.revoke_token(&self.parent).await?;
        client.revoke_orphan(&self.orphaning_parent).await?;
        Ok(())
    }

    async fn check_revocations(&self, cluster: &ServerCluster, index: usize) -> TestResult {
        let node = cluster.node(index)?;
        for revoked in [&self.child, &self.parent, &self.orphaning_parent] {
            node.ensure_rejects(revoked).await?;
        }
        node.ensure_accepts(&self.orphan).await?;
        Ok(())
    }
}

/// Starts a load, waits for `delay`, and revokes the family without the lagging node. Returns once
/// the other nodes' logs no longer hold the entries that it is missing.
async fn leave_behind(
    cluster: &mut ServerCluster,
    lagging: usize,
    family: &TokenFamily,
    delay: Duration,
) -> TestResult<Traffic> {
    let majority = cluster.client_for_nodes(&other_nodes_of(lagging))?;
    let traffic = Traffic::start(cluster, &other_nodes_of(lagging), 8)?;
    tokio::time::sleep(delay).await;
    family.revoke(&majority).await?;
    let last = majority.cluster_status().await?.committed_index;
    let goal = last + TRAILING_ENTRIES;
    wait_until("snapshots cover the missing entries", WAIT_TIMEOUT * 2, async || {
        traffic.wait_acked(100).await?;
        for index in other_nodes_of(lagging) {
            let covered = snapshot_index(&cluster.node(index)?.data);
            ensure!(covered >= goal, "{covered} of {goal}");
        }
        TestResult::Ok(())
    })
    .await?;
    // The leader does not purge entries that it is trying to replicate to the lagging node. Change
    // the leader, because a new one does not hold those entries back.
    majority.step_down().await?;
    cluster.wait_active_except(&[lagging]).await?;
    Ok(traffic)
}

/// Clients that continuously look up the revoked child on one node.
struct LookupClients {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<TestResult>>,
}

impl LookupClients {
    fn start(cluster: &ServerCluster, index: usize, family: &TokenFamily) -> TestResult<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for number in 0..8 {
            let client = match number % 2 {
                0 => cluster.node(index)?.client_with_token(&family.child),
                _ => cluster.root_at(index)?,
            };
            let client = client.with_deadline(WAIT_TIMEOUT).with_retry_window(Duration::ZERO);
            let (child, stop) = (family.child.clone(), Arc::clone(&stop));
            tasks.push(tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let actual = match number % 2 {
                        0 => client.lookup_self().await,
                        _ => client.lookup_token(&child).await,
                    };
                    match actual {
                        Ok(_) => bail!("a child of a revoked token was returned"),
                        Err(error) if is_invalid_token(&error) => {}
                        // The node is temporarily unavailable.
                        Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                    }
                }
                Ok(())
            }));
        }
        Ok(Self { stop, tasks })
    }

    async fn finish(self) -> TestResult {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await??;
        }
        Ok(())
    }
}

/// Returns the name of a node's current state database, which changes each time the node installs a
/// snapshot.
fn generation(cluster: &ServerCluster, index: usize) -> TestResult<Vec<u8>> {
    Ok(fs::read(cluster.node(index)?.data.join("state/CURRENT"))?)
}

/// Returns the last index of a node's newest complete snapshot. Snapshot directories are named
/// `<term>-<index>-<number>`.
fn snapshot_index(data: &Path) -> u64 {
    let entries = fs::read_dir(data.join("snapshots"));
    let names = entries.into_iter().flatten().flatten();
    names
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            name.split('-').nth(1)?.parse().ok()
        })
        .max()
        .unwrap_or(0)
}
