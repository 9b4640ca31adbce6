//! A counter that every request increments several times.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

const SHARDS: usize = 32;

/// Aligned so that two shards never share a CPU cache line.
#[derive(Default)]
#[repr(align(128))]
struct Shard(AtomicU64);

/// Counts the state rows read on this node, across all generations. Threads use different shards.
#[derive(Clone, Default)]
pub(crate) struct RowsRead(Arc<[Shard; SHARDS]>);

impl RowsRead {
    /// Adds to the count.
    pub fn add(&self, rows: usize) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS);

        let rows = u64::try_from(rows).unwrap_or(u64::MAX);
        SHARD.with(|shard| self.0[*shard].0.fetch_add(rows, Relaxed));
    }

    /// Returns the count.
    pub fn get(&self) -> u64 {
        self.0.iter().map(|shard| shard.0.load(Relaxed)).sum()
    }
}
