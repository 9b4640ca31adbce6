//! The sequencer's queue. A transaction is checked for conflicts and gets its revision as it enters,
//! so the next one can be planned on its writes at once. The queue groups transactions into
//! batches, each of which becomes one log entry.
//!
//! A transaction that others may have read cannot be dropped, even if its client has left. The
//! queue is therefore bounded at its entrance.
//!
//! A batch is stamped with the cluster time at which its last transaction entered, not with the time
//! of its proposal. No transaction that entered before a time can thus follow an entry that is
//! stamped with that time, which is what makes an expiry final.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tenure_platform::{limit, reached, report_queue_size};
use tenure_proto::internal as wire;
use tokio::{sync::oneshot, time::Instant};

use super::{
    ActivateRestore, ENTRIES_IN_FLIGHT_MAX, Gate, Rejection, SubmitError, first_restored_revision,
    load::Load,
};
use crate::{
    limits::{
        BACKLOG_AGE_MS_MAX, ENTRY_BYTES_MAX, ENTRY_TRANSACTIONS_MAX, THROTTLED_TRANSACTIONS_MAX,
        TRANSACTION_BYTES_MAX,
    },
    resolver::{Conflict, ReadRevisions, Resolver},
    txn::{Lane, Op, Txn},
    types::Revision,
    uncommitted::{Basis, EntryRows, Uncommitted, Visibility},
};

/// How long a batch may wait behind an entry in flight, to become as large as recent entries. Every
/// entry costs each node an fsync, so a small one is worth proposing only if that entry is slow.
const FILL_TIME_MAX: Duration = Duration::from_millis(20);
const BACKLOG_AGE_MAX: Duration = Duration::from_millis(BACKLOG_AGE_MS_MAX);

pub(super) type Reply = oneshot::Sender<Result<Revision, SubmitError>>;

/// A transaction to be sequenced.
pub(crate) struct Proposal {
    pub txn: Txn,
    /// Set if the transaction was planned on a view with uncommitted rows.
    pub basis: Option<Basis>,
    pub visibility: Visibility,
    /// If set, the proposal gets its own entry and stops the sequencer, because transactions that
    /// read the old state must not be applied to the restored one.
    pub restore: Option<ActivateRestore>,
    pub deadline: Instant,
}

/// A transaction that has a revision.
pub(super) struct Queued {
    pub ops: Vec<Op>,
    pub raise_cluster_version: Option<u32>,
    pub reply: Reply,
    visibility: Visibility,
    deadline: Instant,
}

impl Queued {
    /// Returns whether the writes can be left out of the log: the submitter has given up, and no
    /// other transaction can have read them.
    pub fn is_abandoned(&self, now: Instant) -> bool {
        self.visibility == Visibility::AfterCommit
            && (self.reply.is_closed() || self.deadline <= now)
    }
}

/// Transactions with consecutive revisions, for one log entry.
pub(super) struct Batch {
    pub first_revision: Revision,
    pub transactions: Vec<Queued>,
    pub restore: Option<Box<wire::SwapIn>>,
    /// The cluster time at which the last transaction entered the queue.
    pub time_ms: u64,
    load: Load,
    /// Whether a transaction has read uncommitted rows. Raft can reject one entry and accept the
    /// next, so such a batch is proposed only after all earlier entries are applied.
    is_dependent: bool,
    started: Instant,
}

impl Batch {
    fn has_room_for(&self, bytes: usize) -> bool {
        self.transactions.len() < limit!(ENTRY_TRANSACTIONS_MAX)
            && self.load.bytes() + bytes <= ENTRY_BYTES_MAX
    }
}

/// A batch that has been proposed, but not applied.
struct InFlight {
    last_revision: Revision,
    load: Load,
    started: Instant,
    proposed: Instant,
}

/// What the sequencer's task does next.
pub(super) enum Step {
    Propose(Batch),
    /// Wait for an entry in flight or a wakeup, at most until this time.
    Wait(Option<Instant>),
}

pub(super) struct Queue {
    sequencer_id: u64,
    resolver: Resolver,
    next_revision: Revision,
    /// Revision of the last transaction that is known to be applied.
    applied: Revision,
    /// The latest cluster time at which a transaction was submitted.
    time_ms: u64,
    /// The transactions in `in_flight` and `batches`.
    load: Load,
    /// The entries in flight, oldest first.
    in_flight: VecDeque<InFlight>,
    /// The most transactions in a recent entry. It shrinks by a quarter with each smaller one.
    recent_size: usize,
    /// How long the last entry took from its proposal until it was applied.
    entry_time: Duration,
    /// The batches that have not been proposed, oldest first.
    batches: VecDeque<Batch>,
    /// The number of transactions in `batches`.
    queued: usize,
    /// The rows of each entry in `in_flight`, and then of each batch in `batches`.
    rows: VecDeque<Arc<EntryRows>>,
    /// The task can propose a batch once this many transactions are queued.
    wake_at: usize,
    is_closed: bool,
    /// Whether ordinary writes are limited to [`THROTTLED_TRANSACTIONS_MAX`].
    pub is_throttled: bool,
    /// Set while a restore compares the state with its backup.
    pub gate: Option<Gate>,
}

impl Queue {
    pub fn new(sequencer_id: u64, applied: Revision) -> Self {
        Self {
            sequencer_id,
            resolver: Resolver::new(applied),
            next_revision: applied + 1,
            applied,
            time_ms: 0,
            load: Load::default(),
            in_flight: VecDeque::new(),
            recent_size: 0,
            entry_time: Duration::ZERO,
            batches: VecDeque::new(),
            queued: 0,
            rows: VecDeque::new(),
            wake_at: 1,
            is_closed: false,
            is_throttled: false,
            gate: None,
        }
    }

    /// Returns the revision of the last transaction that has entered.
    pub fn last_revision(&self) -> Revision {
        self.next_revision - 1
    }

    /// Returns the writes that are not known to be applied, unless the queue is closed.
    pub fn uncommitted(&self) -> Option<Uncommitted> {
        (!self.is_closed).then(|| {
            let entries = self.rows.iter().cloned().collect();
            let revision = self.last_revision();
            Uncommitted::new(self.sequencer_id, entries, self.applied, revision)
        })
    }

    /// Returns whether a proposal has to wait for earlier transactions before it can enter. A
    /// restore does not, because it is the last one.
    pub fn is_full_for(&self, proposal: &Proposal, now: Instant) -> bool {
        let txn = &proposal.txn;
        let is_paused = || self.gate.as_ref().is_some_and(|gate| gate.blocks(&txn.ops));
        !self.is_closed
            && proposal.restore.is_none()
            && (self.is_full(txn.lane, now) || is_paused())
    }

    fn is_full(&self, lane: Lane, now: Instant) -> bool {
        let is_overdue = |batch: &Batch| now >= batch.started + BACKLOG_AGE_MAX;
        let is_held_back = || {
            self.batches.front().is_some_and(is_overdue)
                || self.expected_wait() >= BACKLOG_AGE_MAX
                || self.is_throttled && self.load.transactions(lane) >= THROTTLED_TRANSACTIONS_MAX
        };
        self.load.is_full(lane) || lane == Lane::Ordinary && is_held_back()
    }

    /// Returns how long a new transaction would wait to be proposed. A burst can fill the queue with
    /// many seconds of work before its first batch is overdue.
    fn expected_wait(&self) -> Duration {
        let full_entries = self.queued / ENTRY_TRANSACTIONS_MAX;
        self.entry_time
            .saturating_mul(u32::try_from(full_entries).unwrap_or(u32::MAX))
    }

    /// Returns whether ordinary writes have to wait to enter, or are slow to commit.
    pub fn is_congested(&self, now: Instant) -> bool {
        let is_overdue = |entry: &InFlight| now >= entry.started + BACKLOG_AGE_MAX;
        self.is_full(Lane::Ordinary, now) || self.in_flight.front().is_some_and(is_overdue)
    }

    /// Assigns a revision to a transaction and adds it to a batch, or rejects it. `time_ms` is the
    /// cluster time. Returns whether to wake the task.
    pub fn push(
        &mut self,
        proposal: Proposal,
        reply: Reply,
        now: Instant,
        time_ms: u64,
    ) -> Result<bool, Rejection> {
        self.time_ms = self.time_ms.max(time_ms);
        let bytes = proposal.txn.size_bytes();
        self.check(&proposal, bytes, now)?;

        let Proposal {
            txn,
            basis,
            mut visibility,
            restore,
            deadline,
        } = proposal;

        if let Some(restore) = &restore {
            // Revisions only grow, so continue above those of the restored records.
            let first = first_restored_revision(self.next_revision.max(restore.revision));
            self.next_revision = first.ok_or(SubmitError::NotActive)?;
            self.is_closed = true;
        }
        let revision = self.next_revision;
        self.next_revision += 1;

        let mut ops = txn.ops;
        // The state machine assigns the same revision when it applies the entry, because the entry
        // carries its first revision.
        ops.extend(txn.at_revision.into_iter().map(|row| row.put(revision)));
        if ops.iter().any(|op| matches!(op, Op::DeleteRange(..))) {
            visibility = Visibility::AfterCommit;
        }
        self.resolver.record(revision, &ops, visibility);
        if let Some(gate) = &mut self.gate {
            gate.record(&ops);
        }

        let open = self
            .batches
            .pop_back_if(|batch| restore.is_none() && batch.has_room_for(bytes));
        let starts_batch = open.is_none();
        let mut batch = open.unwrap_or_else(|| {
            self.rows.push_back(Arc::default());
            Batch {
                first_revision: revision,
                transactions: Vec::new(),
                restore: restore.map(|restore| Box::new(restore.message)),
                time_ms: 0,
                load: Load::default(),
                is_dependent: false,
                started: now,
            }
        });

        if let (Visibility::Immediate, Some(rows)) = (visibility, self.rows.back()) {
            rows.record(revision, &ops);
        }

        batch.time_ms = self.time_ms;
        batch.load.add(txn.lane, bytes);
        self.load.add(txn.lane, bytes);
        report_queue_size("sequencer backlog bytes", || self.load.bytes());
        batch.is_dependent |= basis.is_some_and(|basis| basis.depends_on.is_some());
        batch.transactions.push(Queued {
            ops,
            raise_cluster_version: txn.raise_cluster_version,
            reply,
            visibility,
            deadline,
        });

        self.batches.push_back(batch);
        self.queued += 1;
        Ok(starts_batch || self.queued == self.wake_at)
    }

    fn check(&self, proposal: &Proposal, bytes: usize, now: Instant) -> Result<(), Rejection> {
        let txn = &proposal.txn;
        let basis = proposal.basis;

        if bytes > TRANSACTION_BYTES_MAX {
            return Err(SubmitError::TooLarge { bytes }.into());
        }
        // The uncommitted rows of an earlier sequencer may have been discarded.
        if self.is_closed || basis.is_some_and(|basis| basis.sequencer_id != self.sequencer_id) {
            return Err(SubmitError::NotActive.into());
        }
        if self.is_full_for(proposal, now) {
            return Err(SubmitError::Overloaded.into());
        }
        if proposal.deadline <= now {
            return Err(SubmitError::Expired.into());
        }

        if txn
            .valid_until_ms
            .is_some_and(|until| until <= self.time_ms)
        {
            reached("transaction sequenced after an expiry that it depends on");
            return Err(Rejection::Conflict(Conflict {
                newest: self.applied,
                key: None,
                newest_hidden: None,
            }));
        }

        if let Some(restore) = &proposal.restore {
            let (at, chunks) = &restore.staged;
            if self
                .resolver
                .conflict(ReadRevisions::applied(*at), chunks)
                .is_some()
            {
                return Err(Rejection::StagedChanged);
            }
        }

        let read_at = ReadRevisions {
            applied: basis.map_or(txn.read_revision, |basis| basis.applied),
            uncommitted: txn.read_revision,
        };
        match self.resolver.conflict(read_at, &txn.reads) {
            Some(conflict) => Err(Rejection::Conflict(conflict)),
            None => Ok(()),
        }
    }

    /// Returns the number of transactions that have not been proposed.
    pub fn queued(&self) -> usize {
        self.queued
    }

    /// Takes the oldest batch if it is time to propose it. It then counts as in flight.
    pub fn next_step(&mut self, now: Instant) -> Step {
        self.wake_at = 0;
        if let Some(batch) = self.batches.front()
            && !self.in_flight.is_empty()
        {
            if batch.is_dependent || self.in_flight.len() >= ENTRIES_IN_FLIGHT_MAX {
                return Step::Wait(None);
            }

            let due = batch.started + FILL_TIME_MAX;
            if self.batches.len() == 1 && self.queued < self.recent_size && now < due {
                self.wake_at = self.recent_size;
                return Step::Wait(Some(due));
            }
        }

        let Some(batch) = self.batches.pop_front() else {
            return Step::Wait(None);
        };

        let size = batch.transactions.len();
        self.queued -= size;
        self.in_flight.push_back(InFlight {
            last_revision: batch.first_revision + size as u64 - 1,
            load: batch.load,
            started: batch.started,
            proposed: now,
        });
        self.recent_size = size.max(self.recent_size * 3 / 4);
        Step::Propose(batch)
    }

    /// Records that the oldest entry in flight was applied. Returns its rows, so that the caller
    /// can free them after it has unlocked the queue.
    pub fn mark_applied(&mut self) -> Option<Arc<EntryRows>> {
        let entry = self.in_flight.pop_front()?;
        self.applied = entry.last_revision;
        self.entry_time = entry.proposed.elapsed();
        self.load.remove(&entry.load);
        self.rows.pop_front()
    }

    /// Rejects the transactions that have not been proposed, and all later ones.
    pub fn close(&mut self) {
        self.is_closed = true;
        self.queued = 0;
        self.rows.clear();
        // The sequencer's handle outlives its term, so release the window's memory.
        self.resolver = Resolver::new(self.applied);
        for queued in self.batches.drain(..).flat_map(|batch| batch.transactions) {
            let _ = queued.reply.send(Err(SubmitError::NotActive));
        }
    }
}

#[cfg(test)]
mod tests;
