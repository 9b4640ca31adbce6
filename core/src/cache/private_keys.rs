//! Parsed private keys. Parsing and checking a key takes longer than one signature.

use std::{
    any::{Any, TypeId},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::{CacheUsage, SizedLru};
use crate::types::limits::PRIVATE_KEY_CACHE_BYTES_MAX;

/// The memory of a parsed key with its precomputed values, as a multiple of its encoded size.
const PARSED_SIZE_FACTOR: usize = 8;

/// The type and the variant of a parsed key, and the digest of its encoding.
type KeyId = (TypeId, &'static str, [u8; SHA256_OUTPUT_LEN]);

struct Entry {
    key: Arc<dyn Any + Send + Sync>,
    was_used: AtomicBool,
}

/// The private keys that are in use. A lookup needs the encoded key, so the cache cannot serve a key
/// that is no longer stored. The cryptographic library wipes a key when it is dropped.
pub struct PrivateKeyCache(SizedLru<KeyId, Arc<Entry>>);

impl PrivateKeyCache {
    /// Returns the result of `parse`. `variant` must tell apart the functions that parse one key
    /// into the same type.
    pub fn parsed<T: Any + Send + Sync, E>(
        &self,
        variant: &'static str,
        encoded: &[u8],
        parse: impl FnOnce(&[u8]) -> Result<T, E>,
    ) -> Option<Arc<T>> {
        let hash = digest(&SHA256, encoded).as_ref().try_into().ok()?;
        let id = (TypeId::of::<T>(), variant, hash);

        if let Some(entry) = self.0.get(&id) {
            entry.was_used.store(true, Relaxed);
            return Arc::clone(&entry.key).downcast().ok();
        }

        let key = Arc::new(parse(encoded).ok()?);
        let entry = Entry {
            key: key.clone(),
            was_used: AtomicBool::new(true),
        };
        self.0
            .insert(id, Arc::new(entry), encoded.len() * PARSED_SIZE_FACTOR);

        Some(key)
    }

    /// Drops the keys that were not used since the previous call. A key therefore outlives its
    /// deletion, by whatever means, for at most two calls.
    pub fn drop_unused(&self) {
        self.0.retain(|entry| entry.was_used.swap(false, Relaxed));
    }

    pub(super) fn take_usage(&self) -> CacheUsage {
        self.0.take_usage()
    }
}

impl Default for PrivateKeyCache {
    fn default() -> Self {
        Self(SizedLru::new(PRIVATE_KEY_CACHE_BYTES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_parsed_once_and_dropped_when_it_is_unused() {
        let cache = PrivateKeyCache::default();
        let parse = |variant, key: &[u8]| {
            let parsed = cache.parsed(variant, key, |key| Ok::<_, ()>(key.to_vec()));
            Arc::downgrade(&parsed.unwrap())
        };
        let used = parse("a", b"one");
        let unused = [parse("b", b"one"), parse("a", b"two")];
        assert_eq!(cache.take_usage().misses, 3);

        for _ in 0..2 {
            assert!(parse("a", b"one").ptr_eq(&used));
            cache.drop_unused();
        }

        assert_eq!(used.strong_count(), 1);
        assert_eq!(unused.map(|key| key.strong_count()), [0, 0]);
    }
}
