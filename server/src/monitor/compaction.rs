//! Exports RocksDB's flushes and compactions, and reports when they stall writes.

use std::collections::BTreeMap;

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Unit,
};
use tenure_edge::telemetry::Metrics;
use tenure_raft::database_stats::DatabaseStats;

use super::sustained::SustainedCondition;
use crate::{problems::Problems, telemetry::gauge_value};

/// Problem kind: RocksDB delays or blocks writes.
const WRITE_STALL: &str = "storage_write_stall";

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DatabaseLabels {
    database: &'static str,
}

#[derive(Default)]
pub(super) struct CompactionCheck {
    /// The last statistics of each database, and whether it keeps stalling.
    databases: BTreeMap<&'static str, (DatabaseStats, SustainedCondition)>,
    flush_bytes: Family<DatabaseLabels, Counter>,
    compaction_bytes: Family<DatabaseLabels, Counter>,
    level0_files: Family<DatabaseLabels, Gauge>,
}

impl CompactionCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let check = Self::default();
        metrics.register(|registry| {
            registry.register_with_unit(
                "storage_flush",
                "Bytes written by RocksDB's memtable flushes, for the state or the Raft log",
                Unit::Bytes,
                check.flush_bytes.clone(),
            );
            registry.register_with_unit(
                "storage_compaction",
                "Bytes written by RocksDB's compactions, for the state or the Raft log",
                Unit::Bytes,
                check.compaction_bytes.clone(),
            );
            registry.register(
                "storage_level0_files",
                "Files in RocksDB's level 0 that await compaction, for the state or the Raft log",
                check.level0_files.clone(),
            );
        });

        check
    }

    /// Updates the metrics and the problem from each database's name and statistics.
    pub(super) fn check(&mut self, sample: &[(&'static str, DatabaseStats)], problems: &Problems) {
        let mut stalled = Vec::new();
        for &(database, stats) in sample {
            let labels = DatabaseLabels { database };
            let (last, stall) = self.databases.entry(database).or_default();

            let flushed = increase(last.flush_bytes, stats.flush_bytes);
            self.flush_bytes.get_or_create(&labels).inc_by(flushed);
            let compacted = increase(last.compaction_bytes, stats.compaction_bytes);
            self.compaction_bytes
                .get_or_create(&labels)
                .inc_by(compacted);
            let files = gauge_value(stats.level0_files);
            self.level0_files.get_or_create(&labels).set(files);
            *last = stats;

            if stall.update(stats.is_stalled) {
                stalled.push(database);
            }
        }

        if stalled.is_empty() {
            return problems.clear(WRITE_STALL);
        }

        let text = format!(
            "Writes to this node's {} are delayed because RocksDB's flushes or compactions have \
             fallen behind. Check the disk's throughput and the CPU limit, or reduce the write rate.",
            stalled.join(" and ")
        );
        problems.set(WRITE_STALL, text);
    }
}

/// Returns how much a total has grown. It restarts at zero when a snapshot replaces the state.
fn increase(before: u64, after: u64) -> u64 {
    after.checked_sub(before).unwrap_or(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_stall_is_reported_until_it_ends() {
        let (mut check, problems) = (CompactionCheck::default(), Problems::default());
        let healthy = DatabaseStats::default();
        let stalled = DatabaseStats {
            is_stalled: true,
            ..healthy
        };

        for _ in 0..3 {
            assert_eq!(problems.all(), []);
            check.check(&[("state", stalled), ("log", healthy)], &problems);
        }

        for _ in 0..3 {
            assert!(problems.all()[0].text.contains("node's state are delayed"));
            check.check(&[("state", healthy), ("log", healthy)], &problems);
        }
        assert_eq!(problems.all(), []);
    }

    #[test]
    fn counters_keep_growing_after_the_state_is_replaced() {
        let metrics = Metrics::new();
        let mut check = CompactionCheck::new(&metrics);

        for compaction_bytes in [100, 300, 20] {
            let stats = DatabaseStats {
                compaction_bytes,
                ..DatabaseStats::default()
            };
            check.check(&[("state", stats)], &Problems::default());
        }

        let line = "tenure_storage_compaction_bytes_total{database=\"state\"} 320\n";
        assert!(metrics.encode().unwrap().contains(line));
    }
}
