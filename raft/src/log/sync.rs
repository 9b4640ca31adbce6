//! The thread that makes the log durable. It drains the queue, fsyncs once, updates the marker (a
//! separate file that records the last durable log ID and vote, to detect lost writes), and only
//! then notifies the waiters. It also handles truncation and purges, to keep them in order.
//!
//! After a failed fsync it rejects every job: the disk's content is unknown, and a retry could
//! report success for bytes that were dropped.
//!
//! The functions are `async` only so that the simulator can run them as a task. On the real thread
//! they block and never suspend.

use std::{io, sync::Arc, time::Instant};

use openraft::storage::IOFlushed;
use prost::Message;
use rocksdb::WriteBatch;
use tenure_platform::{
    blocking::{JobReceiver, simulated_fsync},
    reached,
};
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::{Inner, keys, open::MARKER_FILE, rewrite};
use crate::{
    codec,
    limits::LOG_SYNC_JOBS_MAX,
    marker::{Mark, Marker},
    rocks,
    types::{LogId, TypeConfig, Vote},
};

type Done = oneshot::Sender<io::Result<()>>;

/// A job for the sync thread.
pub(super) enum Job {
    /// Entries up to `last` were written to RocksDB: make them durable.
    Append {
        last: Option<LogId>,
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
            | Self::MarkReverted { done, .. } => {
                reply(done, Err(error()));
            }
            Self::Stop => {}
        }
    }
}

pub(super) struct SyncThread {
    inner: Arc<Inner>,
    marker: Marker,
    queue: JobReceiver<Job>,
    /// The first failure. Never cleared.
    failed: Option<String>,
}

/// The appends and votes that share one fsync.
#[derive(Default)]
struct SyncBatch {
    appends: Vec<IOFlushed<TypeConfig>>,
    last: Option<LogId>,
    /// The waiters for votes and plain syncs.
    waiters: Vec<Done>,
    vote: Option<Vote>,
}

impl SyncThread {
    pub fn new(inner: Arc<Inner>, marker: Marker, queue: JobReceiver<Job>) -> Self {
        Self {
            inner,
            marker,
            queue,
            failed: None,
        }
    }

    pub async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            let (batch, exclusive_job) = self.collect_batch(first);
            self.sync_batch(batch).await;
            match exclusive_job {
                None => {}
                Some(Job::Stop) => return,
                Some(job) => self.run_exclusive(job).await,
            }
        }
    }

    /// Drains the queue up to the first job that cannot share an fsync.
    fn collect_batch(&mut self, first: Job) -> (SyncBatch, Option<Job>) {
        let mut batch = SyncBatch::default();
        let mut next = Some(first);
        while let Some(job) = next.take() {
            match job {
                Job::Append { last, done } => {
                    batch.last = last;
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
                next = self.queue.try_recv();
            }
        }

        (batch, None)
    }

    /// Fsyncs once, updates the marker, and then replies.
    async fn sync_batch(&mut self, batch: SyncBatch) {
        if batch.appends.is_empty() && batch.waiters.is_empty() {
            return;
        }
        let result = self
            .run_unless_failed(async |thread| thread.make_durable(&batch).await)
            .await;
        for done in batch.appends {
            done.io_completed(clone_result(&result));
        }
        for done in batch.waiters {
            reply(done, clone_result(&result));
        }
    }

    async fn make_durable(&mut self, batch: &SyncBatch) -> io::Result<()> {
        if let Some(vote) = &batch.vote {
            let bytes = codec::vote_to_proto(vote).encode_to_vec();
            self.inner
                .with_db(|db| db.put_opt(keys::VOTE, bytes, &rocks::log_write()))?;
            fail::fail_point!("vote::before_sync");
        }

        if !batch.appends.is_empty() {
            fail::fail_point!("append::before_sync");
        }
        let mark = self.marker.mark();
        let began = Instant::now();
        self.sync(Mark {
            last: batch.last.or(mark.last),
            vote: batch.vote.or(mark.vote),
        })
        .await?;
        if !batch.appends.is_empty() {
            fail::fail_point!("append::after_sync");
        }

        if let Some(vote) = batch.vote {
            // A node's vote in a term must never change. Crash tests check this using this log
            // line.
            tracing::info!(
                term = vote.leader_id.term,
                node_id = vote.leader_id.voted_for,
                committed = vote.committed,
                "vote saved"
            );
            fail::fail_point!("vote::after_sync");

            let mut memory = self.inner.memory();
            memory.vote = Some(vote);
            // Record when the vote became durable, and how long that took.
            memory.vote_sync = Some((Instant::now(), began.elapsed()));
        }

        Ok(())
    }

    /// Fsyncs the log before the marker, so that the marker is never ahead.
    async fn sync(&mut self, mark: Mark) -> io::Result<()> {
        self.inner.sync_timer.set(Some(Instant::now()));
        simulated_fsync().await;
        let result = match self.inner.with_db(|db| db.flush_wal(true)) {
            Ok(()) => self.set_marker(mark).await,
            Err(error) => Err(error),
        };
        self.inner.sync_timer.set(None);
        result
    }

    async fn set_marker(&mut self, mark: Mark) -> io::Result<()> {
        simulated_fsync().await;
        self.marker.set(mark)
    }

    async fn run_exclusive(&mut self, job: Job) {
        match job {
            Job::Truncate { keep, done } => {
                let result = self
                    .run_unless_failed(async |thread| thread.truncate(keep).await)
                    .await;
                reply(done, result);
            }
            Job::Purge {
                upto,
                beyond_end,
                done,
            } => {
                let result = self
                    .run_unless_failed(async |thread| thread.purge(upto, beyond_end).await)
                    .await;
                reply(done, result);
            }
            Job::MarkReverted { acknowledged, done } => {
                let mark = Mark {
                    last: Some(acknowledged),
                    ..self.marker.mark()
                };
                let result = self
                    .run_unless_failed(async |thread| {
                        thread.sync(mark).await?;
                        thread.marker.duplicate()
                    })
                    .await;
                self.failed = Some("the log has lost acknowledged entries".to_owned());
                reply(done, result);
            }
            Job::Rewrite { gate, done } => {
                let result = self.rewrite().await;
                drop(gate);
                reply(done, result);
            }
            other => other.reject(super::closed_error),
        }
    }

    /// Replaces the database and the marker. A failure to copy it, as on a full disk, leaves the log usable.
    async fn rewrite(&mut self) -> io::Result<()> {
        if let Some(failure) = &self.failed {
            return Err(io::Error::other(failure.clone()));
        }

        rewrite::copy_live_entries(&self.inner)?;
        self.run_unless_failed(async |thread| {
            let marker_path = thread.inner.data_dir.join(MARKER_FILE);
            thread.marker = Marker::create_with(&marker_path, thread.marker.mark())?;

            rewrite::switch_to_copy(&thread.inner)
        })
        .await
    }

    /// Truncates the log. The marker is lowered first, so a crash in between leaves a log that is
    /// ahead of the marker, which is safe. The truncation needs no fsync, because the write-ahead
    /// log orders it before later appends.
    async fn truncate(&mut self, keep: Option<LogId>) -> io::Result<()> {
        let next = keep.map_or(0, |keep| keep.index() + 1);
        if self
            .inner
            .memory()
            .last
            .is_none_or(|last| last.index() < next)
        {
            return Ok(());
        }

        fail::fail_point!("truncate::before");
        reached("log truncated");

        let mark = self.marker.mark();
        if mark.last.is_some_and(|last| last.index() >= next) {
            self.set_marker(Mark { last: keep, ..mark }).await?;
        }

        let mut batch = WriteBatch::default();
        batch.delete_range(keys::entry(next).as_slice(), keys::ENTRIES_END);
        // Hold the lock, so that readers see the database and the cache change together.
        let mut memory = self.inner.memory();
        self.inner.write(batch)?;
        memory.truncate(keep);
        Ok(())
    }

    /// Completes a purge. If the purge point is beyond the end of the log (after a snapshot
    /// install), the marker advances to it.
    async fn purge(&mut self, upto: LogId, beyond_end: bool) -> io::Result<()> {
        // Deleting files is immediate and permanent, so the purge point must be durable first.
        let mark = self.marker.mark();
        let last = if beyond_end { Some(upto) } else { mark.last };
        self.sync(Mark { last, ..mark }).await?;
        // Drop whole files without waiting for a compaction. Unlike `delete_range`, this call
        // includes its end key.
        self.inner
            .with_db(|db| db.delete_file_in_range(keys::entry(0), keys::entry(upto.index())))?;
        // Release the write-ahead log as well, which RocksDB keeps until the memtable is flushed.
        // On a node with few writes that would take months.
        self.inner.with_db(rocks::flush_log_unless_behind)?;
        fail::fail_point!("purge::after");
        reached("log purged");
        Ok(())
    }

    /// Runs `operation` unless an earlier job failed. Any failure is permanent.
    async fn run_unless_failed(
        &mut self,
        operation: impl AsyncFnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        if let Some(failure) = &self.failed {
            return Err(io::Error::other(failure.clone()));
        }
        let result = operation(self).await;
        if let Err(error) = &result {
            tracing::error!(%error, "failed to write the Raft log; this node must be restarted");
            self.failed = Some(format!("an earlier log write failed: {error}"));
        }
        result
    }
}

fn clone_result(result: &io::Result<()>) -> io::Result<()> {
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    }
}

fn reply(done: Done, result: io::Result<()>) {
    // The waiter may have been dropped.
    let _ = done.send(result);
}
