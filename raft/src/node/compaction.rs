//! Decides when to take a snapshot, and how far to purge the log. openraft's own policies are off,
//! because they know neither the size of entries nor the needs of a snapshot in transit.

use std::time::Duration;

use openraft::{LogIdOptionExt, async_runtime::watch::WatchReceiver};
use tenure_platform::{is_simulated, reached};
use tokio::time::{Instant, sleep};

use super::{Core, Node, background::TICK};
use crate::{
    limits::{LOG_BYTES_MAX, LOG_HOLD_DISK_FREE_BYTES, TRAILING_LOG_BYTES},
    peers::{FollowerPosition, LogHold},
};

/// Entries beyond the configured number are purged once there are this many.
const PURGE_BATCH_ENTRIES: u64 = 256;
/// Bytes beyond [`TRAILING_LOG_BYTES`] are purged once there are this many. Each purge flushes a
/// file, and every eighth file makes RocksDB rewrite the whole log.
const PURGE_BATCH_BYTES: u64 = 16 << 20;
/// The time between the purges behind a follower that is catching up. Each one syncs and flushes.
const HELD_PURGE_INTERVAL: Duration = Duration::from_secs(2);

/// The inputs of the decision how far to purge.
struct Retention {
    snapshot_index: u64,
    /// The last index that has been purged, or scheduled for it.
    purged: u64,
    trailing_entries: u64,
    holds: Vec<LogHold>,
    is_disk_low: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct PurgePlan {
    /// The last index to purge.
    upto: u64,
    /// The last index to purge even if a slow follower is still being sent it.
    overdue: u64,
    /// Whether a hold has lowered `upto`.
    is_held: bool,
}

impl Retention {
    /// `purge_point` returns the last index to purge so that this many bytes remain.
    fn plan(&self, purge_point: impl Fn(u64) -> u64) -> PurgePlan {
        // A simulation writes too few entries to fill a batch.
        let batch = if is_simulated() {
            1
        } else {
            PURGE_BATCH_ENTRIES
        };

        let mut wanted = 0;
        if purge_point(TRAILING_LOG_BYTES + PURGE_BATCH_BYTES) > self.purged {
            wanted = purge_point(TRAILING_LOG_BYTES).min(self.snapshot_index);
        }

        let by_count = self.snapshot_index.saturating_sub(self.trailing_entries);
        if by_count >= self.purged + batch {
            wanted = wanted.max(by_count);
        }

        // If more is written during a transfer than the snapshot holds, the link is too slow for the
        // follower ever to catch up.
        let is_within_bound = |hold: &&LogHold| {
            let extra_bytes = if self.is_disk_low {
                0
            } else {
                hold.snapshot_bytes
            };
            hold.index >= purge_point(LOG_BYTES_MAX + extra_bytes).max(self.purged)
        };
        let limit = self
            .holds
            .iter()
            .filter(is_within_bound)
            .map(|hold| hold.index)
            .fold(self.snapshot_index, u64::min);

        PurgePlan {
            upto: wanted.min(limit),
            overdue: purge_point(LOG_BYTES_MAX).min(limit),
            is_held: limit < wanted,
        }
    }
}

impl Node {
    pub(super) async fn compact_log(self) {
        let Some(core) = self.core() else { return };
        let mut scheduled = 0;
        let mut scheduled_at = Instant::now();

        loop {
            sleep(TICK).await;
            if self.preserves_history(core) {
                continue;
            }

            if core.log.bytes_since_purge() >= self.shared.config.snapshot_log_bytes {
                self.snapshot().await;
            }

            let retention = self.retention(core, scheduled);
            let plan = retention.plan(|bytes| core.log.purge_point_for(bytes).unwrap_or(0));
            if plan.is_held {
                reached("log retained for a follower's snapshot");
            }

            let is_too_soon = plan.is_held && scheduled_at.elapsed() < HELD_PURGE_INTERVAL;
            if plan.upto > retention.purged && !is_too_soon {
                let _ = core.raft.trigger().purge_log(plan.upto).await;
                scheduled = plan.upto;
                scheduled_at = Instant::now();
            }

            self.shared.peers.progress().set_overdue_purge(plan.overdue);
        }
    }

    /// Returns whether this node keeps its snapshot and its whole log. Peers would reject a snapshot of
    /// a damaged state, so the log may be the only way to bring a healthy one up to date.
    pub(super) fn preserves_history(&self, core: &Core) -> bool {
        // A compaction of the log needs space for a second copy.
        let needed = LOG_HOLD_DISK_FREE_BYTES + core.log.bytes_since_purge();

        core.state.is_damaged() && self.disk().is_none_or(|disk| disk.free >= needed)
    }

    fn retention(&self, core: &Core, scheduled: u64) -> Retention {
        let metrics = core.raft.data_metrics().borrow_watched().clone();
        let snapshot_index = metrics.snapshot.index().unwrap_or(0);

        let due_index = self.member_health().due_index(core.clock.boottime());
        let holds = self
            .shared
            .peers
            .catch_ups()
            .update(due_index.max(snapshot_index), |id| {
                Some(FollowerPosition {
                    matched: metrics.replication.as_ref()?.get(&id)?.index().unwrap_or(0),
                    is_responding: self.recent_sample(core, id).is_some(),
                })
            });

        Retention {
            snapshot_index,
            purged: metrics.purged.index().unwrap_or(0).max(scheduled),
            trailing_entries: self.shared.config.trailing_entries,
            holds,
            is_disk_low: self
                .disk()
                .is_none_or(|disk| disk.free < LOG_HOLD_DISK_FREE_BYTES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns `upto` and `overdue` for a log of 10,000 entries of 1 MiB.
    fn plan(retention: &Retention) -> (u64, u64) {
        let plan = retention.plan(|bytes| 10_000_u64.saturating_sub(bytes / MIB));
        (plan.upto, plan.overdue)
    }

    /// Each hold is for a snapshot of 1,000 MiB.
    fn retention(held_indexes: &[u64]) -> Retention {
        let hold = |index: &u64| LogHold {
            index: *index,
            snapshot_bytes: 1_000 * MIB,
        };
        Retention {
            snapshot_index: 9_990,
            purged: 5_000,
            trailing_entries: 10,
            holds: held_indexes.iter().map(hold).collect(),
            is_disk_low: false,
        }
    }

    #[test]
    fn the_log_is_purged_by_count_and_size_up_to_the_snapshot() {
        let mut retention = retention(&[]);
        assert_eq!(plan(&retention), (9_980, 9_616));

        retention.trailing_entries = u64::MAX;
        assert_eq!(plan(&retention), (9_872, 9_616));

        retention.snapshot_index = 6_000;
        assert_eq!(plan(&retention), (6_000, 6_000));
    }

    #[test]
    fn a_purge_by_size_waits_for_a_full_batch() {
        let mut retention = retention(&[]);
        retention.trailing_entries = u64::MAX;

        retention.purged = 9_856;
        assert_eq!(plan(&retention), (0, 9_616));

        retention.purged = 9_855;
        assert_eq!(plan(&retention), (9_872, 9_616));
    }

    #[test]
    fn a_hold_counts_up_to_a_bound_that_grows_with_its_snapshot() {
        assert_eq!(plan(&retention(&[9_900, 8_616])), (8_616, 8_616));
        assert_eq!(plan(&retention(&[9_900, 8_615])), (9_900, 9_616));
    }

    #[test]
    fn a_hold_neither_fills_the_disk_nor_outlasts_its_entries() {
        let mut retention = retention(&[9_000, 9_700]);
        retention.is_disk_low = true;
        assert_eq!(plan(&retention), (9_700, 9_616));

        retention.purged = 9_701;
        assert_eq!(plan(&retention), (9_980, 9_616));
    }
}
