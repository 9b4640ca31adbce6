//! The active node's sequencer. It orders transactions, rejects those whose reads are stale, and
//! puts the queued ones into one log entry (group commit, without waiting for a batch to fill).
//! Raft accepts an entry only in the term that the sequencer was started for, so a deposed leader
//! cannot commit transactions that it prepared earlier.
//!
//! **Invariant:** a transaction is proposed at most once. If the outcome of its entry is unknown,
//! the submitter gets [`SubmitError::MaybeApplied`] and nothing here retries.

mod task;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::stream::FuturesUnordered;
use openraft::Raft;
use tenure_proto::internal as wire;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

pub use self::task::propose;
use self::task::{Batch, SequencerTask};
pub(crate) use self::task::{encode, first_restored_revision};
use crate::{
    clock::ClusterClock,
    limits::TRANSACTION_BYTES_MAX,
    resolver::Resolver,
    state::StateMachine,
    txn::{ReadSet, Txn},
    types::{LeaderId, Revision, TypeConfig},
};

/// Maximum entries proposed but not yet applied. Two keep the disk busy while the next batch fills.
/// More would shrink the batches (eight measured slower).
pub const ENTRIES_IN_FLIGHT_MAX: usize = 2;
/// Maximum queued transactions. Further submissions are rejected immediately.
pub const QUEUED_MAX: usize = 8_192;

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
    /// The queue is full. Nothing was applied.
    #[error("too many transactions are queued")]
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

/// The sequencer's reason for not committing a transaction.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// The read set is stale. `changed` is the revision of the newest conflicting write, which may
    /// not be applied yet; a retry that reads a state older than that would conflict again.
    /// `staged` means that a restore's staged chunks changed, so a retry does not help.
    Conflict { changed: Revision, staged: bool },
    /// Any other error.
    Other(SubmitError),
}

impl From<SubmitError> for Rejection {
    fn from(error: SubmitError) -> Self {
        Self::Other(error)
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
    fn add_batch(&mut self, batch: &Batch) {
        let to_u64 = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let operations = batch.transactions.iter().map(|txn| txn.operations.len());
        self.entries += 1;
        self.transactions += to_u64(batch.transactions.len());
        self.operations += to_u64(operations.sum());
        self.bytes += to_u64(batch.bytes);
    }
}

/// Counters shared by a node's successive sequencers.
pub(crate) type SharedProposedCounts = Arc<Mutex<ProposedCounts>>;

pub(crate) fn lock(proposed: &SharedProposedCounts) -> MutexGuard<'_, ProposedCounts> {
    proposed.lock().unwrap_or_else(PoisonError::into_inner)
}

type Reply = oneshot::Sender<Result<Revision, Rejection>>;

struct Proposal {
    txn: Txn,
    /// If set, the proposal gets its own entry and stops the sequencer, because transactions that
    /// read the old state must not be applied to the restored one.
    restore: Option<ActivateRestore>,
    deadline: Instant,
    reply: Reply,
}

/// A handle to a sequencer. A new one is started each time the node becomes active.
#[derive(Clone)]
pub struct Sequencer {
    queue: mpsc::Sender<Proposal>,
    stop: CancellationToken,
    quiesced: CancellationToken,
    done: CancellationToken,
}

impl Sequencer {
    /// Starts a sequencer for the term in `leader`. `applied` is the state's revision after that
    /// term's first entry, so all earlier entries have been applied.
    pub(crate) fn start(
        raft: Raft<TypeConfig, StateMachine>,
        leader: LeaderId,
        applied: Revision,
        clock: Arc<ClusterClock>,
        proposed: SharedProposedCounts,
    ) -> Self {
        let (queue, proposals) = mpsc::channel(QUEUED_MAX);
        let sequencer = Self {
            queue,
            stop: CancellationToken::new(),
            quiesced: CancellationToken::new(),
            done: CancellationToken::new(),
        };
        let task = SequencerTask {
            raft,
            leader,
            clock,
            proposed,
            resolver: Resolver::new(applied),
            next_revision: applied + 1,
            in_flight: FuturesUnordered::new(),
        };
        let (stop, done) = (sequencer.stop.clone(), sequencer.done.clone());
        let quiesced = sequencer.quiesced.clone().drop_guard();
        tokio::spawn(async move {
            let _finished = done.drop_guard();
            task.run(proposals, stop, quiesced).await;
        });
        sequencer
    }

    /// Commits a transaction and returns its revision once it is applied locally.
    ///
    /// # Errors
    /// See [`SubmitError`]. Every error except `MaybeApplied` guarantees that nothing was applied.
    pub(crate) async fn submit(&self, txn: Txn, deadline: Instant) -> Result<Revision, Rejection> {
        self.submit_with(txn, None, deadline).await
    }

    /// Like [`Self::submit`], but if `restore` is set, the staged backup replaces the state before
    /// the transaction is applied, and the sequencer then stops.
    ///
    /// # Errors
    /// See [`SubmitError`]. Every error except `MaybeApplied` guarantees that nothing was applied.
    pub(crate) async fn submit_with(
        &self,
        txn: Txn,
        restore: Option<ActivateRestore>,
        deadline: Instant,
    ) -> Result<Revision, Rejection> {
        let bytes = txn.size_bytes();
        if bytes > TRANSACTION_BYTES_MAX {
            return Err(SubmitError::TooLarge { bytes }.into());
        }
        let (reply, response) = oneshot::channel();
        let proposal = Proposal {
            txn,
            restore,
            deadline,
            reply,
        };
        match self.queue.try_send(proposal) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => return Err(SubmitError::Overloaded.into()),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                return Err(SubmitError::NotActive.into());
            }
        }
        // After a timeout, or if the task died, the entry may still be in flight.
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(SubmitError::MaybeApplied.into()),
        }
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
