//! The thread that makes the log durable. It takes a batch of jobs from the queue, makes it durable in
//! one of two ways, and only then notifies the waiters:
//!
//! - A small batch of appends is written to both [tails](super::tail) at once. The log's own fsync
//!   follows after [`LOG_SYNC_DELAY`].
//! - Any other batch is a **checkpoint**: an fsync of the log, and then of the [marker](super::marker).
//!
//! It also handles truncations, purges and repairs, to keep them in order.
//!
//! After a failed fsync it rejects every job: the disk's content is unknown, and a retry could
//! report success for bytes that were dropped.
//!
//! The functions are `async` only so that the simulator can run them as a task. On a real thread
//! they block and never suspend.

mod tail_creation;

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use openraft::LogIdOptionExt;
use prost::Message;
use rocksdb::WriteBatch;
use tenure_platform::{
    blocking::{JobReceiver, Thread, simulated_fsync, spawn_worker},
    reached,
    replica::report_durable_index,
};

use super::{
    Inner,
    job::{Job, SyncBatch, reply},
    keys,
    marker::{Mark, Marker},
    rewrite,
    tail::{Record, TailFile, Tails},
};
use crate::{
    codec,
    data_dir::layout::MARKER_FILE,
    rocks,
    types::{LogId, Vote},
};

/// The time from a commit to the tails until the log's fsync is due. Until then, a start would take the
/// loss of both tails' last records for a torn write.
const LOG_SYNC_DELAY: Duration = Duration::from_secs(1);

/// The files of a log that was just opened.
pub(super) struct Opened {
    pub marker: Marker,
    pub tails: Vec<TailFile>,
    /// The last entry that the tails hold beyond the marker. The database has it too, without an fsync.
    pub replayed: Option<LogId>,
}

/// Starts the thread. It exits after [`Job::Stop`], or once the queue's sender is dropped.
pub(super) fn spawn(
    inner: &Arc<Inner>,
    opened: Opened,
    queue: JobReceiver<Job>,
) -> io::Result<Thread> {
    let thread = SyncThread {
        inner: Arc::clone(inner),
        durable: opened.replayed.or(opened.marker.mark().last),
        marker: opened.marker,
        tails: None,
        creation_failed_at: None,
        log_sync_due: None,
        follows_append: false,
        failure: None,
    };

    spawn_worker("raft-log-sync", thread.run(opened.tails, queue))
}

struct SyncThread {
    inner: Arc<Inner>,
    marker: Marker,
    /// While this is `None`, every batch is a checkpoint, and no file has a record.
    tails: Option<Tails>,
    creation_failed_at: Option<Instant>,
    /// The last entry that the marker or the tails cover.
    durable: Option<LogId>,
    /// Set while the tails have records that the log has not fsynced.
    log_sync_due: Option<Instant>,
    /// Whether the last batch only appended entries. The first append after any other write is a
    /// checkpoint: its entry in the marker proves to a start that the earlier write has survived.
    follows_append: bool,
    /// The first failure.
    failure: Option<String>,
}

impl SyncThread {
    async fn run(mut self, tails: Vec<TailFile>, mut queue: JobReceiver<Job>) {
        let resumed = self.resume(tails).await;
        self.record_failure(&resumed);

        loop {
            self.create_tails_if_due().await;

            let Some(first) = self.next_job(&mut queue).await else {
                return;
            };
            let (batch, exclusive_job) = SyncBatch::collect(first, &mut queue);
            self.run_batch(batch).await;

            match exclusive_job {
                Some(Job::Stop) => return self.stop().await,
                Some(job) => self.run_exclusive(job).await,
                None => {}
            }
        }
    }

    /// Makes the replayed entries durable in the log, and only then removes them from the tails.
    async fn resume(&mut self, tails: Vec<TailFile>) -> io::Result<()> {
        self.checkpoint_tails().await?;

        for tail in &tails {
            let _timer = self.inner.sync_timer.start();
            simulated_fsync().await;
            tail.zero()?;
        }

        if self.marker.mark().has_tails {
            self.tails = Tails::start(tails)?;
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if self.failure.is_none() {
            let result = self.checkpoint_tails().await;
            self.record_failure(&result);
        }
    }

    /// Waits for a job, and fsyncs the log when that is due. Returns `None` once the queue is closed.
    async fn next_job(&mut self, queue: &mut JobReceiver<Job>) -> Option<Job> {
        if let Some(due) = self.log_sync_due.filter(|_| self.failure.is_none()) {
            // Check the time first, because a busy queue never times out.
            if let Some(remaining) = due.checked_duration_since(Instant::now())
                && let Some(job) = queue.recv_timeout(remaining).await
            {
                return Some(job);
            }

            let result = self.sync_log().await;
            self.record_failure(&result);
        }

        queue.recv().await
    }

    async fn run_batch(&mut self, mut batch: SyncBatch) {
        if !batch.has_appends() && !batch.has_other_jobs() {
            return;
        }

        let result = self
            .run_unless_failed(async |thread| thread.make_durable(&mut batch).await)
            .await;
        batch.complete(&result);
    }

    async fn make_durable(&mut self, batch: &mut SyncBatch) -> io::Result<()> {
        let began = Instant::now();
        if let Some(vote) = &batch.vote {
            let bytes = codec::vote_to_proto(vote).encode_to_vec();
            (self.inner).with_db(|db| db.put_opt(keys::VOTE, bytes, &rocks::log_write()))?;
            fail::fail_point!("vote::before_sync");
        }
        if batch.has_appends() {
            fail::fail_point!("append::before_sync");
        }

        let last = batch.last.or(self.durable);
        let follows_append = last != self.durable && !batch.has_other_jobs();

        if self.append_to_tails(batch.take_record()).await? {
            self.durable = last;
        } else {
            let mark = self.marker.mark();
            let vote = batch.vote.or(mark.vote);
            self.checkpoint(Mark { last, vote, ..mark }).await?;
        }
        self.follows_append = follows_append;

        if batch.has_appends() {
            fail::fail_point!("append::after_sync");
        }
        if let Some(vote) = batch.vote {
            self.publish_vote(vote, began);
        }
        Ok(())
    }

    /// Returns whether the tails have made the record durable.
    async fn append_to_tails(&mut self, record: Option<Record>) -> io::Result<bool> {
        let (Some(tails), Some(record), true) = (&mut self.tails, record, self.follows_append)
        else {
            return Ok(false);
        };

        let _timer = self.inner.sync_timer.start();
        // The kernel's cache outlives this process, so only a power loss leaves the tails as the sole copies.
        self.inner.with_db(|db| db.flush_wal(false))?;

        let is_durable = tails.append(record).await?;
        if is_durable {
            self.log_sync_due
                .get_or_insert_with(|| Instant::now() + LOG_SYNC_DELAY);
            reached("append made durable in the tails");
        }
        Ok(is_durable)
    }

    fn publish_vote(&self, vote: Vote, began: Instant) {
        // A node's vote in a term must never change. Crash tests check this using this log line.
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

    /// Fsyncs the log, but leaves the marker, so that the tails can still heal the log's end.
    async fn sync_log(&mut self) -> io::Result<()> {
        let _timer = self.inner.sync_timer.start();
        self.log_sync_due = None;
        reached("log synced behind the tails");

        simulated_fsync().await;
        self.inner.with_db(|db| db.flush_wal(true))
    }

    /// Fsyncs the log before the marker, so that the marker is never ahead. After that, nothing
    /// depends on the tails' records.
    async fn checkpoint(&mut self, mark: Mark) -> io::Result<()> {
        let _timer = self.inner.sync_timer.start();
        simulated_fsync().await;
        self.inner.with_db(|db| db.flush_wal(true))?;
        self.marker.set(mark).await?;

        self.durable = mark.last;
        self.log_sync_due = None;
        if let Some(tails) = &mut self.tails {
            tails.rewind();
        }
        Ok(())
    }

    /// Runs a checkpoint that sets the marker's last entry.
    async fn checkpoint_at(&mut self, last: Option<LogId>) -> io::Result<()> {
        let mark = self.marker.mark();
        self.checkpoint(Mark { last, ..mark }).await
    }

    /// Returns whether the tails cover entries beyond the marker, even if the log has fsynced them.
    fn depends_on_tails(&self) -> bool {
        self.durable != self.marker.mark().last
    }

    /// Runs a checkpoint if the marker is behind the tails.
    async fn checkpoint_tails(&mut self) -> io::Result<()> {
        if self.depends_on_tails() {
            self.checkpoint_at(self.durable).await?;
        }
        Ok(())
    }

    async fn zero_tails(&mut self) -> io::Result<()> {
        let _timer = self.inner.sync_timer.start();
        match &mut self.tails {
            Some(tails) => tails.zero().await,
            None => Ok(()),
        }
    }

    async fn run_exclusive(&mut self, job: Job) {
        self.follows_append = false;

        match job {
            Job::Truncate { keep, done } => {
                let truncate = async |thread: &mut Self| thread.truncate(keep).await;
                reply(done, self.run_unless_failed(truncate).await);
            }
            Job::Purge {
                upto,
                beyond_end,
                done,
            } => {
                let purge = async |thread: &mut Self| thread.purge(upto, beyond_end).await;
                reply(done, self.run_unless_failed(purge).await);
            }
            Job::MarkAll { done } => reply(done, self.run_unless_failed(Self::mark_all).await),
            Job::MarkReverted { acknowledged, done } => {
                let mark = async |thread: &mut Self| thread.mark_reverted(acknowledged).await;
                let result = self.run_unless_failed(mark).await;

                let failure = "the log has lost acknowledged entries";
                self.failure.get_or_insert_with(|| failure.to_owned());
                reply(done, result);
            }
            Job::Rewrite { gate, done } => {
                let result = self.rewrite().await;
                drop(gate);

                self.create_tails_if_due().await;
                reply(done, result);
            }
            other => other.reject(super::closed_error),
        }
    }

    async fn mark_all(&mut self) -> io::Result<()> {
        let mark = {
            let memory = self.inner.memory();
            Mark {
                last: memory.last,
                vote: memory.vote,
                ..self.marker.mark()
            }
        };
        if mark == self.marker.mark() {
            return Ok(());
        }

        reached("marker raised at startup");
        self.checkpoint(mark).await
    }

    async fn mark_reverted(&mut self, acknowledged: LogId) -> io::Result<()> {
        self.checkpoint_at(Some(acknowledged)).await?;
        self.marker.duplicate().await
    }

    /// Replaces the database and the marker, and closes the tails so that they are replaced too. A
    /// failure to copy the database, as on a full disk, leaves the log usable.
    async fn rewrite(&mut self) -> io::Result<()> {
        self.check_not_failed()?;

        rewrite::copy_live_entries(&self.inner)?;
        self.run_unless_failed(async |thread| {
            let marker_path = thread.inner.data_dir.join(MARKER_FILE);
            thread.marker = Marker::create_with(&marker_path, thread.marker.mark())?;
            rewrite::switch_to_copy(&thread.inner)?;

            thread.checkpoint_tails().await?;
            thread.zero_tails().await?;
            thread.tails = None;
            thread.creation_failed_at = None;
            Ok(())
        })
        .await
    }

    /// Truncates the log. The marker is lowered first, so a crash in between leaves a log that is
    /// ahead of the marker, which is safe. The tails are zeroed next, so that no start replays a
    /// removed entry. The truncation needs no fsync, because the next append is a checkpoint.
    async fn truncate(&mut self, keep: Option<LogId>) -> io::Result<()> {
        let next = keep.next_index();
        if self.inner.memory().last.next_index() <= next {
            return Ok(());
        }

        fail::fail_point!("truncate::before");
        reached("log truncated");

        self.checkpoint_tails().await?;
        if self.durable.next_index() > next {
            report_durable_index(keep.index().unwrap_or(0));

            let _timer = self.inner.sync_timer.start();
            let mark = self.marker.mark();
            self.marker.set(Mark { last: keep, ..mark }).await?;
            self.durable = keep;
        }

        if self.tails.is_some() {
            self.zero_tails().await?;
            reached("tails zeroed by a truncation");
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
        let last = if beyond_end { Some(upto) } else { self.durable };
        self.checkpoint_at(last).await?;
        // An obsolete record could otherwise outlast its purged entries by months.
        self.zero_tails().await?;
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

    fn check_not_failed(&self) -> io::Result<()> {
        match &self.failure {
            Some(failure) => Err(io::Error::other(failure.clone())),
            None => Ok(()),
        }
    }

    /// Runs `operation` unless an earlier job failed. Any failure is permanent.
    async fn run_unless_failed(
        &mut self,
        operation: impl AsyncFnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        self.check_not_failed()?;

        let result = operation(self).await;
        self.record_failure(&result);
        result
    }

    fn record_failure(&mut self, result: &io::Result<()>) {
        if let Err(error) = result {
            tracing::error!(%error, "failed to write the Raft log; this node must be restarted");
            self.failure = Some(format!("an earlier log write failed: {error}"));
        }
    }
}
