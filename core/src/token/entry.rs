//! Resolves a token ID to a valid token. Only this module and `ancestry` decide whether a token is
//! valid.

use std::sync::Arc;

use super::{
    Context, TokenError,
    ancestry::{AncestorEntity, validate_ancestors},
    batch,
    revocations::entity_tombstone_keys,
};
use crate::{
    barrier::{NameChain, TokenHash},
    cache::DecodedToken,
    identity::{self, ResolvedEntity},
    policy::{Acl, Identity, PolicySources},
    state::{
        EntityTombstones, ReadError, Row, TokenPathTombstones, TokenRecord, Tokens, Tombstones,
        ViewId,
    },
    types::{Accessor, EntityId, Namespace, PolicyName, PolicySet, TokenId, UnixMillis},
};

/// The source path (the path recorded as having issued a token) of root tokens from init and
/// generate-root. No request can use this path.
pub(super) const ROOT_PATH: &str = "auth/token/root";

/// The type of a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TokenType {
    /// A stored token that can be renewed and revoked.
    #[default]
    Service,
    /// A self-contained, encrypted token that is not stored.
    Batch,
}

/// A token that has been checked to be valid.
#[derive(Clone, Debug)]
pub struct TokenEntry {
    pub(super) hash: TokenHash,
    pub(super) record: Arc<TokenRecord>,
    /// Revision that created the record.
    pub(super) created: u64,
    /// The ancestors that the token still depends on, oldest first. An ancestor revoked with
    /// `revoke-orphan` is omitted, as are all those above it.
    pub(super) ancestors: Vec<TokenHash>,
    /// Accessor of the last of those ancestors.
    pub(super) parent: Option<Accessor>,
    /// The earliest expiry time among those ancestors, if any of them expires.
    pub(super) ancestors_expire: Option<UnixMillis>,
    /// The entities of ancestor namespaces that can block the token.
    pub(super) ancestor_entities: Vec<AncestorEntity>,
    /// The token's entity with its groups, unless it has none or the entity was deleted.
    pub(super) entity: Option<ResolvedEntity>,
}

impl TokenEntry {
    /// Returns the hash of the token ID.
    pub fn hash(&self) -> &TokenHash {
        &self.hash
    }

    /// Returns the token's record.
    pub fn record(&self) -> &TokenRecord {
        &self.record
    }

    /// Returns the token's own namespace.
    pub fn namespace(&self) -> &Namespace {
        &self.record.namespace
    }

    /// Returns the revision that created the token's record.
    pub fn created_revision(&self) -> u64 {
        self.created
    }

    /// Returns when the token or one of its ancestors expires, unless it is renewed before then.
    pub fn valid_until(&self) -> Option<UnixMillis> {
        self.record
            .expiry
            .at()
            .into_iter()
            .chain(self.ancestors_expire)
            .min()
    }

    /// Returns when the first of the token's ancestors expires, if that is before the token does.
    pub(crate) fn earlier_ancestor_expiry(&self) -> Option<UnixMillis> {
        self.valid_until()
            .filter(|at| Some(*at) != self.record.expiry.at())
    }

    /// Returns when the token's permissions may change although no record does: when the token, an
    /// ancestor or a rule of its policies expires.
    ///
    /// # Errors
    /// As [`Self::acl`].
    pub fn authorized_until(&self, context: Context<'_>) -> Result<Option<UnixMillis>, ReadError> {
        let rule_expires = self.acl(context)?.expires();
        Ok(self.valid_until().into_iter().chain(rule_expires).min())
    }

    /// Returns the token's type.
    pub fn kind(&self) -> TokenType {
        match self.record.accessor {
            Some(_) => TokenType::Service,
            None => TokenType::Batch,
        }
    }

    /// Returns whether this is a batch token.
    pub fn is_batch(&self) -> bool {
        self.kind() == TokenType::Batch
    }

    /// Returns whether the token depends on no other token.
    pub fn is_orphan(&self) -> bool {
        self.ancestors.is_empty()
    }

    /// Returns the ancestors that the token depends on, oldest first.
    pub(crate) fn ancestors(&self) -> &[TokenHash] {
        &self.ancestors
    }

    /// Returns everything that gives the token its policies.
    pub fn policy_sources(&self) -> PolicySources<'_> {
        PolicySources {
            own: &self.record.policies,
            entity: self.entity.as_ref(),
            is_confined: self.record.confined,
        }
    }

    /// Iterates over the policies that the token gets from its entity and groups.
    pub fn entity_policies(&self) -> impl Iterator<Item = &PolicyName> {
        let policies = self.policy_sources().identity_policies();
        policies.into_iter().flat_map(PolicySet::iter)
    }

    /// Returns the values that fill identity templates, if the token has an entity.
    pub fn identity(&self) -> Option<Identity> {
        self.policy_sources().identity()
    }

    /// Returns the ACL compiled from the policies of the token, its entity and its groups, in the
    /// token's namespace. Its queries take paths of the context's namespace.
    ///
    /// # Errors
    /// Fails if the state cannot be read or a stored policy cannot be parsed.
    pub fn acl(&self, context: Context<'_>) -> Result<Acl, ReadError> {
        let Some(relative_path) = self.namespace().relative_path(context.namespace()) else {
            return Ok(Acl::deny_all());
        };

        let acl = context.in_namespace(self.namespace(), |home| {
            home.cache
                .acls
                .acl_for(home.view, self.policy_sources(), home.now)
        })?;
        Ok(acl.for_descendant(relative_path))
    }

    /// Returns whether the token may make requests in `namespace`, which must be its own or a
    /// descendant. Its own and its ancestors' entities must exist and be enabled.
    fn is_usable_in(&self, namespace: &Namespace) -> bool {
        self.namespace().contains(namespace) && !self.is_blocked()
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked_by_own_entity() || self.is_blocked_by_ancestor_entity()
    }

    pub(super) fn is_blocked_by_own_entity(&self) -> bool {
        let entity = self.entity.as_ref();
        self.record.entity.is_some() && entity.is_none_or(|entity| entity.record().disabled)
    }

    pub(super) fn is_blocked_by_ancestor_entity(&self) -> bool {
        !self
            .ancestor_entities
            .iter()
            .all(AncestorEntity::is_enabled)
    }

    /// Returns whether the token can never make a request again, because an entity was deleted.
    pub(super) fn depends_on_deleted_entity(&self) -> bool {
        (self.record.entity.is_some() && self.entity.is_none())
            || self
                .ancestor_entities
                .iter()
                .any(|ancestor| ancestor.id().is_none())
    }

    /// Converts the entry into a row, to modify and write back.
    pub(super) fn into_row(self) -> Row<Tokens> {
        Row {
            key: self.hash,
            value: Arc::unwrap_or_clone(self.record),
            create_revision: self.created,
            mod_revision: self.created,
        }
    }
}

/// A reference to a token, for validating it again later.
#[derive(Clone, Debug)]
pub(crate) struct TokenHandle {
    hash: TokenHash,
    /// The whole entry, for a batch token, which cannot be read from storage.
    batch: Option<Box<TokenEntry>>,
}

impl TokenHandle {
    pub(crate) fn new(entry: &TokenEntry) -> Self {
        Self {
            hash: entry.hash,
            batch: entry.is_batch().then(|| Box::new(entry.clone())),
        }
    }

    pub(crate) fn hash(&self) -> &TokenHash {
        &self.hash
    }

    /// Returns the token if it is still valid and usable from the client's address.
    pub(crate) fn entry(&self, context: Context<'_>) -> Result<Option<TokenEntry>, TokenError> {
        let found = match &self.batch {
            None => find_by_hash(context, &self.hash)?,
            Some(entry) => revalidate(context, entry)?,
        };
        let allows_address = |entry: &TokenEntry| entry.record.bound_cidrs.allows(context.remote);
        Ok(found.filter(|entry| entry.is_usable_in(context.namespace()) && allows_address(entry)))
    }
}

/// The token that made a request, which was valid when it was checked.
#[derive(Clone, Debug)]
pub struct CallerToken {
    pub(super) id: Arc<TokenId>,
    pub(super) entry: Arc<TokenEntry>,
    /// The view and time of that check.
    pub(super) validated_at: ValidatedAt,
    /// Whether this request has consumed one of the token's limited uses. `entry` already has the
    /// reduced count, although the change is not committed yet.
    pub(super) use_counted: bool,
    /// Whether this request is the token's last use, which revokes it.
    pub(super) last_use: bool,
}

/// The view and time at which a caller was validated.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ValidatedAt(ViewId, UnixMillis);

impl ValidatedAt {
    pub(super) fn from_context(context: Context<'_>) -> Self {
        Self(context.view.id().clone(), context.now)
    }
}

impl CallerToken {
    fn new(context: Context<'_>, id: &TokenId, entry: TokenEntry) -> Self {
        Self {
            id: Arc::new(id.clone()),
            entry: Arc::new(entry),
            validated_at: ValidatedAt::from_context(context),
            use_counted: false,
            last_use: false,
        }
    }

    /// Returns the caller, validated against this view and time. Validation is skipped if it was
    /// already done with the same view and time, since the rows that it depends on are then in the
    /// view's read set.
    pub(super) fn validate_in(&self, context: Context<'_>) -> Result<Self, TokenError> {
        // A view keeps its identity in another namespace.
        if self.is_current_in(context) && self.entry.namespace().contains(context.namespace()) {
            return Ok(self.clone());
        }
        let entry = revalidate(context, &self.entry)?.ok_or(TokenError::InvalidToken)?;
        Ok(Self {
            entry: Arc::new(entry),
            validated_at: ValidatedAt::from_context(context),
            ..self.clone()
        })
    }

    /// Returns whether `entry` is up to date for this context. That is always so for a caller that
    /// has consumed a use: it was validated in its request's view, and `entry` has the reduced
    /// count.
    pub(super) fn is_current_in(&self, context: Context<'_>) -> bool {
        self.use_counted || self.validated_at == ValidatedAt::from_context(context)
    }

    /// Returns the caller's token.
    pub fn entry(&self) -> &TokenEntry {
        &self.entry
    }

    /// Returns the token's own policies.
    pub fn policies(&self) -> &PolicySet {
        &self.entry.record.policies
    }

    /// Returns whether this is a root token.
    pub fn is_root(&self) -> bool {
        self.entry.record.policies.is_root()
    }

    /// Returns whether each request spends one of the token's uses. See [`super::spend_use`]. A token
    /// that an entity blocks can only revoke itself, which then spends none.
    pub fn is_use_limited(&self) -> bool {
        self.entry.record.uses_left.is_some() && !self.entry.is_blocked()
    }

    /// Returns whether this request is the token's last use.
    pub fn is_last_use(&self) -> bool {
        self.last_use
    }
}

/// Authenticates a token ID. Unknown, expired and revoked tokens, tokens of a disabled entity, and
/// tokens used outside their bound CIDRs or their namespace's subtree all produce the same error.
pub fn identify(context: Context<'_>, id: &TokenId) -> Result<CallerToken, TokenError> {
    let entry = find(context, id)?.ok_or(TokenError::InvalidToken)?;
    if !entry.is_usable_in(context.namespace()) || !entry.record.bound_cidrs.allows(context.remote)
    {
        return Err(TokenError::InvalidToken);
    }
    Ok(CallerToken::new(context, id, entry))
}

/// Like [`identify`], for a token that revokes itself. A disabled entity does not block that, because
/// the token would work again once the entity is enabled.
///
/// # Errors
/// Fails with [`TokenError::NotUsableHere`] if the token is valid, so that the caller does not take
/// it for revoked.
pub fn identify_for_revocation(
    context: Context<'_>,
    id: &TokenId,
) -> Result<CallerToken, TokenError> {
    let entry = find(context, id)?.ok_or(TokenError::InvalidToken)?;
    if !entry.namespace().contains(context.namespace())
        || !entry.record.bound_cidrs.allows(context.remote)
    {
        return Err(TokenError::NotUsableHere);
    }
    Ok(CallerToken::new(context, id, entry))
}

/// Returns the namespace of a valid token, whatever the context's is. This does not authenticate it.
pub fn namespace_of(context: Context<'_>, id: &TokenId) -> Result<Option<Namespace>, TokenError> {
    Ok(find(context, id)?.map(|entry| entry.namespace().clone()))
}

/// Like [`namespace_of`], but returns `None` for a token of the context's own namespace. A stored one
/// then needs no validation.
pub fn other_namespace_of(
    context: Context<'_>,
    id: &TokenId,
) -> Result<Option<Namespace>, TokenError> {
    if !id.is_batch() {
        let hash = context.view.barrier().token_hash(id);
        let stored = context.cache.tokens.token(context.view, &hash)?;
        if stored.is_none_or(|(token, _)| token.record.namespace == *context.namespace()) {
            return Ok(None);
        }
    }

    Ok(namespace_of(context, id)?.filter(|own| own != context.namespace()))
}

/// Returns the token's topmost non-root ancestor in its own namespace, or the token itself. Per-client
/// limits are counted against it, so that a client gains no capacity by creating child tokens, and
/// tenants share none through the operator who created their tokens.
pub fn top_ancestor(context: Context<'_>, entry: &TokenEntry) -> Result<TokenHash, TokenError> {
    for hash in &entry.ancestors {
        let ancestor = find_by_hash(context, hash)?;
        if let Some(ancestor) = ancestor
            && !ancestor.record.policies.is_root()
            && ancestor.namespace() == entry.namespace()
        {
            // A batch token records only its parent, which records the remaining ancestors.
            return top_ancestor(context, &ancestor);
        }
    }
    Ok(entry.hash)
}

/// Returns the service or batch token with this ID, if it is valid. It can be of any namespace.
pub(crate) fn find(context: Context<'_>, id: &TokenId) -> Result<Option<TokenEntry>, TokenError> {
    if id.is_batch() {
        return batch::open(context, id);
    }
    find_by_hash(context, &context.view.barrier().token_hash(id))
}

/// Validates a known token again, and returns it if it is valid and usable in this view.
pub(super) fn revalidate(
    context: Context<'_>,
    entry: &TokenEntry,
) -> Result<Option<TokenEntry>, TokenError> {
    let found = if entry.is_batch() {
        match batch::validate(context, &batch::to_owner(entry))? {
            None => None,
            Some(ancestry) => Some(TokenEntry {
                entity: resolve_entity(context, &entry.record)?,
                ancestors_expire: ancestry.expires,
                ancestor_entities: ancestry.entities,
                ..entry.clone()
            }),
        }
    } else {
        find_by_hash(context, &entry.hash)?
    };
    Ok(found.filter(|entry| entry.is_usable_in(context.namespace())))
}

/// Returns the stored token with this hash, if it is valid. Everything that the result depends on
/// enters the read set, so a transaction built on it conflicts with any change, including the
/// revocation of an ancestor.
pub(crate) fn find_by_hash(
    context: Context<'_>,
    hash: &TokenHash,
) -> Result<Option<TokenEntry>, TokenError> {
    let view = context.view;
    let Some((DecodedToken { record, path }, created)) = context.cache.tokens.token(view, hash)?
    else {
        return Ok(None);
    };

    view.depend_on::<Tombstones>(hash);
    // Orphan markers (the records of `revoke-orphan`) need not be in the read set: writing one also
    // deletes the ancestor's record, which is read below.
    for ancestor in &record.ancestors {
        view.depend_on::<Tombstones>(ancestor);
    }

    let ancestors = context
        .revocations
        .effective_ancestors(&record.ancestors, created)
        .to_vec();
    if context.revocations.revokes_token(hash, &ancestors, created)
        || is_revoked_by_path(context, &record.namespace, (&record.path, &path), created)?
        || is_revoked_by_entity(context, &record.namespace, record.entity, created)
        || has_expired(context, &record)
    {
        return Ok(None);
    }

    let Some(ancestry) = validate_ancestors(context, &ancestors, &record.namespace, created)?
    else {
        return Ok(None);
    };

    Ok(Some(TokenEntry {
        hash: *hash,
        entity: resolve_entity(context, &record)?,
        record,
        created,
        ancestors,
        parent: ancestry.parent,
        ancestors_expire: ancestry.expires,
        ancestor_entities: ancestry.entities,
    }))
}

/// Reads a token's entity in the token's namespace.
pub(super) fn resolve_entity(
    context: Context<'_>,
    record: &TokenRecord,
) -> Result<Option<ResolvedEntity>, ReadError> {
    context.in_namespace(&record.namespace, |home| {
        identity::resolve_token_entity(home, record.entity)
    })
}

pub(super) fn has_expired(context: Context<'_>, record: &TokenRecord) -> bool {
    record
        .expiry
        .at()
        .is_some_and(|expiry| context.view.has_expired(expiry, context.now))
}

/// Returns whether no path tombstone applies to a source path. Root tokens from init and generate-root
/// are exempt, so that operators keep access after revoking everyone else.
pub(super) fn is_exempt_path(namespace: &Namespace, path: &str) -> bool {
    namespace.is_root() && path == ROOT_PATH
}

/// Returns whether a path tombstone (the record of a revocation by path) revokes a token issued at
/// `path` at revision `created`. The tombstone keys enter the read set.
pub(super) fn is_revoked_by_path(
    context: Context<'_>,
    namespace: &Namespace,
    (path, hashes): (&str, &NameChain),
    created: u64,
) -> Result<bool, ReadError> {
    if is_exempt_path(namespace, path) {
        return Ok(false);
    }
    let view = context.view;
    // A token newer than the latest path revocation needs no lookups.
    let may_be_revoked = context.revocations.may_revoke_by_path(namespace, created);
    for chain in hashes.prefixes() {
        // Depend only on these rows, so that revocations of other paths cause no conflict.
        view.depend_on::<TokenPathTombstones>(&chain);
        if may_be_revoked {
            let tombstone = view.peek_revision::<TokenPathTombstones>(&chain)?;
            if tombstone.is_some_and(|at| created <= at) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns whether an entity tombstone revokes a token that stores `entity`, and was created at
/// revision `created`. The tombstone keys enter the read set.
pub(super) fn is_revoked_by_entity(
    context: Context<'_>,
    namespace: &Namespace,
    entity: Option<EntityId>,
    created: u64,
) -> bool {
    for key in entity_tombstone_keys(namespace, entity) {
        context.view.depend_on::<EntityTombstones>(&key);
    }
    context
        .revocations
        .revokes_entity(namespace, entity, created)
}
