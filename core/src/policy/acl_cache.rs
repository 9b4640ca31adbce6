//! Builds a token's ACL from its stored policies.
//!
//! Each policy is compiled once, and all ACLs that include it share its rules. An ACL has its own
//! copy of only the rules whose templates were filled for its entity.

use std::sync::Arc;

use super::{
    Acl, Identity, Policy, PolicySources,
    rule_set::RuleSet,
    stored::{parse_stored, record},
};
use crate::{
    cache::{CacheUsage, DerivedCache, HeapSize, allocation_bytes},
    identity::{ResolutionId, ResolvedEntity},
    state::{Entities, ReadError, View},
    types::{
        EntityId, PolicyName, PolicySet, UnixMillis,
        limits::{ACL_CACHE_BYTES_MAX, POLICY_CACHE_BYTES_MAX},
    },
};

/// A policy that is compiled as far as is possible without an identity.
#[derive(Clone)]
pub(super) struct CompiledPolicy {
    plain: Arc<RuleSet>,
    /// The rules that are compiled for each entity, if there are any.
    templated: Option<Arc<Policy>>,
}

impl CompiledPolicy {
    pub fn new(mut policy: Policy, now: UnixMillis) -> Self {
        let templated = policy.take_templated_rules().map(Arc::new);
        let plain = Arc::new(RuleSet::compile(&[&policy], None, now));
        Self { plain, templated }
    }

    /// Combines policies into an ACL. Also returns the memory that it does not share with them.
    pub fn combine(
        policies: Vec<Self>,
        identity: Option<&Identity>,
        now: UnixMillis,
    ) -> (Acl, usize) {
        let mut sets = Vec::with_capacity(policies.len());
        let mut own_bytes = 0;

        for policy in policies {
            sets.push(policy.plain);

            if let Some(templated) = policy.templated {
                let filled = Arc::new(RuleSet::compile(&[&templated], identity, now));
                own_bytes += filled.heap_bytes();
                sets.push(filled);
            }
        }

        own_bytes += allocation_bytes(size_of_val(sets.as_slice()));
        (Acl::from_sets(sets, false), own_bytes)
    }
}

impl HeapSize for CompiledPolicy {
    fn heap_bytes(&self) -> usize {
        self.plain.heap_bytes() + self.templated.heap_bytes()
    }
}

#[derive(Clone)]
struct CachedAcl {
    acl: Acl,
    /// The state of the entity that supplied further policies and filled the templates.
    entity: Option<ResolutionId>,
    own_bytes: usize,
}

impl HeapSize for CachedAcl {
    fn heap_bytes(&self) -> usize {
        self.own_bytes
    }
}

/// A cache of compiled policies and of the ACLs that combine them.
pub struct AclCache {
    root: Acl,
    /// The value is `None` for a policy that does not exist.
    policies: DerivedCache<PolicyName, Option<CompiledPolicy>>,
    /// By a token's own policies, and its entity with whether the token is confined.
    acls: DerivedCache<(PolicySet, Option<(EntityId, bool)>), CachedAcl>,
}

impl Default for AclCache {
    fn default() -> Self {
        Self {
            root: Acl::compile(&[&Policy::root()], None, UnixMillis::new(0)),
            policies: DerivedCache::new(POLICY_CACHE_BYTES_MAX),
            acls: DerivedCache::new(ACL_CACHE_BYTES_MAX),
        }
    }
}

impl AclCache {
    /// Returns a token's ACL as of `view` and `now`.
    ///
    /// A missing policy grants nothing. Every policy enters the view's read set, including missing
    /// ones. Only the root namespace has the `root` policy.
    ///
    /// # Errors
    /// Storage cannot be read, or a stored policy cannot be parsed.
    pub fn acl_for(
        &self,
        view: &View<'_>,
        sources: PolicySources<'_>,
        now: UnixMillis,
    ) -> Result<Acl, ReadError> {
        if sources.own.is_root() && view.namespace().is_root() {
            return Ok(self.root.clone());
        }

        let entity = sources.entity;
        let owner = entity.map(|entity| (entity.record().id, sources.is_confined));
        let is_usable = |cached: &CachedAcl| {
            cached.entity == entity.map(ResolvedEntity::resolution_id) && cached.acl.is_current(now)
        };
        let build = || self.build(view, sources, now);

        let key = (sources.own.clone(), owner);
        Ok(self.acls.get(view, key, is_usable, build)?.acl)
    }

    fn build(
        &self,
        view: &View<'_>,
        sources: PolicySources<'_>,
        now: UnixMillis,
    ) -> Result<CachedAcl, ReadError> {
        if self.policies.take_turnover() {
            self.acls.clear();
        }
        if let Some(entity) = sources.entity {
            // This keeps the ACL out of the cache while the entity is uncommitted.
            view.depend_on::<Entities>(&entity.record().id);
        }

        let mut own_bytes = 0;
        let acl = sources.to_acl(|names, identity| {
            let mut compiled = Vec::with_capacity(names.len());
            for name in names.iter() {
                compiled.extend(self.policy(view, name, now)?);
            }

            let has_templates = compiled.iter().any(|policy| policy.templated.is_some());
            let identity = has_templates.then(identity).flatten();
            let (acl, bytes) = CompiledPolicy::combine(compiled, identity.as_ref(), now);
            own_bytes += bytes;
            Ok::<_, ReadError>(acl)
        })?;
        if acl.bound.is_some() {
            own_bytes += allocation_bytes(size_of::<Acl>());
        }

        Ok(CachedAcl {
            acl,
            entity: sources.entity.map(ResolvedEntity::resolution_id),
            own_bytes,
        })
    }

    fn policy(
        &self,
        view: &View<'_>,
        name: &PolicyName,
        now: UnixMillis,
    ) -> Result<Option<CompiledPolicy>, ReadError> {
        let is_usable = |cached: &Option<CompiledPolicy>| {
            cached
                .as_ref()
                .is_none_or(|policy| policy.plain.is_current(now))
        };
        let compile = || {
            let policy = record(view, name)?.as_ref().map(parse_stored).transpose()?;
            Ok(policy.map(|policy| CompiledPolicy::new(policy, now)))
        };

        self.policies.get(view, name.clone(), is_usable, compile)
    }

    pub(crate) fn take_policy_usage(&self) -> CacheUsage {
        self.policies.take_usage()
    }

    pub(crate) fn take_acl_usage(&self) -> CacheUsage {
        self.acls.take_usage()
    }
}
