//! A cache that threads share, and that is bounded by the memory of its entries.

use std::{
    hash::{BuildHasher, Hash},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use lru::{DefaultHasher, LruCache};

/// The number of locks, so that lookups of different keys rarely contend.
const SHARDS: usize = 32;
/// The memory of an entry's links, size and hash table slot.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Statistics of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    /// The estimated memory of the entries.
    pub bytes: usize,
    /// The limit of `bytes`.
    pub bytes_max: usize,
    /// The number of values that were missing or outdated since the statistics were last taken.
    pub misses: u64,
}

/// Values with their sizes.
type Entries<K, V> = LruCache<K, (V, usize)>;

/// Aligned so that two locks never share a CPU cache line.
#[repr(align(128))]
struct Shard<K, V>(Mutex<Entries<K, V>>);

impl<K, V> Shard<K, V> {
    fn lock(&self) -> MutexGuard<'_, Entries<K, V>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A sharded map with one memory limit. At the limit, the shards take turns to evict their least
/// recently used entry. Values are never dropped under a lock.
pub(super) struct SizedLru<K, V> {
    shards: Box<[Shard<K, V>]>,
    hasher: DefaultHasher,
    /// Changed only under the lock of the shard that gains or loses the entry.
    bytes: AtomicUsize,
    bytes_max: usize,
    next_eviction: AtomicUsize,
    /// The size of the entries that were removed since [`Self::take_turnover`] returned true.
    removed_bytes: AtomicUsize,
    misses: AtomicU64,
}

impl<K: Clone + Hash + Eq, V: Clone> SizedLru<K, V> {
    /// Creates an empty cache whose entries use at most `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Shard(Mutex::new(LruCache::unbounded())));

        Self {
            shards: shards.collect(),
            hasher: DefaultHasher::default(),
            bytes: AtomicUsize::new(0),
            bytes_max,
            next_eviction: AtomicUsize::new(0),
            removed_bytes: AtomicUsize::new(0),
            misses: AtomicU64::new(0),
        }
    }

    /// Returns the value of `key`, and marks it as recently used.
    pub fn get(&self, key: &K) -> Option<V> {
        let mut entries = self.shard(key).lock();
        entries.get(key).map(|(value, _)| value.clone())
    }

    /// Inserts or replaces a value. `heap_bytes` is the memory that the key and the value point to.
    /// An entry that exceeds the limit on its own is not stored.
    pub fn insert(&self, key: K, value: V, heap_bytes: usize) {
        self.misses.fetch_add(1, Relaxed);

        let bytes = heap_bytes + size_of::<(K, V)>() + ENTRY_OVERHEAD_BYTES;
        self.remove(&key);
        if bytes > self.bytes_max {
            return;
        }

        while self.bytes.load(Relaxed) + bytes > self.bytes_max {
            let shard = &self.shards[self.next_eviction.fetch_add(1, Relaxed) % SHARDS];
            self.change(shard, |entries| entries.pop_lru().map(|(_, entry)| entry));
        }

        self.change(self.shard(&key), |entries| {
            self.bytes.fetch_add(bytes, Relaxed);
            entries.put(key, (value, bytes))
        });
    }

    fn remove(&self, key: &K) {
        self.change(self.shard(key), |entries| entries.pop(key));
    }

    /// Removes the entries for which `keep` returns false.
    pub fn retain(&self, keep: impl Fn(&V) -> bool) {
        for shard in &self.shards {
            let entries = shard.lock();
            let keys: Vec<_> = entries
                .iter()
                .filter(|(_, (value, _))| !keep(value))
                .map(|(key, _)| key.clone())
                .collect();
            drop(entries);

            keys.iter().for_each(|key| self.remove(key));
        }
    }

    /// Returns true each time that a quarter of the limit has been replaced or evicted. Another
    /// cache that shares these values must then be cleared, or it could keep any number of them
    /// in memory.
    pub fn take_turnover(&self) -> bool {
        let reset = |removed| (removed > self.bytes_max / 4).then_some(0);
        self.removed_bytes
            .try_update(Relaxed, Relaxed, reset)
            .is_ok()
    }

    /// Returns the cache's statistics, and resets its count of misses.
    pub fn take_usage(&self) -> CacheUsage {
        CacheUsage {
            bytes: self.bytes.load(Relaxed),
            bytes_max: self.bytes_max,
            misses: self.misses.swap(0, Relaxed),
        }
    }

    fn shard(&self, key: &K) -> &Shard<K, V> {
        let [byte, ..] = self.hasher.hash_one(key).to_le_bytes();
        &self.shards[usize::from(byte) % SHARDS]
    }

    /// Changes a shard, and accounts for the entry that `change` removes.
    fn change(
        &self,
        shard: &Shard<K, V>,
        change: impl FnOnce(&mut Entries<K, V>) -> Option<(V, usize)>,
    ) {
        let mut entries = shard.lock();
        let removed = change(&mut entries);

        if let Some((_, bytes)) = &removed {
            self.bytes.fetch_sub(*bytes, Relaxed);
            self.removed_bytes.fetch_add(*bytes, Relaxed);
        }
        drop(entries);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 8 << 20;

    #[test]
    fn stays_within_its_limit_and_keeps_a_used_entry() {
        let cache = SizedLru::new(LIMIT);
        for key in 0..20_000 {
            cache.insert(key, (), 1_000);
            assert!(cache.get(&0).is_some() && cache.get(&key).is_some());
            let usage = cache.take_usage();
            assert!(usage.bytes <= LIMIT && usage.misses == 1);
        }

        assert!(cache.get(&1).is_none());
        assert!(cache.take_usage().bytes > LIMIT - 2_000);

        cache.retain(|()| false);
        assert_eq!((cache.get(&0), cache.take_usage().bytes), (None, 0));
    }

    #[test]
    fn one_entry_can_use_nearly_all_memory() {
        let cache = SizedLru::new(LIMIT);
        cache.insert('a', (), LIMIT / 2);
        cache.insert('b', (), LIMIT - 1_000);

        assert_eq!([cache.get(&'a'), cache.get(&'b')], [None, Some(())]);
    }

    #[test]
    fn oversized_value_removes_only_its_predecessor() {
        let cache = SizedLru::new(LIMIT);
        cache.insert('a', (), 3);
        cache.insert('b', (), 3);
        cache.insert('b', (), LIMIT);

        assert_eq!([cache.get(&'a'), cache.get(&'b')], [Some(()), None]);
    }

    #[test]
    fn turnover_is_reported_once() {
        let cache = SizedLru::new(LIMIT);
        let reports = [(); 4].map(|()| {
            cache.insert('a', (), LIMIT / 5);
            cache.take_turnover()
        });

        assert_eq!(reports, [false, false, true, false]);
    }
}
