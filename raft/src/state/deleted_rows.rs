//! Decides when to compact deleted rows, which take disk space and which scans have to skip.
//!
//! RocksDB can do that whenever a file has many deletions. But keys are hashes, so each such file
//! overlaps most of the state, and a mass deletion would rewrite the state continuously. Ordinary
//! compactions keep up with ongoing deletions, so an extra one is needed in only two cases:
//!
//! - Scans have spent about as long on skipping deleted rows as a compaction would take.
//! - Deletions have stopped, and have left a significant share of deleted rows.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use rocksdb::{DB, LiveFile, properties};
use tokio::{sync::Notify, time::Instant};

/// The approximate CPU time of a compaction.
const COMPACTION_NANOS_PER_BYTE: u64 = 2;
/// The time that even the smallest compaction takes.
const COMPACTION_TIME_MIN: Duration = Duration::from_millis(20);
/// Slow scans are tolerated for as long as they take less than one part in this many of the time.
const TOLERATED_TIME_DIVISOR: u32 = 100;
/// The number of slow scans whose ranges are remembered, to recognize repetitions.
const RECENT_RANGES_MAX: usize = 256;
/// Compacting a short range rewrites about this much, however large the state is.
const RANGE_COMPACTION_BYTES_MAX: u64 = 1 << 30;

/// Fewer deleted rows are left to ordinary compactions.
const DELETED_ROWS_MIN: u64 = 1_024;
/// Deleted rows are significant if there is one among this many rows.
const ROWS_PER_DELETED_ROW: u64 = 8;
/// A compaction that rewrites at most this much for each deleted row may run at any time.
const BYTES_PER_DELETED_ROW: u64 = 2_048;
/// Costlier ones are limited to this average rate. They pay off only if the deleted values are large.
const COSTLY_BYTES_PER_SECOND: u64 = 100_000;
/// A smaller state is not worth a flush of the memtable.
const FLUSH_STATE_BYTES_MIN: u64 = 64 << 20;
/// The assumed size of the rows of a file whose statistics RocksDB has not read.
const TYPICAL_ROW_BYTES: u64 = 128;
/// Deletions have stopped if they stay below [`DELETED_ROWS_MIN`] for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(6);
/// A smaller share of deleted rows is compacted after this long, because their values may be large.
const RETENTION_MAX: Duration = Duration::from_secs(24 * 3_600);
/// RocksDB compacts the deleted rows in this level by itself, once no view needs them.
const LAST_LEVEL: i32 = 6;

/// Keys from the first (inclusive) to the second (inclusive).
pub(crate) type KeyRange = (Bytes, Bytes);

struct SpentTime {
    /// The time beyond the tolerated share, as of `at`.
    total: Duration,
    at: Instant,
    /// The range of the last scan. The more of the total a range causes, the more likely it is to be
    /// the last one when a compaction becomes due.
    range: KeyRange,
}

/// The time that scans of one database have spent on deleted rows.
#[derive(Default)]
pub(crate) struct SlowScans {
    spent: Mutex<Option<SpentTime>>,
    recent_ranges: Mutex<VecDeque<KeyRange>>,
    recorded: Notify,
}

impl SlowScans {
    /// Records a slow scan. It counts only if it repeats an earlier one, because a compaction would
    /// not help the background tasks that cross each deleted row once.
    pub fn record(&self, range: KeyRange, took: Duration) {
        if !self.remember(&range) {
            return;
        }

        let mut spent = self.lock();
        let at = Instant::now();

        let earlier = spent.take().map_or(Duration::ZERO, |earlier| {
            let tolerated = at.duration_since(earlier.at) / TOLERATED_TIME_DIVISOR;
            earlier.total.saturating_sub(tolerated)
        });
        let total = earlier.saturating_add(took);
        *spent = Some(SpentTime { total, at, range });

        self.recorded.notify_one();
    }

    /// Remembers a range, and returns whether it overlaps a recent one.
    fn remember(&self, range: &KeyRange) -> bool {
        let mut recent = self
            .recent_ranges
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let overlaps = recent
            .iter()
            .any(|(start, end)| *start < range.1 && range.0 < *end);

        recent.truncate(RECENT_RANGES_MAX - 1);
        recent.push_front(range.clone());
        overlaps
    }

    /// Waits for the next slow scan.
    pub async fn recorded(&self) {
        self.recorded.notified().await;
    }

    /// Forgets the scans so far.
    pub fn clear(&self) {
        *self.lock() = None;
    }

    /// Returns the range to compact, if that is worthwhile in a state of this size.
    pub(super) fn due_range(&self, state_bytes: u64) -> Option<KeyRange> {
        let bytes = state_bytes.min(RANGE_COMPACTION_BYTES_MAX);
        let cost = Duration::from_nanos(bytes * COMPACTION_NANOS_PER_BYTE);

        let spent = self.lock();
        let spent = spent.as_ref()?;
        (spent.total >= cost.max(COMPACTION_TIME_MIN)).then(|| spent.range.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Option<SpentTime>> {
        self.spent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A database's statistics of deleted rows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeletionStats {
    /// The size of the table files.
    bytes: u64,
    /// The rows in table files, including deleted ones.
    rows: u64,
    deleted_in_files: u64,
    deleted_in_memtables: u64,
}

impl DeletionStats {
    /// Reads the statistics. Blocks.
    pub fn read(db: &DB) -> Result<Self, rocksdb::Error> {
        let files = db.live_files()?;
        let upper_files = files.iter().filter(|file| file.level < LAST_LEVEL);
        let in_active = db.property_int_value(properties::NUM_DELETES_ACTIVE_MEM_TABLE)?;
        // Full memtables wait for others to share their flush, on a quiet node indefinitely.
        let in_full = db.property_int_value(properties::NUM_DELETES_IMM_MEM_TABLES)?;

        Ok(Self {
            bytes: files.iter().map(|file| file.size as u64).sum(),
            rows: files.iter().map(estimate_rows).sum(),
            deleted_in_files: upper_files.map(|file| file.num_deletions).sum(),
            deleted_in_memtables: in_active.unwrap_or(0) + in_full.unwrap_or(0),
        })
    }

    /// Returns the number of deleted rows whose space is to be returned.
    fn deleted(self) -> u64 {
        if self.bytes < FLUSH_STATE_BYTES_MIN {
            return self.deleted_in_files;
        }

        self.deleted_in_files + self.deleted_in_memtables
    }
}

fn estimate_rows(file: &LiveFile) -> u64 {
    match file.num_entries {
        0 => file.size as u64 / TYPICAL_ROW_BYTES,
        rows => rows,
    }
}

/// A compaction that is due.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Compaction {
    Range(KeyRange),
    Everything,
}

/// Follows a database's statistics over time.
pub(crate) struct CompactionPolicy {
    /// The start of the current quiet period, and the memtables' deleted rows at that time.
    quiet_since: (Instant, u64),
    /// When the state last had too few deleted rows to compact.
    clean_at: Instant,
    compacted_at: Option<Instant>,
}

impl CompactionPolicy {
    pub fn new(now: Instant) -> Self {
        Self {
            quiet_since: (now, 0),
            clean_at: now,
            compacted_at: None,
        }
    }

    /// Returns the compaction that is due, if any.
    pub fn due(
        &mut self,
        stats: DeletionStats,
        scans: &SlowScans,
        now: Instant,
    ) -> Option<Compaction> {
        if stats.deleted_in_memtables.abs_diff(self.quiet_since.1) >= DELETED_ROWS_MIN {
            self.quiet_since = (now, stats.deleted_in_memtables);
        }

        if stats.deleted() < DELETED_ROWS_MIN {
            self.clean_at = now;
        } else if self.is_space_due(stats, now) {
            *self = Self {
                compacted_at: Some(now),
                ..Self::new(now)
            };
            return Some(Compaction::Everything);
        }

        scans.due_range(stats.bytes).map(Compaction::Range)
    }

    fn is_space_due(&self, stats: DeletionStats, now: Instant) -> bool {
        let is_quiet = now >= self.quiet_since.0 + QUIET_PERIOD;
        let is_significant = stats.deleted() * ROWS_PER_DELETED_ROW >= stats.rows;

        let interval = Duration::from_secs(stats.bytes / COSTLY_BYTES_PER_SECOND);
        let is_affordable = stats.bytes <= stats.deleted() * BYTES_PER_DELETED_ROW
            || self.compacted_at.is_none_or(|at| now >= at + interval);

        is_quiet && is_affordable && (is_significant || now >= self.clean_at + RETENTION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(deleted_in_files: u64, deleted_in_memtables: u64) -> DeletionStats {
        DeletionStats {
            bytes: 100_000_000,
            rows: 1_000_000,
            deleted_in_files,
            deleted_in_memtables,
        }
    }

    /// Returns the first second of two days at which a compaction is due.
    fn first_due(stats_at: impl Fn(u64) -> DeletionStats) -> Option<u64> {
        let start = Instant::now();
        let scans = SlowScans::default();
        let mut policy = CompactionPolicy::new(start);

        (0..2 * RETENTION_MAX.as_secs()).find(|second| {
            let now = start + Duration::from_secs(*second);
            policy.due(stats_at(*second), &scans, now).is_some()
        })
    }

    #[test]
    fn a_mass_deletion_is_compacted_only_once_it_has_stopped() {
        let due = first_due(|second| stats(400_000, second.min(100) * 5_000));

        assert_eq!(due, Some(100 + QUIET_PERIOD.as_secs()));
    }

    #[test]
    fn a_trickle_of_deletions_does_not_postpone_the_compaction() {
        let due = first_due(|second| stats(400_000, second * 50));

        assert_eq!(due, Some(QUIET_PERIOD.as_secs()));
    }

    #[test]
    fn a_small_share_of_deleted_rows_waits_for_a_day() {
        assert_eq!(
            first_due(|_| stats(5_000, 0)),
            Some(RETENTION_MAX.as_secs())
        );
    }

    #[test]
    fn deletions_that_are_still_in_the_memtable_count() {
        assert_eq!(
            first_due(|_| stats(0, 200_000)),
            Some(QUIET_PERIOD.as_secs())
        );
    }

    #[test]
    fn renewals_do_not_keep_rewriting_a_state_of_large_values() {
        let large = DeletionStats {
            bytes: 2_000_000_000,
            rows: 40_000,
            ..stats(10_000, 0)
        };
        let start = Instant::now();
        let scans = SlowScans::default();
        let mut policy = CompactionPolicy::new(start);

        let hour = (0..3_600).map(|second| start + Duration::from_secs(second));
        let compactions = hour.filter_map(|now| policy.due(large, &scans, now));

        assert_eq!(compactions.count(), 1);
    }

    #[test]
    fn deletions_in_a_full_memtable_count() {
        let dir = tempfile::tempdir().unwrap();
        let options = crate::rocks::state_options(&rocksdb::Cache::new_lru_cache(1 << 20)).unwrap();
        let db = DB::open(&options, dir.path()).unwrap();

        db.delete("deleted").unwrap();
        for key in 0..12 {
            db.put([key], vec![0; 1 << 20]).unwrap();
        }

        assert_eq!(DeletionStats::read(&db).unwrap().deleted_in_memtables, 1);
    }

    #[test]
    fn a_few_deleted_rows_are_left_alone() {
        assert_eq!(first_due(|_| stats(100, 0)), None);
    }

    #[tokio::test(start_paused = true)]
    async fn occasional_slow_scans_never_add_up() {
        let scans = SlowScans::default();

        for _ in 0..1_000 {
            scans.record(("a".into(), "b".into()), Duration::from_millis(5));
            tokio::time::advance(Duration::from_secs(1)).await;
        }

        assert_eq!(scans.due_range(0), None);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_scans_are_tolerated_until_they_have_cost_as_much_as_a_compaction() {
        let range = (Bytes::from("a"), Bytes::from("b"));
        let scans = SlowScans::default();

        scans.record(range.clone(), Duration::from_secs(5));
        assert_eq!(scans.due_range(100_000_000), None, "the first scan is free");

        scans.record(range.clone(), Duration::from_millis(150));
        assert_eq!(scans.due_range(100_000_000), None);

        scans.record(range.clone(), Duration::from_millis(150));
        assert_eq!(scans.due_range(100_000_000), Some(range));
    }
}
