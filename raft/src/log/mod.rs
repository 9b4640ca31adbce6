//! The Raft log and vote, stored in their own RocksDB database with a marker file next to it. The
//! marker records the last fsynced log ID and vote, so that lost data is detected. A vote is
//! acknowledged once the log and the marker are fsynced. So is an append, unless both tails have it.
//!
//! - [`inner`]: the state that the handles and the sync thread share.
//! - [`keys`]: the keys of the database.
//! - [`memory`]: in-memory metadata and the cache of recent entries.
//! - [`sync`]: the thread that fsyncs and notifies waiters.
//! - [`job`]: that thread's queue.
//! - [`marker`]: the marker file.
//! - [`tail`]: the two copies of the newest entries.
//! - [`open`]: opens the log and detects lost data.
//! - [`rewrite`]: replaces a damaged database with a copy of its live entries.
//! - [`integrity`]: finds damage in an open log.
//! - [`stored`]: reads the files without changing them, and replaces those of a stopped node.
//! - [`sizes`]: tracks entry sizes, for purging by size.
//! - [`reader`]: reads for replication and apply.

mod error;
mod inner;
mod integrity;
mod job;
mod keys;
pub mod marker;
mod memory;
mod open;
mod reader;
mod rewrite;
mod sizes;
mod stored;
mod sync;
pub mod tail;
#[cfg(test)]
mod tests;

use std::{
    io,
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use rocksdb::WriteBatch;
use tenure_platform::{
    blocking::{JobSender, Thread},
    pause_point,
    replica::report_durable_term,
};
use tokio::sync::{Semaphore, oneshot, watch};

pub use self::{
    error::{LogError, Loss},
    reader::LogReader,
};
use self::{
    inner::Inner,
    job::{Job, QueuedRecord},
    marker::FORKED_INDEX,
    tail::Record,
};
pub(crate) use self::{
    open::{lock_exclusively, lock_out_writers},
    stored::{Kept, StoredLog},
};
use crate::{
    codec,
    database_stats::DatabaseStats,
    rocks,
    state::AppliedInfo,
    types::{Entry, LogId, TypeConfig, Vote},
};

/// A handle to the sync thread. It exits when this is stopped or dropped.
struct SyncHandle {
    jobs: JobSender<Job>,
    /// The bytes that queued records may still take.
    record_budget: Arc<Semaphore>,
    thread: Mutex<Option<Thread>>,
}

impl SyncHandle {
    fn stop(&self) {
        // The send fails only if the thread has already exited.
        let _ = self.jobs.send(Job::Stop);

        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("log sync thread panicked");
        }
    }

    /// Returns a record for the queue, unless it is empty or exceeds the budget.
    fn admit(&self, record: Record) -> Option<QueuedRecord> {
        let bytes: usize = record.entries.iter().map(Bytes::len).sum();
        let bytes = u32::try_from(bytes).ok().filter(|bytes| *bytes > 0)?;

        let permit = Arc::clone(&self.record_budget).try_acquire_many_owned(bytes);
        permit.ok().map(|permit| QueuedRecord { record, permit })
    }
}

impl Drop for SyncHandle {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The log store. Clones are handles to the same log.
#[derive(Clone)]
pub struct LogStore {
    inner: Arc<Inner>,
    sync: Arc<SyncHandle>,
}

impl LogStore {
    /// Returns the bytes appended since the last [`Self::reset_bytes`], starting from the log's
    /// size at open. Used to trigger snapshots.
    pub fn bytes_since_purge(&self) -> u64 {
        self.inner.appended_bytes.load(Ordering::Relaxed)
    }

    /// Resets the byte count after a snapshot has been requested.
    pub fn reset_bytes(&self) {
        self.inner.appended_bytes.store(0, Ordering::Relaxed);
    }

    /// Gives the log the state's position. Replication can then wait for the repair of an unreadable
    /// entry that the state has applied; any other is an error, which stops Raft. The log also creates
    /// its tails once the state's cluster version allows them.
    pub(crate) fn observe_state(&self, applied: watch::Receiver<AppliedInfo>) {
        let _ = self.inner.applied.set(applied);
    }

    /// Returns a reader.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.inner))
    }

    /// Returns the index of the last entry, or 0 for an empty log.
    pub fn last_index(&self) -> u64 {
        self.inner.memory().last.map_or(0, |last| last.index())
    }

    /// Returns the database's statistics. May block.
    pub(crate) fn stats(&self) -> io::Result<DatabaseStats> {
        self.inner
            .with_db(|db| DatabaseStats::read(db, &self.inner.options))
    }

    /// Returns the last entry that the log records as committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.inner.memory().committed
    }

    /// Returns the last purged entry.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.inner.memory().purged
    }

    /// Returns the last durable vote. This node has granted no later one.
    pub fn vote(&self) -> Option<Vote> {
        self.inner.memory().vote
    }

    /// Returns how long the current job's fsyncs have been running, or zero if there is none. This is
    /// the only sign of a hung disk.
    pub fn sync_pending_for(&self) -> Duration {
        self.inner.sync_timer.pending_for()
    }

    /// Returns the last index to purge so that about `bytes` remain; `None` if the log is smaller.
    pub fn purge_point_for(&self, bytes: u64) -> Option<u64> {
        self.inner.memory().sizes.purge_point_for(bytes)
    }

    /// Returns the approximate size of the committed entries after `index`.
    pub fn committed_bytes_after(&self, index: u64) -> u64 {
        let memory = self.inner.memory();
        let committed = memory.committed.map_or(0, |id| id.index());

        memory.sizes.bytes_between(index, committed)
    }

    /// Returns when the last vote became durable, and how long that took.
    pub fn last_vote_sync(&self) -> Option<(Instant, Duration)> {
        self.inner.memory().vote_sync
    }

    /// Raises the marker to the log's last entry and vote. A crash can leave them ahead of it, and Raft
    /// acknowledges what it finds at startup without appending it again. Call this before Raft runs.
    pub(crate) async fn mark_all(&self) -> io::Result<()> {
        self.run_job(|done| Job::MarkAll { done }).await
    }

    /// Records in the marker that this node once acknowledged the entry `acknowledged`, which its
    /// log has since lost. The log accepts no further writes and fails to open from then on.
    pub async fn mark_reverted(&self, acknowledged: LogId) -> io::Result<()> {
        self.run_job(|done| Job::MarkReverted { acknowledged, done })
            .await
    }

    /// Like [`Self::mark_reverted`], for a log whose entry `committed` a leader has contradicted. It
    /// records an index that no append or purge can reach.
    pub(crate) async fn mark_forked(&self, committed: LogId) -> io::Result<()> {
        let term = committed.committed_leader_id().term;
        self.mark_reverted(LogId::new(term.into(), FORKED_INDEX))
            .await
    }

    /// Makes all earlier writes durable. The commit index is otherwise synced only with an append.
    pub async fn sync(&self) -> io::Result<()> {
        self.run_job(|done| Job::Sync { done }).await
    }

    /// Syncs queued writes and stops the sync thread. Later writes fail. Blocks. The files are
    /// closed when the last handle and reader are dropped.
    pub fn close(self) {
        self.sync.stop();
    }

    /// Queues a job and waits for its result.
    async fn run_job(
        &self,
        job: impl FnOnce(oneshot::Sender<io::Result<()>>) -> Job,
    ) -> io::Result<()> {
        let (done, response) = oneshot::channel();
        if self.sync.jobs.send(job(done)).is_err() {
            return Err(closed_error());
        }
        response.await.unwrap_or_else(|_| Err(closed_error()))
    }

    /// Writes entries to RocksDB, without an fsync, and makes them readable. Returns the last log
    /// ID, and the entries' record for the tails.
    fn write_entries(&self, entries: Vec<Entry>) -> io::Result<(Option<LogId>, Record)> {
        let mut batch = rocks::batch_for(&entries);
        let mut encoded = Vec::with_capacity(entries.len());
        let before = self.inner.memory().last;
        let mut previous = before;
        for entry in &entries {
            let index = entry.log_id.index();
            if previous.is_some_and(|previous| previous.index() + 1 != index) {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("append of entry {index} would leave a hole in the log"),
                ));
            }
            if previous > Some(entry.log_id) {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("entry {index} has an earlier term than the entry before it"),
                ));
            }
            previous = Some(entry.log_id);

            let bytes = codec::encode_entry(entry);
            batch.put(keys::entry(index), &bytes);
            encoded.push(Bytes::from(bytes));
        }

        if !entries.is_empty() {
            self.inner.write(batch)?;
        }
        let appended: usize = encoded.iter().map(Bytes::len).sum();
        self.inner
            .appended_bytes
            .fetch_add(appended as u64, Ordering::Relaxed);

        let mut memory = self.inner.memory();
        for (entry, bytes) in entries.into_iter().zip(&encoded) {
            memory.push(entry, bytes.len());
        }

        let record = Record {
            previous: before,
            committed: memory.committed.filter(|id| Some(*id) <= memory.last),
            entries: encoded,
        };
        Ok((memory.last, record))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let memory = self.inner.memory();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        if let Some(saved) = self.vote()
            && vote.leader_id.term < saved.leader_id.term
        {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("vote {vote} is older than the saved vote {saved}"),
            ));
        }

        self.run_job(|done| Job::Vote { vote, done }).await?;
        report_durable_term(vote.leader_id.term);

        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // No fsync, because this runs before every apply. A stale value only means that after a
        // restart more entries wait for the leader to confirm their commit.
        let value = committed.as_ref().map(codec::log_id_to_proto);
        let mut batch = WriteBatch::default();
        match &value {
            Some(id) => batch.put(keys::COMMITTED, prost::Message::encode_to_vec(id)),
            None => batch.delete(keys::COMMITTED),
        }

        let gate = self.inner.write_gate.lock().await;
        self.inner.write(batch)?;
        self.inner.memory().committed = committed;
        drop(gate);

        pause_point("raft saved the commit index").await;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.inner.memory().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + openraft::OptionalSend,
        I::IntoIter: openraft::OptionalSend,
    {
        let entries = entries.into_iter().collect();

        let gate = self.inner.write_gate.lock().await;
        let (last, record) = self.write_entries(entries)?;
        if let Err(job) = self.sync.jobs.send(Job::Append {
            last,
            record: self.sync.admit(record),
            done: callback,
        }) {
            job.reject(closed_error);
        }
        drop(gate);

        pause_point("raft appended entries").await;
        Ok(())
    }

    async fn truncate_after(&mut self, keep: Option<LogId>) -> io::Result<()> {
        self.run_job(|done| Job::Truncate { keep, done }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let _gate = self.inner.write_gate.lock().await;
        let Some(beyond_end) = self.inner.delete_prefix(upto)? else {
            return Ok(());
        };
        let job = |done| Job::Purge {
            upto,
            beyond_end,
            done,
        };
        if beyond_end {
            return self.run_job(job).await;
        }
        // Do not wait for the job, because that would hold up heartbeats for several fsyncs. A
        // purge that a crash loses is done again, and a failure is reported by the next append.
        let (done, _) = oneshot::channel();
        self.sync.jobs.send(job(done)).map_err(|_| closed_error())
    }
}

fn closed_error() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed")
}
