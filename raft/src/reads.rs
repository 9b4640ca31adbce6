//! Linearizable reads. The leader confirms a read with its lease or a quorum round. Other nodes
//! request a ReadIndex from the leader and wait until they have applied it.
//!
//! Concurrent reads share one round of confirmation. A read only joins a round that starts after
//! it, so its confirmation is never stale.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use openraft::{Raft, async_runtime::watch::WatchReceiver};
use tenure_platform::{clock::total_suspend_time, pause_point, reached};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};

use crate::{
    clock::ClusterClock,
    options::{Timing, read_option},
    peers::{Peers, SendTime},
    state::{State, StateError, StateMachine},
    types::TypeConfig,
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

/// A queue of reads that share confirmation rounds.
#[derive(Clone)]
struct ReadBatcher(mpsc::UnboundedSender<Waiter>);

impl ReadBatcher {
    /// Spawns a task that calls `round` once for all reads queued before the round starts. The
    /// queue is bounded indirectly: each request has one waiter, and the listeners limit requests.
    fn start<F, Fut>(round: F) -> Self
    where
        F: Fn() -> Fut + Send + 'static,
        Fut: Future<Output = Result<ReadPoint, ReadError>> + Send,
    {
        let (queue, mut waiting) = mpsc::unbounded_channel::<Waiter>();
        tokio::spawn(async move {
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
                let result = round().await;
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
    clock: Arc<ClusterClock>,
    lease: ReadBatcher,
    quorum: ReadBatcher,
}

impl Reads {
    /// Starts the confirmation tasks for a running Raft node.
    pub fn start(
        raft: Raft<TypeConfig, StateMachine>,
        state: State,
        clock: Arc<ClusterClock>,
        peers: Peers,
        timing: Timing,
    ) -> Self {
        let start_batcher = |consistency| {
            let confirm = ReadConfirmer {
                raft: raft.clone(),
                clock: Arc::clone(&clock),
                peers: peers.clone(),
                timing,
                consistency,
                suspend: Arc::default(),
            };
            ReadBatcher::start(move || {
                let confirm = confirm.clone();
                async move { confirm.read_point().await }
            })
        };
        let (lease, quorum) = (
            start_batcher(Consistency::Lease),
            start_batcher(Consistency::Quorum),
        );
        Self {
            state,
            clock,
            lease,
            quorum,
        }
    }

    /// Returns cluster time and a view that includes every write acknowledged before the call.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(View, u64), ReadError> {
        let batcher = match consistency {
            Consistency::Lease => &self.lease,
            Consistency::Quorum => &self.quorum,
        };
        let point = batcher.wait(deadline).await?;
        if consistency == Consistency::Lease && !self.clock.is_known() {
            return Err(ReadError::NoLeader);
        }
        self.clock.advance_to(point.time_ms);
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
        let time_ms = self.clock.now_ms().max(point.time_ms).max(view.time_ms());
        Ok((view, time_ms))
    }
}

/// Confirms read points, locally on the leader or through a ReadIndex request.
#[derive(Clone)]
pub struct ReadConfirmer {
    /// This node's Raft handle.
    pub raft: Raft<TypeConfig, StateMachine>,
    /// The cluster clock.
    pub clock: Arc<ClusterClock>,
    /// Connections to the other members.
    pub peers: Peers,
    /// Raft's timing.
    pub timing: Timing,
    /// The required consistency.
    pub consistency: Consistency,
    /// Detects system suspend.
    pub suspend: Arc<SuspendWatch>,
}

/// Detects system suspend. The runtime's clock does not advance during a suspend, so a quorum
/// acknowledgement from before it would still look recent. Lease reads are therefore unsafe for one
/// lease period afterwards.
#[derive(Default)]
pub struct SuspendWatch(Mutex<Option<(Duration, Instant)>>);

impl SuspendWatch {
    /// Returns whether the machine may have been suspended within the last `lease`.
    fn suspended_within(&self, lease: Duration) -> bool {
        let (total, now) = (total_suspend_time(), Instant::now());
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *seen {
            Some((before, _)) if total <= *before + SUSPEND_TOLERANCE => {}
            // The first call has no baseline, so it assumes a suspend.
            other => *other = Some((total, now)),
        }
        seen.is_none_or(|(_, at)| now.duration_since(at) < lease)
    }
}

/// Suspend time is the difference between two clocks that are read one after the other, so an
/// increase of up to this much is measurement error.
const SUSPEND_TOLERANCE: Duration = Duration::from_millis(5);

impl ReadConfirmer {
    async fn read_point(&self) -> Result<ReadPoint, ReadError> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        match leader {
            None => Err(ReadError::NoLeader),
            Some(id) if id == *self.raft.node_id() => self.confirm_as_leader().await,
            Some(id) => self.request_read_index(id).await,
        }
    }

    async fn request_read_index(&self, leader: u64) -> Result<ReadPoint, ReadError> {
        let request = tenure_proto::internal::ReadIndexRequest {};
        let mut client = self
            .peers
            .raft_client(leader)
            .map_err(|_| ReadError::NoLeader)?;
        let mut metrics = self.raft.server_metrics();
        let leader_changed = async {
            while metrics.borrow_and_update().current_leader == Some(leader) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        let result = tokio::select! {
            biased;
            result = tokio::time::timeout(self.confirm_timeout(), client.read_index(request)) => result,
            // A leader that hangs must not delay the reads that its successor can confirm.
            () = leader_changed => return Err(ReadError::NoLeader),
        };
        match result {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                if let Some(time_ms) = response.time_ms {
                    self.clock.sync_with_leader(time_ms);
                }
                Ok(ReadPoint {
                    index: response.index,
                    time_ms: self.clock.now_ms(),
                })
            }
            Ok(Err(_)) | Err(_) => Err(ReadError::NoLeader),
        }
    }

    fn confirm_timeout(&self) -> Duration {
        self.timing.lease()
    }

    /// Confirms that this node is still the leader.
    ///
    /// # Errors
    /// Fails if it is not the leader or cannot reach a quorum.
    pub async fn confirm_as_leader(&self) -> Result<ReadPoint, ReadError> {
        if self.consistency == Consistency::Lease
            && self.timing.allows_lease_reads
            && let Some(lease) = self.read_lease()
        {
            let point = self.confirm(lease).await?;
            // Check the lease again: a voter may have reported a shorter lease in the very
            // acknowledgement that confirmed this read.
            if self.read_lease() >= Some(lease)
                && !self.suspend.suspended_within(self.timing.lease())
            {
                return Ok(point);
            }
        }
        self.confirm(Duration::ZERO).await
    }

    /// Returns how long a quorum acknowledgement is valid for lease reads, or `None` if a voter has
    /// not reported the leader lease that it grants.
    fn read_lease(&self) -> Option<Duration> {
        let metrics = self.raft.server_metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        let voters = stored.membership().voter_ids();
        let others = voters.filter(|id| id != self.raft.node_id());
        let min_voter_lease = self.peers.progress().min_voter_lease(others)?;
        Some(self.timing.read_lease(min_voter_lease))
    }

    /// Waits until a quorum has accepted this leader's requests that were at most `age` old when
    /// the call started.
    async fn confirm(&self, age: Duration) -> Result<ReadPoint, ReadError> {
        let (since, wait) = (SendTime::now().earlier_by(age), self.confirm_timeout());
        let rounds = async {
            let mut option = read_option(age, wait);
            loop {
                let linearizer = self.raft.get_read_linearizer(option).await.ok()?;
                let read_log_id = linearizer.read_log_id();
                if self.has_quorum_since(read_log_id.committed_leader_id().term, since) {
                    return Some(read_log_id.index());
                }
                reached("read confirmed by an outdated response");
                option = read_option(Duration::ZERO, wait);
            }
        };
        // openraft's own timeout does not fire while its core waits for the disk.
        let Ok(Some(index)) = tokio::time::timeout(wait * 2, rounds).await else {
            return Err(ReadError::NoLeader);
        };
        Ok(ReadPoint {
            index,
            time_ms: self.clock.now_ms(),
        })
    }

    fn has_quorum_since(&self, term: u64, since: SendTime) -> bool {
        let metrics = self.raft.server_metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        let (progress, this_node) = (self.peers.progress(), *self.raft.node_id());
        progress.has_quorum_since(stored.membership(), this_node, term, since)
    }
}
