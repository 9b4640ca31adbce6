//! The active node's sequencer. It orders transactions, rejects those whose reads are stale, and
//! puts the queued ones into one log entry (group commit). A transaction may be planned on the
//! [uncommitted](crate::uncommitted) writes of earlier ones, and then commits only if they do.
//! Raft accepts an entry only in the term that the sequencer was started for, so a deposed leader
//! cannot commit transactions that it prepared earlier.
//!
//! **Invariant:** a transaction is proposed at most once. If the outcome of its entry is unknown,
//! the submitter gets [`SubmitError::MaybeApplied`] and nothing here retries.

mod gate;
mod load;
mod queue;
mod task;

use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError,
    atomic::{AtomicU64, Ordering},
};

use futures_util::stream::FuturesOrdered;
use openraft::Raft;
use tenure_proto::internal as wire;
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::{
    gate::Gate,
    queue::Proposal,
    task::{encode, first_restored_revision},
};
pub use self::{gate::KeyFilter, task::propose};
use self::{queue::Queue, task::SequencerTask};
use crate::{
    clock::ClusterClock,
    limits::TRANSACTION_BYTES_MAX,
    resolver::Conflict,
    state::StateMachine,
    txn::{Op, ReadSet},
    types::{LeaderId, Revision, TypeConfig},
    uncommitted::Uncommitted,
};

/// Maximum entries proposed but not yet applied. Two keep the disk busy while the next batch fills.
/// More would shrink the batches: three or four are no faster, even on a slow disk, and eight are slower.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 2;

/// An error from submitting a transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// A record in the read set has changed. Nothing was applied; rebuild the transaction from a
    /// fresh read and retry.
    #[error("transaction conflict: a record that it read was modified concurrently")]
    Conflict,
    /// This node is not active. Nothing was applied.
    #[error("this node is not the active node")]
    NotActive,
    /// The deadline passed before it was proposed. Nothing was applied.
    #[error("the deadline passed before the transaction was proposed")]
    Expired,
    /// Leadership was lost, or the node stopped, while the entry was in flight.
    #[error(
        "leadership changed while the transaction was being committed: it may have been applied"
    )]
    MaybeApplied,
    /// The transaction exceeds its size limit. Nothing was applied.
    #[error("the transaction is too large: {bytes} bytes, the limit is {TRANSACTION_BYTES_MAX}")]
    TooLarge {
        /// Total size of its keys and values.
        bytes: usize,
    },
    /// The queue stayed full. Nothing was applied.
    #[error("too many writes are waiting to be committed; retry later")]
    Overloaded,
}

/// The final step of a restore: the records of the staged backup (uploaded earlier and stored in
/// the state in chunks) replace all application records, before the transaction's own writes are
/// applied.
pub(crate) struct ActivateRestore {
    pub message: wire::SwapIn,
    /// Revision of the backed-up state. The transaction's revision will exceed it.
    pub revision: Revision,
    /// The staged chunks and the revision they were read at; they must be unchanged since. This is
    /// separate from the transaction's own read set, which may be newer.
    pub staged: (Revision, ReadSet),
}

/// The sequencer's reason for not accepting a transaction. Nothing was applied.
#[derive(Debug)]
pub enum Rejection {
    /// The read set is stale.
    Conflict(Conflict),
    /// The staged chunks of a restore have changed, so a retry does not help.
    StagedChanged,
    /// Any other error.
    Other(SubmitError),
}

impl From<SubmitError> for Rejection {
    fn from(error: SubmitError) -> Self {
        Self::Other(error)
    }
}

impl From<Rejection> for SubmitError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Conflict(_) | Rejection::StagedChanged => Self::Conflict,
            Rejection::Other(error) => error,
        }
    }
}

/// Totals proposed by this node's sequencers since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProposedCounts {
    /// Log entries.
    pub entries: u64,
    /// Transactions in those entries.
    pub transactions: u64,
    /// Puts, deletes and range deletes in those transactions.
    pub operations: u64,
    /// Total size of their keys and values.
    pub bytes: u64,
}

impl ProposedCounts {
    fn add_transaction(&mut self, ops: &[Op]) {
        let to_u64 = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        self.transactions += 1;
        self.operations += to_u64(ops.len());
        self.bytes += to_u64(ops.iter().map(Op::size_bytes).sum());
    }
}

/// Counters shared by a node's successive sequencers.
pub(crate) type SharedProposedCounts = Arc<Mutex<ProposedCounts>>;

pub(crate) fn lock(proposed: &SharedProposedCounts) -> MutexGuard<'_, ProposedCounts> {
    proposed.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Receives a transaction's revision once it is applied locally. If the sender is dropped, the
/// outcome is unknown.
pub(crate) type Outcome = oneshot::Receiver<Result<Revision, SubmitError>>;

/// The queue, shared by the submitters and the task.
struct SharedQueue {
    queue: Mutex<Queue>,
    /// Wakes the task.
    wakeup: Notify,
    /// Wakes the submitters that wait for the queue to have room.
    progress: Notify,
}

impl SharedQueue {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle to a sequencer. A new one is started each time the node becomes active.
#[derive(Clone)]
pub struct Sequencer {
    queue: Arc<SharedQueue>,
    clock: Arc<ClusterClock>,
    stop: CancellationToken,
    quiesced: CancellationToken,
    done: CancellationToken,
}

impl Sequencer {
    /// Starts a sequencer for the term in `leader`. `applied` is the state's revision after that
    /// term's first entry, so all earlier entries have been applied. `clock` must have reached their
    /// times.
    pub(crate) fn start(
        raft: Raft<TypeConfig, StateMachine>,
        leader: LeaderId,
        applied: Revision,
        clock: Arc<ClusterClock>,
        proposed: SharedProposedCounts,
    ) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);

        let queue = Arc::new(SharedQueue {
            queue: Mutex::new(Queue::new(NEXT_ID.fetch_add(1, Ordering::Relaxed), applied)),
            wakeup: Notify::new(),
            progress: Notify::new(),
        });
        let sequencer = Self {
            queue: Arc::clone(&queue),
            clock: Arc::clone(&clock),
            stop: CancellationToken::new(),
            quiesced: CancellationToken::new(),
            done: CancellationToken::new(),
        };

        let task = SequencerTask {
            raft,
            leader,
            clock,
            proposed,
            queue,
            in_flight: FuturesOrdered::new(),
        };

        let stop = sequencer.stop.clone();
        let done = sequencer.done.clone();
        let quiesced = sequencer.quiesced.clone().drop_guard();
        tokio::spawn(async move {
            let _finished = done.drop_guard();
            task.run(stop, quiesced).await;
        });

        sequencer
    }

    /// Gives a transaction its place in the commit order, or rejects it. Waits while the queue is
    /// full. If the future is dropped before it completes, the transaction was not accepted.
    pub(crate) async fn sequence(&self, proposal: Proposal) -> Result<Outcome, Rejection> {
        let (reply, outcome) = oneshot::channel();
        let wakes_task = loop {
            let progress = self.queue.progress.notified();
            {
                let now = Instant::now();
                let time_ms = self.clock.now_ms();
                let mut queue = self.queue.lock();
                if !queue.is_full_for(&proposal, now) {
                    break queue.push(proposal, reply, now, time_ms)?;
                }
            }
            tenure_platform::reached("write waits for the backlog");
            progress.await;
        };
        if wakes_task {
            self.queue.wakeup.notify_one();
        }
        Ok(outcome)
    }

    /// Returns whether writes arrive faster than they commit.
    pub(crate) fn is_congested(&self) -> bool {
        self.queue.lock().is_congested(Instant::now())
    }

    /// Sets whether ordinary writes are throttled. Waiting writes notice with the next commit.
    pub(crate) fn throttle(&self, is_throttled: bool) {
        self.queue.lock().is_throttled = is_throttled;
    }

    /// Runs `change` on the restore's gate, between two transactions. Also returns the revision of
    /// the last transaction before that.
    pub(crate) fn with_gate<T>(
        &self,
        change: impl FnOnce(&mut Option<Gate>) -> T,
    ) -> (T, Revision) {
        let changed = {
            let mut queue = self.queue.lock();
            (change(&mut queue.gate), queue.last_revision())
        };
        self.queue.progress.notify_waiters();
        changed
    }

    /// Returns the writes that are not known to be applied, unless the sequencer has stopped.
    pub(crate) fn uncommitted(&self) -> Option<Uncommitted> {
        self.queue.lock().uncommitted()
    }

    /// Stops proposing, rejects queued transactions as not applied, and waits until all in-flight
    /// transactions have a result.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.done.cancelled().await;
    }

    /// Stops proposing, without waiting.
    pub fn abandon(&self) {
        self.stop.cancel();
    }

    /// Resolves once proposing has stopped and every proposal is in Raft's queue. Until then, no
    /// other sequencer may start in the same term, or both would assign the same revision.
    pub async fn quiesced(&self) {
        self.quiesced.cancelled().await;
    }

    /// Returns whether the sequencer has stopped, through `stop` or because a proposal failed.
    pub fn is_stopped(&self) -> bool {
        self.stop.is_cancelled() || self.done.is_cancelled()
    }

    /// Resolves when the sequencer begins to stop. In-flight entries may remain pending for as long
    /// as there is no quorum.
    pub(crate) async fn stopping(&self) {
        self.stop.cancelled().await;
    }

    /// Resolves when the sequencer's task has exited.
    pub async fn stopped(&self) {
        self.done.cancelled().await;
    }
}
