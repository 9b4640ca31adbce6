//! The jobs of the sync thread, and the batches in which it takes them from its queue.

use std::io;

use openraft::{LogIdOptionExt, storage::IOFlushed};
use tenure_platform::{blocking::JobReceiver, replica::report_durable_index};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, oneshot};

use super::tail::Record;
use crate::{
    limits::LOG_SYNC_JOBS_MAX,
    types::{LogId, TypeConfig, Vote},
};

pub(super) type Done = oneshot::Sender<io::Result<()>>;

/// A copy of appended entries, for the tails. A purge can empty the cache before they are written.
pub(super) struct QueuedRecord {
    pub record: Record,
    /// Its share of [`crate::limits::LOG_TAIL_BATCH_BYTES_MAX`].
    pub permit: OwnedSemaphorePermit,
}

/// A job for the sync thread.
pub(super) enum Job {
    /// Entries up to `last` were written to RocksDB: make them durable.
    Append {
        last: Option<LogId>,
        /// `None` if there is no entry, or too much is queued for the tails.
        record: Option<QueuedRecord>,
        done: IOFlushed<TypeConfig>,
    },
    /// Write a vote and make it durable.
    Vote { vote: Vote, done: Done },
    /// Make all earlier writes durable, including the commit index.
    Sync { done: Done },
    /// Truncate the log after `keep`.
    Truncate { keep: Option<LogId>, done: Done },
    /// Make the deletion of the entries up to `upto` durable, and drop their files.
    Purge {
        upto: LogId,
        /// Whether `upto` is past the last entry, as after a snapshot install.
        beyond_end: bool,
        done: Done,
    },
    /// Raise the marker to the log's last entry and vote.
    MarkAll { done: Done },
    /// Record in the marker an acknowledged entry that the log has lost, so that the log fails to
    /// open from now on.
    MarkReverted { acknowledged: LogId, done: Done },
    /// Replace the database with a copy of its live entries.
    Rewrite {
        gate: OwnedMutexGuard<()>,
        done: Done,
    },
    /// Exit the thread.
    Stop,
}

impl Job {
    /// Fails the job without running it.
    pub fn reject(self, error: impl Fn() -> io::Error) {
        match self {
            Self::Append { done, .. } => done.io_completed(Err(error())),
            Self::Vote { done, .. }
            | Self::Sync { done }
            | Self::Truncate { done, .. }
            | Self::Purge { done, .. }
            | Self::Rewrite { done, .. }
            | Self::MarkAll { done }
            | Self::MarkReverted { done, .. } => {
                reply(done, Err(error()));
            }
            Self::Stop => {}
        }
    }
}

/// The appends and votes that become durable together.
#[derive(Default)]
pub(super) struct SyncBatch {
    appends: Vec<IOFlushed<TypeConfig>>,
    /// The last entry of the appends.
    pub last: Option<LogId>,
    /// One for each append that has a record.
    records: Vec<QueuedRecord>,
    /// The waiters for votes and plain syncs.
    waiters: Vec<Done>,
    pub vote: Option<Vote>,
}

impl SyncBatch {
    /// Drains the queue up to the first job that cannot share an fsync.
    pub fn collect(first: Job, queue: &mut JobReceiver<Job>) -> (Self, Option<Job>) {
        let mut batch = Self::default();
        let mut next = Some(first);
        while let Some(job) = next.take() {
            match job {
                Job::Append { last, record, done } => {
                    batch.last = last;
                    batch.records.extend(record);
                    batch.appends.push(done);
                }
                Job::Vote { vote, done } => {
                    batch.vote = Some(vote);
                    batch.waiters.push(done);
                }
                Job::Sync { done } => batch.waiters.push(done),
                other => return (batch, Some(other)),
            }

            if batch.appends.len() + batch.waiters.len() < LOG_SYNC_JOBS_MAX {
                next = queue.try_recv();
            }
        }

        (batch, None)
    }

    pub fn has_appends(&self) -> bool {
        !self.appends.is_empty()
    }

    pub fn has_other_jobs(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Takes the records. Returns them as one if the batch has only appends, and each has a record.
    pub fn take_record(&mut self) -> Option<Record> {
        let is_complete = self.records.len() == self.appends.len() && !self.has_other_jobs();

        let records = self.records.drain(..).map(|queued| {
            drop(queued.permit);
            queued.record
        });
        let joined = records.reduce(|mut joined, next| {
            joined.extend(next);
            joined
        });

        joined.filter(|_| is_complete)
    }

    /// Notifies everything that waits for the batch.
    pub fn complete(self, result: &io::Result<()>) {
        if result.is_ok() && self.has_appends() {
            report_durable_index(self.last.index().unwrap_or(0));
        }

        for done in self.appends {
            done.io_completed(clone_result(result));
        }
        for done in self.waiters {
            reply(done, clone_result(result));
        }
    }
}

fn clone_result(result: &io::Result<()>) -> io::Result<()> {
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    }
}

pub(super) fn reply(done: Done, result: io::Result<()>) {
    // The waiter may have been dropped.
    let _ = done.send(result);
}
