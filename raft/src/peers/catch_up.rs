//! Tracks the followers that are catching up from a snapshot, so that the leader retains the log
//! entries that follow it. openraft postpones a purge only for entries that it is sending.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use tokio::time::Instant;

use super::lock::lock;
use crate::{limits::SNAPSHOT_IDLE_MS, types::NodeId};

/// No entries are retained for a follower that has not responded for this long.
const SILENCE_MAX: Duration = Duration::from_millis(SNAPSHOT_IDLE_MS);

/// The followers that were sent a snapshot and have not caught up since.
#[derive(Default)]
pub(crate) struct CatchUps(Mutex<BTreeMap<NodeId, CatchUp>>);

struct CatchUp {
    /// The last index of the latest snapshot, or of the entries that the follower has stored since.
    index: u64,
    snapshot_bytes: u64,
    /// The number of transfers that have started.
    transfers: u32,
    responded_at: Instant,
}

/// A follower's replication progress.
pub(crate) struct FollowerPosition {
    /// The last index that it has stored.
    pub matched: u64,
    pub is_responding: bool,
}

/// A follower's need for the entries after `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogHold {
    pub index: u64,
    pub snapshot_bytes: u64,
}

impl CatchUps {
    /// Records that a snapshot up to `snapshot_index` is about to be sent.
    pub fn begin(&self, id: NodeId, snapshot_index: u64) {
        let mut followers = lock(&self.0);
        let follower = followers.entry(id).or_insert_with(|| CatchUp {
            index: snapshot_index,
            snapshot_bytes: 0,
            transfers: 0,
            responded_at: Instant::now(),
        });
        follower.index = snapshot_index;
    }

    /// Records that the follower has been reached, and that the transfer starts.
    pub fn count_transfer(&self, id: NodeId, snapshot_bytes: u64) {
        if let Some(follower) = lock(&self.0).get_mut(&id) {
            follower.snapshot_bytes = snapshot_bytes;
            follower.transfers = follower.transfers.saturating_add(1);
        }
    }

    /// Records that a chunk was sent. On a saturated link, status polls can time out meanwhile.
    pub fn record_chunk(&self, id: NodeId) {
        if let Some(follower) = lock(&self.0).get_mut(&id) {
            follower.responded_at = Instant::now();
        }
    }

    /// Returns the number of transfers to a follower since it last caught up.
    pub fn transfers(&self, id: NodeId) -> u32 {
        lock(&self.0)
            .get(&id)
            .map_or(0, |follower| follower.transfers)
    }

    /// Forgets the followers that have reached `caught_up_index`, or have no position because this
    /// node no longer replicates to them. Returns the holds of the others, unless they are silent.
    pub fn update(
        &self,
        caught_up_index: u64,
        position: impl Fn(NodeId) -> Option<FollowerPosition>,
    ) -> Vec<LogHold> {
        let mut holds = Vec::new();

        lock(&self.0).retain(|id, follower| {
            let Some(position) = position(*id) else {
                return false;
            };
            if position.matched >= caught_up_index.max(follower.index) {
                return false;
            }

            if position.is_responding || position.matched > follower.index {
                follower.responded_at = Instant::now();
            }
            follower.index = follower.index.max(position.matched);

            if follower.responded_at.elapsed() <= SILENCE_MAX {
                holds.push(LogHold {
                    index: follower.index,
                    snapshot_bytes: follower.snapshot_bytes,
                });
            }
            true
        });

        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held_indexes(catch_ups: &CatchUps, matched: u64, is_responding: bool) -> Vec<u64> {
        let holds = catch_ups.update(900, |_| {
            Some(FollowerPosition {
                matched,
                is_responding,
            })
        });
        holds.iter().map(|hold| hold.index).collect()
    }

    #[test]
    fn a_hold_and_its_count_last_until_the_follower_has_caught_up() {
        let catch_ups = CatchUps::default();
        for index in [100, 200] {
            catch_ups.begin(2, index);
            catch_ups.count_transfer(2, 1);
            assert_eq!(held_indexes(&catch_ups, 0, true), [index]);
        }

        assert_eq!(held_indexes(&catch_ups, 899, true), [899]);
        assert_eq!(catch_ups.transfers(2), 2);

        assert!(held_indexes(&catch_ups, 900, true).is_empty());
        assert_eq!(catch_ups.transfers(2), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_or_removed_follower_holds_nothing() {
        let catch_ups = CatchUps::default();
        catch_ups.begin(2, 100);
        tokio::time::advance(SILENCE_MAX * 2).await;
        assert_eq!(held_indexes(&catch_ups, 0, true), [100]);
        assert_eq!(held_indexes(&catch_ups, 0, false), [100]);

        tokio::time::advance(SILENCE_MAX * 2).await;
        assert!(held_indexes(&catch_ups, 0, false).is_empty());

        catch_ups.record_chunk(2);
        assert_eq!(held_indexes(&catch_ups, 0, false), [100]);
        tokio::time::advance(SILENCE_MAX * 2).await;
        assert_eq!(held_indexes(&catch_ups, 101, false), [101]);

        assert!(catch_ups.update(900, |_| None).is_empty());
    }
}
