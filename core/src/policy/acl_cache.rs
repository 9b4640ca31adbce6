//! Loads a token's stored policies and compiles them into an ACL. Cached ACLs are checked against
//! the revisions of their policies, so they are never stale.
//!
//! Large policies are compiled and cached apart from a token's other policies, so that many services
//! with a small policy each can have a large one in common.

#![expect(
    clippy::disallowed_types,
    reason = "the cache is shared between the server's threads and does not affect results"
)]

use std::{
    borrow::Cow,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::{
    Acl, Alias, DEFAULT_POLICY_TEXT, Group, Identity, Policy, RESPONSE_WRAPPING_POLICY_TEXT, parse,
    rule_set::RuleSet,
};
use crate::{
    barrier::{Barrier, NameHash},
    identity::ResolvedEntity,
    sized_lru::SizedLru,
    state::{AliasRecord, Entities, GroupRecord, Policies, PolicyRecord, ReadError, Table, View},
    types::{
        EntityId, Meta, PolicyName, PolicySet, UnixMillis,
        limits::{ACL_CACHE_ENTRY_BYTES, ACL_CACHE_TEXT_BYTES_MAX, SHARED_POLICY_BYTES_MIN},
    },
};

/// Returns the storage key of a policy.
pub fn policy_key(barrier: &Barrier, name: &PolicyName) -> NameHash {
    // Path segments cannot contain control characters, so a policy never hashes like a path with
    // the same name.
    let policies = barrier.name_hash(&NameHash::ROOT, "\0policy");
    barrier.name_hash(&policies, name.as_str())
}

/// Returns a stored or built-in policy, or `None` if it does not exist.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn record(view: &View<'_>, name: &PolicyName) -> Result<Option<PolicyRecord>, ReadError> {
    let built_in = |text: &str| Some(PolicyRecord::new(name.clone(), text.to_owned()));
    if *name == PolicyName::response_wrapping() {
        return Ok(built_in(RESPONSE_WRAPPING_POLICY_TEXT));
    }
    let row = view.get::<Policies>(&policy_key(view.barrier(), name))?;
    Ok(match row {
        Some(row) => Some(row.value),
        None if *name == PolicyName::default_policy() => built_in(DEFAULT_POLICY_TEXT),
        None => None,
    })
}

/// Parses a stored policy, under its name and with its template options.
pub(super) fn parse_stored(record: &PolicyRecord) -> Result<Policy, ReadError> {
    let policy = parse(&record.text).map_err(|_| ReadError::Malformed {
        table: Policies::NAME,
    })?;
    let policy = policy.with_template_options(record.templates);
    Ok(policy.named(record.name.clone()))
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
    /// The policies that have their own cache entry, and are omitted from the fields below.
    shared: Option<PolicySet>,
    /// The rules for tokens without an entity.
    rules: Arc<RuleSet>,
    /// Whether `rules` can be the shared rules of another set.
    is_shareable: bool,
    /// The parsed policies if any has a template, so that they can be compiled again for each
    /// entity. Otherwise empty.
    templates: Vec<Policy>,
    /// The size of the entry in bytes of policy text.
    size: usize,
}

/// Rules whose templates were filled for one entity.
#[derive(Clone)]
struct EntityRules {
    entity: ResolvedEntity,
    source: Arc<CompiledSet>,
    rules: Arc<RuleSet>,
}

struct CacheEntries {
    sets: SizedLru<PolicySet, Arc<CompiledSet>>,
    /// The latest rules of each entity. One entry is enough, because an entity's tokens nearly
    /// always have the same policies.
    entities: SizedLru<EntityId, EntityRules>,
}

/// A cache of recently compiled ACLs. It affects only performance: an entry is used only at the
/// revisions that it was compiled from. It holds plaintext policies, so it is dropped when the node
/// seals.
pub struct AclCache {
    root: Acl,
    compiled: Mutex<CacheEntries>,
}

impl Default for AclCache {
    fn default() -> Self {
        Self {
            root: Acl::compile(&[&Policy::root()], None, UnixMillis::new(0)),
            compiled: Mutex::new(CacheEntries {
                sets: SizedLru::new(ACL_CACHE_TEXT_BYTES_MAX),
                entities: SizedLru::new(ACL_CACHE_TEXT_BYTES_MAX),
            }),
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
    /// and those of its groups are added, and it fills the templates.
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
        entity: Option<&ResolvedEntity>,
        now: UnixMillis,
    ) -> Result<Acl, ReadError> {
        if policies.is_root() {
            return Ok(self.root.clone());
        }
        let entity_policies = entity.map(ResolvedEntity::policies);
        let policies = match entity_policies.filter(|entity_policies| !entity_policies.is_empty()) {
            Some(entity_policies) => Cow::Owned(policies.union(entity_policies)),
            None => Cow::Borrowed(policies),
        };
        let compiled = self.compiled(view, &policies, now)?;
        let shared = match &compiled.shared {
            Some(shared) => Some(Arc::clone(&self.compiled(view, shared, now)?.rules)),
            None => None,
        };
        let own = match entity {
            Some(entity) if !compiled.templates.is_empty() => {
                self.entity_rules(view, entity, compiled, shared.as_deref(), now)?
            }
            _ => Arc::clone(&compiled.rules),
        };
        Ok(Acl {
            root: false,
            own,
            shared,
        })
    }

    /// Returns the rules with templates filled for `entity`. They must never be shared with another
    /// entity.
    fn entity_rules(
        &self,
        view: &View<'_>,
        entity: &ResolvedEntity,
        source: Arc<CompiledSet>,
        shared: Option<&RuleSet>,
        now: UnixMillis,
    ) -> Result<Arc<RuleSet>, ReadError> {
        let id = entity.record().id;
        let cached = self.lock_entries().entities.get(&id).cloned();
        let is_current =
            |cached: &EntityRules| Arc::ptr_eq(&cached.source, &source) && cached.entity == *entity;
        if let Some(cached) = cached.filter(is_current) {
            return Ok(cached.rules);
        }
        let policies: Vec<_> = source.templates.iter().collect();
        let rules = Arc::new(RuleSet::compile(
            &policies,
            shared,
            Some(&identity(entity)),
            now,
        ));
        let size = source.size;
        let entry = EntityRules {
            entity: entity.clone(),
            source,
            rules: Arc::clone(&rules),
        };
        let revision = view.peek_revision::<Entities>(&id)?;
        if revision.is_none_or(|revision| view.is_committed(revision)) {
            self.lock_entries().entities.insert(id, entry, size);
        }
        Ok(rules)
    }

    fn compiled(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        now: UnixMillis,
    ) -> Result<Arc<CompiledSet>, ReadError> {
        let cached = self.lock_entries().sets.get(policies).cloned();
        if let Some(cached) = cached
            && cached.rules.is_current(now)
            && cached.revisions == revisions(view, &cached.rows)?
        {
            return Ok(cached);
        }
        let entry = Arc::new(self.compile(view, policies, now)?);
        let sets = &mut self.lock_entries().sets;
        sets.insert(policies.clone(), Arc::clone(&entry), entry.size);
        Ok(entry)
    }

    fn compile(
        &self,
        view: &View<'_>,
        policies: &PolicySet,
        now: UnixMillis,
    ) -> Result<CompiledSet, ReadError> {
        let mut records = Vec::new();
        for name in policies.iter() {
            records.extend(record(view, name)?);
        }
        let (mut shared, mut shared_rules) = (None, None);
        if let Some(large) = large_policies(&records).filter(|large| large != policies) {
            let compiled = self.compiled(view, &large, now)?;
            if compiled.is_shareable {
                records.retain(|record| !large.contains(&record.name));
                (shared, shared_rules) = (Some(large), Some(Arc::clone(&compiled.rules)));
            }
        }
        let parsed: Result<Vec<_>, _> = records.iter().map(parse_stored).collect();
        let parsed = parsed?;
        let own: Vec<_> = parsed.iter().collect();
        let rows = policies.iter().map(|name| policy_key(view.barrier(), name));
        let rows: Vec<_> = rows.collect();
        Ok(CompiledSet {
            revisions: revisions(view, &rows)?,
            size: ACL_CACHE_ENTRY_BYTES * rows.len().max(1)
                + records.iter().map(|one| one.text.len()).sum::<usize>(),
            rows,
            shared,
            rules: Arc::new(RuleSet::compile(&own, shared_rules.as_deref(), None, now)),
            is_shareable: parsed.iter().all(Policy::is_shareable),
            templates: match parsed.iter().any(Policy::has_templates) {
                true => parsed,
                false => Vec::new(),
            },
        })
    }

    fn lock_entries(&self) -> MutexGuard<'_, CacheEntries> {
        self.compiled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Converts an entity to the values that fill policy templates.
pub(crate) fn identity(resolved: &ResolvedEntity) -> Identity {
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
    let group = |group: &Arc<GroupRecord>| Group {
        id: group.id.to_string(),
        name: group.name.clone(),
        metadata: to_map(&group.metadata),
    };
    let entity = resolved.record();
    Identity {
        id: entity.id.to_string(),
        name: entity.name.clone(),
        metadata: to_map(&entity.metadata),
        aliases: entity.aliases.iter().map(alias).collect(),
        groups: resolved.groups().iter().map(group).collect(),
    }
}

fn revisions(view: &View<'_>, rows: &[NameHash]) -> Result<Vec<Option<u64>>, ReadError> {
    let revisions = rows.iter().map(|row| view.mod_revision::<Policies>(row));
    revisions.collect()
}

/// Returns the policies that are worth sharing, as far as that is known without parsing them.
fn large_policies(records: &[PolicyRecord]) -> Option<PolicySet> {
    let large = records
        .iter()
        .filter(|one| one.text.len() >= SHARED_POLICY_BYTES_MIN && !one.text.contains("{{"));
    let large = PolicySet::new(large.map(|one| one.name.clone()));
    large.ok().filter(|large| !large.is_empty())
}
