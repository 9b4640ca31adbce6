//! Opens the log, loads its in-memory state, checks it against the marker (a separate file that
//! records the last fsynced log ID and vote), and adds the entries that only the tails hold. Only
//! [`crate::storage`] may open it for writing, because RocksDB then deletes whatever it takes for the
//! remains of a crash.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, Mutex, OnceLock, RwLock, atomic::AtomicU64},
};

use fs_err::{File, OpenOptions, os::unix::fs::OpenOptionsExt};
use openraft::LogIdOptionExt;
use prost::Message;
use rocksdb::{DB, Options, WriteBatch};
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    io::Errno,
};
use tenure_platform::blocking::job_queue;
use tenure_proto::internal;
use tokio::sync::Semaphore;

use super::{
    Inner, LogError, LogStore, Loss, SyncHandle,
    inner::SyncTimer,
    keys,
    marker::{Mark, Marker, Slots},
    memory::LogCache,
    rewrite,
    sync::{self, Opened},
    tail::{self, TailContents, TailFile},
};
use crate::{
    codec::{self, CodecError},
    data_dir::{
        damage::{self, Damage},
        database_dir,
        fault::Fault,
        files,
        layout::{LOG_DIR, MARKER_FILE},
    },
    limits::{FORMAT, LOG_TAIL_BATCH_BYTES_MAX},
    rocks,
    storage::CheckedLog,
    types::{Entry, LogId, Vote},
};

/// The file that RocksDB locks while a database is open for writing.
pub(super) const LOCK_FILE: &str = "LOCK";

impl LogStore {
    /// Opens the log in a data directory, or creates an empty one.
    pub(crate) fn open(checked: CheckedLog) -> Result<Self, LogError> {
        Self::open_with(&checked, &rocks::log_options()?)
    }

    #[cfg(test)]
    pub(crate) fn open_unchecked(data_dir: &Path) -> Result<Self, LogError> {
        Self::open(CheckedLog::assume(data_dir))
    }

    pub(super) fn open_with(checked: &CheckedLog, options: &Options) -> Result<Self, LogError> {
        let data_dir = checked.data_dir();
        files::create_dir_if_missing(data_dir)?;
        let marker_path = data_dir.join(MARKER_FILE);
        let log_path = data_dir.join(LOG_DIR);

        // Create the marker first, so that a crash cannot leave a log without one.
        let marker = if fs_err::exists(&marker_path)? {
            Marker::open(&marker_path)?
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

        let tails = TailContents::read(data_dir, marker.mark())?;
        let mut memory = load_checked(Some(&db), marker.mark(), &tails)?;
        replay(&db, &tails, &memory)?;
        if db.get(keys::FORMAT)?.is_none() {
            db.put(keys::FORMAT, FORMAT.to_be_bytes())?;
            db.flush_wal(true)?;
        }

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
            sync_timer: SyncTimer::default(),
            tail_entries: BTreeMap::new(),
        });

        // A killed process may have replaced a tail without syncing its name.
        files::sync_dir(data_dir)?;
        let opened = Opened {
            marker,
            tails: TailFile::open_all(data_dir)?,
            replayed: tails.last(),
        };
        let (jobs, queue) = job_queue();
        let thread = sync::spawn(&inner, opened, queue)?;

        Ok(Self {
            inner,
            sync: Arc::new(SyncHandle {
                jobs,
                record_budget: Arc::new(Semaphore::new(LOG_TAIL_BATCH_BYTES_MAX)),
                thread: Mutex::new(Some(thread)),
            }),
        })
    }
}

/// Writes the tails' entries and commit index to the database. The sync thread makes them durable.
fn replay(db: &DB, tails: &TailContents, memory: &LogCache) -> Result<(), rocksdb::Error> {
    if tails.entries.is_empty() {
        return Ok(());
    }

    let mut batch = WriteBatch::default();
    for (index, entry) in tails.entries.range(memory.purged.next_index()..) {
        batch.put(keys::entry(*index), entry);
    }
    if let Some(committed) = &memory.committed {
        let committed = codec::log_id_to_proto(committed);
        batch.put(keys::COMMITTED, committed.encode_to_vec());
    }

    db.write_opt(batch, &rocks::log_write())
}

/// Reads the marker of the database at `db_path`. A log that was never created has an empty one.
pub(super) fn read_marker(data_dir: &Path, db_path: &Path) -> Result<Slots, LogError> {
    let path = data_dir.join(MARKER_FILE);
    let has_tails = tail::FILES.iter().any(|name| data_dir.join(name).exists());

    if fs_err::exists(&path)? {
        Marker::read_slots(&path)
    } else if has_tails || database_dir::has_database_files(db_path)? {
        Err(Loss::Marker(path, "missing").into())
    } else {
        Ok(Slots::default())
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

/// Takes the lock of a closed log, as RocksDB does, until the returned file is closed.
pub(crate) fn lock_exclusively(log_dir: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .mode(0o600)
        .open(log_dir.join(LOCK_FILE))?;

    lock(file, FlockOperation::NonBlockingLockExclusive)
}

/// Keeps other processes from opening the log until the returned file is closed. Fails with
/// [`io::ErrorKind::WouldBlock`] if one has it open. Returns `None` if the log has no lock file.
pub(crate) fn lock_out_writers(data_dir: &Path) -> io::Result<Option<File>> {
    let file = match File::open(data_dir.join(LOG_DIR).join(LOCK_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };

    lock(file, FlockOperation::NonBlockingLockShared).map(Some)
}

fn lock(file: File, operation: FlockOperation) -> io::Result<File> {
    match fcntl_lock(&file, operation) {
        Ok(()) => Ok(file),
        Err(Errno::AGAIN | Errno::ACCESS) => Err(io::Error::new(
            io::ErrorKind::WouldBlock,
            format!("another process holds the lock {}", file.path().display()),
        )),
        Err(error) => Err(files::failed("lock", file.path(), error.into())),
    }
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

/// Loads the in-memory state from the database, checks it against the marker, and extends it to the
/// tails' entries. An empty log needs no database.
pub(super) fn load_checked(
    db: Option<&DB>,
    mark: Mark,
    tails: &TailContents,
) -> Result<LogCache, LogError> {
    let mut memory = db.map(load).transpose()?.unwrap_or_default();

    check_against_marker(db, &memory, mark)?;
    tails.extend_log(db, &mut memory)?;
    Ok(memory)
}

fn load(db: &DB) -> Result<LogCache, LogError> {
    if let Some(format) = db.get(keys::FORMAT)? {
        check_format(&format)?;
    }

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

/// Rejects a log that is behind its marker.
fn check_against_marker(db: Option<&DB>, memory: &LogCache, mark: Mark) -> Result<(), LogError> {
    if let Some(synced) = mark
        .last
        .filter(|_| memory.purged.index() < mark.last.index())
    {
        let index = synced.index();
        let Some(db) = db.filter(|_| memory.last.index() >= Some(index)) else {
            let found = memory.last.index();
            return Err(Loss::Shorter {
                marker: index,
                found,
            }
            .into());
        };

        check_stored_id(db, synced)?;
    }

    if memory.vote >= mark.vote {
        Ok(())
    } else {
        Err(Loss::Vote.into())
    }
}

/// Fails unless the database has the entry `synced`, whose index is within the log's bounds.
pub(super) fn check_stored_id(db: &DB, synced: LogId) -> Result<(), LogError> {
    let stored = db.get(keys::entry(synced.index()))?;
    let stored = stored.ok_or_else(|| io::Error::from(Fault::Gap(synced.index())))?;

    check_same_id(codec::decode_entry(stored.into())?.log_id, synced)
}

/// Fails unless the log's entry `found` is the one that was synced at its index.
pub(super) fn check_same_id(found: LogId, synced: LogId) -> Result<(), LogError> {
    if found == synced {
        return Ok(());
    }

    let term = |id: LogId| id.committed_leader_id().term;
    Err(LogError::Lost(Loss::Mismatch {
        index: synced.index(),
        marker: term(synced),
        found: term(found),
    }))
}
