//! The answers that are kept, and by what each of them is found: its request, its lease, its token, who made it.
//! Pure: what is said of it, and what becomes of leases, is up to the caller.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::kept::Kept;
use super::{Holder, Key};

/// What lives on, as the store knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Life {
    /// A lease, by its id.
    Lease(String),
    /// A token, and its accessor.
    Token(Holder, String),
}

/// An answer with what is known of it.
pub struct Entry {
    /// The answer.
    pub kept: Kept,
    /// What it holds.
    pub life: Life,
    /// The token that it was made with, and that it ends with.
    pub owner: Option<Holder>,
    /// The path of its request, as it may be logged.
    pub path: Arc<str>,
    /// The verb of its request.
    pub method: Arc<str>,
    /// When it ends.
    pub end: Instant,
    /// Until when it is handed out.
    pub fresh_until: Instant,
}

struct Slot {
    entry: Entry,
    used: u64,
    bytes: usize,
}

/// An answer that is no more kept.
pub type Gone = (Key, Entry);

/// The answers.
pub struct Store {
    slots: HashMap<Key, Slot>,
    by_use: BTreeMap<u64, Key>,
    by_lease: HashMap<String, Key>,
    by_accessor: HashMap<String, Key>,
    by_token: HashMap<Holder, Key>,
    by_owner: HashMap<Holder, HashSet<Key>>,
    uses: u64,
    bytes: usize,
    entries_max: usize,
    bytes_max: usize,
}

impl Store {
    /// An empty one, with its bounds.
    pub fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self {
            slots: HashMap::new(),
            by_use: BTreeMap::new(),
            by_lease: HashMap::new(),
            by_accessor: HashMap::new(),
            by_token: HashMap::new(),
            by_owner: HashMap::new(),
            uses: 0,
            bytes: 0,
            entries_max,
            bytes_max,
        }
    }

    /// How many answers there are, and how many bytes.
    pub fn size(&self) -> (usize, usize) {
        (self.slots.len(), self.bytes)
    }

    fn touch(&mut self, key: &Key) {
        self.uses += 1;
        if let Some(slot) = self.slots.get_mut(key) {
            self.by_use.remove(&slot.used);
            slot.used = self.uses;
            self.by_use.insert(self.uses, *key);
        }
    }

    /// The answer to a request, if it is still good.
    pub fn find(&mut self, key: &Key, now: Instant) -> Option<&Entry> {
        let entry = &self.slots.get(key)?.entry;
        if entry.fresh_until <= now {
            return None;
        }
        // Who uses a token keeps it here.
        let owner = entry.owner.and_then(|owner| self.by_token.get(&owner));
        if let Some(owner) = owner.copied() {
            self.touch(&owner);
        }
        self.touch(key);
        self.slots.get(key).map(|slot| &slot.entry)
    }

    /// Whether a token came through here.
    pub fn knows(&mut self, token: &Holder) -> bool {
        let key = self.by_token.get(token).copied();
        if let Some(key) = &key {
            self.touch(key);
        }
        key.is_some()
    }

    /// Keeps an answer, and gives those that had to go for it.
    pub fn insert(&mut self, key: Key, entry: Entry) -> Vec<Gone> {
        let mut gone: Vec<Gone> = self.remove(&key).into_iter().collect();
        // The same under another request: the later one counts.
        let same = match &entry.life {
            Life::Lease(id) => self.by_lease.get(id),
            Life::Token(holder, _) => self.by_token.get(holder),
        };
        if let Some(same) = same.copied() {
            gone.extend(self.remove(&same));
        }
        match &entry.life {
            Life::Lease(id) => drop(self.by_lease.insert(id.clone(), key)),
            Life::Token(holder, accessor) => {
                self.by_token.insert(*holder, key);
                self.by_accessor.insert(accessor.clone(), key);
            }
        }
        if let Some(owner) = entry.owner {
            self.by_owner.entry(owner).or_default().insert(key);
        }
        let bytes = entry.kept.bytes();
        self.bytes += bytes;
        self.uses += 1;
        self.by_use.insert(self.uses, key);
        let used = self.uses;
        self.slots.insert(key, Slot { entry, used, bytes });
        while self.slots.len() > self.entries_max || self.bytes > self.bytes_max {
            let Some(oldest) = self.by_use.values().next().copied() else {
                break;
            };
            gone.extend(self.remove(&oldest));
        }
        gone
    }

    /// Takes one answer out.
    pub fn remove(&mut self, key: &Key) -> Option<Gone> {
        let Slot { entry, used, bytes } = self.slots.remove(key)?;
        self.by_use.remove(&used);
        self.bytes -= bytes;
        match &entry.life {
            Life::Lease(id) => drop(self.by_lease.remove(id)),
            Life::Token(holder, accessor) => {
                self.by_token.remove(holder);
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

    /// Takes out a token and all that was made with it and with its children.
    pub fn remove_token(&mut self, token: &Holder) -> Vec<Gone> {
        let mut gone = Vec::new();
        let mut tokens = vec![*token];
        while let Some(token) = tokens.pop() {
            let own = self.by_token.get(&token).copied();
            let made = self.by_owner.get(&token).into_iter().flatten().copied();
            for key in own.into_iter().chain(made).collect::<Vec<_>>() {
                let Some(one) = self.remove(&key) else {
                    continue;
                };
                if let Life::Token(child, _) = &one.1.life
                    && *child != token
                {
                    tokens.push(*child);
                }
                gone.push(one);
            }
        }
        gone
    }

    /// Takes out a token and its leases; the tokens that it made live on without it.
    pub fn remove_orphaning(&mut self, token: &Holder) -> Vec<Gone> {
        let made = self.by_owner.remove(token).into_iter().flatten();
        let (children, leases): (Vec<Key>, Vec<Key>) = made.partition(|key| {
            let life = self.slots.get(key).map(|slot| &slot.entry.life);
            matches!(life, Some(Life::Token(..)))
        });
        for child in children {
            if let Some(slot) = self.slots.get_mut(&child) {
                slot.entry.owner = None;
            }
        }
        let own = self.by_token.get(token).copied();
        let keys = own.into_iter().chain(leases).collect::<Vec<_>>();
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    /// Takes out the lease of this id.
    pub fn remove_lease(&mut self, id: &str) -> Vec<Gone> {
        let key = self.by_lease.get(id).copied();
        key.and_then(|key| self.remove(&key)).into_iter().collect()
    }

    /// The token of this accessor.
    pub fn token_of(&self, accessor: &str) -> Option<Holder> {
        let slot = self.slots.get(self.by_accessor.get(accessor)?)?;
        match &slot.entry.life {
            Life::Token(holder, _) => Some(*holder),
            Life::Lease(_) => None,
        }
    }

    /// Takes out all that `is_meant`, and what was made with tokens among it.
    pub fn remove_all(&mut self, is_meant: impl Fn(&Entry) -> bool) -> Vec<Gone> {
        let meant = self.slots.iter().filter(|(_, slot)| is_meant(&slot.entry));
        let keys: Vec<Key> = meant.map(|(key, _)| *key).collect();
        let mut gone = Vec::new();
        for key in keys {
            let token = match self.slots.get(&key).map(|slot| &slot.entry.life) {
                Some(Life::Token(token, _)) => *token,
                Some(Life::Lease(_)) => {
                    gone.extend(self.remove(&key));
                    continue;
                }
                // It went with its parent.
                None => continue,
            };
            gone.extend(self.remove_token(&token));
        }
        gone
    }

    /// Takes over when what is at a key ends. The margin before its end stays, also when renewals give less and less.
    pub fn renewed(&mut self, key: &Key, end: Instant) -> Option<&Entry> {
        let entry = &mut self.slots.get_mut(key)?.entry;
        let margin = entry.end.saturating_duration_since(entry.fresh_until);
        (entry.end, entry.fresh_until) = (end, end.checked_sub(margin).unwrap_or(end));
        Some(entry)
    }

    /// The accessor of a token.
    pub fn accessor_of(&self, token: &Holder) -> Option<String> {
        let slot = self.slots.get(self.by_token.get(token)?)?;
        match &slot.entry.life {
            Life::Token(_, accessor) => Some(accessor.clone()),
            Life::Lease(_) => None,
        }
    }

    /// Where a lease is.
    pub fn at_lease(&self, id: &str) -> Option<Key> {
        self.by_lease.get(id).copied()
    }

    /// Where a token is.
    pub fn at_accessor(&self, accessor: &str) -> Option<Key> {
        self.by_accessor.get(accessor).copied()
    }
}

#[cfg(test)]
mod tests;
