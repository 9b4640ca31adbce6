//! Every RocksDB option that Tenure relies on, with its reason. No other module sets options.

use std::{io, path::Path};

use openraft::EntryPayload;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BottommostLevelCompaction, Cache, CompactOptions, DB,
    DBCompressionType, DBRecoveryMode, Env, FlushOptions, InfoLogger, LogLevel, Options,
    ReadOptions, WriteBatch, WriteOptions, properties, statistics::StatsLevel,
};
use tenure_platform::is_simulated;

use crate::{
    data_dir::{damage::check_record_types, files},
    types::Entry,
};

const MIB: usize = 1 << 20;
/// Default size of the state's cache of blocks, indexes and filters. It is shared by all generations (state
/// databases; each snapshot install or restore creates a new one).
pub const STATE_CACHE_BYTES: usize = 128 * MIB;
/// Size of the log's block cache. It is small because most reads hit the entry cache.
const LOG_CACHE_BYTES: usize = 8 * MIB;
/// Size of the block cache for inspecting a snapshot, which reads only a few keys.
const INSPECT_CACHE_BYTES: usize = MIB;
/// Size of one log memtable.
const LOG_MEMTABLE_BYTES: usize = 32 * MIB;
/// Size of one state memtable. Keys are hashes, so an insertion into a larger one mostly waits for
/// misses of the CPU's cache.
const STATE_MEMTABLE_BYTES: usize = 8 * MIB;
/// The number of state memtables that are flushed into one file. Smaller files would need more
/// compactions, and more memtables would slow scans down.
const STATE_MEMTABLES_PER_FLUSH: i32 = 4;
/// Memtables are flushed once they hold this many range deletions. RocksDB needs memory and time
/// quadratic in the number of overlapping ones, and a quiet node would not flush for weeks. Earlier
/// releases wrote overlapping ranges, which still arrive through log replay and from an old leader.
const MEMTABLE_RANGE_DELETIONS_MAX: i32 = 256;
/// RocksDB delays appends once level 0 of the log has this many files, and stops them at twice as
/// many. This keeps purged entries from filling the disk.
const LOG_SLOWDOWN_FILES: i32 = 64;
/// One each for the log, the state, and the state's deleted rows, so that the log never waits for a
/// long compaction of the state.
///
/// They must keep the normal CPU priority. Writes and snapshots wait for a compaction that has fallen
/// behind, and an unprivileged process cannot raise a priority that it has lowered.
const COMPACTION_THREADS: i32 = 3;
/// Makes a simulation's databases cheap to open and close, and their files equally long on every
/// machine.
const SIMULATED_OPTIONS: &str = "allow_fallocate=false;avoid_flush_during_shutdown=true;\
                                 max_file_opening_threads=1;db_host_id=simulation";

/// Returns the options for the log database.
pub fn log_options() -> Result<Options, rocksdb::Error> {
    let mut options = common_options(1)?;

    // `append` writes to the WAL buffer. The sync thread flushes it for each batch, and fsyncs it
    // at each checkpoint, or else after a second.
    options.set_manual_wal_flush(true);
    // A power failure can corrupt the unsynced tail or leave holes in it. Recovery keeps everything
    // before the first hole, and the log's marker file then verifies that no *synced* record was
    // lost.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);

    options.set_write_buffer_size(LOG_MEMTABLE_BYTES);
    // Absorb a burst while older memtables are flushed.
    options.set_max_write_buffer_number(4);

    // A purge drops whole files, but RocksDB skips level 0 when it does, so only a compaction frees
    // the purged entries there. Each one rewrites the whole log, because every file also holds the
    // commit index. This number therefore trades disk space for writes.
    options.set_level_zero_file_num_compaction_trigger(8);
    // Let compaction fall far behind before appends stall. Only a lagging peer reads level 0.
    options.set_level_zero_slowdown_writes_trigger(LOG_SLOWDOWN_FILES);
    options.set_level_zero_stop_writes_trigger(2 * LOG_SLOWDOWN_FILES);
    // The log's space is reclaimed by dropping files below the purge point.
    options.set_target_file_size_base(LOG_MEMTABLE_BYTES as u64);

    let mut table = table_options(&Cache::new_lru_cache(LOG_CACHE_BYTES));
    // No bloom filter: entries are read in order, and lookups rarely miss.
    table.set_block_size(32 << 10);
    options.set_block_based_table_factory(&table);

    Ok(adapt_to_simulation(options))
}

/// Returns the options for the state database. All generations share `cache`, so that a snapshot
/// install does not double the memory.
pub fn state_options(cache: &Cache) -> Result<Options, rocksdb::Error> {
    let mut options = common_options(STATE_MEMTABLES_PER_FLUSH)?;

    options.set_write_buffer_size(STATE_MEMTABLE_BYTES);
    // Most lookups are of keys that were not written recently. A filter spares them the search of
    // each memtable.
    options.set_memtable_whole_key_filtering(true);
    options.set_memtable_prefix_bloom_ratio(0.02);
    // One group of memtables can fill while two await their flush. RocksDB delays writes to the
    // last memtable, and stops them when it is full.
    options.set_max_write_buffer_number(3 * STATE_MEMTABLES_PER_FLUSH);
    // With one column family, each flush includes the `Applied` record of its batches. The state on
    // disk therefore always corresponds to one log index.
    options.set_atomic_flush(false);

    // Size levels from the last one, which keeps disk usage at about 1.1 times the live data.
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_target_file_size_base(64 * MIB as u64);
    options.set_max_bytes_for_level_base(256 * MIB as u64);
    // A compaction needs disk space for its output, and level 0 waits until it has finished.
    options.set_max_compaction_bytes(512 * MIB as u64);
    // Read the deletion counts of the newest files, so that a restart does not forget them.
    options.set_skip_stats_update_on_db_open(false);

    let mut table = table_options(cache);
    table.set_block_size(8 << 10);
    // Most reads are point lookups, often of absent keys (revocation and idempotency records).
    table.set_bloom_filter(10.0, false);
    // Partition indexes and filters so that the cache can evict them and memory does not grow with
    // the state. Only the small top level is pinned.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_pin_top_level_index_and_filter(true);
    options.set_block_based_table_factory(&table);

    Ok(adapt_to_simulation(options))
}

/// Returns the options for inspecting a snapshot or a stopped node's databases, read-only.
pub fn inspect_options() -> Result<Options, rocksdb::Error> {
    let mut options = common_options(1)?;
    options.create_if_missing(false);
    // Few open files and a small cache keep this cheap for a snapshot of any size.
    options.set_max_open_files(16);
    options.set_max_file_opening_threads(1);
    let mut table = table_options(&Cache::new_lru_cache(INSPECT_CACHE_BYTES));
    table.set_bloom_filter(10.0, false);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    options.set_block_based_table_factory(&table);
    Ok(options)
}

/// Opens a database with [`inspect_options`].
pub(crate) fn open_read_only(dir: &Path) -> io::Result<DB> {
    open_for_reading(dir, &inspect_options().map_err(io::Error::other)?)
}

/// Like [`open_read_only`], but skips unreadable table files and write-ahead records. Each read still
/// verifies its checksum.
pub(crate) fn open_damaged(dir: &Path) -> io::Result<DB> {
    let mut options = inspect_options().map_err(io::Error::other)?;
    options.set_paranoid_checks(false);
    options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);

    open_for_reading(dir, &options)
}

/// Replaces the manifest of a closed log with one that lists all readable tables, and the readable
/// records of its write-ahead files. It removes the rest, so `dir` must be a copy.
pub(crate) fn rebuild_log_manifest(dir: &Path) -> io::Result<()> {
    files::remove_file_if_exists(&dir.join("CURRENT"))?;

    let mut options = log_options().map_err(io::Error::other)?;
    options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
    DB::repair(&options, dir).map_err(io::Error::other)
}

/// Opens a database read-only. With the options of a start, this fails wherever that would.
pub(crate) fn open_for_reading(dir: &Path, options: &Options) -> io::Result<DB> {
    check_record_types(dir)?;
    DB::open_for_read_only(options, dir, false).map_err(io::Error::other)
}

/// Returns an empty batch with enough capacity for the contents of large entries, so that they are
/// not copied again each time that it grows.
pub(crate) fn batch_for(entries: &[Entry]) -> WriteBatch {
    let sizes = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        _ => 0,
    });
    let bytes: usize = sizes.sum();

    WriteBatch::with_capacity_bytes(bytes + bytes / 4)
}

/// Returns the write options for the log. Writes go to the WAL buffer until the sync thread
/// flushes it.
pub fn log_write() -> WriteOptions {
    let mut write = WriteOptions::default();
    write.set_sync(false);
    write
}

/// Returns the write options for the state. The WAL is disabled because the Raft log replaces it.
/// Writes fail instead of stalling, so that apply can wait off the async runtime.
pub fn state_write() -> WriteOptions {
    let mut write = WriteOptions::default();
    write.disable_wal(true);
    write.set_no_slowdown(true);
    write
}

/// Like [`state_write`], but waits during a write stall. For threads that may block.
pub fn state_write_blocking() -> WriteOptions {
    let mut write = WriteOptions::default();
    write.disable_wal(true);
    write
}

/// Returns options for a flush that is durable when it returns.
pub fn flush_now() -> FlushOptions {
    let mut flush = FlushOptions::default();
    flush.set_wait(true);
    flush
}

/// Returns the options for compacting deleted rows. Unless `rewrites_last_level` is set, a file of
/// that level is rewritten only if a newer file overlaps it.
pub(crate) fn compact_deleted_rows(rewrites_last_level: bool) -> CompactOptions {
    let mut options = CompactOptions::default();
    // Automatic compactions must run between its parts, or writes would stall.
    options.set_exclusive_manual_compaction(false);
    if rewrites_last_level {
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    }
    options
}

/// Stops or resumes automatic compactions. While they are stopped, their backlog stalls no write.
pub(crate) fn set_compactions_paused(db: &DB, is_paused: bool) -> Result<(), rocksdb::Error> {
    db.set_options(&[("disable_auto_compactions", &is_paused.to_string())])
}

/// Returns the options for a read of the state that ignores rows which are not flushed yet.
pub(crate) fn read_flushed() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(rocksdb::ReadTier::Persisted);
    options
}

/// Returns the options for a seek that fails as incomplete instead of skipping deleted rows.
pub(crate) fn read_one_row() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_max_skippable_internal_keys(1);
    options
}

/// Starts a flush of the log in the background, unless flushes or compactions are behind. In a
/// simulation, always flushes and waits.
///
/// If one more memtable or file would delay writes, RocksDB blocks the caller until the backlog
/// clears, even for a background flush.
pub(crate) fn flush_log_unless_behind(db: &DB) -> Result<(), rocksdb::Error> {
    if is_simulated() {
        return db.flush_opt(&flush_now());
    }

    let memtables = db.property_int_value(properties::NUM_IMMUTABLE_MEM_TABLE)?;
    let files = db.property_int_value(properties::num_files_at_level(0))?;
    // The third unflushed memtable delays writes, and an append can fill one at any time. Half of the
    // files are reserved for full memtables.
    if memtables >= Some(1) || files >= Some(LOG_SLOWDOWN_FILES as u64 / 2) {
        return Ok(());
    }

    let mut flush = FlushOptions::default();
    flush.set_wait(false);
    db.flush_opt(&flush)
}

fn common_options(memtables_per_flush: i32) -> Result<Options, rocksdb::Error> {
    if !is_simulated() {
        // All databases of a process share this pool.
        Env::new()?.set_background_threads(COMPACTION_THREADS);
    }

    // The crate has no setters for these options. Parse them before setting any other: parsing
    // returns a copy of the options, which would not keep an already set logger or cache alive.
    let option_string = if is_simulated() {
        SIMULATED_OPTIONS.to_owned()
    } else {
        let range_deletions = MEMTABLE_RANGE_DELETIONS_MAX / memtables_per_flush;
        format!("memtable_max_range_deletions={range_deletions}")
    };
    let mut options = Options::default().get_options_from_string(option_string)?;

    options.create_if_missing(true);
    // Verify checksums on every read, and stop writes after a background error. Damage that a
    // compaction finds is exempt; see `data_dir::damage::on_compaction_damage`.
    options.set_paranoid_checks(true);
    // Values are encrypted, so they do not compress.
    options.set_compression_type(DBCompressionType::None);

    options.set_min_write_buffer_number_to_merge(memtables_per_flush);
    // Each database runs one flush and one compaction at a time.
    options.set_max_background_jobs(2);
    // Write back dirty pages incrementally, so that a large flush does not delay the log's fsync on
    // the same disk.
    options.set_bytes_per_sync(MIB as u64);

    // Bound the number of file descriptors.
    options.set_max_open_files(512);
    // Bound the manifest's size.
    options.set_max_manifest_file_size(16 * MIB);
    // Do not read every file's statistics on open.
    options.set_skip_stats_update_on_db_open(true);

    // Tenure exports a few of RocksDB's counters among its own metrics.
    if !is_simulated() {
        options.enable_statistics();
        options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    }
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    // Send RocksDB's log to `tracing` instead of LOG files in the data directory.
    options.set_info_logger(InfoLogger::new_callback_logger(
        LogLevel::Warn,
        |level, message| match level {
            LogLevel::Error | LogLevel::Fatal => tracing::error!(target: "rocksdb", "{message}"),
            _ => tracing::warn!(target: "rocksdb", "{message}"),
        },
    ));

    Ok(options)
}

/// In a simulation, keeps RocksDB from flushing or compacting by itself. Its threads would otherwise
/// decide what a crash loses and how large a snapshot is.
fn adapt_to_simulation(mut options: Options) -> Options {
    if is_simulated() {
        options.set_disable_auto_compactions(true);
        options.set_write_buffer_size(1024 * MIB);
        options.set_memtable_prefix_bloom_ratio(0.0);
    }
    options
}

fn table_options(cache: &Cache) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    // Count indexes and filters against the cache size.
    table.set_cache_index_and_filter_blocks(true);
    // Format 5 has fast filters and is readable by RocksDB 6.6 and later.
    table.set_format_version(5);
    table
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::{Pid, getpriority_process};

    use super::*;

    #[test]
    fn compactions_have_the_normal_priority() {
        let own = getpriority_process(None).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let _db = DB::open(&log_options().unwrap(), dir.path()).unwrap();

        let mut priorities = Vec::new();
        for thread in std::fs::read_dir("/proc/self/task").unwrap().flatten() {
            let name = std::fs::read_to_string(thread.path().join("comm"));
            if name.is_ok_and(|name| name.trim() == "rocksdb:low") {
                let id = thread.file_name().to_str().unwrap().parse().unwrap();
                priorities.push(getpriority_process(Pid::from_raw(id)).unwrap());
            }
        }

        assert_eq!(priorities, [own; 3]);
    }
}
