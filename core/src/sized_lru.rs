//! A cache that is bounded by the total size of its values.

use std::hash::Hash;

use lru::LruCache;

/// A map that evicts its least recently used entries to stay within a size limit.
pub(crate) struct SizedLru<K, V> {
    entries: LruCache<K, (V, usize)>,
    size: usize,
    size_max: usize,
}

impl<K: Hash + Eq, V> SizedLru<K, V> {
    /// Creates an empty cache whose entries' sizes add up to at most `size_max`.
    pub fn new(size_max: usize) -> Self {
        Self {
            entries: LruCache::unbounded(),
            size: 0,
            size_max,
        }
    }

    /// Returns the value of `key`, and marks it as recently used.
    pub fn get(&mut self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    /// Inserts or replaces a value. One that exceeds the limit on its own is not stored.
    pub fn insert(&mut self, key: K, value: V, size: usize) {
        self.size -= self.entries.pop(&key).map_or(0, |(_, size)| size);
        if size > self.size_max {
            return;
        }
        while self.size + size > self.size_max
            && let Some((_, (_, evicted))) = self.entries.pop_lru()
        {
            self.size -= evicted;
        }
        self.size += size;
        self.entries.put(key, (value, size));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(cache: &SizedLru<char, ()>) -> String {
        cache.entries.iter().rev().map(|(key, _)| key).collect()
    }

    #[test]
    fn evicts_only_the_least_recently_used_entries() {
        let mut cache = SizedLru::new(9);
        for key in "abbc".chars() {
            cache.insert(key, (), 3);
        }
        assert!(cache.get(&'a').is_some());
        cache.insert('d', (), 1);
        assert_eq!((keys(&cache).as_str(), cache.size), ("cad", 7));
        cache.insert('e', (), 6);
        assert_eq!((keys(&cache).as_str(), cache.size), ("de", 7));
    }

    #[test]
    fn oversized_value_removes_only_its_predecessor() {
        let mut cache = SizedLru::new(9);
        cache.insert('a', (), 3);
        cache.insert('b', (), 3);
        cache.insert('b', (), 10);
        assert_eq!((keys(&cache).as_str(), cache.size), ("a", 3));
    }
}
