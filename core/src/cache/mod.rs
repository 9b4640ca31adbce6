//! Caches of decoded rows, compiled policies, resolved groups and responses. Each entry is checked
//! against its source rows, so a lookup never returns stale data. Caching affects only performance.

#![expect(
    clippy::disallowed_types,
    reason = "the caches are shared between the server's threads and do not affect results"
)]

mod derived;
mod heap_size;
mod private_keys;
mod responses;
mod rows;
mod sized_lru;

use std::sync::Arc;

pub(crate) use derived::DerivedCache;
pub(crate) use heap_size::{HeapSize, allocation_bytes};
pub use private_keys::PrivateKeyCache;
pub use responses::ResponseCache;
pub(crate) use rows::DecodedToken;
pub use rows::SingletonCache;
use rows::{RowCache, TokenCache};
pub use sized_lru::CacheUsage;
use sized_lru::SizedLru;

use crate::{
    identity::ResolvedEntity,
    policy::AclCache,
    state::{
        AuditedHeaders, Entities, Groups, LeaseQuotas, MfaEnforcements, Mounts, NamespaceRecord,
    },
    token::CapitalizedNames,
    types::{
        EntityId,
        limits::{
            ENTITY_CACHE_BYTES_MAX, GROUP_CACHE_BYTES_MAX, MEMBERSHIP_CACHE_BYTES_MAX,
            NAMESPACE_CACHE_BYTES_MAX, SPELLING_CACHE_BYTES_MAX,
        },
    },
};

/// The caches shared by all requests on a node.
///
/// They hold plaintext, so they are dropped when the node seals. They are also dropped on
/// restore, because the restored state may use the same revisions for different data.
pub struct Cache {
    /// Compiled policies.
    pub acls: AclCache,
    /// Tokens that were used recently.
    pub(crate) tokens: TokenCache,
    /// Each namespace's children by name, and names that are not children.
    pub(crate) namespaces: DerivedCache<String, Option<Arc<NamespaceRecord>>>,
    /// The mount tables.
    pub mounts: SingletonCache<Mounts>,
    /// Entities that were read recently.
    pub(crate) entities: RowCache<Entities>,
    /// The groups of those entities.
    pub(crate) groups: RowCache<Groups>,
    /// Entities with all their groups, by the ID that tokens store.
    pub(crate) memberships: DerivedCache<EntityId, Option<ResolvedEntity>>,
    /// The spellings of usernames under a login path, and when they were found, in Unix milliseconds.
    pub(crate) spellings: DerivedCache<String, (u64, Arc<CapitalizedNames>)>,
    /// The lease count quotas, without their counters.
    pub(crate) lease_quotas: SingletonCache<LeaseQuotas>,
    /// Request headers to include in audit records.
    pub audited_headers: SingletonCache<AuditedHeaders>,
    /// The MFA login enforcements.
    pub mfa_enforcements: SingletonCache<MfaEnforcements>,
    /// Parsed private keys.
    pub private_keys: PrivateKeyCache,
    /// Pages of lists, and CRLs.
    pub responses: ResponseCache,
}

impl Cache {
    /// Returns the name and the usage of each cache that has a size limit, and resets the counts of
    /// misses.
    pub fn take_usage(&self) -> [(&'static str, CacheUsage); 11] {
        [
            ("tokens", self.tokens.take_usage()),
            ("entities", self.entities.take_usage()),
            ("groups", self.groups.take_usage()),
            ("memberships", self.memberships.take_usage()),
            ("policies", self.acls.take_policy_usage()),
            ("acls", self.acls.take_acl_usage()),
            ("private_keys", self.private_keys.take_usage()),
            ("namespaces", self.namespaces.take_usage()),
            ("mounts", self.mounts.take_usage()),
            ("mfa_enforcements", self.mfa_enforcements.take_usage()),
            ("responses", self.responses.take_usage()),
        ]
    }
}

impl Default for Cache {
    fn default() -> Self {
        Self {
            acls: AclCache::default(),
            tokens: TokenCache::default(),
            namespaces: DerivedCache::new(NAMESPACE_CACHE_BYTES_MAX),
            mounts: SingletonCache::default(),
            entities: RowCache::new(ENTITY_CACHE_BYTES_MAX),
            groups: RowCache::new(GROUP_CACHE_BYTES_MAX),
            memberships: DerivedCache::new(MEMBERSHIP_CACHE_BYTES_MAX),
            spellings: DerivedCache::new(SPELLING_CACHE_BYTES_MAX),
            lease_quotas: SingletonCache::default(),
            mfa_enforcements: SingletonCache::default(),
            private_keys: PrivateKeyCache::default(),
            responses: ResponseCache::default(),
            audited_headers: SingletonCache::default(),
        }
    }
}

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cache(..)")
    }
}
