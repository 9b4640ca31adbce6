//! Loads a token's stored policies and compiles them into an ACL. Cached ACLs are checked against
//! the revisions of their policies, so they are never stale.

#![expect(
    clippy::disallowed_types,
    reason = "the cache is shared between the server's threads and does not affect results"
)]

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::{
    Acl, Alias, DEFAULT_POLICY_TEXT, Identity, Policy, RESPONSE_WRAPPING_POLICY_TEXT, parse,
};
use crate::{
    barrier::{Barrier, NameHash},
    state::{AliasRecord, EntityRecord, Policies, ReadError, Table, View},
    types::{
        EntityId, Meta, PolicyName, PolicySet, UnixMillis,
        limits::{ACL_CACHE_ENTRIES_MAX, ACL_CACHE_TEXT_BYTES_MAX},
    },
};

/// Returns the storage key of a policy.
pub fn policy_key(barrier: &Barrier, name: &PolicyName) -> NameHash {
    // Path segments cannot contain control characters, so a policy never hashes like a path with
    // the same name.
    let policies = barrier.name_hash(&NameHash::ROOT, "\0policy");
    barrier.name_hash(&policies, name.as_str())
}

/// Returns a policy's stored or built-in text, or `None` if the policy does not exist.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn text(view: &View<'_>, name: &PolicyName) -> Result<Option<String>, ReadError> {
    if *name == PolicyName::response_wrapping() {
        return Ok(Some(RESPONSE_WRAPPING_POLICY_TEXT.to_owned()));
    }
    let row = view.get::<Policies>(&policy_key(view.barrier(), name))?;
    Ok(match row {
        Some(row) => Some(row.value.text),
        None if *name == PolicyName::default_policy() => Some(DEFAULT_POLICY_TEXT.to_owned()),
        None => None,
    })
}

/// Returns whether the policy exists.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn exists(view: &View<'_>, name: &PolicyName) -> Result<bool, ReadError> {
    if name.is_root() || *name == PolicyName::default_policy() {
        return Ok(true);
    }
    let row = view.mod_revision::<Policies>(&policy_key(view.barrier(), name))?;
    Ok(row.is_some())
}

/// A compiled policy set, with the rows and revisions that it was compiled from.
struct CompiledSet {
    rows: Vec<NameHash>,
    revisions: Vec<Option<u64>>,
    /// The ACL for tokens without an entity.
    acl: Arc<Acl>,
    /// The parsed policies if any has a template, so that they can be compiled again for each
    /// entity. Otherwise empty.
    templates: Vec<Policy>,
    /// The total size of the policy texts in bytes.
    size: usize,
}

/// An ACL whose templates were filled for one entity.
#[derive(Clone)]
struct EntityAcl {
    entity: Arc<EntityRecord>,
    source: Arc<CompiledSet>,
    acl: Arc<Acl>,
}

/// The cache's entries and their total size.
#[derive(Default)]
struct CacheEntries {
    sets: BTreeMap<PolicySet, Arc<CompiledSet>>,
    /// The latest ACL of each entity. One is enough, because an entity's tokens nearly always have
    /// the same policies.
    entities: BTreeMap<EntityId, EntityAcl>,
    size: usize,
}

impl CacheEntries {
    fn insert_set(&mut self, policies: &PolicySet, entry: Arc<CompiledSet>) {
        let replaced = self.sets.remove(policies).map_or(0, |old| old.size);
        if self.reserve(replaced, entry.size) {
            self.sets.insert(policies.clone(), entry);
        }
    }

    fn insert_entity_acl(&mut self, entry: EntityAcl) {
        let replaced = self.entities.remove(&entry.entity.id);
        let replaced = replaced.map_or(0, |old| old.source.size);
        if self.reserve(replaced, entry.source.size) {
            self.entities.insert(entry.entity.id, entry);
        }
    }

    /// Accounts for a new entry of `size` bytes that replaces one of `replaced` bytes, and returns
    /// whether it fits. When a limit is reached, the whole cache is cleared. That is rare, and
    /// costs only recompilation.
    fn reserve(&mut self, replaced: usize, size: usize) -> bool {
        self.size = self.size.saturating_sub(replaced);
        let is_full = self.sets.len() + self.entities.len() >= ACL_CACHE_ENTRIES_MAX;
        if is_full || self.size.saturating_add(size) > ACL_CACHE_TEXT_BYTES_MAX {
            *self = Self::default();
        }
        let fits = size <= ACL_CACHE_TEXT_BYTES_MAX;
        self.size += if fits { size } else { 0 };
        fits
    }
}

/// A cache of recently compiled ACLs. It affects only performance: an entry is used only at the
/// revisions that it was compiled from. It holds plaintext policies, so it is dropped when the node
/// seals.
pub struct AclCache {
    root: Arc<Acl>,
    compiled: Mutex<CacheEntries>,
}

impl Default for AclCache {
    fn default() -> Self {
        Self {
            root: Arc::new(Acl::compile(&[&Policy::root()], None, UnixMillis::new(0))),
            compiled: Mutex::default(),
        }
    }
}

impl fmt::Debug for AclCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AclCache(..)")
    }
}

impl AclCache {
    /// Returns the ACL for `policies` as of `view` and `now`. If `entity` is given, its policies
    /// are added and it fills the templates.
    ///
    /// A missing policy grants nothing. Every policy enters the view's read set, including missing
    /// ones.
    ///
    /// # Errors
    /// Storage cannot be read, or a stored policy cannot be parsed.
    pub fn acl_for(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        entity: Option<&Arc<EntityRecord>>,
        now: UnixMillis,
    ) -> Result<Arc<Acl>, ReadError> {
        if policies.is_root() {
            return Ok(Arc::clone(&self.root));
        }
        let entity_policies = entity.map(|entity| entity.policies.parsed());
        let policies = match entity_policies.filter(|entity_policies| !entity_policies.is_empty()) {
            Some(entity_policies) => Cow::Owned(policies.union(entity_policies)),
            None => Cow::Borrowed(policies),
        };
        let compiled = self.compiled(view, &policies, now)?;
        Ok(match entity {
            Some(entity) if !compiled.templates.is_empty() => {
                self.entity_acl(entity, compiled, now)
            }
            _ => Arc::clone(&compiled.acl),
        })
    }

    /// Returns the ACL with templates filled for `entity`. It must never be shared with another
    /// entity.
    fn entity_acl(
        &self,
        entity: &Arc<EntityRecord>,
        source: Arc<CompiledSet>,
        now: UnixMillis,
    ) -> Arc<Acl> {
        let cached = self.lock_entries().entities.get(&entity.id).cloned();
        let is_current =
            |cached: &EntityAcl| Arc::ptr_eq(&cached.source, &source) && cached.entity == *entity;
        if let Some(cached) = cached.filter(is_current) {
            return cached.acl;
        }
        let policies: Vec<_> = source.templates.iter().collect();
        let acl = Arc::new(Acl::compile(&policies, Some(&identity(entity)), now));
        self.lock_entries().insert_entity_acl(EntityAcl {
            entity: Arc::clone(entity),
            source,
            acl: Arc::clone(&acl),
        });
        acl
    }

    fn compiled(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        now: UnixMillis,
    ) -> Result<Arc<CompiledSet>, ReadError> {
        let cached = self.lock_entries().sets.get(policies).cloned();
        let rows = match &cached {
            Some(cached) => cached.rows.clone(),
            None => policies
                .iter()
                .map(|name| policy_key(view.barrier(), name))
                .collect(),
        };
        let revisions = rows.iter().map(|row| view.mod_revision::<Policies>(row));
        let revisions = revisions.collect::<Result<Vec<_>, _>>()?;
        let is_current =
            |cached: &Arc<CompiledSet>| cached.revisions == revisions && cached.acl.is_current(now);
        if let Some(cached) = cached.filter(is_current) {
            return Ok(cached);
        }
        let (parsed, size) = read_policies(view, policies)?;
        let acl = Acl::compile(&parsed.iter().collect::<Vec<_>>(), None, now);
        let entry = Arc::new(CompiledSet {
            rows,
            revisions,
            acl: Arc::new(acl),
            templates: match parsed.iter().any(Policy::has_templates) {
                true => parsed,
                false => Vec::new(),
            },
            size,
        });
        self.lock_entries().insert_set(policies, Arc::clone(&entry));
        Ok(entry)
    }

    fn lock_entries(&self) -> MutexGuard<'_, CacheEntries> {
        self.compiled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Converts an entity to the values that fill policy templates.
fn identity(entity: &EntityRecord) -> Identity {
    let to_map = |meta: &Meta| {
        let entries = meta.iter();
        let entries = entries.map(|(key, value)| (key.to_owned(), value.to_owned()));
        entries.collect()
    };
    let alias = |alias: &AliasRecord| {
        let converted = Alias {
            id: alias.id.to_string(),
            name: alias.name.clone(),
            metadata: to_map(&alias.metadata),
            custom_metadata: to_map(&alias.custom_metadata),
        };
        (alias.mount.clone(), converted)
    };
    Identity {
        id: entity.id.to_string(),
        name: entity.name.clone(),
        metadata: to_map(&entity.metadata),
        aliases: entity.aliases.iter().map(alias).collect(),
        groups: Vec::new(),
    }
}

/// Reads and parses the policies. Also returns the total size of their texts in bytes.
fn read_policies(view: &View<'_>, policies: &PolicySet) -> Result<(Vec<Policy>, usize), ReadError> {
    let (mut parsed, mut size) = (Vec::new(), 0);
    for name in policies.iter() {
        if let Some(text) = text(view, name)? {
            let policy = parse(&text).map_err(|_| ReadError::Malformed {
                table: Policies::NAME,
            })?;
            parsed.push(policy.named(name.clone()));
            size += text.len();
        }
    }
    Ok((parsed, size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_is_bounded_by_total_size() {
        let set = |name: &str| PolicySet::parse([name]).unwrap();
        let compiled = |size| {
            Arc::new(CompiledSet {
                rows: Vec::new(),
                revisions: Vec::new(),
                acl: Arc::new(Acl::compile(&[], None, UnixMillis::new(0))),
                templates: Vec::new(),
                size,
            })
        };
        let third = ACL_CACHE_TEXT_BYTES_MAX / 3;
        let mut cache = CacheEntries::default();
        for name in ["a", "b", "b", "c", "c", "a"] {
            cache.insert_set(&set(name), compiled(third));
        }
        assert_eq!((cache.sets.len(), cache.size), (3, third * 3));
        cache.insert_set(&set("d"), compiled(third));
        assert_eq!((cache.sets.len(), cache.size), (1, third));
        cache.insert_set(&set("e"), compiled(ACL_CACHE_TEXT_BYTES_MAX + 1));
        assert_eq!((cache.sets.len(), cache.size), (0, 0));
    }
}
