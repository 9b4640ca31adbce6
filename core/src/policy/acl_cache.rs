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
        limits::{ACLS_KEPT_MAX, ACLS_KEPT_TEXT_BYTES_MAX},
    },
};

/// Returns the storage key of a policy.
pub fn key_of_policy(barrier: &Barrier, name: &PolicyName) -> NameHash {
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
    let row = view.get::<Policies>(&key_of_policy(view.barrier(), name))?;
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
    let row = view.mod_revision::<Policies>(&key_of_policy(view.barrier(), name))?;
    Ok(row.is_some())
}

/// A compiled policy set, with the rows and revisions that it was compiled from.
struct Compiled {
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
struct Filled {
    entity: Arc<EntityRecord>,
    from: Arc<Compiled>,
    acl: Arc<Acl>,
}

/// The cache's entries and their total size.
#[derive(Default)]
struct Known {
    sets: BTreeMap<PolicySet, Arc<Compiled>>,
    /// The latest ACL of each entity. One is enough, because an entity's tokens nearly always have
    /// the same policies.
    entities: BTreeMap<EntityId, Filled>,
    size: usize,
}

impl Known {
    fn keep(&mut self, policies: &PolicySet, entry: Arc<Compiled>) {
        let replaced = self.sets.remove(policies).map_or(0, |old| old.size);
        if self.has_room(replaced, entry.size) {
            self.sets.insert(policies.clone(), entry);
        }
    }

    fn keep_filled(&mut self, entry: Filled) {
        let replaced = self.entities.remove(&entry.entity.id);
        let replaced = replaced.map_or(0, |old| old.from.size);
        if self.has_room(replaced, entry.from.size) {
            self.entities.insert(entry.entity.id, entry);
        }
    }

    /// Accounts for a new entry of `size` bytes that replaces one of `replaced` bytes, and returns
    /// whether it fits. When a limit is reached, the whole cache is cleared. That is rare, and
    /// costs only recompilation.
    fn has_room(&mut self, replaced: usize, size: usize) -> bool {
        self.size = self.size.saturating_sub(replaced);
        let is_full = self.sets.len() + self.entities.len() >= ACLS_KEPT_MAX;
        if is_full || self.size.saturating_add(size) > ACLS_KEPT_TEXT_BYTES_MAX {
            *self = Self::default();
        }
        let fits = size <= ACLS_KEPT_TEXT_BYTES_MAX;
        self.size += if fits { size } else { 0 };
        fits
    }
}

/// A cache of recently compiled ACLs. It affects only performance: an entry is used only at the
/// revisions that it was compiled from. It holds plaintext policies, so it is dropped when the node
/// seals.
pub struct AclCache {
    root: Arc<Acl>,
    compiled: Mutex<Known>,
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
    pub fn of(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        entity: Option<&Arc<EntityRecord>>,
        now: UnixMillis,
    ) -> Result<Arc<Acl>, ReadError> {
        if policies.is_root() {
            return Ok(Arc::clone(&self.root));
        }
        let more = entity.map(|entity| &entity.policies);
        let policies = match more.filter(|more| !more.is_empty()) {
            Some(more) => Cow::Owned(policies.union(more)),
            None => Cow::Borrowed(policies),
        };
        let compiled = self.compiled(view, &policies, now)?;
        Ok(match entity {
            Some(entity) if !compiled.templates.is_empty() => self.filled(entity, compiled, now),
            _ => Arc::clone(&compiled.acl),
        })
    }

    /// Returns the ACL with templates filled for `entity`. It must never be shared with another
    /// entity.
    fn filled(&self, entity: &Arc<EntityRecord>, from: Arc<Compiled>, now: UnixMillis) -> Arc<Acl> {
        let kept = self.known().entities.get(&entity.id).cloned();
        let fits = |kept: &Filled| Arc::ptr_eq(&kept.from, &from) && kept.entity == *entity;
        if let Some(kept) = kept.filter(fits) {
            return kept.acl;
        }
        let policies: Vec<_> = from.templates.iter().collect();
        let acl = Arc::new(Acl::compile(&policies, Some(&identity(entity)), now));
        self.known().keep_filled(Filled {
            entity: Arc::clone(entity),
            from,
            acl: Arc::clone(&acl),
        });
        acl
    }

    fn compiled(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        now: UnixMillis,
    ) -> Result<Arc<Compiled>, ReadError> {
        let kept = self.known().sets.get(policies).cloned();
        let rows = match &kept {
            Some(kept) => kept.rows.clone(),
            None => policies
                .iter()
                .map(|name| key_of_policy(view.barrier(), name))
                .collect(),
        };
        let revisions = rows.iter().map(|row| view.mod_revision::<Policies>(row));
        let revisions = revisions.collect::<Result<Vec<_>, _>>()?;
        let fits = |kept: &Arc<Compiled>| kept.revisions == revisions && kept.acl.is_current(now);
        if let Some(kept) = kept.filter(fits) {
            return Ok(kept);
        }
        let (parsed, size) = read(view, policies)?;
        let acl = Acl::compile(&parsed.iter().collect::<Vec<_>>(), None, now);
        let entry = Arc::new(Compiled {
            rows,
            revisions,
            acl: Arc::new(acl),
            templates: match parsed.iter().any(Policy::has_templates) {
                true => parsed,
                false => Vec::new(),
            },
            size,
        });
        self.known().keep(policies, Arc::clone(&entry));
        Ok(entry)
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.compiled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Converts an entity to the values that fill policy templates.
fn identity(entity: &EntityRecord) -> Identity {
    let texts = |meta: &Meta| {
        let entries = meta.iter();
        let entries = entries.map(|(key, value)| (key.to_owned(), value.to_owned()));
        entries.collect()
    };
    let alias = |alias: &AliasRecord| {
        let named = Alias {
            id: alias.id.to_string(),
            name: alias.name.clone(),
            metadata: texts(&alias.metadata),
            custom_metadata: texts(&alias.custom_metadata),
        };
        (alias.mount.clone(), named)
    };
    Identity {
        id: entity.id.to_string(),
        name: entity.name.clone(),
        metadata: texts(&entity.metadata),
        aliases: entity.aliases.iter().map(alias).collect(),
        groups: Vec::new(),
    }
}

/// Reads and parses the policies. Also returns the total size of their texts in bytes.
fn read(view: &View<'_>, policies: &PolicySet) -> Result<(Vec<Policy>, usize), ReadError> {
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
    fn what_is_kept_is_bounded_by_its_size() {
        let set = |name: &str| PolicySet::parse([name]).unwrap();
        let compiled = |size| {
            Arc::new(Compiled {
                rows: Vec::new(),
                revisions: Vec::new(),
                acl: Arc::new(Acl::compile(&[], None, UnixMillis::new(0))),
                templates: Vec::new(),
                size,
            })
        };
        let third = ACLS_KEPT_TEXT_BYTES_MAX / 3;
        let mut known = Known::default();
        for name in ["a", "b", "b", "c", "c", "a"] {
            known.keep(&set(name), compiled(third));
        }
        assert_eq!((known.sets.len(), known.size), (3, third * 3));
        known.keep(&set("d"), compiled(third));
        assert_eq!((known.sets.len(), known.size), (1, third));
        known.keep(&set("e"), compiled(ACLS_KEPT_TEXT_BYTES_MAX + 1));
        assert_eq!((known.sets.len(), known.size), (0, 0));
    }
}
