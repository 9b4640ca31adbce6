//! Token lookup. Read-only.

use super::{
    CallerToken, Context, Lookup, Permit, TokenEntry, TokenError, TokenTarget, TokenType,
    target::resolve,
};
use crate::types::{
    Accessor, Cidrs, DisplayName, EntityId, Expiry, Meta, Namespace, PolicySet, RoleName, TokenId,
    Ttl, UnixMillis,
};

/// The details of a token, as returned to callers.
#[derive(Clone, Debug)]
pub struct TokenInfo {
    /// The token ID, only if the caller already knew it.
    pub id: Option<TokenId>,
    /// The token's accessor. A batch token has none.
    pub accessor: Option<Accessor>,
    /// The token's namespace.
    pub namespace: Namespace,
    /// The token's type.
    pub kind: TokenType,
    /// When the token was created, which is also its issue time.
    pub creation_time: UnixMillis,
    /// The TTL at creation. `None` for a non-expiring token.
    pub creation_ttl: Option<Ttl>,
    /// The name shown in listings.
    pub display_name: DisplayName,
    /// When the token expires.
    pub expiry: Expiry,
    /// When the first of its ancestors expires, if that is before the token does.
    pub ancestor_expiry: Option<UnixMillis>,
    /// A hard limit on the token's lifetime, set at creation.
    pub explicit_max_ttl: Option<Ttl>,
    /// When the token was last renewed.
    pub last_renewal: Option<UnixMillis>,
    /// Arbitrary metadata supplied at creation.
    pub meta: Meta,
    /// Remaining uses, as in Vault and OpenBao: 0 means unlimited, and -1 means that the last use
    /// is being served.
    pub num_uses: i64,
    /// Whether the token depends on no other token.
    pub orphan: bool,
    /// Accessor of the token's parent, if it was looked up and is not above the request's namespace.
    pub parent: Option<Accessor>,
    /// The source path: the request path that issued the token.
    pub path: String,
    /// For a periodic token, the TTL that each renewal grants.
    pub period: Option<Ttl>,
    /// The token's own policies.
    pub policies: PolicySet,
    /// Whether the token can be renewed.
    pub renewable: bool,
    /// Remaining TTL in whole seconds. `None` for a non-expiring token.
    pub ttl: Option<Ttl>,
    /// The role that the token was created with.
    pub role: Option<RoleName>,
    /// Networks from which the token may be used.
    pub bound_cidrs: Cidrs,
    /// The token's entity.
    pub entity: Option<EntityId>,
    /// Additional policies from the token's entity.
    pub identity_policies: PolicySet,
    /// Whether the policies of the token's entity only restrict it.
    pub confined: bool,
    /// Whether a disabled or deleted entity blocks the token: its own, or one of an ancestor namespace.
    pub entity_disabled: bool,
    /// The entities of ancestor namespaces that can block the token. Only a scan returns them.
    pub ancestor_entities: Vec<EntityId>,
}

impl TokenInfo {
    /// Returns the details as the token's own namespace may see them.
    pub(super) fn new(entry: &TokenEntry, id: Option<TokenId>, now: UnixMillis) -> Self {
        let record = entry.record().clone();
        Self {
            id,
            kind: entry.kind(),
            orphan: entry.is_orphan(),
            parent: visible_parent(entry, entry.namespace()),
            namespace: record.namespace,
            accessor: record.accessor,
            creation_time: record.created,
            creation_ttl: record.creation_ttl,
            display_name: record.display_name,
            expiry: record.expiry,
            ancestor_expiry: entry.earlier_ancestor_expiry(),
            explicit_max_ttl: record.explicit_max_ttl,
            last_renewal: record.last_renewal,
            meta: record.meta,
            num_uses: record.uses_left.map_or(0, |uses| uses.get().into()),
            path: record.path,
            period: record.period,
            policies: record.policies,
            renewable: record.renewable && record.expiry != Expiry::Never,
            ttl: record.expiry.remaining(now),
            role: record.role,
            bound_cidrs: record.bound_cidrs,
            entity: record.entity,
            identity_policies: entry
                .policy_sources()
                .identity_policies()
                .cloned()
                .unwrap_or_default(),
            confined: record.confined,
            entity_disabled: entry.is_blocked(),
            ancestor_entities: Vec::new(),
        }
    }

    /// Returns the details of a token at or below the context's namespace, as that one may see them.
    pub(super) fn seen_from(context: Context<'_>, entry: &TokenEntry, id: Option<TokenId>) -> Self {
        Self {
            parent: visible_parent(entry, context.namespace()),
            ..Self::new(entry, id, context.now)
        }
    }

    /// Returns the details of the caller's own token.
    pub fn for_caller(caller: &CallerToken, now: UnixMillis) -> Self {
        let info = Self::new(&caller.entry, Some(TokenId::clone(&caller.id)), now);
        if caller.last_use {
            Self {
                num_uses: -1,
                ..info
            }
        } else {
            info
        }
    }
}

/// Returns the accessor of a token's parent, unless the parent belongs to an ancestor of `viewer`.
fn visible_parent(entry: &TokenEntry, viewer: &Namespace) -> Option<Accessor> {
    let parent = entry.parent.as_ref()?;
    let mut visible = entry.namespace().ids_from_root().skip(viewer.depth());

    visible
        .any(|id| id == parent.namespace())
        .then(|| parent.clone())
}

/// Looks up one token.
pub fn lookup(permit: &Permit<'_, Lookup>) -> Result<TokenInfo, TokenError> {
    let context = permit.context;
    if let TokenTarget::Caller = permit.action.0 {
        return Ok(TokenInfo::for_caller(&permit.caller, context.now));
    }
    let (entry, id) = resolve(permit, &permit.action.0)?.ok_or(TokenError::NotFound)?;
    if permit.caller.last_use && entry.hash == permit.caller.entry.hash {
        let info = TokenInfo::for_caller(&permit.caller, context.now);
        return Ok(TokenInfo { id, ..info });
    }
    Ok(TokenInfo::seen_from(context, &entry, id))
}
