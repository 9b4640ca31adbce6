//! Reads a log's files without changing them, however damaged they are, and replaces a stopped node's
//! log with some of its entries. [`crate::storage`] decides whether losing the rest is safe.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::LogIdOptionExt;
use rocksdb::{DB, Direction, IteratorMode};

use super::{
    Inner, LogError, LogReader, Loss, keys,
    marker::{Mark, Marker, Slots},
    memory::LogCache,
    open,
    rewrite::{self, Contents, REINDEXED_PREFIX},
    tail::{self, TailContents, TailFile},
};
use crate::{
    codec,
    data_dir::{
        damage,
        database_dir::{self, UnlistedTables},
        fault::{Fault, is_damage},
        files,
        layout::{DAMAGED_LOG_DIR, LOG_DIR, MARKER_FILE},
    },
    rocks, snapshot,
    types::{Entry, LogId, Vote},
};

/// The entries that a new log takes from the old one: those after `base`, up to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kept {
    pub base: Option<LogId>,
    pub last: Option<LogId>,
}

/// A log that is open for reading only. A missing one is empty.
pub(crate) struct StoredLog {
    inner: Arc<Inner>,
    /// `None` if the marker is missing or corrupt.
    pub slots: Option<Slots>,
    /// The last entry that the tails hold beyond the marker.
    pub tail_end: Option<LogId>,
    /// How many tails are missing or have a damaged header.
    pub lost_tails: usize,
    /// What the log lacks, compared with its marker and its tails.
    pub loss: Option<Loss>,
    /// The fault that would fail [`super::LogStore::open`].
    pub fault: Option<Fault>,
    /// The files that `inner` reads, if they are not the log's own.
    _copy: Option<ReindexedCopy>,
}

/// Whether a process is writing to the log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    Stopped,
    Running,
}

/// A temporary copy of a log, whose manifest RocksDB has rebuilt from the other files.
struct ReindexedCopy(PathBuf);

impl Drop for ReindexedCopy {
    fn drop(&mut self) {
        let _ = fs_err::remove_dir_all(&self.0);
    }
}

impl StoredLog {
    /// Opens the files that the manifest lists. Fails only for errors that are not damage. Blocks.
    pub fn open(data_dir: &Path) -> Result<Self, LogError> {
        let path = rewrite::database_path(&data_dir.join(LOG_DIR))?;
        Self::open_database(data_dir, &path, Writer::Stopped)
    }

    /// Like [`Self::open`], for a log that this process writes. Ignores the tails' records, which
    /// change meanwhile.
    pub(super) fn open_running(data_dir: &Path) -> Result<Self, LogError> {
        let path = rewrite::database_path(&data_dir.join(LOG_DIR))?;
        Self::open_database(data_dir, &path, Writer::Running)
    }

    /// Opens all readable files, whether or not the manifest lists them. Blocks.
    pub fn reindex(&self) -> Result<Option<Self>, LogError> {
        let data_dir = &self.inner.data_dir;
        let log_dir = data_dir.join(LOG_DIR);
        let path = rewrite::database_path(&log_dir)?;
        if !database_dir::has_database_files(&path)? {
            return Ok(None);
        }

        let copy = ReindexedCopy(snapshot::unused_path(&log_dir, REINDEXED_PREFIX));
        match Self::open_copy(data_dir, &path, &copy.0) {
            Err(error) if is_damage(&error) => Ok(None),
            opened => Ok(Some(Self {
                _copy: Some(copy),
                ..opened?
            })),
        }
    }

    /// RocksDB indexes what it can read. The rest may be a truncation, whose removed entries would then
    /// pass for synced ones, so skipping anything counts as a loss.
    fn open_copy(data_dir: &Path, path: &Path, copy: &Path) -> Result<Self, LogError> {
        database_dir::copy(path, copy, database_dir::is_table)?;
        let tables = database_dir::table_numbers(copy)?;
        rocks::rebuild_log_manifest(copy)?;
        let has_all_tables = database_dir::table_numbers(copy)? == tables;

        database_dir::copy(path, copy, database_dir::is_write_ahead_file)?;
        damage::invalidate_record_types(copy)?;
        let log = Self::open_database(data_dir, copy, Writer::Stopped)?;
        let Some(loss) = log
            .loss
            .clone()
            .or((!has_all_tables).then_some(Loss::Table))
        else {
            return Ok(log);
        };

        // A recovery can also use the records after a damaged one.
        drop(log);
        rocks::rebuild_log_manifest(copy)?;
        Ok(Self {
            loss: Some(loss),
            ..Self::open_database(data_dir, copy, Writer::Stopped)?
        })
    }

    fn open_database(data_dir: &Path, path: &Path, writer: Writer) -> Result<Self, LogError> {
        let (slots, mut loss) = match open::read_marker(data_dir, path) {
            Ok(slots) => (Some(slots), None),
            Err(LogError::Lost(loss)) => (None, Some(loss)),
            Err(error) => return Err(error),
        };
        let mut mark = slots.unwrap_or_default().mark;
        if mark.is_forked() {
            mark.last = None;
        }

        let mut tails = TailContents::read(data_dir, mark)?;
        // A fork's mark was a checkpoint, and no longer shows which records are obsolete.
        if writer == Writer::Running || slots.is_some_and(|slots| slots.mark.is_forked()) {
            tails = tails.without_records();
        }

        let mut db = None;
        let exists = fs_err::exists(path.join("CURRENT"))?;
        let mut open_as_a_start_does = || {
            if exists {
                database_dir::reject_false_wal(path)?;
                db = Some(rocks::open_for_reading(path, &rocks::log_options()?)?);
            }
            open::load_checked(db.as_ref(), mark, &tails)
        };

        let mut fault = None;
        let mut memory = None;
        match open_as_a_start_does() {
            Ok(loaded) => memory = loss.is_none().then_some(loaded),
            Err(LogError::Lost(found)) => loss = Some(found),
            Err(error) => fault = Some(Fault::find(&error).ok_or(error)?),
        }

        // This also reads past a damaged write-ahead record, for a recovery. If that was a truncation,
        // its entries reappear.
        if exists && (db.is_none() || loss.is_some()) {
            db = match rocks::open_damaged(path) {
                Err(error) if is_damage(&error) => None,
                opened => Some(opened?),
            };
        }

        if let Some(Ok(Some(format))) = db.as_ref().map(|db| db.get(keys::FORMAT)) {
            open::check_format(&format)?;
        }

        let memory = memory.unwrap_or_else(|| load_readable(db.as_ref(), mark, &tails));
        let (tail_end, lost_tails) = (tails.last(), tails.lost_files);
        let inner = Inner::read_only(data_dir.to_owned(), db, memory, tails.entries);

        Ok(Self {
            inner: Arc::new(inner),
            slots,
            tail_end,
            lost_tails,
            loss,
            fault,
            _copy: None,
        })
    }

    pub fn has_database(&self) -> bool {
        self.inner.with_db(|_| io::Result::Ok(())).is_ok()
    }

    /// Returns a reader. It has no entries if the log has a loss or a fault.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.inner))
    }

    /// Looks up an entry, even outside the reader's bounds. Blocks.
    pub fn read_entry(&self, index: u64) -> io::Result<Entry> {
        if !self.has_database() && !self.inner.tail_entries.contains_key(&index) {
            return Err(Fault::Gap(index).into());
        }
        self.inner.read_entry(index)
    }

    pub fn unlisted_tables(&self) -> io::Result<UnlistedTables> {
        if !self.has_database() {
            return Ok(UnlistedTables::None);
        }
        self.inner.with_db(UnlistedTables::find)
    }

    /// Verifies every block, and that no entry is missing between the log's bounds. Blocks.
    pub fn verify(&self) -> io::Result<()> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone().into());
        }

        let bounds = self.reader().bounds();
        let indexes = bounds.purged.next_index()..bounds.last.next_index();

        self.inner.with_db(|db| {
            damage::verify_checksums(db)?;

            let mut entries = db.raw_iterator();
            entries.seek(keys::entry(indexes.start));
            for index in indexes {
                if entries.key().and_then(keys::parse_index) == Some(index) {
                    entries.next();
                    continue;
                }

                entries.status().map_err(io::Error::other)?;
                if !self.inner.tail_entries.contains_key(&index) {
                    return Err(Fault::Gap(index).into());
                }
            }
            io::Result::Ok(())
        })
    }

    /// Returns whether `other` has this log's entries up to the marker. Blocks.
    pub fn has_same_synced_entries(&self, other: &Self) -> io::Result<bool> {
        let first = self.reader().bounds().purged.next_index();
        let end = self.slots.and_then(|slots| slots.mark.last).next_index();
        let count = end.saturating_sub(first) as usize;

        let first = keys::entry(first);
        let from_first = IteratorMode::From(&first, Direction::Forward);
        self.inner.with_db(|own| {
            other.inner.with_db(|other| {
                let [own, other] = [own, other].map(|db| db.iterator(from_first).take(count));
                io::Result::Ok(own.eq(other))
            })
        })
    }

    /// Replaces the log with the `kept` entries. The caller must hold the log's lock. Blocks.
    pub fn replace(&self, kept: Kept) -> io::Result<()> {
        self.rewrite(kept, None, &[])
    }

    /// Like [`Self::replace`], and adds a vote for a new term, and that term's first
    /// `entries`. Keeps a copy of the old log and its tails. Blocks.
    pub fn restart(&self, kept: Kept, vote: Vote, entries: &[Entry]) -> io::Result<()> {
        let data_dir = &self.inner.data_dir;
        let log_dir = data_dir.join(LOG_DIR);

        let old = data_dir.join(DAMAGED_LOG_DIR);
        let old = old.join(vote.leader_id.term.to_string());
        database_dir::remove(&old)?;
        database_dir::copy(&rewrite::database_path(&log_dir)?, &old, |_| true)?;
        for name in tail::FILES {
            if let Err(error) = files::copy_file(&data_dir.join(name), &old.join(name))
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%error, "failed to keep a copy of a tail of the old Raft log");
            }
        }

        self.rewrite(kept, Some(vote), entries)?;
        for tail in TailFile::open_all(data_dir).map_err(io::Error::other)? {
            tail.zero()?;
        }

        // The marker changes last, so that the node never starts without the new entries.
        let mark = Mark {
            last: entries.last().map(|entry| entry.log_id),
            vote: Some(vote),
            has_tails: false,
        };
        Marker::create_with(&data_dir.join(MARKER_FILE), mark).map(drop)
    }

    fn rewrite(&self, kept: Kept, vote: Option<Vote>, appended: &[Entry]) -> io::Result<()> {
        let log_dir = self.inner.data_dir.join(LOG_DIR);
        let end = kept.last.next_index();

        let memory = self.inner.memory();
        let committed = match memory.committed {
            // A recovery commits all that it keeps. Its start can then apply that before an election.
            Some(id) if id.index() >= end => kept.last.filter(|_| vote.is_some()),
            committed => committed,
        };
        let contents = Contents {
            vote: vote.or(memory.vote),
            committed,
            purged: kept.base,
            indexes: kept.base.next_index()..end + appended.len() as u64,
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

/// Loads those of a damaged log's records that are readable.
fn load_readable(db: Option<&DB>, mark: Mark, tails: &TailContents) -> LogCache {
    let read_id = |key| open::read_log_id(db?, key).ok()?;

    // The marker has every vote that was acknowledged.
    let stored = db.and_then(|db| open::read_vote(db).ok()?);
    let vote = if stored >= mark.vote {
        stored
    } else {
        mark.vote
    };

    let committed = read_id(keys::COMMITTED).max(tails.committed);
    LogCache::new(vote, committed, read_id(keys::PURGED), None, None)
}
