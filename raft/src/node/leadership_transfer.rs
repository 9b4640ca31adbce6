//! Planned leadership transfers. The leader serves nothing during one, so each candidate gets a limited
//! time, and the leader steps down if none takes over.
//!
//! openraft ends an overdue transfer by making the leader campaign again. That is disabled, because the
//! leader may be sealed or stopping, and its new term would look like the target's success.

use std::{cmp::Reverse, sync::atomic::Ordering, time::Duration};

use openraft::{async_runtime::watch::WatchReceiver, raft::VoteRequest};
use tokio::time::timeout;

use super::{Core, Node};
use crate::types::{LeaderId, LogId, NodeId, Vote};

/// An error from transferring leadership.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferLeadershipError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader,
    /// No other voter is unsealed, reachable and able to catch up.
    #[error("no other voter is unsealed and caught up with a sound state")]
    NoTarget,
    /// Another transfer is in progress.
    #[error("a leadership transfer is already in progress")]
    Busy,
    /// No candidate took over. This node stepped down, and an election decides.
    #[error("no candidate took over in time")]
    Failed,
}

/// Timeout for in-flight entries to commit.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a target to catch up after proposals have stopped.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    /// Transfers leadership to `target`, or to the best candidate. No acknowledged write is lost.
    /// Queued transactions are rejected as not applied, so they can be forwarded to the new leader.
    ///
    /// # Errors
    /// See [`TransferLeadershipError`].
    pub async fn transfer_leadership(
        &self,
        target: Option<NodeId>,
    ) -> Result<NodeId, TransferLeadershipError> {
        // Spawn a task, so that a cancelled caller does not leave the transfer half done.
        let node = self.clone();
        let task = self
            .runtime()
            .spawn(async move { node.run_transfer(target).await });
        task.await.unwrap_or(Err(TransferLeadershipError::Failed))
    }

    async fn run_transfer(
        &self,
        target: Option<NodeId>,
    ) -> Result<NodeId, TransferLeadershipError> {
        let core = self.core().ok_or(TransferLeadershipError::NotLeader)?;
        let leadership = core
            .leadership()
            .ok_or(TransferLeadershipError::NotLeader)?;
        if self.transfer_candidates(core, target).is_empty() {
            // A new member may not have been polled yet.
            self.refresh_peer_samples(core).await;
            if self.transfer_candidates(core, target).is_empty() {
                return Err(TransferLeadershipError::NoTarget);
            }
        }
        if self.shared.transferring.swap(true, Ordering::AcqRel) {
            return Err(TransferLeadershipError::Busy);
        }

        self.update_elections_enabled();
        let result = self.try_candidates(core, leadership, target).await;
        self.shared.transferring.store(false, Ordering::Release);
        result
    }

    async fn try_candidates(
        &self,
        core: &Core,
        leadership: LeaderId,
        target: Option<NodeId>,
    ) -> Result<NodeId, TransferLeadershipError> {
        if let Some(active) = self.shared.active.swap(None) {
            let _ = timeout(DRAIN_TIMEOUT, active.sequencer.stop()).await;
        }

        let mut outcome = TransferLeadershipError::NoTarget;
        for candidate in self.transfer_candidates(core, target) {
            if !self.wait_for_catch_up(core, candidate).await {
                continue;
            }

            tracing::info!(to = candidate, "transferring leadership");
            if core
                .raft
                .trigger()
                .transfer_leader(candidate)
                .await
                .is_err()
            {
                return Err(TransferLeadershipError::NotLeader);
            }

            if self.wait_for_next_term(core, leadership).await {
                self.wait_for_successor(core).await;
                return Ok(candidate);
            }
            tracing::warn!(
                to = candidate,
                "the leadership transfer's target did not take over"
            );
            outcome = TransferLeadershipError::Failed;
        }

        if outcome == TransferLeadershipError::Failed {
            self.step_down(core, leadership).await;
        }
        Err(outcome)
    }

    /// Ends `leadership` without naming a successor; this node can be elected again. Does nothing
    /// if the node has moved on to a later term.
    ///
    /// openraft has no call for this, so the node votes for a nonexistent candidate in the next
    /// term. That is safe: nobody collects the vote.
    pub(super) async fn step_down(&self, core: &Core, leadership: LeaderId) {
        const NOBODY: NodeId = 0;
        let term = leadership.term + 1;
        let request = VoteRequest {
            vote: Vote::new(term, NOBODY),
            last_log_id: Some(LogId::new(term.into(), 0)),
            leadership_transfer_from: Some(Vote::new_committed(
                leadership.term,
                core.identity.node_id,
            )),
        };
        // Limit the wait: the vote needs an fsync, and a stalled disk may be the reason for
        // stepping down.
        let _ = timeout(self.shared.config.timing.lease(), core.raft.vote(request)).await;
    }

    /// Returns the unsealed voters that responded recently, most up to date first. Suspect voters come
    /// last, and only if this node cannot go on serving.
    pub(super) fn transfer_candidates(&self, core: &Core, target: Option<NodeId>) -> Vec<NodeId> {
        let accepts_suspects = !self.shared.unsealed.load(Ordering::Acquire)
            || self.is_disk_stalled()
            || self.is_blocked()
            || core.is_leaving_voters();

        let metrics = core.raft.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        let mut transfer_candidates: Vec<_> = membership
            .membership()
            .voter_ids()
            .filter(|id| *id != core.identity.node_id)
            .filter(|id| target.is_none_or(|target| target == *id))
            .filter_map(|id| Some((id, self.recent_sample(core, id)?)))
            .filter(|(_, sample)| sample.unsealed && !sample.disk_stalled)
            .filter(|(_, sample)| !sample.suspect || (accepts_suspects && !sample.blocked))
            .collect();
        transfer_candidates
            .sort_by_key(|(id, sample)| (sample.suspect, Reverse(sample.last_log_index), *id));
        transfer_candidates.into_iter().map(|(id, _)| id).collect()
    }

    /// Waits until `candidate` has replicated this leader's whole log.
    async fn wait_for_catch_up(&self, core: &Core, candidate: NodeId) -> bool {
        let wait = core.raft.wait(Some(CATCH_UP_TIMEOUT));
        let caught_up = wait.metrics(
            |metrics| {
                let matched = metrics
                    .replication
                    .as_ref()
                    .and_then(|all| all.get(&candidate).cloned().flatten());
                matched.map(|id| id.index()) >= metrics.last_log_index
            },
            "the transfer target catches up",
        );
        caught_up.await.is_ok()
    }

    /// Waits briefly until the new term has a leader. This node may be about to exit, but the
    /// candidate may need its vote, and the other nodes forward calls here until then.
    async fn wait_for_successor(&self, core: &Core) {
        let wait = core.raft.wait(Some(self.shared.config.timing.lease()));
        let elected = wait.metrics(
            |metrics| metrics.current_leader.is_some(),
            "a successor is elected",
        );
        let _ = elected.await;
    }

    async fn wait_for_next_term(&self, core: &Core, leadership: LeaderId) -> bool {
        let wait = core.raft.wait(Some(self.shared.config.timing.lease() * 2));
        let term_changed = wait.metrics(
            |metrics| metrics.current_term > leadership.term,
            "a new term begins",
        );
        term_changed.await.is_ok()
    }
}
