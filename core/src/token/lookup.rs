//! Token lookup. Read-only.

use super::{
    CallerToken, Context, Lookup, Permit, TokenEntry, TokenError, TokenTarget, TokenType,
    entry::{find, find_by_hash},
};
use crate::{
    state::Accessors,
    types::{
        Accessor, Cidrs, DisplayName, EntityId, Expiry, Meta, PolicySet, RoleName, TokenId, Ttl,
        UnixMillis,
    },
};

/// The details of a token, as returned to callers.
#[derive(Clone, Debug)]
pub struct TokenInfo {
    /// The token ID, only if the caller already knew it.
    pub id: Option<TokenId>,
    /// The token's accessor. A batch token has none.
    pub accessor: Option<Accessor>,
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
    /// Accessor of the token's parent, if it was looked up.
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
}

impl TokenInfo {
    pub(super) fn new(entry: &TokenEntry, id: Option<TokenId>, now: UnixMillis) -> Self {
        let record = entry.record().clone();
        Self {
            id,
            kind: entry.kind(),
            orphan: entry.is_orphan(),
            parent: entry.parent.clone(),
            accessor: record.accessor,
            creation_time: record.created,
            creation_ttl: record.creation_ttl,
            display_name: record.display_name,
            expiry: record.expiry,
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
            identity_policies: entry.identity_policies(),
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

/// Looks up one token.
pub fn lookup(permit: &Permit<'_, Lookup>) -> Result<TokenInfo, TokenError> {
    let context = permit.context;
    if let TokenTarget::Caller = permit.action.0 {
        return Ok(TokenInfo::for_caller(&permit.caller, context.now));
    }
    let (entry, id) =
        resolve(context, &permit.caller, &permit.action.0)?.ok_or(TokenError::NotFound)?;
    if permit.caller.last_use && entry.hash == permit.caller.entry.hash {
        let info = TokenInfo::for_caller(&permit.caller, context.now);
        return Ok(TokenInfo { id, ..info });
    }
    Ok(TokenInfo::new(&entry, id, context.now))
}

/// Returns the valid token that a request targets.
///
/// # Errors
/// Fails if there is no such token or the state cannot be read.
pub(crate) fn lookup_target<A>(
    permit: &Permit<'_, A>,
    target: &TokenTarget,
) -> Result<TokenEntry, TokenError> {
    let found = resolve(permit.context, &permit.caller, target)?;
    Ok(found.ok_or(TokenError::NotFound)?.0)
}

/// Returns the valid token that a request targets, and its ID if the caller knows it.
pub(super) fn resolve(
    context: Context<'_>,
    caller: &CallerToken,
    target: &TokenTarget,
) -> Result<Option<(TokenEntry, Option<TokenId>)>, TokenError> {
    let barrier = context.view.barrier();
    let (hash, id) = match target {
        TokenTarget::Caller => (caller.entry.hash, Some(TokenId::clone(&caller.id))),
        TokenTarget::Id(id) if id.is_batch() => {
            let found = find(context, id)?;
            return Ok(found.map(|entry| (entry, Some(id.clone()))));
        }
        TokenTarget::Id(id) => (barrier.token_hash(id), Some(id.clone())),
        TokenTarget::Accessor(accessor) => {
            // If the caller has just spent a use, its entry is newer than the stored row.
            if caller.use_counted && caller.entry.record.accessor.as_ref() == Some(accessor) {
                return Ok(Some((TokenEntry::clone(&caller.entry), None)));
            }
            match context
                .view
                .get::<Accessors>(&barrier.accessor_hash(accessor))?
            {
                Some(row) => (row.value.token, None),
                None => return Ok(None),
            }
        }
    };

    if hash == caller.entry.hash && (caller.is_current_in(context) || caller.entry.is_batch()) {
        return Ok(Some((TokenEntry::clone(&caller.entry), id)));
    }

    Ok(find_by_hash(context, &hash)?.map(|entry| (entry, id)))
}
