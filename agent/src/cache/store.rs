//! The cache's LRU store, indexed by request, lease, token, accessor and owner. Logging and renewal
//! are up to the caller.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::response::CachedResponse;
use super::{Key, TokenHash};

/// The lease or token in an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CachedCredential {
    /// A lease ID.
    Lease(String),
    /// A token and its accessor.
    Token(TokenHash, String),
}

/// A cached response and its metadata.
pub struct Entry {
    /// The response.
    pub response: CachedResponse,
    /// The lease or token that it contains.
    pub credential: CachedCredential,
    /// Whether that is a granted lease.
    pub is_grant: bool,
    /// The token that created it, and whose revocation also revokes it.
    pub owner: Option<TokenHash>,
    /// The namespace of the lease or token.
    pub namespace: Arc<str>,
    /// The request's path from the root namespace, in a form that is safe to log.
    pub path: Arc<str>,
    /// The request's HTTP method.
    pub method: Arc<str>,
    /// The expiry time.
    pub expires_at: Instant,
    /// The time until which it is served.
    pub fresh_until: Instant,
}

struct Slot {
    entry: Entry,
    last_use: u64,
    bytes: usize,
}

/// An entry that was removed from the store.
pub type RemovedEntry = (Key, Entry);

/// The cached entries and their indexes.
pub struct Store {
    slots: HashMap<Key, Slot>,
    by_last_use: BTreeMap<u64, Key>,
    by_lease: HashMap<String, Key>,
    by_accessor: HashMap<String, Key>,
    by_token: HashMap<TokenHash, Key>,
    by_owner: HashMap<TokenHash, HashSet<Key>>,
    use_counter: u64,
    bytes: usize,
    entries_max: usize,
    bytes_max: usize,
}

impl Store {
    /// Creates an empty store with these limits.
    pub fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self {
            slots: HashMap::new(),
            by_last_use: BTreeMap::new(),
            by_lease: HashMap::new(),
            by_accessor: HashMap::new(),
            by_token: HashMap::new(),
            by_owner: HashMap::new(),
            use_counter: 0,
            bytes: 0,
            entries_max,
            bytes_max,
        }
    }

    /// Returns the number of entries and their total size in bytes.
    pub fn size(&self) -> (usize, usize) {
        (self.slots.len(), self.bytes)
    }

    fn touch(&mut self, key: &Key) {
        self.use_counter += 1;
        if let Some(slot) = self.slots.get_mut(key) {
            self.by_last_use.remove(&slot.last_use);
            slot.last_use = self.use_counter;
            self.by_last_use.insert(self.use_counter, *key);
        }
    }

    /// Returns the entry for a request, if it is still fresh.
    pub fn find(&mut self, key: &Key, now: Instant) -> Option<&Entry> {
        let entry = &self.slots.get(key)?.entry;
        if entry.fresh_until <= now {
            return None;
        }
        // Using an entry also counts as a use of its owner token.
        let owner = entry.owner.and_then(|owner| self.by_token.get(&owner));
        if let Some(owner) = owner.copied() {
            self.touch(&owner);
        }
        self.touch(key);
        self.slots.get(key).map(|slot| &slot.entry)
    }

    /// Returns whether a token is cached, and marks it as used.
    pub fn contains_token(&mut self, token: &TokenHash) -> bool {
        let key = self.by_token.get(token).copied();
        if let Some(key) = &key {
            self.touch(key);
        }
        key.is_some()
    }

    /// Inserts an entry, and returns those that it replaced or evicted.
    pub fn insert(&mut self, key: Key, entry: Entry) -> Vec<RemovedEntry> {
        let mut removed: Vec<RemovedEntry> = self.remove(&key).into_iter().collect();

        // If the same lease or token is cached under another key, the newer entry wins.
        let duplicate_key = match &entry.credential {
            CachedCredential::Lease(id) => self.by_lease.get(id),
            CachedCredential::Token(token_hash, _) => self.by_token.get(token_hash),
        };
        if let Some(duplicate_key) = duplicate_key.copied() {
            removed.extend(self.remove(&duplicate_key));
        }

        match &entry.credential {
            CachedCredential::Lease(id) => drop(self.by_lease.insert(id.clone(), key)),
            CachedCredential::Token(token_hash, accessor) => {
                self.by_token.insert(*token_hash, key);
                self.by_accessor.insert(accessor.clone(), key);
            }
        }
        if let Some(owner) = entry.owner {
            self.by_owner.entry(owner).or_default().insert(key);
        }

        let bytes = entry.response.bytes();
        self.bytes += bytes;
        self.use_counter += 1;
        self.by_last_use.insert(self.use_counter, key);
        let last_use = self.use_counter;
        self.slots.insert(
            key,
            Slot {
                entry,
                last_use,
                bytes,
            },
        );

        while self.slots.len() > self.entries_max || self.bytes > self.bytes_max {
            let Some(oldest) = self.by_last_use.values().next().copied() else {
                break;
            };
            removed.extend(self.remove(&oldest));
        }

        removed
    }

    /// Removes one entry.
    pub fn remove(&mut self, key: &Key) -> Option<RemovedEntry> {
        let Slot {
            entry,
            last_use,
            bytes,
        } = self.slots.remove(key)?;
        self.by_last_use.remove(&last_use);
        self.bytes -= bytes;

        match &entry.credential {
            CachedCredential::Lease(id) => drop(self.by_lease.remove(id)),
            CachedCredential::Token(token_hash, accessor) => {
                self.by_token.remove(token_hash);
                self.by_accessor.remove(accessor);
            }
        }

        if let Some(owner) = entry.owner
            && let Some(keys) = self.by_owner.get_mut(&owner)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.by_owner.remove(&owner);
            }
        }

        Some((*key, entry))
    }

    /// Removes a token with all its descendants and their leases.
    pub fn remove_token(&mut self, token: &TokenHash) -> Vec<RemovedEntry> {
        let mut removed = Vec::new();
        let mut tokens = vec![*token];
        while let Some(token) = tokens.pop() {
            let token_entry = self.by_token.get(&token).copied();
            let owned = self.by_owner.get(&token).into_iter().flatten().copied();
            for key in token_entry.into_iter().chain(owned).collect::<Vec<_>>() {
                let Some(entry) = self.remove(&key) else {
                    continue;
                };
                if let CachedCredential::Token(child, _) = &entry.1.credential
                    && *child != token
                {
                    tokens.push(*child);
                }
                removed.push(entry);
            }
        }
        removed
    }

    /// Removes a token and its leases, and orphans its children.
    pub fn remove_orphaning(&mut self, token: &TokenHash) -> Vec<RemovedEntry> {
        let owned = self.by_owner.remove(token).into_iter().flatten();
        let (children, leases): (Vec<Key>, Vec<Key>) = owned.partition(|key| {
            let credential = self.slots.get(key).map(|slot| &slot.entry.credential);
            matches!(credential, Some(CachedCredential::Token(..)))
        });
        for child in children {
            if let Some(slot) = self.slots.get_mut(&child) {
                slot.entry.owner = None;
            }
        }
        let keys = self
            .by_token
            .get(token)
            .copied()
            .into_iter()
            .chain(leases)
            .collect::<Vec<_>>();
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    /// Removes a lease by its ID.
    pub fn remove_lease(&mut self, id: &str) -> Vec<RemovedEntry> {
        let key = self.by_lease.get(id).copied();
        key.and_then(|key| self.remove(&key)).into_iter().collect()
    }

    /// Removes a lease, if it was granted to `owner`.
    pub fn remove_grant(&mut self, id: &str, owner: &TokenHash) -> Option<RemovedEntry> {
        let key = self.key_by_lease(id)?;
        let entry = &self.slots.get(&key)?.entry;
        if !entry.is_grant || entry.owner != Some(*owner) {
            return None;
        }

        self.remove(&key)
    }

    /// Returns the token with this accessor.
    pub fn token_by_accessor(&self, accessor: &str) -> Option<TokenHash> {
        let slot = self.slots.get(self.by_accessor.get(accessor)?)?;
        match &slot.entry.credential {
            CachedCredential::Token(token_hash, _) => Some(*token_hash),
            CachedCredential::Lease(_) => None,
        }
    }

    /// Removes all matching entries, and the descendants of the tokens among them.
    pub fn remove_all(&mut self, predicate: impl Fn(&Entry) -> bool) -> Vec<RemovedEntry> {
        let keys: Vec<Key> = self
            .slots
            .iter()
            .filter(|(_, slot)| predicate(&slot.entry))
            .map(|(key, _)| *key)
            .collect();
        let mut removed = Vec::new();
        for key in keys {
            let token = match self.slots.get(&key).map(|slot| &slot.entry.credential) {
                Some(CachedCredential::Token(token, _)) => *token,
                Some(CachedCredential::Lease(_)) => {
                    removed.extend(self.remove(&key));
                    continue;
                }
                // Already removed with its parent.
                None => continue,
            };
            removed.extend(self.remove_token(&token));
        }
        removed
    }

    /// Updates an entry's expiry time. The margin before expiry stays the same, even as renewals
    /// get shorter.
    pub fn set_expiry(&mut self, key: &Key, expires_at: Instant) -> Option<&Entry> {
        let entry = &mut self.slots.get_mut(key)?.entry;
        let margin = entry
            .expires_at
            .saturating_duration_since(entry.fresh_until);
        (entry.expires_at, entry.fresh_until) = (
            expires_at,
            expires_at.checked_sub(margin).unwrap_or(expires_at),
        );
        Some(entry)
    }

    /// Returns a token's accessor.
    pub fn find_accessor(&self, token: &TokenHash) -> Option<String> {
        let slot = self.slots.get(self.by_token.get(token)?)?;
        match &slot.entry.credential {
            CachedCredential::Token(_, accessor) => Some(accessor.clone()),
            CachedCredential::Lease(_) => None,
        }
    }

    /// Returns the key of a lease's entry.
    pub fn key_by_lease(&self, id: &str) -> Option<Key> {
        self.by_lease.get(id).copied()
    }

    /// Returns the key of the entry for the token with this accessor.
    pub fn key_by_accessor(&self, accessor: &str) -> Option<Key> {
        self.by_accessor.get(accessor).copied()
    }
}

#[cfg(test)]
mod tests;
