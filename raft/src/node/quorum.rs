//! Tracks whether the cluster has a quorum, and whether this node can serve reads. A healthy node
//! uses only existing heartbeats and status polls, so health probes cause no extra messages.

use std::{
    sync::{Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::watch::WatchReceiver};
use tokio::time::{Instant, sleep};

use super::{Core, Lifecycle, Node, background::TICK, sample::SAMPLE_AGE_MAX};
use crate::{options::Timing, peers::SendTime, reads::Consistency};

/// The quorum counts as lost after this long without evidence of one. A normal election is shorter.
pub const QUORUM_SILENCE_MAX: Duration = SAMPLE_AGE_MAX;

/// After this long without evidence of a quorum, a node tries a read instead of waiting for the next
/// status poll, which a dead peer delays.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// The cluster's quorum status, as seen by one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// A leader with a quorum was in contact with this node, in both directions, within
    /// [`QUORUM_SILENCE_MAX`].
    Held,
    /// No such leader was seen: too many members are down, or this node is partitioned from them.
    Lost,
    /// This node was permanently removed from the cluster, or is fenced.
    Removed,
}

/// Holds a node's latest evidence of a quorum.
#[derive(Default)]
pub(super) struct QuorumTracker(Mutex<Evidence>);

#[derive(Default)]
struct Evidence {
    /// Boot time at which a leader was last known to have a quorum.
    seen_at: Option<Duration>,
    /// Boot time of the last quorum-confirmed read. Cleared while there is no quorum.
    read_confirmed_at: Option<Duration>,
}

impl QuorumTracker {
    /// Records that a quorum confirmed a read which began at this boot time.
    pub(super) fn record_confirmed_read(&self, began: Duration) {
        let mut evidence = self.evidence();
        evidence.read_confirmed_at = evidence.read_confirmed_at.max(Some(began));
    }

    /// Records when a quorum was seen. The quorum is lost if all evidence is older than `cutoff`.
    fn update(&self, seen_at: Option<Duration>, cutoff: Duration) -> Quorum {
        let mut evidence = self.evidence();

        evidence.seen_at = evidence.seen_at.max(seen_at);
        if evidence.seen_at >= Some(cutoff) {
            return Quorum::Held;
        }

        // Without a quorum this node may fall behind. Forget the last confirmed read, so that a new
        // one must succeed before the node counts as caught up.
        evidence.read_confirmed_at = None;
        Quorum::Lost
    }

    fn evidence(&self) -> MutexGuard<'_, Evidence> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Returns the quorum status without contacting any peer. A frozen node needs no peers.
    pub fn quorum(&self) -> Quorum {
        if self.is_frozen() {
            return Quorum::Held;
        }

        let Some(core) = self.core() else {
            return Quorum::Lost;
        };
        if self.lifecycle() != Lifecycle::Member {
            return Quorum::Removed;
        }

        let silence_max = silence_max(&self.shared.config.timing);
        let cutoff = core.clock.boottime().saturating_sub(silence_max);
        self.shared
            .quorum
            .update(self.leader_quorum_seen_at(core), cutoff)
    }

    /// Returns whether this node can serve a linearizable read: it is in contact with a leader that
    /// has a quorum, and it has caught up. This stays true during a normal election, because reads
    /// wait for the next leader.
    pub fn can_serve_reads(&self) -> bool {
        self.quorum() == Quorum::Held
            && (self.has_caught_up() || self.is_active() || self.is_frozen())
            && !self.is_below_minimum_version()
            && !self.is_disk_stalled()
            && !self.is_withdrawn()
            && !self.core().is_some_and(|core| core.state.is_unusable())
            && !self.watchdog().are_requests_stalled()
            && !self.watchdog().is_lagging()
    }

    /// Returns whether a read has succeeded since this node last was without a quorum.
    fn has_caught_up(&self) -> bool {
        let has_read = self.shared.quorum.evidence().read_confirmed_at.is_some();
        has_read && self.core().is_some_and(|core| core.clock.is_known())
    }

    /// Issues linearizable reads on an unsealed node while it has not caught up, or has no recent
    /// evidence of a quorum. The active node also needs one successful read, so that it can still
    /// serve reads after it steps down.
    pub(super) async fn probe_reads(self) {
        let Some(core) = self.core() else { return };
        let timeout = self.shared.config.timing.stall_limit() * 2;
        loop {
            sleep(TICK).await;
            if !self.shared.unsealed.load(Ordering::Acquire) || self.quorum() == Quorum::Removed {
                continue;
            }
            let seen_at = self.shared.quorum.evidence().seen_at;
            let is_recent =
                seen_at.is_some_and(|at| core.clock.boottime().saturating_sub(at) < PROBE_AFTER);
            if !is_recent || !self.has_caught_up() {
                let _ = self
                    .read(Consistency::Quorum, Instant::now() + timeout)
                    .await;
            }
        }
    }

    /// Returns the boot time at which the current leader was last known to have a quorum and to
    /// reach this node.
    fn leader_quorum_seen_at(&self, core: &Core) -> Option<Duration> {
        let leader = core.raft.server_metrics().borrow_watched().current_leader?;
        let now = core.clock.boottime();

        if leader != core.identity.node_id {
            // This node's own requests do not show that the leader can reach it.
            let silence = self.shared.peers.progress().leader_silence(leader)?;
            let sample = self.recent_sample(core, leader);
            let polled_at = sample.filter(|peer| peer.leads).map(|peer| peer.at);
            let confirmed_at = polled_at.max(self.shared.quorum.evidence().read_confirmed_at)?;
            return Some(confirmed_at.min(now.saturating_sub(silence)));
        }

        if core.is_single_voter() {
            return Some(now);
        }
        let metrics = core.raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.map(|at| now.saturating_sub(at.elapsed()))
    }

    /// Returns whether this node leads and a quorum has acknowledged it within its lease. If so, no
    /// other leader can have changed the membership.
    pub(super) fn leads_quorum(&self) -> bool {
        self.core().is_some_and(|core| {
            let since = SendTime::now().earlier_by(self.shared.config.timing.safe_lease());
            let metrics = core.raft.server_metrics();
            let stored = metrics.borrow_watched().membership_config.clone();
            let progress = self.shared.peers.progress();
            let this_node = *core.raft.node_id();
            core.leadership().is_some_and(|leader| {
                progress.has_quorum_since(stored.membership(), this_node, leader.term, since)
            })
        })
    }
}

/// Returns [`QUORUM_SILENCE_MAX`], extended if heartbeats are configured to be so rare that a
/// healthy cluster would exceed it.
fn silence_max(timing: &Timing) -> Duration {
    QUORUM_SILENCE_MAX.max(Duration::from_millis(timing.heartbeat_ms.saturating_mul(3)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_heartbeats_extend_the_tolerated_silence() {
        assert_eq!(silence_max(&Timing::default()), QUORUM_SILENCE_MAX);
        let rare = Timing {
            heartbeat_ms: 4_000,
            ..Timing::default()
        };
        assert_eq!(silence_max(&rare), Duration::from_secs(12));
    }
}
