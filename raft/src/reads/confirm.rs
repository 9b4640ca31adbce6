//! Finds the log index that a read must wait for, and proves that no later leader had committed
//! anything when the read began.

use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use openraft::{Raft, async_runtime::watch::WatchReceiver};
use tenure_platform::{clock::total_suspend_time, reached};
use tenure_proto::internal::ReadIndexRequest;
use tokio::time::Instant;

use super::{Consistency, ReadError, ReadIndexClient, ReadPoint};
use crate::{
    clock::ClusterClock,
    codec::vote_to_proto,
    log::LogStore,
    options::{Timing, read_option},
    peers::{Peers, SendTime, is_quorum},
    state::{State, StateMachine},
    types::{LogId, NodeId, StoredMembership, TypeConfig, Vote},
};

/// Confirms read points, locally on the leader or through a ReadIndex request.
pub(super) struct ReadConfirmer {
    pub raft: Raft<TypeConfig, StateMachine>,
    pub log: LogStore,
    pub state: State,
    pub clock: Arc<ClusterClock>,
    pub peers: Peers,
    pub timing: Timing,
    pub suspend: SuspendWatch,
}

/// Detects system suspend. The runtime's clock does not advance during a suspend, so a quorum
/// acknowledgement from before it would still look recent. Lease reads are therefore unsafe for one
/// lease period afterwards.
#[derive(Default)]
pub(super) struct SuspendWatch(RwLock<Option<(Duration, Instant)>>);

impl SuspendWatch {
    /// Returns whether the machine may have been suspended within the last `lease`.
    fn suspended_within(&self, lease: Duration) -> bool {
        let total = total_suspend_time();

        let seen = *self.0.read().unwrap_or_else(PoisonError::into_inner);
        if let Some((before, at)) = seen
            && total <= before + SUSPEND_TOLERANCE
        {
            return at.elapsed() < lease;
        }

        // The first call has no baseline, so it also assumes a suspend.
        let mut seen = self.0.write().unwrap_or_else(PoisonError::into_inner);
        *seen = Some((total, Instant::now()));
        true
    }
}

/// Suspend time is the difference between two clocks that are read one after the other, so an
/// increase of up to this much is measurement error.
const SUSPEND_TOLERANCE: Duration = Duration::from_millis(5);

impl ReadConfirmer {
    pub async fn read_point(
        &self,
        consistency: Consistency,
        client: &mut ReadIndexClient,
    ) -> Result<ReadPoint, ReadError> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        match leader {
            None => Err(ReadError::NoLeader),
            Some(id) if id == *self.raft.node_id() => {
                let point = self.confirm_as_leader(consistency).await?;

                // A quorum has accepted this node's history.
                self.peers.progress().record_compared(u64::MAX);
                Ok(point)
            }
            Some(id) => self.request_read_index(id, client).await,
        }
    }

    /// Returns whether the state has reached the leader's read index, but perhaps with entries that
    /// the leader lacks. A node that starts with such entries stops only once an append reveals them.
    /// A read index is always in its leader's term.
    fn may_have_other_history(&self, read_index: u64) -> bool {
        let leader_term = self.peers.progress().leader_term();
        let applied = self.state.applied();

        applied.index >= read_index && leader_term.is_none_or(|term| applied.term < term)
    }

    async fn request_read_index(
        &self,
        leader: u64,
        client: &mut ReadIndexClient,
    ) -> Result<ReadPoint, ReadError> {
        let request = ReadIndexRequest {
            vote: self.log.vote().as_ref().map(vote_to_proto),
        };

        let mut metrics = self.raft.server_metrics();
        let leader_changed = async {
            while metrics.borrow_and_update().current_leader == Some(leader) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        let response = tokio::select! {
            biased;
            response = client.request(leader, request, self.timeout()) => response,
            // A leader that hangs must not delay the reads that its successor can confirm.
            () = leader_changed => None,
        };
        let response = response.ok_or(ReadError::NoLeader)?;
        if self.may_have_other_history(response.index) {
            return Err(ReadError::NoLeader);
        }

        if let Some(time_ms) = response.time_ms {
            self.clock.sync_with_leader(time_ms);
        }
        Ok(ReadPoint {
            index: response.index,
            time_ms: self.clock.now_ms(),
        })
    }

    /// Returns how long a round waits for a quorum.
    pub fn timeout(&self) -> Duration {
        self.timing.lease()
    }

    /// Confirms that this node is still the leader.
    ///
    /// # Errors
    /// Fails if it is not the leader or cannot reach a quorum.
    pub async fn confirm_as_leader(
        &self,
        consistency: Consistency,
    ) -> Result<ReadPoint, ReadError> {
        if consistency == Consistency::Lease
            && self.timing.allows_lease_reads
            && let Some(lease) = self.read_lease()
        {
            let point = self.confirm(lease).await?;
            if self.is_lease_intact(lease) {
                return Ok(point);
            }
        }
        self.confirm(Duration::ZERO).await
    }

    /// Confirms a read without waiting, on a node that is active in `term` and so has not begun to
    /// transfer leadership. The whole log must be applied, up to `applied`: the commit index is known
    /// only to openraft's task, and cannot be higher.
    pub fn confirm_by_lease(&self, term: u64, applied: u64) -> Option<ReadPoint> {
        let now = SendTime::now();
        if !self.timing.allows_lease_reads || applied < self.log.last_index() {
            return None;
        }
        let lease = self.read_lease()?;
        let is_confirmed = self.has_quorum_since(term, now.earlier_by(lease))
            && self.is_lease_intact(lease)
            // This node is part of that quorum, but has made no promise to withhold its vote.
            && self.log.vote()?.leader_id.term == term;
        is_confirmed.then(|| ReadPoint {
            index: applied,
            time_ms: self.clock.now_ms(),
        })
    }

    /// Like [`Self::confirm_by_lease`], without a clock, if this node and `member` are a quorum.
    /// `member` is this node, or had its vote in `term` after the read began. The proof is that of
    /// [`Self::confirm_with_vote`].
    ///
    /// Every change of voters passes through a joint configuration (`membership::steps`), and openraft
    /// publishes that before it proposes the one that follows. So an outdated membership cannot hide a
    /// quorum that has neither of the two.
    pub fn confirm_by_votes(&self, term: u64, applied: u64, member: NodeId) -> Option<ReadPoint> {
        let is_confirmed = applied >= self.log.last_index()
            && self.is_quorum_with(member)
            && self.log.vote()?.leader_id.term == term;
        is_confirmed.then(|| ReadPoint {
            index: applied,
            time_ms: self.clock.now_ms(),
        })
    }

    /// Returns whether a lease still holds after an acknowledgement was counted. A voter may have
    /// reported a shorter one in that very acknowledgement.
    fn is_lease_intact(&self, lease: Duration) -> bool {
        self.read_lease() >= Some(lease) && !self.suspend.suspended_within(self.timing.lease())
    }

    /// Confirms a member's reads without a round, if that member and this node are a quorum, as in a
    /// cluster of three. Returns `None` if a round is needed.
    ///
    /// After the reads began, the member's `vote` was still in this leader's term, and so is this
    /// node's now. A later leader needs the vote of one of the two, so none had been elected. That
    /// holds however old the request is, and whatever the clocks do.
    pub async fn confirm_with_vote(
        &self,
        member: NodeId,
        vote: Vote,
    ) -> Option<Result<ReadPoint, ReadError>> {
        if !self.is_quorum_with(member) {
            return None;
        }

        // This proves that this node still leads. openraft also wants an acknowledgement within the
        // lease, which the proof does not depend on.
        let read_log_id = match self.read_log_id(self.timing.lease()).await {
            Ok(read_log_id) => read_log_id,
            Err(error) => return Some(Err(error)),
        };

        let is_same_term = read_log_id.committed_leader_id().term == vote.leader_id.term;
        (is_same_term && self.is_quorum_with(member)).then(|| {
            reached("read confirmed by a member's vote");
            Ok(ReadPoint {
                index: read_log_id.index(),
                time_ms: self.clock.now_ms(),
            })
        })
    }

    /// Returns whether this node and `member` are a quorum.
    fn is_quorum_with(&self, member: NodeId) -> bool {
        let pair = [member, *self.raft.node_id()];
        is_quorum(self.membership().membership(), |id| pair.contains(&id))
    }

    fn membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        Arc::clone(&metrics.borrow_watched().membership_config)
    }

    /// Returns how long a quorum acknowledgement is valid for lease reads, or `None` if a voter has
    /// not reported the leader lease that it grants.
    fn read_lease(&self) -> Option<Duration> {
        let stored = self.membership();
        // `voter_ids` would allocate for every read, only to remove duplicates.
        let voters = stored.membership().get_joint_config().iter().flatten();
        let others = voters.copied().filter(|id| id != self.raft.node_id());
        let min_voter_lease = self.peers.progress().min_voter_lease(others)?;
        Some(self.timing.read_lease(min_voter_lease))
    }

    async fn confirm(&self, age: Duration) -> Result<ReadPoint, ReadError> {
        Ok(ReadPoint {
            index: self.read_log_id(age).await?.index(),
            time_ms: self.clock.now_ms(),
        })
    }

    /// Waits until a quorum has accepted this leader's requests that were at most `age` old when
    /// the call started. Returns the entry that a read must wait for.
    async fn read_log_id(&self, age: Duration) -> Result<LogId, ReadError> {
        let wait = self.timeout();
        let linearizer = self.raft.get_read_linearizer(read_option(age, wait));

        // openraft's own timeout does not fire while its core waits for the disk.
        match tokio::time::timeout(wait * 2, linearizer).await {
            Ok(Ok(linearizer)) => Ok(*linearizer.read_log_id().log_id()),
            Ok(Err(_)) | Err(_) => Err(ReadError::NoLeader),
        }
    }

    fn has_quorum_since(&self, term: u64, since: SendTime) -> bool {
        let stored = self.membership();
        let progress = self.peers.progress();
        let this_node = *self.raft.node_id();
        progress.has_quorum_since(stored.membership(), this_node, term, since)
    }
}
