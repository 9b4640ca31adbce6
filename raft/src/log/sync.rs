//! The threads that make the log durable. One takes a batch of jobs from the queue, fsyncs the log,
//! updates the marker (a separate file that records the last durable log ID and vote, to detect lost
//! writes), and only then notifies the waiters. They also handle truncation and purges, to keep them
//! in order.
//!
//! Two threads take turns, so that the log's fsync for one batch overlaps the marker's for the batch
//! before it. A thread locks the marker before it unlocks the queue, so no batch overtakes another.
//! It keeps both locks for any other job.
//!
//! After a failed fsync they reject every job: the disk's content is unknown, and a retry could
//! report success for bytes that were dropped.
//!
//! The functions are `async` only so that the simulator can run them as a task. On a real thread
//! they block and never suspend.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Instant,
};

use openraft::{LogIdOptionExt, storage::IOFlushed};
use prost::Message;
use rocksdb::WriteBatch;
use tenure_platform::{
    blocking::{JobReceiver, Thread, simulated_fsync, spawn_worker, worker_lock},
    reached,
    replica::report_durable_index,
};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::{Inner, inner::SyncTimer, keys, rewrite};
use crate::{
    codec,
    data_dir::layout::MARKER_FILE,
    limits::LOG_SYNC_JOBS_MAX,
    log::marker::{Mark, Marker},
    rocks,
    types::{LogId, TypeConfig, Vote},
};

/// One for each fsync of a batch.
pub(super) const SYNC_THREADS: usize = 2;

type Done = oneshot::Sender<io::Result<()>>;

/// A job for the sync threads.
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
    /// Exit the threads.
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

/// The appends and votes that share one fsync of the log, and one of the marker.
#[derive(Default)]
struct SyncBatch {
    appends: Vec<IOFlushed<TypeConfig>>,
    last: Option<LogId>,
    /// The waiters for votes and plain syncs.
    waiters: Vec<Done>,
    vote: Option<Vote>,
}

impl SyncBatch {
    /// Drains the queue up to the first job that cannot share an fsync.
    fn collect(first: Job, queue: &mut JobReceiver<Job>) -> (Self, Option<Job>) {
        let mut batch = Self::default();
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

            if batch.len() < LOG_SYNC_JOBS_MAX {
                next = queue.try_recv();
            }
        }

        (batch, None)
    }

    fn len(&self) -> usize {
        self.appends.len() + self.waiters.len()
    }

    /// Notifies Raft of the appends' result.
    fn complete_appends(&mut self, result: &io::Result<()>) {
        if result.is_ok() && !self.appends.is_empty() {
            report_durable_index(self.last.index().unwrap_or(0));
        }

        for done in self.appends.drain(..) {
            done.io_completed(clone_result(result));
        }
    }
}

struct Shared {
    inner: Arc<Inner>,
    /// `None` once the log is closed. Its holder may fsync the log.
    queue: Mutex<Option<JobReceiver<Job>>>,
    marker: Mutex<Marker>,
    /// The first failure.
    failure: OnceLock<String>,
}

/// Starts the threads. They exit after [`Job::Stop`], or once the queue's sender is dropped.
pub(super) fn spawn(
    inner: &Arc<Inner>,
    marker: Marker,
    queue: JobReceiver<Job>,
) -> io::Result<Vec<Thread>> {
    let shared = Arc::new(Shared {
        inner: Arc::clone(inner),
        queue: Mutex::new(Some(queue)),
        marker: Mutex::new(marker),
        failure: OnceLock::new(),
    });

    let start = |number| {
        let shared = Arc::clone(&shared);
        spawn_worker("raft-log-sync", SyncThread { shared, number }.run())
    };
    (0..SYNC_THREADS).map(start).collect()
}

struct SyncThread {
    shared: Arc<Shared>,
    number: usize,
}

impl Drop for SyncThread {
    /// Fails later jobs after a panic. A batch that the other thread has started may still complete.
    fn drop(&mut self) {
        let _ = self.shared.failure.set(super::closed_error().to_string());
    }
}

impl SyncThread {
    async fn run(self) {
        loop {
            let mut turn = worker_lock(&self.shared.queue).await;
            let Some(queue) = turn.as_mut() else { return };
            let Some(first) = queue.recv().await else {
                return;
            };
            let (batch, exclusive_job) = SyncBatch::collect(first, queue);

            let began = Instant::now();
            let logged = self.sync_log(&batch).await;
            let mut marker = worker_lock(&self.shared.marker).await;

            let Some(job) = exclusive_job else {
                drop(turn);
                self.finish(batch, logged, began, &mut marker).await;
                continue;
            };

            self.finish(batch, logged, began, &mut marker).await;
            match job {
                Job::Stop => *turn = None,
                job => self.run_exclusive(job, &mut marker).await,
            }
        }
    }

    fn inner(&self) -> &Inner {
        &self.shared.inner
    }

    fn timer(&self) -> &SyncTimer {
        &self.inner().sync_timers[self.number]
    }

    /// Makes a batch durable in the log.
    async fn sync_log(&self, batch: &SyncBatch) -> io::Result<()> {
        if batch.len() == 0 {
            return Ok(());
        }

        self.run_unless_failed(async {
            if let Some(vote) = &batch.vote {
                let bytes = codec::vote_to_proto(vote).encode_to_vec();
                self.inner()
                    .with_db(|db| db.put_opt(keys::VOTE, bytes, &rocks::log_write()))?;
                fail::fail_point!("vote::before_sync");
            }

            if !batch.appends.is_empty() {
                fail::fail_point!("append::before_sync");
            }
            self.timer().set(Some(Instant::now()));
            self.flush_wal().await
        })
        .await
    }

    /// Records a batch in the marker if it is durable in the log, and then replies.
    async fn finish(
        &self,
        mut batch: SyncBatch,
        logged: io::Result<()>,
        began: Instant,
        marker: &mut Marker,
    ) {
        let mut result = logged;
        if result.is_ok() && batch.len() > 0 {
            result = self
                .run_unless_failed(self.mark_batch(&batch, began, marker))
                .await;
        }
        self.timer().set(None);

        batch.complete_appends(&result);
        for done in batch.waiters {
            reply(done, clone_result(&result));
        }
    }

    async fn mark_batch(
        &self,
        batch: &SyncBatch,
        began: Instant,
        marker: &mut Marker,
    ) -> io::Result<()> {
        let mark = Mark {
            last: batch.last.or(marker.mark().last),
            vote: batch.vote.or(marker.mark().vote),
        };
        marker.set(mark).await?;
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

            let mut memory = self.inner().memory();
            memory.vote = Some(vote);
            // Record when the vote became durable, and how long that took.
            memory.vote_sync = Some((Instant::now(), began.elapsed()));
        }

        Ok(())
    }

    async fn flush_wal(&self) -> io::Result<()> {
        simulated_fsync().await;
        self.inner().with_db(|db| db.flush_wal(true))
    }

    /// Fsyncs the log before the marker, so that the marker is never ahead.
    async fn sync(&self, mark: Mark, marker: &mut Marker) -> io::Result<()> {
        self.timer().set(Some(Instant::now()));
        let result = match self.flush_wal().await {
            Ok(()) => marker.set(mark).await,
            Err(error) => Err(error),
        };
        self.timer().set(None);
        result
    }

    async fn run_exclusive(&self, job: Job, marker: &mut Marker) {
        match job {
            Job::Truncate { keep, done } => {
                let result = self.run_unless_failed(self.truncate(keep, marker)).await;
                reply(done, result);
            }
            Job::Purge {
                upto,
                beyond_end,
                done,
            } => {
                let purge = self.purge(upto, beyond_end, marker);
                reply(done, self.run_unless_failed(purge).await);
            }
            Job::MarkAll { done } => {
                reply(done, self.run_unless_failed(self.mark_all(marker)).await);
            }
            Job::MarkReverted { acknowledged, done } => {
                let mark = Mark {
                    last: Some(acknowledged),
                    ..marker.mark()
                };
                let result = self
                    .run_unless_failed(async {
                        self.sync(mark, marker).await?;
                        marker.duplicate().await
                    })
                    .await;

                let failure = "the log has lost acknowledged entries".to_owned();
                let _ = self.shared.failure.set(failure);
                reply(done, result);
            }
            Job::Rewrite { gate, done } => {
                let result = self.rewrite(marker).await;
                drop(gate);
                reply(done, result);
            }
            other => other.reject(super::closed_error),
        }
    }

    async fn mark_all(&self, marker: &mut Marker) -> io::Result<()> {
        let mark = {
            let memory = self.inner().memory();
            Mark {
                last: memory.last,
                vote: memory.vote,
            }
        };
        if mark == marker.mark() {
            return Ok(());
        }

        reached("marker raised at startup");
        self.sync(mark, marker).await
    }

    /// Replaces the database and the marker. A failure to copy it, as on a full disk, leaves the log usable.
    async fn rewrite(&self, marker: &mut Marker) -> io::Result<()> {
        self.check_not_failed()?;

        rewrite::copy_live_entries(self.inner())?;
        self.run_unless_failed(async {
            let marker_path = self.inner().data_dir.join(MARKER_FILE);
            *marker = Marker::create_with(&marker_path, marker.mark())?;

            rewrite::switch_to_copy(self.inner())
        })
        .await
    }

    /// Truncates the log. The marker is lowered first, so a crash in between leaves a log that is
    /// ahead of the marker, which is safe. The truncation needs no fsync, because the write-ahead
    /// log orders it before later appends.
    async fn truncate(&self, keep: Option<LogId>, marker: &mut Marker) -> io::Result<()> {
        let next = keep.next_index();
        if self.inner().memory().last.next_index() <= next {
            return Ok(());
        }

        fail::fail_point!("truncate::before");
        reached("log truncated");

        let mark = marker.mark();
        if mark.last.next_index() > next {
            report_durable_index(keep.index().unwrap_or(0));
            marker.set(Mark { last: keep, ..mark }).await?;
        }

        let mut batch = WriteBatch::default();
        batch.delete_range(keys::entry(next).as_slice(), keys::ENTRIES_END);
        // Hold the lock, so that readers see the database and the cache change together.
        let mut memory = self.inner().memory();
        self.inner().write(batch)?;
        memory.truncate(keep);
        Ok(())
    }

    /// Completes a purge. If the purge point is beyond the end of the log (after a snapshot
    /// install), the marker advances to it.
    async fn purge(&self, upto: LogId, beyond_end: bool, marker: &mut Marker) -> io::Result<()> {
        // Deleting files is immediate and permanent, so the purge point must be durable first.
        let mark = marker.mark();
        let last = if beyond_end { Some(upto) } else { mark.last };
        self.sync(Mark { last, ..mark }, marker).await?;
        // Drop whole files without waiting for a compaction. Unlike `delete_range`, this call
        // includes its end key.
        self.inner()
            .with_db(|db| db.delete_file_in_range(keys::entry(0), keys::entry(upto.index())))?;
        // Release the write-ahead log as well, which RocksDB keeps until the memtable is flushed.
        // On a node with few writes that would take months.
        self.inner().with_db(rocks::flush_log_unless_behind)?;
        fail::fail_point!("purge::after");
        reached("log purged");
        Ok(())
    }

    fn check_not_failed(&self) -> io::Result<()> {
        match self.shared.failure.get() {
            Some(failure) => Err(io::Error::other(failure.clone())),
            None => Ok(()),
        }
    }

    /// Runs `operation` unless an earlier job failed. Any failure is permanent.
    async fn run_unless_failed(
        &self,
        operation: impl Future<Output = io::Result<()>>,
    ) -> io::Result<()> {
        self.check_not_failed()?;

        let result = operation.await;
        if let Err(error) = &result {
            tracing::error!(%error, "failed to write the Raft log; this node must be restarted");
            let failure = format!("an earlier log write failed: {error}");
            let _ = self.shared.failure.set(failure);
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
