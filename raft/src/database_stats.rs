//! Statistics on the flushes and compactions of a node's two RocksDB databases.

use rocksdb::{DB, Options, properties, statistics::Ticker};

/// The statistics of one database. Totals restart when it is opened, which for the state includes
/// each snapshot install and restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct DatabaseStats {
    /// Total bytes written by memtable flushes.
    pub flush_bytes: u64,
    /// Total bytes written by compactions.
    pub compaction_bytes: u64,
    /// The number of files in level 0.
    pub level0_files: u64,
    /// Whether RocksDB delays or blocks writes until flushes or compactions catch up.
    pub is_stalled: bool,
}

impl DatabaseStats {
    /// Reads the statistics of `db`, which was opened with `options`. May block.
    pub(crate) fn read(db: &DB, options: &Options) -> Result<Self, rocksdb::Error> {
        let level0_files = db.property_int_value(properties::num_files_at_level(0))?;
        let is_delayed = db.property_int_value(properties::ACTUAL_DELAYED_WRITE_RATE)? > Some(0);
        let is_stopped = db.property_int_value(properties::IS_WRITE_STOPPED)? > Some(0);

        Ok(Self {
            flush_bytes: options.get_ticker_count(Ticker::FlushWriteBytes),
            compaction_bytes: options.get_ticker_count(Ticker::CompactWriteBytes),
            level0_files: level0_files.unwrap_or(0),
            is_stalled: is_delayed || is_stopped,
        })
    }
}

#[cfg(test)]
mod tests {
    use rocksdb::Cache;

    use super::*;
    use crate::rocks;

    #[test]
    fn flushes_and_compactions_are_counted_separately() {
        let dir = tempfile::tempdir().unwrap();
        let options = rocks::state_options(&Cache::new_lru_cache(1 << 20)).unwrap();
        let db = DB::open(&options, dir.path()).unwrap();

        for _ in 0..2 {
            // Files with a single key would be moved instead of merged.
            db.put("key", vec![0; 100_000]).unwrap();
            db.put("other", "").unwrap();
            db.flush().unwrap();
        }
        let flushed = DatabaseStats::read(&db, &options).unwrap();
        assert_eq!(flushed.level0_files, 2);
        assert_eq!(flushed.compaction_bytes, 0);

        db.compact_range(Some("a"), Some("z"));
        let compacted = DatabaseStats::read(&db, &options).unwrap();
        assert_eq!(compacted.level0_files, 0);
        assert_eq!(compacted.flush_bytes / 100_000, 2);
        assert_eq!(compacted.compaction_bytes / 100_000, 1);
    }
}
