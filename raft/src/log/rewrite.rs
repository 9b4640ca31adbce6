//! Replaces the log's database with a copy of its live entries. RocksDB cannot drop a damaged table
//! file, because a compaction reads even the entries that were deleted.
//!
//! The copy is built in a subdirectory, and its files then replace the old ones. The log's `CURRENT`
//! file decides a crash: while it exists, the log's own directory holds a complete database. While
//! it is missing, the copy does, and the next start completes the switch.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::PoisonError,
};

use prost::Message;
use rocksdb::{DB, WriteBatch};

use super::{Inner, keys, open};
use crate::{
    codec,
    data_dir::{damage, database_dir, files, layout::LOG_DIR},
    limits::FORMAT,
    rocks, snapshot,
    types::{LogId, Vote},
};

/// The subdirectory of a complete copy.
const COPY_DIR: &str = "rewritten";
/// The name of that directory while it is written.
const STAGED_DIR: &str = "rewritten.new";
/// Starts the name of a subdirectory that a survey reads.
pub(super) const REINDEXED_PREFIX: &str = "reindexed-";
const CURRENT_FILE: &str = "CURRENT";

/// What a copy holds.
pub(super) struct Contents {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub indexes: Range<u64>,
}

/// Returns the directory that holds the log's database.
pub(super) fn database_path(log_dir: &Path) -> io::Result<PathBuf> {
    let copy = log_dir.join(COPY_DIR);
    let is_switching =
        !fs_err::exists(log_dir.join(CURRENT_FILE))? && fs_err::exists(copy.join(CURRENT_FILE))?;

    Ok(if is_switching { copy } else { log_dir.into() })
}

/// Writes and verifies a durable copy, and leaves the log as it is. `read` returns an encoded entry.
pub(super) fn write_copy(
    log_dir: &Path,
    contents: Contents,
    read: impl FnMut(u64) -> io::Result<Vec<u8>>,
) -> io::Result<()> {
    let staged = log_dir.join(STAGED_DIR);
    database_dir::remove(&staged)?;
    files::create_private_dir(&staged)?;

    if let Err(error) = fill(&staged, contents, read) {
        database_dir::remove(&staged)?;
        return Err(error);
    }
    damage::crash_point("log_rewrite::filled");

    // An earlier copy may be the only database.
    let copy = log_dir.join(COPY_DIR);
    if database_path(log_dir)? == copy {
        switch(log_dir)?;
    }

    database_dir::remove(&copy)?;
    fs_err::rename(&staged, copy)?;
    files::sync_dir(log_dir)
}

fn fill(
    dir: &Path,
    contents: Contents,
    mut read: impl FnMut(u64) -> io::Result<Vec<u8>>,
) -> io::Result<()> {
    let options = rocks::log_options().map_err(io::Error::other)?;
    let db = DB::open(&options, dir).map_err(io::Error::other)?;
    let write = rocks::state_write_blocking();

    for index in contents.indexes {
        db.put_opt(keys::entry(index), read(index)?, &write)
            .map_err(io::Error::other)?;
    }

    let mut records = WriteBatch::default();
    records.put(keys::FORMAT, FORMAT.to_be_bytes());
    if let Some(vote) = &contents.vote {
        records.put(keys::VOTE, codec::vote_to_proto(vote).encode_to_vec());
    }
    for (key, id) in [
        (keys::COMMITTED, contents.committed),
        (keys::PURGED, contents.purged),
    ] {
        if let Some(id) = &id {
            records.put(key, codec::log_id_to_proto(id).encode_to_vec());
        }
    }

    db.write_opt(records, &write).map_err(io::Error::other)?;
    db.flush_opt(&rocks::flush_now())
        .map_err(io::Error::other)?;
    drop(db);

    files::sync_dir(dir)?;
    damage::verify_checksums(&rocks::open_read_only(dir)?)
}

/// Replaces the files of a closed log with those of the copy. The caller must hold the log's lock.
pub(super) fn switch(log_dir: &Path) -> io::Result<()> {
    let copy = log_dir.join(COPY_DIR);
    damage::crash_point("log_rewrite::copied");

    files::remove_file_if_exists(&log_dir.join(CURRENT_FILE))?;
    files::sync_dir(log_dir)?;
    database_dir::remove_files_except(log_dir, open::LOCK_FILE)?;
    damage::crash_point("log_rewrite::removed");

    for name in snapshot::list_files(&copy)? {
        if name != CURRENT_FILE {
            files::link_or_copy(&copy.join(&name), &log_dir.join(&name))?;
        }
    }
    files::sync_dir(log_dir)?;
    damage::crash_point("log_rewrite::linked");

    let current = fs_err::read(copy.join(CURRENT_FILE))?;
    files::replace_file(&log_dir.join(CURRENT_FILE), &current)?;
    damage::crash_point("log_rewrite::switched");

    database_dir::remove(&copy)
}

/// Completes a switch that a crash has interrupted, and removes any other copy.
pub(super) fn clean_up(log_dir: &Path) -> io::Result<()> {
    for name in files::names_in(log_dir)? {
        let number = name.strip_prefix(REINDEXED_PREFIX);
        if number.and_then(database_dir::parse_number).is_some() {
            fs_err::remove_dir_all(log_dir.join(name))?;
        }
    }

    let copies = [COPY_DIR, STAGED_DIR].map(|name| log_dir.join(name));
    if !copies.iter().any(|copy| copy.is_dir()) {
        return Ok(());
    }

    let _lock = open::lock_exclusively(log_dir)?;
    if database_path(log_dir)? != log_dir {
        switch(log_dir)?;
    }

    copies
        .iter()
        .try_for_each(|copy| database_dir::remove(copy))
}

/// Copies an open log that nothing writes to. Entries come from memory where they can.
pub(super) fn copy_live_entries(inner: &Inner) -> io::Result<()> {
    let contents = {
        let memory = inner.memory();
        Contents {
            vote: memory.vote,
            committed: memory.committed,
            purged: memory.purged,
            indexes: memory.clamp(0..u64::MAX),
        }
    };

    write_copy(&inner.data_dir.join(LOG_DIR), contents, |index| {
        let cached = inner.memory().cached_entry(index);
        match cached {
            Some(entry) => Ok(codec::encode_entry(&entry)),
            None => inner.read_encoded(index),
        }
    })
}

/// Closes an open log's database, and opens the copy in its place.
pub(super) fn switch_to_copy(inner: &Inner) -> io::Result<()> {
    let log_dir = inner.data_dir.join(LOG_DIR);
    let mut db = inner.db.write().unwrap_or_else(PoisonError::into_inner);
    *db = None;

    let lock = open::lock_exclusively(&log_dir)?;
    switch(&log_dir)?;
    drop(lock);

    *db = Some(DB::open(&inner.options, &log_dir).map_err(io::Error::other)?);
    files::sync_dir(&log_dir)
}
