//! Runs the compactions that [`super::deleted_rows`] finds to be due, one at a time.

use std::{sync::Arc, time::Duration};

use rocksdb::AsRawPtr;
use tenure_platform::{
    blocking::{block_in_place, spawn_blocking},
    is_simulated,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Generation, State,
    deleted_rows::{Compaction, CompactionPolicy, DeletionStats},
};
use crate::rocks;

/// The time between checks, unless a scan is slow.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between checks while scans are slow.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// A compaction is followed by a pause of this many times its duration. It cannot drop rows that an
/// old view still needs, such as a backup's, so the next one may be due at once.
const PAUSE_FACTOR: u32 = 2;

impl State {
    /// Compacts deleted rows until the future is dropped. A simulation never compacts.
    pub(crate) async fn compact_deleted_rows(&self) {
        if is_simulated() {
            return;
        }

        let mut policy = CompactionPolicy::new(Instant::now());
        let mut pause = CHECK_INTERVAL_MIN;
        loop {
            sleep(std::mem::replace(&mut pause, CHECK_INTERVAL_MIN)).await;

            let generation = Arc::clone(self.inner.current.load().generation());
            let scans = generation.slow_scans();
            let _ = timeout(CHECK_INTERVAL, scans.recorded()).await;

            if let Some(stats) = read_stats(Arc::clone(&generation)).await
                && let Some(compaction) = policy.due(stats, scans, Instant::now())
            {
                tracing::debug!(?stats, "compacting deleted rows");
                let started = Instant::now();
                compact(Arc::clone(&generation), compaction).await;

                pause = started.elapsed() * PAUSE_FACTOR;
                scans.clear();
            }
        }
    }
}

/// Returns the statistics, unless damage prevents compactions.
async fn read_stats(generation: Arc<Generation>) -> Option<DeletionStats> {
    let stats = spawn_blocking(move || match generation.pause_failing_compactions() {
        Ok(false) => DeletionStats::read(generation.db().ok()?).ok(),
        Ok(true) | Err(_) => None,
    });

    stats.await.ok().flatten()
}

/// Runs a compaction, which can take minutes. It is aborted if the generation is replaced or the
/// future is dropped, so that the database can close. RocksDB logs a failure.
async fn compact(generation: Arc<Generation>, compaction: Compaction) {
    let (start, end) = match compaction {
        Compaction::Range((start, end)) => (Some(start), Some(end)),
        Compaction::Everything => (None, None),
    };

    // The rows that slow a scan may have moved to the last level without being compacted.
    let rewrites_last_level = start.is_some();

    let mut guard = AbortOnDrop(Some(Arc::clone(&generation)));
    let compacted = Arc::clone(&generation);
    let mut task = spawn_blocking(move || {
        if let Ok(db) = compacted.db() {
            db.compact_range_opt(
                start,
                end,
                &rocks::compact_deleted_rows(rewrites_last_level),
            );
        }
    });

    while !generation.is_retired() {
        if timeout(CHECK_INTERVAL, &mut task).await.is_ok() {
            guard.0 = None;
            return;
        }
    }
}

/// Aborts a database's running and future manual compactions.
struct AbortOnDrop(Option<Arc<Generation>>);

impl Drop for AbortOnDrop {
    #[allow(unsafe_code)]
    fn drop(&mut self) {
        let Some(Ok(db)) = self.0.as_deref().map(Generation::db) else {
            return;
        };

        // The call waits until the compaction has noticed it.
        block_in_place(|| {
            // SAFETY: `db` is borrowed, so the pointer is valid during the call. The function is
            // thread-safe, and does not retain it. The `rocksdb` crate has no wrapper for it.
            unsafe { librocksdb_sys::rocksdb_disable_manual_compaction(db.as_raw_ptr()) }
        });
    }
}
