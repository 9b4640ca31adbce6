//! Linearizable reads. The leader confirms a read with its lease or a quorum round. Other nodes
//! request a ReadIndex from the leader and wait until they have applied it.
//!
//! Concurrent reads share one round of confirmation. A read only joins a round that starts after
//! it, so its confirmation is never stale.

mod client;
mod confirm;

use std::sync::Arc;

use openraft::Raft;
use tenure_platform::{pause_point, reached};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};

pub use self::client::ReadIndexClient;
use self::confirm::ReadConfirmer;
use crate::{
    clock::ClusterClock,
    log::LogStore,
    options::Timing,
    peers::Peers,
    state::{State, StateError, StateMachine},
    types::{NodeId, TypeConfig, Vote},
    view::{View, ViewError},
};

/// How a read is confirmed to be current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Uses the lease on the leader and ReadIndex elsewhere. Assumes that the voters' clock rates
    /// differ by less than 40% over half a second, and that the leader's clock runs while it is
    /// paused. [`Timing::allows_lease_reads`] turns the lease off. After a full outage, these reads
    /// fail with `NoLeader` until a node is active, because cluster time is unknown until then.
    Lease,
    /// Uses a quorum round that starts after the read, with no clock assumptions. After a full
    /// outage the returned time may be too early, so do not check TTLs against it.
    Quorum,
}

/// An error from a linearizable read. All of these can be retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader is known, or it does not respond.
    #[error("no leader could confirm the read")]
    NoLeader,
    /// The deadline passed.
    #[error("the deadline passed before the read was confirmed")]
    Expired,
    /// A snapshot is being installed; retry shortly.
    #[error("the state is being replaced by a snapshot")]
    Replacing,
    /// Reading the state failed.
    #[error("failed to read the state: {0}")]
    State(String),
}

/// Converts a failure to open a view into a read error.
pub(crate) fn to_read_error(error: StateError) -> ReadError {
    match error {
        StateError::View(ViewError::GenerationReplaced) => ReadError::Replacing,
        other => ReadError::State(other.to_string()),
    }
}

/// A confirmed read index. Any state that has applied `index` may serve the read.
#[derive(Clone, Copy, Debug)]
pub struct ReadPoint {
    /// The log index that must be applied first.
    pub index: u64,
    /// The best known cluster time at confirmation, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

type Waiter = oneshot::Sender<Result<ReadPoint, ReadError>>;

/// The reads that a round confirms.
enum Round {
    /// This node's own.
    Local(Consistency),
    /// Those of other members. Only the leader confirms them.
    ForMembers,
}

/// A queue of reads that share confirmation rounds.
#[derive(Clone)]
struct ReadBatcher(mpsc::UnboundedSender<Waiter>);

impl ReadBatcher {
    /// Spawns a task that runs one round for all reads queued before the round starts. The queue is
    /// bounded indirectly: each request has one waiter, and the listeners limit requests.
    fn start(confirmer: &Arc<ReadConfirmer>, round: Round, runtime: &Handle) -> Self {
        let confirmer = Arc::clone(confirmer);
        let (queue, mut waiting) = mpsc::unbounded_channel::<Waiter>();

        runtime.spawn(async move {
            let mut client = ReadIndexClient::new(confirmer.peers.clone());

            while let Some(first) = waiting.recv().await {
                // A round costs far more than a read, so let the requests that are ready to run
                // join this one.
                tokio::task::yield_now().await;
                let mut batch = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    batch.push(next);
                }
                batch.retain(|waiter| !waiter.is_closed());
                if batch.is_empty() {
                    continue;
                }

                let result = match round {
                    Round::Local(consistency) => {
                        confirmer.read_point(consistency, &mut client).await
                    }
                    Round::ForMembers => confirmer.confirm_as_leader(Consistency::Quorum).await,
                };
                for waiter in batch {
                    let _ = waiter.send(result.clone());
                }
            }
        });

        Self(queue)
    }

    async fn wait(&self, deadline: Instant) -> Result<ReadPoint, ReadError> {
        let (waiter, response) = oneshot::channel();
        self.0.send(waiter).map_err(|_| ReadError::NoLeader)?;
        match timeout_at(deadline, response).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ReadError::NoLeader),
            Err(_) => Err(ReadError::Expired),
        }
    }
}

/// Serves a node's linearizable reads.
#[derive(Clone)]
pub struct Reads {
    state: State,
    confirmer: Arc<ReadConfirmer>,
    lease: ReadBatcher,
    quorum: ReadBatcher,
    /// The ReadIndex requests of other members.
    members: ReadBatcher,
}

impl Reads {
    /// Starts the confirmation tasks for a running Raft node. Those for this node's reads run on
    /// `requests`, the runtime of the readers.
    pub fn start(
        raft: Raft<TypeConfig, StateMachine>,
        log: LogStore,
        state: State,
        clock: Arc<ClusterClock>,
        peers: Peers,
        timing: Timing,
        requests: &Handle,
    ) -> Self {
        let confirmer = Arc::new(ReadConfirmer {
            raft,
            log,
            state: state.clone(),
            clock,
            peers,
            timing,
            suspend: Default::default(),
        });
        Self {
            state,
            lease: ReadBatcher::start(&confirmer, Round::Local(Consistency::Lease), requests),
            quorum: ReadBatcher::start(&confirmer, Round::Local(Consistency::Quorum), requests),
            members: ReadBatcher::start(&confirmer, Round::ForMembers, &Handle::current()),
            confirmer,
        }
    }

    /// Confirms another member's reads on the leader. `vote` is the member's durable vote after they
    /// began, and `active_term` is as in [`Self::read`]. This never relies on the leader's lease.
    ///
    /// # Errors
    /// Fails if this node is not the leader or cannot reach a quorum.
    pub async fn confirm_for_member(
        &self,
        member: NodeId,
        vote: Option<Vote>,
        active_term: Option<u64>,
    ) -> Result<ReadPoint, ReadError> {
        // This finds the index without waking openraft's task.
        if let Some(term) = active_term
            && vote.is_some_and(|vote| vote.leader_id.term == term)
            && let Some(point) =
                self.confirmer
                    .confirm_by_votes(term, self.state.applied().index, member)
        {
            reached("member's read confirmed without openraft");
            return Ok(point);
        }

        if let Some(vote) = vote
            && let Some(result) = self.confirmer.confirm_with_vote(member, vote).await
        {
            return result;
        }
        let deadline = Instant::now() + self.confirmer.timeout() * 2;
        self.members.wait(deadline).await
    }

    /// Returns cluster time and a view that includes every write acknowledged before the call.
    /// `active_term` is the term in which this node was active when the call began, if it was.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(
        &self,
        consistency: Consistency,
        active_term: Option<u64>,
        deadline: Instant,
    ) -> Result<(View, u64), ReadError> {
        let without_round = |term| {
            let confirmer = &self.confirmer;
            let applied = self.state.applied().index;
            confirmer.confirm_by_lease(term, applied).or_else(|| {
                let point = confirmer.confirm_by_votes(term, applied, *confirmer.raft.node_id())?;
                reached("read confirmed by the only voter");
                Some(point)
            })
        };
        let point = match consistency {
            Consistency::Lease => match active_term.and_then(without_round) {
                Some(point) => point,
                None => self.wait_for_round(&self.lease, deadline).await?,
            },
            Consistency::Quorum => self.wait_for_round(&self.quorum, deadline).await?,
        };

        let clock = &self.confirmer.clock;
        if consistency == Consistency::Lease && !clock.is_known() {
            return Err(ReadError::NoLeader);
        }
        clock.advance_to(point.time_ms);
        pause_point("read confirmed").await;

        if self.state.applied().index < point.index {
            reached("read waits for apply");
            let mut applied = self.state.watch_applied();
            timeout_at(deadline, applied.wait_for(|now| now.index >= point.index))
                .await
                .map_err(|_| ReadError::Expired)?
                .map_err(|_| ReadError::NoLeader)?;
            pause_point("read woken by apply").await;
        }

        let view = self.state.view().map_err(to_read_error)?;
        let time_ms = clock.now_ms().max(point.time_ms).max(view.time_ms());
        Ok((view, time_ms))
    }

    /// Also waits until the leader has matched the entries with which this node started. Until then,
    /// its state may be that of another history with the same indexes.
    async fn wait_for_round(
        &self,
        batcher: &ReadBatcher,
        deadline: Instant,
    ) -> Result<ReadPoint, ReadError> {
        let point = batcher.wait(deadline).await?;
        let served = point.index.max(self.state.applied().index);
        let compared = self.confirmer.peers.progress().compared_up_to(served);

        let compared = timeout_at(deadline, compared).await;
        compared.map(|()| point).map_err(|_| ReadError::Expired)
    }
}
