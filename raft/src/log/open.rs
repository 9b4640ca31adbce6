//! Opens the log, loads its in-memory state and checks it against the marker (a separate file that
//! records the last fsynced log ID and vote). A log that lost durable data must never open.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock, RwLock, atomic::AtomicU64},
};

use fs_err::{File, OpenOptions, os::unix::fs::OpenOptionsExt};
use rocksdb::{DB, Options};
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    io::Errno,
};
use tenure_platform::blocking::job_queue;
use tenure_proto::internal;
use thiserror::Error;

use super::{Inner, LogReader, LogStore, SyncHandle, keys, memory::LogCache, rewrite, sync};
use crate::{
    codec::{self, CodecError},
    damage::{self, Damage},
    database_dir, files,
    limits::FORMAT,
    marker::{FORKED_INDEX, Mark, Marker},
    rocks,
    types::{Entry, LogId, Vote},
};

pub(super) const LOG_DIR: &str = "log";
pub(super) const MARKER_FILE: &str = "marker";
/// The file that RocksDB locks while a database is open for writing.
pub(super) const LOCK_FILE: &str = "LOCK";

const ONLY_NODE_ADVICE: &str = "If this is the only node, run `tenure operator raft recover` instead: \
                                see docs/operations/damaged-nodes.md#repair-a-single-node";

/// An error from opening the log.
#[derive(Debug, Error)]
pub enum LogError {
    /// Fsynced entries are missing. This node may have acknowledged them, so it must not vote. It
    /// has to be wiped and rejoin as a new node.
    #[error(
        "the Raft log is shorter than it was: it was durable up to index {marker}, and now ends at \
         {}. The disk lost data, or this is an older copy of the data directory. Move the \
         directory aside and join the cluster as a new node. {ONLY_NODE_ADVICE}",
        found.map_or_else(|| "nothing".to_owned(), |found| found.to_string())
    )]
    Shorter {
        /// Last index that was durable.
        marker: u64,
        /// Last index found.
        found: Option<u64>,
    },
    /// The fsynced vote is missing. Voting again could elect two leaders in one term.
    #[error(
        "this node's Raft vote was lost; move the data directory aside and join the cluster as a \
         new node. {ONLY_NODE_ADVICE}"
    )]
    VoteLost,
    /// A leader has contradicted a committed entry. The node must not serve its history.
    #[error(
        "this node stopped because its leader's log contradicts an entry that it has committed. Keep \
         this data directory, which may have the only copy of acknowledged writes, and join the \
         cluster as a new node. See docs/operations/damaged-nodes.md#the-leader-contradicts-a-node"
    )]
    Forked,
    /// The entry at the marker's index differs from the one that was fsynced.
    #[error(
        "the log entry at index {index} has term {found}, but the marker records term {marker}. Move \
         the data directory aside and join the cluster as a new node. {ONLY_NODE_ADVICE}"
    )]
    Mismatch {
        /// Index of the entry.
        index: u64,
        /// Term in the marker.
        marker: u64,
        /// Term in the log.
        found: u64,
    },
    /// The log exists, but there is no marker to check it against.
    #[error(
        "the log marker is missing; move the data directory aside and join the cluster as a new \
         node. {ONLY_NODE_ADVICE}"
    )]
    MarkerMissing,
    /// Data is undecodable or was written by a newer version.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A file operation failed.
    #[error("log: {0}")]
    Io(#[from] io::Error),
    /// A RocksDB error.
    #[error("log: {0}")]
    Rocks(#[from] rocksdb::Error),
}

impl LogError {
    /// Returns whether the log lacks something that was durable, or cannot prove otherwise.
    pub(crate) fn is_loss(&self) -> bool {
        match self {
            Self::Shorter { .. } | Self::VoteLost | Self::Mismatch { .. } | Self::MarkerMissing => {
                true
            }
            // The marker is corrupt.
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Forked | Self::Codec(_) | Self::Rocks(_) => false,
        }
    }
}

impl LogStore {
    /// Opens the log in a data directory, or creates an empty one. Fails if durable data was lost,
    /// but only after RocksDB has discarded the rest of a damaged write-ahead file.
    pub fn open(data_dir: &Path) -> Result<Self, LogError> {
        Self::open_with(data_dir, &rocks::log_options()?)
    }

    pub(super) fn open_with(data_dir: &Path, options: &Options) -> Result<Self, LogError> {
        files::create_dir_if_missing(data_dir)?;
        let marker_path = data_dir.join(MARKER_FILE);
        let log_path = data_dir.join(LOG_DIR);

        // Create the marker first, so that a crash cannot leave a log without one.
        let marker = if fs_err::exists(&marker_path)? {
            Marker::open(&marker_path)?
        } else if database_dir::has_database_files(&log_path)? {
            return Err(LogError::MarkerMissing);
        } else {
            Marker::create(&marker_path)?
        };

        files::create_private_dir(&log_path)?;
        rewrite::clean_up(&log_path)?;
        database_dir::check_other_files(&log_path)?;

        let mut options = options.clone();
        let damage = watch_for_damage(&log_path, &mut options)?;
        damage::check_record_types(&log_path)?;
        let db = DB::open(&options, &log_path)?;
        files::sync_dir(&log_path)?;

        check_or_write_format(&db, &marker)?;
        let mut memory = load(&db)?;
        check_against_marker(Some(&db), &memory, marker.mark())?;

        let size_properties = [
            "rocksdb.estimate-live-data-size",
            "rocksdb.cur-size-all-mem-tables",
        ];
        let mut bytes = 0;
        for property in size_properties {
            bytes += db.property_int_value(property)?.unwrap_or(0);
        }
        if let Some(last) = memory.last {
            let purged = memory.purged.map_or(0, |purged| purged.index());
            memory.sizes.add_evenly(purged, last.index(), bytes);
        }

        let inner = Arc::new(Inner {
            data_dir: data_dir.to_owned(),
            db: RwLock::new(Some(db)),
            write_gate: Arc::default(),
            applied: OnceLock::new(),
            options,
            damage: Some(damage),
            memory: Mutex::new(memory),
            appended_bytes: AtomicU64::new(bytes),
            sync_timers: Default::default(),
            synced_at_open: marker.mark().last,
        });

        let (jobs, queue) = job_queue();
        let threads = sync::spawn(&inner, marker, queue)?;

        Ok(Self {
            inner,
            sync: Arc::new(SyncHandle {
                jobs,
                threads: Mutex::new(threads),
            }),
        })
    }
}

impl LogReader {
    /// Opens a log without writing anything. A missing one is empty. Fails if durable data was lost.
    pub(crate) fn open_read_only(data_dir: &Path) -> Result<Self, LogError> {
        let marker_path = data_dir.join(MARKER_FILE);
        let db_path = rewrite::database_path(&data_dir.join(LOG_DIR))?;

        let mark = if fs_err::exists(&marker_path)? {
            Marker::read(&marker_path)?
        } else if database_dir::has_database_files(&db_path)? {
            return Err(LogError::MarkerMissing);
        } else {
            Mark::default()
        };
        reject_forked(mark)?;

        let mut db = None;
        let mut memory = LogCache::default();
        if fs_err::exists(db_path.join("CURRENT"))? {
            database_dir::reject_false_wal(&db_path)?;

            let opened = db.insert(rocks::open_read_only(&db_path)?);
            if let Some(format) = opened.get(keys::FORMAT)? {
                check_format(&format)?;
            }
            memory = load(opened)?;
        }
        check_against_marker(db.as_ref(), &memory, mark)?;

        let inner = Inner::read_only(data_dir.to_owned(), db, memory, mark.last);
        Ok(Self::new(Arc::new(inner)))
    }
}

/// Loads the damage that an earlier process found, and makes compactions record new damage. The log
/// keeps accepting writes until it is repaired.
fn watch_for_damage(log_path: &Path, options: &mut Options) -> Result<Arc<Damage>, LogError> {
    let damage = Arc::new(Damage::load(log_path)?);

    let listener = Arc::clone(&damage);
    damage::on_compaction_damage(options, move |error| {
        listener.record(&error);
        true
    });

    Ok(damage)
}

/// Returns the directory of a data directory's log.
pub(crate) fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join(LOG_DIR)
}

/// Returns whether damage was found in a data directory's log.
pub(crate) fn is_marked_damaged(data_dir: &Path) -> bool {
    dir(data_dir).join(damage::FILE).exists()
}

/// Takes the lock of a closed log, as RocksDB does, until the returned file is closed.
pub(super) fn lock_exclusively(log_dir: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .mode(0o600)
        .open(log_dir.join(LOCK_FILE))?;

    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::AGAIN | Errno::ACCESS) => Err(io::Error::new(
            io::ErrorKind::WouldBlock,
            format!("another process is using {}", log_dir.display()),
        )),
        Err(error) => Err(files::failed("lock", file.path(), error.into())),
    }
}

/// Keeps other processes from opening the log until the returned file is closed. Fails with
/// [`io::ErrorKind::WouldBlock`] if one has it open. Returns `None` if the log has no lock file.
pub(crate) fn lock_out_writers(data_dir: &Path) -> io::Result<Option<File>> {
    let file = match File::open(data_dir.join(LOG_DIR).join(LOCK_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };

    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(Some(file)),
        Err(Errno::AGAIN | Errno::ACCESS) => Err(io::ErrorKind::WouldBlock.into()),
        Err(error) => Err(files::failed("lock", file.path(), error.into())),
    }
}

/// Rejects a newer format. Writes the current format to a new database, unless the marker records
/// entries or a vote, which means that the old database was lost.
fn check_or_write_format(db: &DB, marker: &Marker) -> Result<(), LogError> {
    if let Some(format) = db.get(keys::FORMAT)? {
        return check_format(&format);
    }

    check_against_marker(None, &LogCache::default(), marker.mark())?;
    db.put(keys::FORMAT, FORMAT.to_be_bytes())?;
    Ok(db.flush_wal(true)?)
}

pub(super) fn check_format(bytes: &[u8]) -> Result<(), LogError> {
    let found = <[u8; 4]>::try_from(bytes).map_err(|_| CodecError::Undecodable {
        what: "log format version",
        reason: format!("{} bytes", bytes.len()),
    })?;
    Ok(codec::check_format("log", u32::from_be_bytes(found))?)
}

/// Reads the log ID that is stored under `key`.
pub(super) fn read_log_id(db: &DB, key: &[u8]) -> Result<Option<LogId>, LogError> {
    let Some(bytes) = db.get(key)? else {
        return Ok(None);
    };
    let id = codec::decode::<internal::LogId>("log id", bytes.as_slice())?;
    Ok(Some(codec::log_id_from_proto(&id)))
}

pub(super) fn read_vote(db: &DB) -> Result<Option<Vote>, LogError> {
    let Some(bytes) = db.get(keys::VOTE)? else {
        return Ok(None);
    };
    let vote = codec::decode::<internal::Vote>("vote", bytes.as_slice())?;
    Ok(Some(codec::vote_from_proto(&vote)))
}

/// Loads the in-memory state from the database.
fn load(db: &DB) -> Result<LogCache, LogError> {
    let vote = read_vote(db)?;
    let purged = read_log_id(db, keys::PURGED)?;

    let mut entries = db.raw_iterator();
    entries.seek_for_prev(keys::ENTRIES_END);
    let newest = current_entry(&entries)?.map(|entry| entry.log_id);
    entries.seek(keys::entry(purged.map_or(0, |purged| purged.index() + 1)));
    let first = entries.key().and_then(keys::parse_index);
    entries.status()?;

    Ok(LogCache::new(
        vote,
        read_log_id(db, keys::COMMITTED)?,
        purged,
        // Dropping files in a purge can resurrect deleted entries below the purge point.
        newest.filter(|newest| purged.is_none_or(|purged| newest.index() > purged.index())),
        first,
    ))
}

fn current_entry(entries: &rocksdb::DBRawIterator<'_>) -> Result<Option<Entry>, LogError> {
    entries.status()?;
    match entries.item() {
        Some((key, value)) if keys::parse_index(key).is_some() => Ok(Some(codec::decode_entry(
            bytes::Bytes::copy_from_slice(value),
        )?)),
        _ => Ok(None),
    }
}

fn reject_forked(mark: Mark) -> Result<(), LogError> {
    match mark.last {
        Some(last) if last.index() == FORKED_INDEX => Err(LogError::Forked),
        _ => Ok(()),
    }
}

/// Rejects a log that is behind its marker. An empty log needs no database.
fn check_against_marker(db: Option<&DB>, memory: &LogCache, mark: Mark) -> Result<(), LogError> {
    reject_forked(mark)?;

    if let Some(marker_value) = mark.last {
        let found = memory.last.map(|last| last.index());
        if found.is_none_or(|found| found < marker_value.index()) {
            return Err(LogError::Shorter {
                marker: marker_value.index(),
                found,
            });
        }

        let purged = memory.purged.map(|purged| purged.index());
        if let Some(db) = db
            && purged.is_none_or(|purged| purged < marker_value.index())
        {
            let bytes = db
                .get(keys::entry(marker_value.index()))?
                .ok_or(LogError::Shorter {
                    marker: marker_value.index(),
                    found: purged,
                })?;
            let entry = codec::decode_entry(bytes.into())?;
            if entry.log_id != marker_value {
                return Err(LogError::Mismatch {
                    index: marker_value.index(),
                    marker: marker_value.committed_leader_id().term,
                    found: entry.log_id.committed_leader_id().term,
                });
            }
        }
    }

    match (mark.vote, memory.vote) {
        (None, _) => Ok(()),
        (Some(marker_value), Some(found)) if found >= marker_value => Ok(()),
        (Some(_), _) => Err(LogError::VoteLost),
    }
}
