//! Log reads, served from the cache or else from RocksDB on a blocking thread. A missing entry is
//! damage.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use openraft::{
    EntryPayload, OptionalSend,
    errors::LeaderChanged,
    storage::{LeaderBoundedStreamError, RaftLogReader},
    type_config::alias::LeaderIdOf,
};
use rocksdb::DB;
use tenure_platform::{blocking::spawn_blocking, limit};

use super::{Inner, keys};
use crate::{
    codec,
    data_dir::fault::{Fault, is_damage},
    limits::APPEND_BYTES_MAX,
    types::{Entry, LogId, TypeConfig, Vote},
};

/// The time between a follower's attempts to get an entry that awaits its repair.
const UNREADABLE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Reads entries and the vote. Cheap to clone.
#[derive(Clone)]
pub struct LogReader {
    pub(super) inner: Arc<Inner>,
}

/// The ends of a log, and its vote.
#[derive(Clone, Copy)]
pub(crate) struct LogBounds {
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, or the purge point of an empty log.
    pub last: Option<LogId>,
    pub vote: Option<Vote>,
}

impl LogReader {
    pub(super) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    pub(crate) fn bounds(&self) -> LogBounds {
        let memory = self.inner.memory();
        LogBounds {
            purged: memory.purged,
            last: memory.last,
            vote: memory.vote,
        }
    }

    /// Returns the entry at `index`, which must be within the log's bounds.
    pub(crate) async fn entry(&self, index: u64) -> io::Result<Entry> {
        let entry = self.read(index..index + 1, usize::MAX).await?.pop();
        entry.ok_or_else(|| Fault::Gap(index).into())
    }

    /// Returns the stored entries from the start of `range`, up to `bytes_max` but at least one.
    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        {
            let memory = self.inner.memory();
            let range = memory.clamp(range.clone());
            if range.is_empty() {
                return Ok(Vec::new());
            }
            if range.start >= memory.first_cached_index() {
                return Ok(memory.cached_entries(range, bytes_max));
            }
        }
        let inner = Arc::clone(&self.inner);
        spawn_blocking(move || {
            if !inner.tail_entries.is_empty() {
                return read_singly(&inner, range, bytes_max);
            }

            match inner.with_db(|db| read_disk(&inner, db, range.clone(), bytes_max)) {
                Err(error) if is_damage(&error) => {
                    inner.record_if_damage(&error);
                    read_singly(&inner, range, bytes_max)
                }
                read => read,
            }
        })
        .await
        .map_err(io::Error::other)?
    }

    fn is_applied(&self, index: u64) -> bool {
        let applied = self.inner.applied.get();
        applied.is_some_and(|applied| applied.borrow().index >= index.max(1))
    }

    fn vote(&self) -> Option<Vote> {
        self.inner.memory().vote
    }

    /// Streams a range in size-limited chunks, holding one at a time.
    fn chunks(&self, range: Range<u64>) -> impl Stream<Item = io::Result<Vec<Entry>>> + use<> {
        let range = self.inner.memory().clamp(range);
        stream::try_unfold((self.clone(), range), |(reader, range)| async move {
            if range.is_empty() {
                return Ok(None);
            }
            let chunk = reader.read(range.clone(), limit!(APPEND_BYTES_MAX)).await?;
            match chunk.last() {
                Some(last) => {
                    let remaining = last.log_id.index() + 1..range.end;
                    Ok(Some((chunk, (reader, remaining))))
                }
                // The range was purged or truncated while streaming.
                None => Ok(None),
            }
        })
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(to_range(&range), usize::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.read(start..end, limit!(APPEND_BYTES_MAX)).await {
            // An error would stop Raft. It sends an empty request instead, until the repair ends this
            // replication and the follower gets a snapshot.
            Err(error) if is_damage(&error) && self.is_applied(start) => {
                tokio::time::sleep(UNREADABLE_RETRY_DELAY).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.chunks(to_range(&range))
            .map_ok(|chunk| stream::iter(chunk.into_iter().map(Ok)))
            .try_flatten()
            .boxed()
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderIdOf<TypeConfig>,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, LeaderBoundedStreamError<TypeConfig>>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let reader = self.clone();
        let check_leader = move || match reader.vote() {
            Some(vote) if vote.committed && vote.leader_id == leader => Ok(()),
            vote => Err(LeaderBoundedStreamError::from(LeaderChanged::new(
                leader, vote,
            ))),
        };
        let first = stream::iter(check_leader().err().map(Err));

        // The log is truncated only after a leader change, so a chunk is valid if the leader is
        // unchanged after reading it.
        let chunks = self
            .chunks(to_range(&range))
            .map_err(LeaderBoundedStreamError::from)
            .map(move |chunk| check_leader().and(chunk))
            .map_ok(|chunk| stream::iter(chunk.into_iter().map(Ok)))
            .try_flatten();

        let mut ended = false;
        first
            .chain(chunks)
            .take_while(move |item| {
                // The first error is the last item.
                let proceed = !ended;
                ended |= item.is_err();
                std::future::ready(proceed)
            })
            .boxed()
    }
}

fn to_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

/// Reads the uncached part of `range`. If `bytes_max` is unlimited, also returns the cached part.
fn read_disk(
    inner: &Inner,
    db: &DB,
    range: Range<u64>,
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let (mut on_disk, range, in_memory) = {
        let memory = inner.memory();
        let range = memory.clamp(range);
        if range.is_empty() {
            return Ok(Vec::new());
        }

        let first_cached = memory.first_cached_index();
        if range.start >= first_cached {
            return Ok(memory.cached_entries(range, bytes_max));
        }
        let in_memory = if bytes_max == usize::MAX && range.end > first_cached {
            memory.cached_entries(first_cached..range.end, usize::MAX)
        } else {
            Vec::new()
        };

        // Create the iterator under the lock, so that it is consistent with the cache.
        (
            db.raw_iterator(),
            range.start..range.end.min(first_cached),
            in_memory,
        )
    };

    let mut entries = Vec::new();
    let mut bytes = 0;
    on_disk.seek(keys::entry(range.start));
    for expected in range {
        let Some((key, value)) = on_disk.item() else {
            on_disk.status().map_err(io::Error::other)?;
            return Err(Fault::Gap(expected).into());
        };
        if keys::parse_index(key) != Some(expected) {
            return Err(Fault::Gap(expected).into());
        }

        bytes += value.len();
        if !entries.is_empty() && bytes > bytes_max {
            break;
        }
        entries.push(codec::decode_entry(Bytes::copy_from_slice(value))?);
        on_disk.next();
    }

    entries.extend(in_memory);
    Ok(entries)
}

/// Reads `range` with one lookup for each entry. Unlike a scan, a lookup reads only the files that can
/// hold its key, so damage to other entries does not fail it. If `bytes_max` is limited, returns the
/// entries before the first unreadable one.
fn read_singly(inner: &Inner, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
    let range = inner.memory().clamp(range);
    let mut entries = Vec::new();
    let mut bytes = 0;

    for index in range {
        let cached = inner.memory().cached_entry(index);
        let read = cached.map_or_else(|| inner.read_entry(index), Ok);
        let entry = match read {
            Err(_) if !entries.is_empty() && bytes_max != usize::MAX => break,
            read => read?,
        };

        if let EntryPayload::Normal(command) = &entry.payload {
            bytes += command.0.len();
        }
        if !entries.is_empty() && bytes > bytes_max {
            break;
        }
        entries.push(entry);
    }

    Ok(entries)
}

impl Inner {
    /// Looks up an entry in the tails' entries and the database. Blocks.
    pub(super) fn read_encoded(&self, index: u64) -> io::Result<Vec<u8>> {
        if let Some(entry) = self.tail_entries.get(&index) {
            return Ok(entry.to_vec());
        }

        self.with_db(|db| db.get(keys::entry(index)))?
            .ok_or_else(|| Fault::Gap(index).into())
    }

    pub(super) fn read_entry(&self, index: u64) -> io::Result<Entry> {
        Ok(codec::decode_entry(self.read_encoded(index)?.into())?)
    }

    fn record_if_damage(&self, error: &io::Error) {
        if let Some(damage) = self.damage.as_ref().filter(|_| is_damage(error)) {
            damage.record(error);
        }
    }
}
