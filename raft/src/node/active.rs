//! Activation of a leader. The leader commits an "opening entry", an empty command that guarantees
//! that all earlier entries are applied, and then starts the sequencer, which batches transactions
//! into log entries. A leader that is not active proposes no commands.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::{
    Instant as _, ServerState, async_runtime::watch::WatchReceiver, vote::RaftLeaderId as _,
};
use tenure_proto::internal as wire;
use tokio::time::Instant;

use super::{Active, Core, Node};
use crate::{
    batch::{Sequencer, propose},
    limits::FORMAT,
    types::{LeaderId, NodeId},
};

/// Timeout for committing the opening entry.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before a rejected opening entry is proposed again.
const OPENING_RETRY_DELAY: Duration = Duration::from_millis(2);

/// An error from activating a leader.
#[derive(Debug, thiserror::Error)]
pub enum ActivateError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader,
    /// This node is about to transfer leadership; see [`Node::is_withdrawn`].
    #[error("this node's state is damaged or has diverged")]
    Withdrawn,
    /// The opening entry was not committed.
    #[error("the opening entry was not committed")]
    NotCommitted,
}

impl Node {
    /// Activates this leader: commits its opening entry and starts the sequencer. May be called
    /// again in the same term after the sequencer has stopped. Below the minimum cluster version, the
    /// node becomes active only with a raise.
    ///
    /// # Errors
    /// This node is not the leader, or the entry was not committed.
    pub async fn activate(&self) -> Result<(), ActivateError> {
        let core = self.core().ok_or(ActivateError::NotLeader)?;
        let mut last = self.shared.activating.lock().await;
        let leader = core.leadership().ok_or(ActivateError::NotLeader)?;
        if self.is_sequencing() {
            return Ok(());
        }
        if self.is_withdrawn() {
            return Err(ActivateError::Withdrawn);
        }
        if self.shared.transferring.load(Ordering::Acquire) {
            return Err(ActivateError::NotLeader);
        }

        self.deactivate();
        if let Some(last) = &*last {
            // Once the old sequencer has quiesced, all its entries precede the opening entry in the
            // log, so they are applied by the time the opening entry is.
            last.abandon();
            tokio::time::timeout(OPENING_TIMEOUT, last.quiesced())
                .await
                .map_err(|_| ActivateError::NotCommitted)?;
        }

        // Cluster time is corrected from the voters' wall clocks, which may be unknown after a
        // restart. Fetch them first, so that tokens and leases that expired during the downtime are
        // never briefly valid.
        if !self.correct_clock(core) {
            self.refresh_peer_samples(core).await;
        }
        if !core.clock.is_known() {
            // Apply the whole log first: its newest entry records the offset between cluster time
            // and the wall clocks.
            let last = core.log.last_index();
            let mut applied = core.state.watch_applied();
            let reached = applied.wait_for(|position| position.index >= last);
            tokio::time::timeout(OPENING_TIMEOUT, reached)
                .await
                .map_err(|_| ActivateError::NotCommitted)?
                .map_err(|_| ActivateError::NotLeader)?;
        }

        let applied = core.state.applied();
        core.clock.advance_to(applied.time_ms);
        core.clock.on_become_leader(applied.time_ahead_ms);
        self.correct_clock(core);

        let opening = wire::Command {
            format: FORMAT,
            time_ms: core.clock.now_ms(),
            first_revision: 0,
            transactions: Vec::new(),
            swap_in: None,
            time_ahead_ms: core.clock.recorded_offset_ms(),
        };

        let deadline = Instant::now() + OPENING_TIMEOUT;
        loop {
            let outcome = propose(&core.raft, &leader, &opening)
                .await
                .ok_or(ActivateError::NotLeader)?;
            match tokio::time::timeout_at(deadline, outcome).await {
                Ok(true) => break,
                // Raft may briefly reject proposals just after an election. The entry has no
                // effect, so a duplicate is harmless.
                Ok(false) if core.leadership() == Some(leader) && Instant::now() < deadline => {
                    tokio::time::sleep(OPENING_RETRY_DELAY).await;
                }
                Ok(false) | Err(_) => return Err(ActivateError::NotCommitted),
            }
        }

        if core.leadership() != Some(leader)
            || !self.shared.unsealed.load(Ordering::Acquire)
            || self.shared.transferring.load(Ordering::Acquire)
        {
            return Err(ActivateError::NotLeader);
        }

        let applied = core.state.applied();
        core.clock.advance_to(applied.time_ms);
        let sequencer = Sequencer::start(
            core.raft.clone(),
            leader,
            applied.revision,
            Arc::clone(&core.clock),
            Arc::clone(&self.shared.proposed),
        );

        *last = Some(sequencer.clone());
        self.shared.active.store(Some(Arc::new(Active {
            term: leader.term,
            since_ms: core.clock.now_ms(),
            sequencer,
        })));

        self.clear_staging();
        Ok(())
    }

    /// Returns whether this node is active: it can commit, and the cluster has the minimum version.
    pub fn is_active(&self) -> bool {
        self.is_sequencing() && !self.is_below_minimum_version()
    }

    /// Returns whether this node leads the term it was activated in, is not transferring leadership,
    /// has a working disk, and was recently acknowledged by a quorum.
    pub(super) fn is_sequencing(&self) -> bool {
        let Some(core) = self.core() else {
            return false;
        };
        let active = self.shared.active.load();
        let Some(active) = active.as_deref() else {
            return false;
        };
        !active.sequencer.is_stopped()
            && !self.is_disk_stalled()
            && !self.shared.transferring.load(Ordering::Acquire)
            && core
                .leadership()
                .is_some_and(|leader| leader.term == active.term)
            && core.quorum_acked_within(self.shared.config.timing.lease() * 2)
    }

    /// Resolves when the current activation ends, or immediately if there is none.
    pub async fn inactive(&self) {
        let active = self.shared.active.load_full();
        if let Some(active) = active {
            active.sequencer.stopped().await;
        }
    }

    pub(super) fn deactivate(&self) {
        if let Some(active) = self.shared.active.swap(None) {
            active.sequencer.abandon();
        }
    }
}

impl Core {
    /// Returns this node's committed leader ID, if it is the leader.
    pub(super) fn leadership(&self) -> Option<LeaderId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader
            && metrics.current_leader == Some(self.identity.node_id)
            && metrics.vote.is_committed())
        .then(|| metrics.vote.leader_id().to_committed())
    }

    /// Returns whether a quorum has acknowledged this leader within `age`. A single voter is its
    /// own quorum and gets no acknowledgements.
    pub(super) fn quorum_acked_within(&self, age: Duration) -> bool {
        if self.is_single_voter() {
            return true;
        }
        let metrics = self.raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.is_some_and(|at| at.elapsed() <= age)
    }
}

impl Core {
    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        let metrics = self.raft.server_metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        stored.membership().voter_ids().collect()
    }

    /// Returns whether this node is the only voter.
    pub(super) fn is_single_voter(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let configs = metrics.membership_config.membership().get_joint_config();
        let mut voters = configs.iter().flatten().peekable();
        voters.peek().is_some() && voters.all(|id| *id == self.identity.node_id)
    }
}
