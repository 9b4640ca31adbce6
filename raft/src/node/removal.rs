//! Decides from the leader's reports that this node was removed from its cluster.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use super::{Core, Lifecycle, Node};

/// How long a leader must keep reporting this node's removal before the node accepts it. One report
/// is not enough, because a node that has just joined may not be known yet.
const CONFIRMED_AFTER: Duration = Duration::from_millis(1_500);

/// Tracks the leader's reports that this node is not a member.
#[derive(Default)]
pub(super) struct RemovalTracker {
    /// Boot time since which every poll has reported the removal.
    reported_since: Mutex<Option<Duration>>,
}

impl RemovalTracker {
    /// Records the result of a poll at this boot time. Returns whether the removal is confirmed.
    fn record(&self, is_reported: bool, now: Duration) -> bool {
        let since = self.reported_since.lock();
        let mut since = since.unwrap_or_else(PoisonError::into_inner);

        *since = is_reported.then(|| since.unwrap_or(now));
        since.is_some_and(|since| now.saturating_sub(since) >= CONFIRMED_AFTER)
    }
}

impl Node {
    /// Records whether a leader just reported that this node is not a member.
    pub(super) fn record_removal_report(&self, core: &Core, is_reported: bool) {
        let now = core.clock.boottime();
        if !self.shared.removal.record(is_reported, now) {
            return;
        }

        if self.shared.lifecycle.advance(Lifecycle::Removed) {
            tracing::error!(
                "this node was removed from the cluster and no longer serves requests. To \
                 rejoin, move its data directory aside and join as a new node"
            );
        }
    }
}
