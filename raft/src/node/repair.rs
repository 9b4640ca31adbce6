//! Repairs a running node's log or snapshot from its state, and rereads a damaged state. The node
//! keeps serving. It must never purge an entry unless a verified snapshot includes it.

use std::{io, sync::Arc, time::Duration};

use openraft::LogIdOptionExt;
use tenure_platform::blocking::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{Core, Node, background::TICK};
use crate::{damage, snapshot::SnapshotDir, state::StateError};

/// The delay before a failed repair of the log is tried again. It doubles each time.
const REPAIR_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay before a damaged state is read again. It doubles each time.
const REREAD_DELAY: Duration = Duration::from_secs(30);
/// The limit of both delays.
const DELAY_MAX: Duration = Duration::from_secs(3600);
const DAMAGE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for Raft to build a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

impl Core {
    /// Records that `part` is about to be repaired.
    pub(super) async fn record_repair(&self, part: &'static str) -> io::Result<()> {
        let repairs = Arc::clone(&self.repairs);
        run_blocking(move || {
            repairs.record(part);
            Ok(())
        })
        .await
    }
}

impl Node {
    /// Returns the part of its data that this node last repaired, such as "Raft log", unless a manual
    /// state check has passed since.
    pub fn unverified_repair(&self) -> Option<Arc<String>> {
        self.core()?.repairs.last()
    }

    /// Reads a damaged state again from time to time, because a read error can be transient. A state
    /// that verifies is no longer damaged.
    pub(super) async fn reread_damaged_state(&self) {
        let Some(core) = self.core() else { return };
        let mut delay = REREAD_DELAY;

        loop {
            while !core.state.is_damaged() {
                delay = REREAD_DELAY;
                sleep(DAMAGE_POLL_INTERVAL).await;
            }

            sleep(delay).await;
            delay = DELAY_MAX.min(delay * 2);

            let state = core.state.clone();
            if let Err(error) = run_blocking(move || state.verify_blocks()).await {
                tracing::error!(%error, "this node's state is still damaged");
            }
        }
    }

    pub(super) async fn repair_damaged_log(&self) {
        let Some(core) = self.core() else { return };
        let Some(damage) = core.log.damage() else {
            return;
        };

        loop {
            damage.found().await;

            let mut delay = REPAIR_RETRY_DELAY;
            while let Err(error) = self.repair_log(core).await {
                tracing::error!(%error, "failed to repair the Raft log; retrying in {delay:?}");
                sleep(delay).await;
                delay = DELAY_MAX.min(delay * 2);
            }
        }
    }

    /// Replaces the log's files if they are still damaged, and clears the damage.
    async fn repair_log(&self, core: &Core) -> io::Result<()> {
        core.log.set_compactions_paused(true).await?;

        // The state's memory may have the only intact copy of a damaged entry.
        let state = core.state.clone();
        if let Err(error) = run_blocking(move || state.flush()).await {
            tracing::warn!(%error, "failed to flush the state before a repair of the Raft log");
        }

        let unreadable = core.log.last_unreadable_index().await?;
        if let Some(index) = unreadable {
            self.purge_unreadable_entries(core, index).await?;
        }

        if unreadable.is_some() || core.log.find_damage().await?.is_some() {
            core.record_repair("Raft log").await?;
            core.log.rewrite().await?;
            tracing::warn!("repaired the Raft log");
        } else {
            core.log.set_compactions_paused(false).await?;
            tracing::warn!("the Raft log that was reported as damaged is readable again");
        }

        let damage = core.log.damage().cloned();
        run_blocking(move || Ok(damage.map_or(Ok(()), |damage| damage.clear())?)).await
    }

    /// Purges the log up to a snapshot that includes the entry `last`. Stops the node if it has not
    /// applied that entry.
    async fn purge_unreadable_entries(&self, core: &Core, last: u64) -> io::Result<()> {
        if last > core.state.applied().index {
            tracing::error!(
                index = last,
                "stopping: an entry of the Raft log is damaged, and this node has no other copy of \
                 it. See docs/operations/damaged-nodes.md"
            );
            self.shared.stop.cancel();
            return std::future::pending().await;
        }

        let includes_last =
            |snapshot: &SnapshotDir| snapshot.meta().last_log_id.index() >= Some(last);
        let stored = core.state.stored_snapshot().filter(includes_last);
        let snapshot = match stored {
            Some(stored) if verify(&stored).await.is_ok() => stored,
            _ => self.replace_snapshot(core).await?,
        };
        let upto = snapshot.meta().last_log_id.index();
        let Some(upto) = upto.filter(|_| includes_last(&snapshot)) else {
            return Err(io::Error::other("the snapshot ends before the damage"));
        };

        // Raft postpones a purge while it is sending those entries to a follower.
        self.shared.peers.progress().abandon_entries(last);
        while core.log.purged().index() < Some(upto) {
            let purge = core.raft.trigger().purge_log(upto).await;
            purge.map_err(io::Error::other)?;
            sleep(TICK).await;
        }

        damage::crash_point("log_repair::purged");
        Ok(())
    }

    /// Verifies the state, and replaces the snapshot with a verified one of it.
    pub(super) async fn replace_snapshot(&self, core: &Core) -> io::Result<SnapshotDir> {
        let state = core.state.clone();
        run_blocking(move || state.verify_blocks()).await?;

        let old = core.state.stored_snapshot();
        self.snapshot().await;

        let replaced = timeout(SNAPSHOT_TIMEOUT, async {
            loop {
                sleep(TICK).await;

                if let Some(new) = core.state.stored_snapshot()
                    && !old.as_ref().is_some_and(|old| old.is_same(&new))
                {
                    return new;
                }
            }
        });
        let new = replaced
            .await
            .map_err(|_| io::Error::other("Raft has not built a snapshot in time"))?;

        verify(&new).await?;
        Ok(new)
    }
}

/// Verifies every block of a snapshot at full speed.
pub(super) async fn verify(snapshot: &SnapshotDir) -> io::Result<()> {
    let snapshot = snapshot.clone();
    run_blocking(move || snapshot.verify()).await
}

pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StateError> + Send + 'static,
) -> io::Result<T> {
    Ok(spawn_blocking(work).await.map_err(io::Error::other)??)
}
