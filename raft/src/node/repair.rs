//! Repairs a running node's log or snapshot from its state, and rereads a damaged state. The node
//! keeps serving. It must never purge an entry unless a verified snapshot includes it.

use std::{io, sync::Arc, time::Duration};

use openraft::LogIdOptionExt;
use tenure_platform::blocking::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{Core, Node, background::TICK};
use crate::{data_dir::damage, snapshot::SnapshotDir, state::StateError};

/// The delay before a failed repair of the log is tried again. It doubles each time.
const REPAIR_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay before a damaged state is read again. It doubles each time.
const REREAD_DELAY: Duration = Duration::from_secs(30);
/// The limit of both delays.
const DELAY_MAX: Duration = Duration::from_secs(3600);
const DAMAGE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A longer log is purged before it is copied, even if all of its entries are readable.
const UNPURGED_COPY_BYTES_MAX: u64 = 32 << 20;
/// Timeout for Raft to build a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

impl Core {
    /// Records that `part` is about to be repaired.
    pub(super) async fn record_repair(&self, part: &'static str) -> io::Result<()> {
        let record = Arc::clone(&self.repair_record);
        run_blocking(move || {
            record.add(part);
            Ok(())
        })
        .await
    }

    /// Returns the verified snapshot if the log is so long that writes would wait long for its copy.
    async fn snapshot_for_shorter_copy(&self) -> Option<SnapshotDir> {
        self.log.purge_point_for(UNPURGED_COPY_BYTES_MAX)?;
        let snapshot = self.state.stored_snapshot()?;

        verify(&snapshot).await.is_ok().then_some(snapshot)
    }

    /// Purges the log up to a verified snapshot, and copies the rest to new files.
    async fn replace_log(&self, snapshot: Option<SnapshotDir>) -> io::Result<()> {
        self.record_repair("Raft log").await?;

        if let Some(upto) = snapshot.and_then(|snapshot| snapshot.meta().last_log_id.index()) {
            while self.log.purged().index() < Some(upto) {
                let purge = self.raft.trigger().purge_log(upto).await;
                purge.map_err(io::Error::other)?;
                sleep(TICK).await;
            }
            damage::crash_point("log_repair::purged");
        }

        self.log.rewrite().await?;
        if let Some(error) = self.log.find_damage().await? {
            return Err(io::Error::other(error));
        }

        tracing::warn!("repaired the Raft log");
        Ok(())
    }
}

impl Node {
    /// Returns whether this node's log is damaged, and its last repair has failed.
    pub fn is_log_unrepaired(&self) -> bool {
        self.core()
            .is_some_and(|core| core.repair_record.is_log_unrepaired())
    }

    /// Returns the part of its data that this node last repaired, such as "Raft log", unless a manual
    /// state check has passed since.
    pub fn unverified_repair(&self) -> Option<Arc<String>> {
        self.core()?.repair_record.last()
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
                core.repair_record.set_log_unrepaired(true);

                sleep(delay).await;
                delay = DELAY_MAX.min(delay * 2);
            }
            core.repair_record.set_log_unrepaired(false);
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

        if let Some(index) = core.log.last_unreadable_index().await? {
            let snapshot = self.find_snapshot_with(core, index).await?;

            // Raft postpones a purge while it is sending those entries to a follower.
            self.shared.peers.progress().abandon_entries(index);
            core.replace_log(Some(snapshot)).await?;
        } else if core.log.find_damage().await?.is_some() {
            core.replace_log(core.snapshot_for_shorter_copy().await)
                .await?;
        } else {
            core.log.set_compactions_paused(false).await?;
            tracing::warn!("the Raft log that was reported as damaged is readable again");
        }

        let damage = core.log.damage().cloned();
        run_blocking(move || Ok(damage.map_or(Ok(()), |damage| damage.clear())?)).await
    }

    /// Returns a verified snapshot that includes the entry `index`. Stops the node if it has not
    /// applied that entry.
    async fn find_snapshot_with(&self, core: &Core, index: u64) -> io::Result<SnapshotDir> {
        if index > core.state.applied().index {
            tracing::error!(
                index,
                "stopping: an entry of the Raft log is damaged, and this node has no other copy of \
                 it. See docs/operations/damaged-nodes.md"
            );
            self.shared.stop.cancel();
            return std::future::pending().await;
        }

        let has_entry = |snapshot: &SnapshotDir| snapshot.meta().last_log_id.index() >= Some(index);
        if let Some(stored) = core.state.stored_snapshot().filter(has_entry)
            && verify(&stored).await.is_ok()
        {
            return Ok(stored);
        }

        // Raft ignores the request while it is building an earlier snapshot.
        let built = Some(self.replace_snapshot(core).await?).filter(has_entry);
        built.ok_or_else(|| io::Error::other("the new snapshot ends before the damage"))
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
