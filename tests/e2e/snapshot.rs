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
    Outcome, SOON, ServerCluster, ServerOptions, Traffic, refused_token, until,
};
use tokio::task::JoinHandle;

use crate::{ensure, make, others, run, start, text, wish};

/// The entries that may remain after a snapshot: `trailing_logs`, plus slack for purging in batches
/// of 256.
const ENTRIES_KEPT: u64 = 100 + 300;

/// A paused node's connections stay open and buffer what peers send. After this long, the peers'
/// keepalives have closed them, so later entries no longer reach it.
const UNHEARD: Duration =
    Duration::from_millis(PEER_KEEPALIVE_INTERVAL_MS + PEER_BULK_KEEPALIVE_TIMEOUT_MS + 1_000);

/// Starts a cluster that takes snapshots often and retains few log entries.
async fn forgetful(scenario: &Scenario) -> Outcome<ServerCluster> {
    let options = ServerOptions {
        log_level: "error".to_owned(),
        storage: "  snapshot_threshold_bytes = 1048576\n  trailing_logs = 100\n".to_owned(),
        ..ServerOptions::new(3)?
    };
    start(scenario, options).await
}

/// A standby is killed and misses more entries than the log retains. After restarting, it installs
/// a snapshot and has every creation and revocation that it missed.
///
/// Fails if installing a snapshot does not reload the tombstones.
#[test]
fn a_node_that_was_away_is_sent_a_snapshot() {
    run(
        "snapshot::restarted_node_is_sent_a_snapshot",
        async |scenario| {
            let mut cluster = forgetful(scenario).await?;
            let away = cluster.standby().await?;
            let family = Family::new(&cluster).await?;
            cluster.node_mut(away)?.kill();
            let had = generation(&cluster, away)?;
            let traffic = leave_behind(&mut cluster, away, &family, Duration::ZERO).await?;

            cluster.restart(away).await?;
            cluster.unseal(away).await?;
            family.is_judged(&cluster, away).await?;
            traffic.wait_acked(50).await?;
            let notes = traffic.finish().await?;
            cluster.wait_complete().await?;
            ensure(generation(&cluster, away)? != had, || {
                "no snapshot was installed".into()
            })?;
            scenario.say(format!(
                "{} live, {} revoked",
                notes.live.len(),
                notes.revoked.len()
            ));
            notes.verify(&cluster, &[away]).await?;
            family.is_judged(&cluster, away).await
        },
    );
}

/// The lagging node is only paused, so it stays unsealed and clients query it throughout. Once the
/// snapshot replaces its state, it serves only the new state.
///
/// Also fails if installing a snapshot does not reload the tombstones.
#[test]
fn a_running_node_is_sent_a_snapshot() {
    run(
        "snapshot::a_running_node_is_sent_a_snapshot",
        async |scenario| {
            let mut cluster = forgetful(scenario).await?;
            let away = cluster.standby().await?;
            let family = Family::new(&cluster).await?;
            let had = generation(&cluster, away)?;
            cluster.node_mut(away)?.process()?.pause();
            let traffic = leave_behind(&mut cluster, away, &family, UNHEARD).await?;

            // These lookups queue up while the node is paused, and continue during the install.
            let askers = LookupClients::start(&cluster, away, &family)?;
            cluster.node_mut(away)?.process()?.resume();
            until("a snapshot is installed", SOON, async || {
                let now = generation(&cluster, away)?;
                ensure(now != had, || "the same generation".into())
            })
            .await?;
            family.is_judged(&cluster, away).await?;
            traffic.wait_acked(50).await?;
            let notes = traffic.finish().await?;
            cluster.wait_complete().await?;
            askers.finish().await?;
            notes.verify(&cluster, &[away]).await?;
            family.is_judged(&cluster, away).await?;
            // The node can also become the leader with the installed state.
            until("it is active", SOON, async || {
                let active = cluster.wait_active().await?;
                if active != away {
                    let _ = cluster.root_at(active)?.step_down().await;
                }
                ensure(active == away, || format!("node {active} is active"))
            })
            .await?;
            let (late, _) = make(&cluster.root_at(away)?, wish("late")).await?;
            for node in &cluster.nodes {
                node.accepts(&late).await?;
            }
            family.is_judged(&cluster, away).await
        },
    );
}

/// Two parent tokens that are revoked while a node lags. One is revoked with its child, and the
/// other leaves an orphan.
struct Family {
    parent: Secret,
    child: Secret,
    lone_parent: Secret,
    orphan: Secret,
}

impl Family {
    async fn new(cluster: &ServerCluster) -> Outcome<Self> {
        let mut made = Vec::new();
        for _ in 0..2 {
            let (parent, _) = make(&cluster.client()?, wish("parent")).await?;
            let (child, _) = make(&cluster.node(0)?.client_of(&parent), wish("child")).await?;
            for node in &cluster.nodes {
                node.accepts(&child).await?;
            }
            made.extend([parent, child]);
        }
        let [parent, child, lone_parent, orphan] = made
            .try_into()
            .map_err(|_| "two parents and their children".to_owned())?;
        Ok(Self {
            parent,
            child,
            lone_parent,
            orphan,
        })
    }

    async fn revoke(&self, client: &Client) -> Outcome<()> {
        client.revoke_token(&self.parent).await.map_err(text)?;
        let revoked = client.revoke_orphan(&self.lone_parent).await;
        revoked.map(drop).map_err(text)
    }

    async fn is_judged(&self, cluster: &ServerCluster, index: usize) -> Outcome<()> {
        let node = cluster.node(index)?;
        for gone in [&self.child, &self.parent, &self.lone_parent] {
            node.refuses(gone).await?;
        }
        node.accepts(&self.orphan).await
    }
}

/// Starts a load, waits for `delay`, and revokes the family without the lagging node. Returns once
/// the other nodes' logs no longer hold the entries that it is missing.
async fn leave_behind(
    cluster: &mut ServerCluster,
    away: usize,
    family: &Family,
    unheard: Duration,
) -> Outcome<Traffic> {
    let rest = cluster.client_of(&others(away))?;
    let traffic = Traffic::start(cluster, &others(away), 8)?;
    tokio::time::sleep(unheard).await;
    family.revoke(&rest).await?;
    let last = rest.cluster_status().await.map_err(text)?.committed_index;
    let goal = last + ENTRIES_KEPT;
    until("snapshots cover the missing entries", SOON * 2, async || {
        for index in others(away) {
            let covered = snapshot_index(&cluster.node(index)?.data);
            ensure(covered >= goal, || format!("{covered} of {goal}"))?;
        }
        Ok::<_, String>(())
    })
    .await?;
    // The leader retains entries that it is trying to replicate to the lagging node. A new leader
    // does not.
    rest.step_down().await.map_err(text)?;
    cluster.wait_active_but(&[away]).await?;
    Ok(traffic)
}

/// Clients that continuously look up the revoked child on one node.
struct LookupClients {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Outcome<()>>>,
}

impl LookupClients {
    fn start(cluster: &ServerCluster, index: usize, family: &Family) -> Outcome<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for number in 0..8 {
            let client = match number % 2 {
                0 => cluster.node(index)?.client_of(&family.child),
                _ => cluster.root_at(index)?,
            };
            let client = client.with_deadline(SOON).with_retry_window(Duration::ZERO);
            let (child, stop) = (family.child.clone(), Arc::clone(&stop));
            tasks.push(tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let shown = match number % 2 {
                        0 => client.lookup_self().await,
                        _ => client.lookup_token(&child).await,
                    };
                    match shown {
                        Ok(_) => return Err("a child of a revoked token was returned".to_owned()),
                        Err(error) if refused_token(&error) => {}
                        // The node is temporarily unavailable.
                        Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                    }
                }
                Ok(())
            }));
        }
        Ok(Self { stop, tasks })
    }

    async fn finish(self) -> Outcome<()> {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.map_err(text)??;
        }
        Ok(())
    }
}

/// Returns the name of a node's state generation, which changes with each installed snapshot.
fn generation(cluster: &ServerCluster, index: usize) -> Outcome<Vec<u8>> {
    fs::read(cluster.node(index)?.data.join("state/CURRENT")).map_err(text)
}

/// Returns the last index of a node's newest complete snapshot. Snapshot directories are named
/// `<term>-<index>-<number>`.
fn snapshot_index(data: &Path) -> u64 {
    let folders = fs::read_dir(data.join("snapshots"));
    let names = folders.into_iter().flatten().flatten();
    names
        .filter_map(|folder| {
            let name = folder.file_name().into_string().ok()?;
            name.split('-').nth(1)?.parse().ok()
        })
        .max()
        .unwrap_or(0)
}
