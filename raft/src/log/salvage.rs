//! Reads what remains of a stopped node's log, when that is damaged or short, and replaces the log with
//! it. The caller decides whether losing the rest is safe.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::{EntryPayload, LogIdOptionExt};
use rocksdb::DB;

use super::{
    Inner, LogError, LogReader, keys,
    memory::LogCache,
    open::{self, LOG_DIR, MARKER_FILE},
    rewrite::{self, Contents},
};
use crate::{
    codec,
    damage::is_damage,
    database_dir, files,
    marker::{FORKED_INDEX, Mark, Marker},
    rocks,
    snapshot::{self, INCOMING_DIR},
    types::{Entry, LogId, Membership, Vote},
};

/// Holds the logs that recoveries have replaced, each in a subdirectory named after the new term.
const REPLACED_LOGS_DIR: &str = "damaged-log";

/// How to treat a damaged record in a write-ahead file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WalDamage {
    /// It ends the log, as at a normal start.
    Stop,
    /// The records after it are read. If the skipped record was a truncation, its entries reappear.
    Skip,
}

/// The entries that follow a base entry without a gap.
pub(crate) struct Salvage {
    inner: Arc<Inner>,
    /// `None` if the marker is missing or corrupt.
    mark: Option<Mark>,
    /// The purge point that the log records, if that is readable.
    purged: Option<LogId>,
    /// The files that `inner` reads, if they are not the log's own.
    _copy: Option<IndexedCopy>,
}

/// A temporary copy of a log, whose manifest RocksDB has rebuilt from the other files.
struct IndexedCopy(PathBuf);

impl IndexedCopy {
    fn create(data_dir: &Path, db_path: &Path) -> io::Result<Self> {
        // A start empties this directory, in case the process is killed.
        let copy = Self(snapshot::unused_path(&data_dir.join(INCOMING_DIR), ""));
        database_dir::copy(db_path, &copy.0)?;

        rocks::rebuild_log_manifest(&copy.0)?;
        Ok(copy)
    }
}

impl Drop for IndexedCopy {
    fn drop(&mut self) {
        let _ = fs_err::remove_dir_all(&self.0);
    }
}

impl Salvage {
    /// Reads the entries after `base`, the last entry of a state. Leaves the log as it is. Blocks.
    pub fn open(data_dir: &Path, base: Option<LogId>, wal: WalDamage) -> Result<Self, LogError> {
        let db_path = rewrite::database_path(&open::dir(data_dir))?;
        let direct = Self::read(data_dir, open_database(&db_path, wal)?, base, None)?;
        if wal == WalDamage::Stop || direct.is_complete() {
            return Ok(direct);
        }

        // A damaged manifest hides intact files.
        if !database_dir::has_database_files(&db_path)? {
            return Ok(direct);
        }
        let copy = match IndexedCopy::create(data_dir, &db_path) {
            Err(error) if is_damage(&error) => return Ok(direct),
            copy => copy?,
        };
        let copied = Self::read(data_dir, open_database(&copy.0, wal)?, base, Some(copy))?;

        let extent = |salvage: &Self| (salvage.reader().bounds().last, salvage.has_database());
        Ok(if extent(&copied) > extent(&direct) {
            copied
        } else {
            direct
        })
    }

    fn has_database(&self) -> bool {
        self.inner.with_db(|_| io::Result::Ok(())).is_ok()
    }

    fn read(
        data_dir: &Path,
        db: Option<DB>,
        base: Option<LogId>,
        copy: Option<IndexedCopy>,
    ) -> Result<Self, LogError> {
        let mark = Marker::read(&data_dir.join(MARKER_FILE)).ok();
        if let Some(Ok(Some(format))) = db.as_ref().map(|db| db.get(keys::FORMAT)) {
            open::check_format(&format)?;
        }

        let read_id = |key| open::read_log_id(db.as_ref()?, key).ok()?;
        let purged = read_id(keys::PURGED);
        let committed = read_id(keys::COMMITTED);

        // The marker has every vote that was acknowledged.
        let stored_vote = db.as_ref().and_then(|db| open::read_vote(db).ok()?);
        let marked_vote = mark.and_then(|mark| mark.vote);
        let vote = if stored_vote >= marked_vote {
            stored_vote
        } else {
            marked_vote
        };

        let synced = mark.and_then(|mark| mark.last);
        let inner = Inner::read_only(data_dir.to_owned(), db, LogCache::default(), synced);

        // Entries that were never synced may be those that a leader has replaced.
        let has_synced_entries = mark.is_none() || synced.index() > base.index();
        let is_continued = has_synced_entries && purged.index() <= base.index();
        let newest = is_continued.then(|| last_after(&inner, base)).flatten();

        let committed = committed.filter(|id| Some(id.index()) <= newest.index());
        *inner.memory() = LogCache::new(vote, committed, base, newest, None);

        Ok(Self {
            inner: Arc::new(inner),
            mark,
            purged,
            _copy: copy,
        })
    }

    /// Returns a reader of the salvaged entries.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.inner))
    }

    /// Returns the marker's content, unless it is missing or corrupt.
    pub fn mark(&self) -> Option<Mark> {
        self.mark
    }

    /// Returns whether a leader has contradicted the log. Its marker then names no real entry.
    pub fn is_forked(&self) -> bool {
        self.inner.synced_at_open.index() == Some(FORKED_INDEX)
    }

    /// Returns whether the base and the salvaged entries include everything that was synced.
    pub fn is_complete(&self) -> bool {
        let bounds = self.reader().bounds();
        let Some(mark) = self.mark.filter(|_| self.has_database()) else {
            return false;
        };

        let is_included =
            |synced: LogId| Some(synced.index()) <= bounds.purged.index() || self.has_entry(synced);
        self.purged.index() <= bounds.purged.index() && mark.last.is_none_or(is_included)
    }

    /// Returns whether `id` is the base or one of the salvaged entries. Blocks.
    pub fn has_entry(&self, id: LogId) -> bool {
        let bounds = self.reader().bounds();
        let is_salvaged =
            (bounds.purged.next_index()..bounds.last.next_index()).contains(&id.index());

        bounds.purged == Some(id)
            || (is_salvaged
                && self
                    .inner
                    .read_entry(id.index())
                    .is_ok_and(|entry| entry.log_id == id))
    }

    /// Returns the last membership among the readable entries that a gap cuts off. Blocks.
    pub fn last_lost_membership(&self) -> Option<Membership> {
        let first = self.reader().bounds().last.next_index();
        let synced = self.inner.synced_at_open.filter(|_| !self.is_forked())?;

        (first..=synced.index()).rev().find_map(|index| {
            match self.inner.read_entry(index).ok()?.payload {
                EntryPayload::Membership(membership) => Some(membership),
                _ => None,
            }
        })
    }

    /// Replaces the log with the salvaged entries. They must be [complete](Self::is_complete), and a
    /// durable snapshot must cover the base. Blocks.
    pub fn replace_log(self) -> io::Result<()> {
        let _lock = open::lock_exclusively(&self.inner.data_dir.join(LOG_DIR))?;
        self.rewrite(None, &[])
    }

    /// Replaces the log with the salvaged entries, a vote for a new term, and that term's first
    /// `entries`. Keeps a copy of the old log. Blocks.
    pub fn restart_log(self, vote: Vote, entries: &[Entry]) -> io::Result<()> {
        let data_dir = &self.inner.data_dir;
        let log_dir = data_dir.join(LOG_DIR);
        files::create_private_dir(&log_dir)?;
        let _lock = open::lock_exclusively(&log_dir)?;

        let kept = data_dir.join(REPLACED_LOGS_DIR);
        let kept = kept.join(vote.leader_id.term.to_string());
        database_dir::remove(&kept)?;
        database_dir::copy(&rewrite::database_path(&log_dir)?, &kept)?;

        self.rewrite(Some(vote), entries)?;

        // The marker changes last, so that the node never starts without the new entries.
        let mark = Mark {
            last: entries.last().map(|entry| entry.log_id),
            vote: Some(vote),
        };
        Marker::create_with(&data_dir.join(MARKER_FILE), mark).map(drop)
    }

    fn rewrite(&self, vote: Option<Vote>, appended: &[Entry]) -> io::Result<()> {
        let log_dir = self.inner.data_dir.join(LOG_DIR);
        let memory = self.inner.memory();
        let end = memory.last.next_index();
        let contents = Contents {
            vote: vote.or(memory.vote),
            committed: memory.committed,
            purged: memory.purged,
            indexes: memory.purged.next_index()..end + appended.len() as u64,
        };
        drop(memory);

        rewrite::write_copy(&log_dir, contents, |index| {
            let position = index.checked_sub(end).map(|position| position as usize);
            match position.and_then(|position| appended.get(position)) {
                Some(entry) => Ok(codec::encode_entry(entry)),
                None => self.inner.read_encoded(index),
            }
        })?;
        rewrite::switch(&log_dir)
    }
}

/// Opens a database although some of its files are damaged. Returns `None` if nothing can be read.
fn open_database(path: &Path, wal: WalDamage) -> Result<Option<DB>, LogError> {
    if !fs_err::exists(path.join("CURRENT"))? {
        return Ok(None);
    }

    // RocksDB cannot skip damaged tables without also skipping damaged records, so that comes last.
    let opened = match wal {
        WalDamage::Stop => rocks::open_read_only(path).ok(),
        WalDamage::Skip => None,
    };
    match opened.map_or_else(|| rocks::open_damaged(path), Ok) {
        Ok(db) => Ok(Some(db)),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the last entry of the unbroken run that follows `base`.
fn last_after(log: &Inner, base: Option<LogId>) -> Option<LogId> {
    let mut last = None;

    for index in base.next_index().. {
        match log.read_entry(index) {
            Ok(entry) if Some(entry.log_id) > last.or(base) => last = Some(entry.log_id),
            _ => break,
        }
    }

    last
}
