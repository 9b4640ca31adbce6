//! Takes a suspect node out of service: one whose state is damaged, or has diverged from the
//! majority's. It keeps voting and replicating. It must never withdraw unless a healthy voter can
//! serve instead, so that neither widespread damage nor a wrong verdict stops the cluster.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tenure_platform::reached;
use tokio::time::{sleep, timeout};

use super::{Core, Node, TransferLeadershipError, background::TICK, sample::PeerSample};
use crate::{state_check::CheckMode, types::NodeId};

/// If no healthy voter takes over, a suspect leader serves for this long before it tries the same
/// voters again. Each attempt pauses writes, so the delay doubles.
const HAND_OVER_RETRY_DELAY: Duration = Duration::from_secs(4);
const HAND_OVER_RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// The inputs of a node's withdrawal that are not stored elsewhere.
#[derive(Default)]
pub(super) struct Withdrawal {
    /// Whether the application layer rejects requests.
    is_blocked: AtomicBool,
    has_failed_hand_over: AtomicBool,
}

fn can_serve(peer: &PeerSample) -> bool {
    peer.unsealed && !peer.suspect && !peer.blocked && !peer.disk_stalled
}

impl Node {
    /// Returns whether damage was found in this node's state.
    pub fn is_damaged(&self) -> bool {
        self.core().is_some_and(|core| core.state.is_damaged())
    }

    /// Returns whether a state check has confirmed that this node differs from the majority.
    pub fn has_diverged(&self) -> bool {
        self.core()
            .is_some_and(|core| core.state.checks().has_diverged(core.identity.node_id))
    }

    pub(super) fn is_divergence_enforced(&self) -> bool {
        self.has_diverged() && self.state_check_settings().mode == CheckMode::Enforce
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_damaged() || self.is_divergence_enforced()
    }

    pub(super) fn is_member_suspect(&self, id: NodeId) -> bool {
        if Some(id) == self.id() {
            return self.is_suspect();
        }

        self.shared
            .samples()
            .get(&id)
            .is_some_and(|peer| peer.suspect)
    }

    /// Sets whether the application layer rejects requests although it is unsealed. Suspect members
    /// then do not rely on this node.
    pub fn set_blocked(&self, is_blocked: bool) {
        self.shared
            .withdrawal
            .is_blocked
            .store(is_blocked, Ordering::Relaxed);
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.shared.withdrawal.is_blocked.load(Ordering::Relaxed)
            || self.watchdog().are_requests_stalled()
            || self.core().is_some_and(|core| core.state.is_unusable())
    }

    /// Returns whether this node must not serve, because it is suspect and a healthy voter can.
    pub fn is_withdrawn(&self) -> bool {
        let Some(core) = self.core().filter(|_| self.is_suspect()) else {
            return false;
        };

        if core.leadership().is_some() {
            let has_failed = self
                .shared
                .withdrawal
                .has_failed_hand_over
                .load(Ordering::Relaxed);
            return !has_failed && !self.healthy_voters(core).is_empty();
        }

        // After a restart or a partition, the leader can confirm a read before it has been polled.
        let leader = self.shared.leadership.borrow().leader;
        let follows_healthy_leader = leader.is_some_and(|id| {
            id != core.identity.node_id && self.shared.samples().get(&id).is_none_or(can_serve)
        });

        follows_healthy_leader || !self.healthy_voters(core).is_empty()
    }

    /// Returns the other voters that can serve, most up to date first.
    fn healthy_voters(&self, core: &Core) -> Vec<NodeId> {
        let mut voters = self.transfer_candidates(core, None);

        // A voter that is leaving would hand leadership straight back.
        let stored = core.membership();
        let staying = stored.membership().get_joint_config().last();
        voters.retain(|id| staying.is_some_and(|staying| staying.contains(id)));

        voters.retain(|id| {
            self.recent_sample(core, *id)
                .is_some_and(|peer| can_serve(&peer))
                && self
                    .impairments(core, *id)
                    .is_some_and(|found| !found.any())
        });
        voters
    }

    pub(super) async fn hand_over_while_suspect(&self) {
        let Some(core) = self.core() else { return };
        let has_failed = &self.shared.withdrawal.has_failed_hand_over;
        let mut delay = HAND_OVER_RETRY_DELAY;

        loop {
            sleep(TICK).await;
            if !self.is_withdrawn() || core.leadership().is_none() || self.hand_over(core).await {
                continue;
            }

            tracing::warn!("no healthy voter took over; this node serves although it is suspect");
            has_failed.store(true, Ordering::Relaxed);

            delay = match timeout(delay, self.wait_for_other_healthy_voter(core)).await {
                Ok(()) => HAND_OVER_RETRY_DELAY,
                Err(_) => HAND_OVER_RETRY_DELAY_MAX.min(delay * 2),
            };
            has_failed.store(false, Ordering::Relaxed);
        }
    }

    /// Resolves once a voter becomes healthy, or another node leads.
    async fn wait_for_other_healthy_voter(&self, core: &Core) {
        let mut known = self.healthy_voters(core);

        loop {
            sleep(TICK).await;

            let leader = self.shared.leadership.borrow().leader;
            let healthy = self.healthy_voters(core);
            if leader.is_some_and(|id| id != core.identity.node_id)
                || healthy.iter().any(|id| !known.contains(id))
            {
                return;
            }
            known = healthy;
        }
    }

    /// Returns the healthy voters that respond now. A sample outlasts its peer by seconds.
    async fn poll_healthy_voters(&self, core: &Core) -> Vec<NodeId> {
        let polled_at = core.clock.boottime();
        self.sample_peers(core, self.healthy_voters(core)).await;

        let mut voters = self.healthy_voters(core);
        voters.retain(|id| {
            self.recent_sample(core, *id)
                .is_some_and(|peer| peer.at >= polled_at)
        });
        voters
    }

    /// Transfers leadership to a healthy voter. Returns `false` if none took over.
    async fn hand_over(&self, core: &Core) -> bool {
        reached("suspect leader hands over");
        tracing::warn!("transferring leadership: this node's state is damaged or has diverged");

        for voter in self.poll_healthy_voters(core).await {
            match self.transfer_leadership(Some(voter)).await {
                // A target that starts a new term can still lose its election.
                Ok(_) => {
                    return core
                        .raft
                        .current_leader()
                        .await
                        .is_some_and(|id| id != core.identity.node_id);
                }
                Err(TransferLeadershipError::Busy | TransferLeadershipError::NotLeader) => {
                    return true;
                }
                Err(TransferLeadershipError::Failed) => return false,
                Err(TransferLeadershipError::NoTarget) => {}
            }
        }

        false
    }
}
