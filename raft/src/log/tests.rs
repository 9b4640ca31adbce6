//! Tests of the log store: persistence across reopens, and detection of lost data through the
//! marker (a separate file that records the last fsynced log ID and vote).

mod slow_compaction;
mod tails;

use std::{
    collections::VecDeque,
    fs::{self, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use futures_util::StreamExt;
use openraft::{
    EntryPayload,
    storage::{RaftLogReader, RaftLogStorageExt},
    type_config::TypeConfigExt,
};
use tempfile::TempDir;

use super::*;
use crate::{
    codec::CodecError,
    data_dir::{
        files,
        layout::{LOG_DIR, MARKER_FILE},
    },
    limits::{APPEND_BYTES_MAX, FORMAT, LOG_CACHE_BYTES_MAX},
    log::marker::{Mark, Marker},
    types::Command,
};

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(Command(Bytes::from(vec![index as u8; bytes]))),
    }
}

fn open(dir: &Path) -> LogStore {
    LogStore::open_unchecked(dir).unwrap()
}

async fn append(log: &mut LogStore, term: u64, indexes: std::ops::Range<u64>) {
    let entries: Vec<_> = indexes.map(|index| entry(term, index, 100)).collect();
    log.blocking_append(entries).await.unwrap();
}

async fn terms_and_indexes(log: &mut LogStore) -> Vec<(u64, u64)> {
    let entries = log
        .get_log_reader()
        .await
        .try_get_log_entries(..)
        .await
        .unwrap();
    entries
        .iter()
        .map(|e| (e.log_id.committed_leader_id().term, e.log_id.index()))
        .collect()
}

fn marker(dir: &Path) -> Mark {
    Marker::read(&dir.join(MARKER_FILE)).unwrap()
}

fn copy_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for name in files::names_in(from).unwrap() {
        fs::copy(from.join(&name), to.join(&name)).unwrap();
    }
}

fn write_ahead_log(dir: &Path) -> PathBuf {
    let log = dir.join(LOG_DIR);
    let name = files::names_in(&log)
        .unwrap()
        .into_iter()
        .rfind(|name| name.ends_with(".log"))
        .unwrap();
    log.join(name)
}

#[tokio::test]
async fn everything_survives_a_reopen() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    append(&mut log, 1, 0..20).await;
    log.save_vote(&Vote::new_committed(3, 2)).await.unwrap();
    log.save_committed(Some(log_id(1, 12))).await.unwrap();
    log.truncate_after(Some(log_id(1, 14))).await.unwrap();
    append(&mut log, 3, 15..18).await;
    log.purge(log_id(1, 4)).await.unwrap();
    let expected: Vec<_> = (5..15)
        .map(|index| (1, index))
        .chain((15..18).map(|index| (3, index)))
        .collect();
    assert_eq!(terms_and_indexes(&mut log).await, expected);
    log.close();

    let mut log = open(dir.path());
    assert_eq!(terms_and_indexes(&mut log).await, expected);
    assert_eq!(log.last_index(), 17);
    assert!(log.bytes_since_purge() > 0);
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 4)));
    assert_eq!(state.last_log_id, Some(log_id(3, 17)));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1, 12)));
    let vote = log.get_log_reader().await.read_vote().await.unwrap();
    assert_eq!(vote, Some(Vote::new_committed(3, 2)));
}

#[tokio::test]
async fn marker_tracks_durable_state() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    for index in 0..5 {
        append(&mut log, 1, index..index + 1).await;
        assert_eq!(marker(dir.path()).last, Some(log_id(1, index)));
    }
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    assert_eq!(marker(dir.path()).vote, Some(Vote::new(2, 1)));
    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 2)));
    log.purge(log_id(1, 1)).await.unwrap();
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 2)));
    // After a snapshot install, the purge point is the end of the log.
    log.purge(log_id(2, 50)).await.unwrap();
    assert_eq!(marker(dir.path()).last, Some(log_id(2, 50)));
    append(&mut log, 2, 51..53).await;
    log.close();
    let mut log = open(dir.path());
    assert_eq!(terms_and_indexes(&mut log).await, [(2, 51), (2, 52)]);
    log.truncate_after(Some(log_id(2, 50))).await.unwrap();
    log.close();
    assert_eq!(open(dir.path()).last_index(), 50);
}

#[tokio::test]
async fn overlapping_appends_complete_in_order_once_the_marker_covers_them() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());

    let mut pending = VecDeque::new();
    for index in 0..200 {
        let (done, completed) = TypeConfig::oneshot();
        let appended = log.append([entry(1, index, 100)], IOFlushed::signal(done));
        appended.await.unwrap();
        pending.push_back((index, completed));

        if pending.len() == 3 {
            let (oldest, completed) = pending.pop_front().unwrap();
            completed.await.unwrap().unwrap();
            assert!(marker(dir.path()).last >= Some(log_id(1, oldest)));
        }
    }

    // An append that completed after the truncation would raise the marker again.
    log.truncate_after(Some(log_id(1, 197))).await.unwrap();
    for (_, completed) in pending {
        completed.await.unwrap().unwrap();
    }
    log.close();

    assert_eq!(marker(dir.path()).last, Some(log_id(1, 197)));
    assert_eq!(open(dir.path()).last_index(), 197);
}

#[tokio::test]
async fn entries_and_a_vote_that_a_crash_left_unmarked_can_be_marked() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    append(&mut log, 1, 0..3).await;
    let earlier = marker(dir.path());

    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    append(&mut log, 2, 3..5).await;
    let complete = marker(dir.path());
    drop(log);

    Marker::create_with(&dir.path().join(MARKER_FILE), earlier).unwrap();
    let log = open(dir.path());
    assert_eq!(marker(dir.path()), earlier);

    log.mark_all().await.unwrap();
    assert_eq!(marker(dir.path()), complete);
}

#[tokio::test]
async fn log_that_lost_entries_is_rejected() {
    let dir = TempDir::new().unwrap();
    let (log_dir, older) = (dir.path().join(LOG_DIR), dir.path().join("older"));
    let mut log = open(dir.path());
    append(&mut log, 1, 0..5).await;
    log.close();
    copy_dir(&log_dir, &older);
    let mut log = open(dir.path());
    append(&mut log, 1, 5..10).await;
    log.close();
    copy_dir(&older, &log_dir);
    assert!(matches!(
        LogStore::open_unchecked(dir.path()),
        Err(LogError::Lost(Loss::Shorter {
            marker: 9,
            found: Some(4)
        }))
    ));
    // The whole log is missing.
    fs::remove_dir_all(&log_dir).unwrap();
    assert!(matches!(
        LogStore::open_unchecked(dir.path()),
        Err(LogError::Lost(Loss::Shorter {
            marker: 9,
            found: None
        }))
    ));
}

#[tokio::test]
async fn log_that_lost_its_vote_is_rejected() {
    let dir = TempDir::new().unwrap();
    let (log_dir, older) = (dir.path().join(LOG_DIR), dir.path().join("older"));
    let mut log = open(dir.path());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    log.close();
    copy_dir(&log_dir, &older);
    let mut log = open(dir.path());
    log.save_vote(&Vote::new(2, 3)).await.unwrap();
    log.close();
    copy_dir(&older, &log_dir);
    assert!(matches!(
        LogStore::open_unchecked(dir.path()),
        Err(LogError::Lost(Loss::Vote))
    ));
}

#[tokio::test]
async fn torn_tail_is_truncated_and_synced_damage_is_rejected() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    append(&mut log, 1, 0..10).await;
    log.close();
    let wal = write_ahead_log(dir.path());
    let synced = fs::read(&wal).unwrap();
    let log_dir = dir.path().join(LOG_DIR);
    let saved = dir.path().join("saved");
    copy_dir(&log_dir, &saved);

    // Various kinds of unsynced garbage.
    for tail in [vec![0; 5000], vec![0xa5; 300], b"\x01".to_vec()] {
        copy_dir(&saved, &log_dir);
        let mut file = OpenOptions::new().append(true).open(&wal).unwrap();
        file.write_all(&tail).unwrap();
        drop(file);
        let mut log = open(dir.path());
        assert_eq!(terms_and_indexes(&mut log).await.len(), 10);
        log.close();
    }
    // A flipped bit in synced data: RocksDB silently truncates there.
    copy_dir(&saved, &log_dir);
    let mut damaged = synced.clone();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    fs::write(&wal, damaged).unwrap();
    assert!(matches!(
        LogStore::open_unchecked(dir.path()),
        Err(LogError::Lost(Loss::Shorter { marker: 9, .. }))
    ));
}

#[tokio::test]
async fn a_newer_format_is_rejected() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    append(&mut log, 1, 0..2).await;
    log.db()
        .put(keys::FORMAT, (FORMAT + 1).to_be_bytes())
        .unwrap();
    log.close();
    assert!(matches!(
        LogStore::open_unchecked(dir.path()),
        Err(LogError::Codec(CodecError::NewerFormat { .. }))
    ));
    assert!(matches!(
        StoredLog::open(dir.path()),
        Err(LogError::Codec(CodecError::NewerFormat { .. }))
    ));
}

#[tokio::test]
async fn uncached_entries_are_read_in_bounded_chunks() {
    const ENTRY_BYTES: usize = 1 << 20;
    let count = (2 * LOG_CACHE_BYTES_MAX / ENTRY_BYTES) as u64;
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    for index in 0..count {
        let entries = [entry(1, index, ENTRY_BYTES)];
        log.blocking_append(entries).await.unwrap();
    }
    let mut reader = log.get_log_reader().await;
    let first_cached = log.inner.memory().first_cached_index();
    assert!(first_cached > 0 && first_cached < count);
    assert_eq!(
        reader.try_get_log_entries(0..count).await.unwrap().len(),
        count as usize
    );
    for start in [0, first_cached - 1, first_cached, count - 1] {
        let some = reader.limited_get_log_entries(start, count).await.unwrap();
        assert_eq!(some[0], entry(1, start, ENTRY_BYTES));
        assert!(some.len() * ENTRY_BYTES <= APPEND_BYTES_MAX);
    }
    let streamed: Vec<_> = reader.entries_stream(3..).await.collect().await;
    assert_eq!(streamed.len() as u64, count - 3);
    for (item, index) in streamed.into_iter().zip(3..) {
        assert_eq!(item.unwrap().log_id, log_id(1, index));
    }
}

#[tokio::test]
async fn holes_are_rejected_and_reported() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    append(&mut log, 1, 0..3).await;
    assert!(log.blocking_append([entry(1, 4, 1)]).await.is_err());
    log.close();
    let mut log = open(dir.path());
    log.db().delete(keys::entry(1)).unwrap();
    let read = log.get_log_reader().await.try_get_log_entries(..).await;
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn closed_log_returns_errors() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    append(&mut log, 1, 0..1).await;
    log.clone().close();
    assert!(log.blocking_append([entry(1, 1, 1)]).await.is_err());
    assert!(log.save_vote(&Vote::new(1, 1)).await.is_err());
    assert_eq!(log.sync_pending_for(), Duration::ZERO);
}

/// Appends entries 0 to 29 so that 10 to 19 fill one table file below level 0.
async fn log_with_table_file(dir: &Path) -> LogStore {
    let mut log = open(dir);
    for start in [0, 10, 20] {
        append(&mut log, 1, start..start + 10).await;
        let (first, last) = (keys::entry(start), keys::entry(start + 9));
        log.db().flush().unwrap();
        log.db().compact_range(Some(first), Some(last));
    }
    let files = log.db().live_files().unwrap();
    let ends_at_19 = |file: &rocksdb::LiveFile| {
        file.level > 0 && file.end_key.as_deref() == Some(&keys::entry(19)[..])
    };
    assert!(files.iter().any(ends_at_19), "{files:?}");
    log
}

#[tokio::test]
async fn purge_keeps_a_live_entry_at_the_end_of_a_table_file() {
    let dir = TempDir::new().unwrap();
    let mut log = log_with_table_file(dir.path()).await;
    log.purge(log_id(1, 18)).await.unwrap();
    log.close();
    let expected: Vec<_> = (19..30).map(|index| (1, index)).collect();
    assert_eq!(terms_and_indexes(&mut open(dir.path())).await, expected);
}

/// A log's open database.
pub(crate) struct OpenDb<'a>(std::sync::RwLockReadGuard<'a, Option<rocksdb::DB>>);

impl std::ops::Deref for OpenDb<'_> {
    type Target = rocksdb::DB;

    fn deref(&self) -> &rocksdb::DB {
        self.0.as_ref().unwrap()
    }
}

impl LogStore {
    pub(crate) fn db(&self) -> OpenDb<'_> {
        OpenDb(self.inner.db.read().unwrap())
    }

    /// Deletes one entry from the database, to damage the log.
    pub(crate) fn delete_entry(&self, index: u64) {
        self.db().delete(keys::entry(index)).unwrap();
    }
}

#[tokio::test]
async fn only_a_long_write_ahead_file_is_flushed_after_a_check() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    let rows_to_replay = |log: &LogStore| {
        let rows = rocksdb::properties::NUM_ENTRIES_ACTIVE_MEM_TABLE;
        log.db().property_int_value(rows).unwrap().unwrap()
    };

    append(&mut log, 1, 0..100).await;
    log.shorten_replay().await.unwrap();
    assert!(rows_to_replay(&log) >= 100);

    append(&mut log, 1, 100..5_000).await;
    log.shorten_replay().await.unwrap();
    assert_eq!(rows_to_replay(&log), 0);
    assert_eq!(terms_and_indexes(&mut log).await.len(), 5_000);
}
