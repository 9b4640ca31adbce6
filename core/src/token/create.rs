//! Token creation. A child gets no more permissions than its parent unless the caller has `sudo`.
//! Only a root token can create a root token.
//!
//! Creating a token in a descendant namespace requires `sudo`. That token inherits neither policies
//! nor an entity, because their names and IDs mean something else there.

mod confinement;
mod effective;
mod entity_alias;

use std::num::NonZeroU32;

use self::effective::{
    bound_cidrs, check_batch, effective_token_type, effective_ttl, effective_use_limit, load_role,
    source_path,
};
pub(super) use self::effective::{initial_ttl, resolve_token_type};

use super::{
    Context, Create, CreatePath, MissingPrivilege, Permit, Plan, TokenEntry, TokenError, TokenInfo,
    TokenPrecondition, TokenType, batch,
    entry::{ROOT_PATH, find_by_hash},
    orphans::creators,
    role_policies,
    token_lease::key_of_token_lease,
};
use crate::{
    barrier::TokenHash,
    identity::ResolvedEntity,
    namespace, policy, quota,
    random::Random,
    state::{
        AccessorRecord, Accessors, Due, DueKind, OrphansByCreator, TimeIndex, TokenChildren,
        TokenLeases, TokenRecord, TokenRoleRecord, Tokens, Txn,
    },
    types::{
        Accessor, Cidrs, DisplayName, Expiry, Meta, Namespace, PolicyName, PolicySet,
        PolicySetError, TokenId, TtlRequest,
        limits::{DISPLAY_NAME_BYTES_MAX, POLICIES_MAX, TOKEN_ANCESTORS_MAX},
    },
};

/// Parameters for creating a token.
#[derive(Clone, Debug)]
pub struct CreateRequest {
    /// A custom token ID.
    pub id: Option<TokenId>,
    /// The token's policies. If empty, it inherits its parent's.
    pub policies: PolicySet,
    /// Whether to omit the `default` policy.
    pub no_default_policy: bool,
    /// Whether to create an orphan.
    pub no_parent: bool,
    /// Arbitrary metadata.
    pub meta: Meta,
    /// The name shown in listings.
    pub display_name: String,
    /// The use limit. `None` means unlimited.
    pub num_uses: Option<NonZeroU32>,
    /// Whether the token can be renewed.
    pub renewable: bool,
    /// The initial TTL.
    pub ttl: TtlRequest,
    /// A hard limit on the token's lifetime, including renewals.
    pub explicit_max_ttl: TtlRequest,
    /// If set, the token is periodic, and each renewal grants this TTL.
    pub period: TtlRequest,
    /// The token type. `None` uses the role's type, or else a service token.
    pub token_type: Option<TokenType>,
    /// Networks from which the token may be used.
    pub bound_cidrs: Cidrs,
    /// The alias at `auth/token` of the entity to attach the token to. The role must allow it.
    pub entity_alias: Option<String>,
}

impl Default for CreateRequest {
    fn default() -> Self {
        Self {
            id: None,
            policies: PolicySet::default(),
            no_default_policy: false,
            no_parent: false,
            meta: Meta::default(),
            display_name: String::new(),
            num_uses: None,
            renewable: true,
            ttl: TtlRequest::Default,
            explicit_max_ttl: TtlRequest::Default,
            period: TtlRequest::Default,
            token_type: None,
            bound_cidrs: Cidrs::default(),
            entity_alias: None,
        }
    }
}

/// A newly created token.
#[derive(Clone, Debug)]
pub struct CreatedToken {
    /// The token ID. It is not stored and cannot be retrieved later.
    pub id: TokenId,
    /// The token's details.
    pub info: TokenInfo,
    /// Warnings about differences between the request and the token.
    pub warnings: Vec<String>,
}

/// Creates a token for the caller.
pub fn create(
    permit: &Permit<'_, Create>,
    request: CreateRequest,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    let context = permit.context;
    let parent = &permit.caller.entry;
    let role = load_role(permit)?;
    let role = role.as_ref();
    // A role's `orphan` setting overrides the request.
    let no_parent = match role {
        Some(role) => role.orphan,
        None => permit.action.0 == CreatePath::Orphan || request.no_parent,
    };

    check_privileges(permit, &request)?;
    if permit.caller.is_use_limited() {
        return Err(TokenPrecondition::UseLimitedParent.into());
    }
    if parent.is_batch() {
        return Err(TokenPrecondition::BatchParent.into());
    }

    let uses_left = effective_use_limit(&request, role)?;
    let display_name = DisplayName::for_token(&request.display_name).ok_or_else(|| {
        TokenError::argument(
            "display_name",
            format!("must be at most {DISPLAY_NAME_BYTES_MAX} bytes"),
        )
    })?;

    let policies = child_policies(permit, &request, role)?;
    check_assignable(&policies)?;

    let (kind, mut warnings) = effective_token_type(&request, role);
    if request.no_parent && !no_parent {
        warnings.push(
            "no_parent was ignored: the role determines whether its tokens are orphans".to_owned(),
        );
    }
    if kind == TokenType::Batch {
        check_batch(&request, &policies, uses_left, role)?;
    }

    let (grant, explicit_max_ttl) =
        effective_ttl(context, kind, &request, role, policies.is_root())?;
    if grant.expiry == Expiry::Never && parent.record.expiry != Expiry::Never {
        return Err(TokenPrecondition::ExpiringRootParent.into());
    }
    warnings.extend(grant.warnings);

    for name in policies.iter() {
        if !policy::exists(context.view, name)? {
            warnings.push(format!("policy \"{name}\" does not exist"));
        }
    }

    let may_renew = kind == TokenType::Service && role.is_none_or(|role| role.renewable);
    let mut txn = Txn::default();
    let entity = match &request.entity_alias {
        Some(alias) => Some(entity_alias::entity(
            context, &mut txn, role, alias, random,
        )?),
        // A child inherits its parent's entity.
        None => parent
            .entity
            .clone()
            .filter(|_| !no_parent && is_local(permit)),
    };
    let confined = entity.is_some()
        && request.entity_alias.is_none()
        && confinement::is_confined(context, parent, &request, role, &mut warnings);

    let record = TokenRecord {
        namespace: context.namespace().clone(),
        accessor: (kind == TokenType::Service)
            .then(|| Accessor::issue(random).in_namespace(context.namespace().id())),
        ancestors: child_ancestors(parent, no_parent)?,
        policies,
        path: source_path(&permit.action.0, role),
        display_name,
        uses_left,
        created: context.now,
        expiry: grant.expiry,
        creation_ttl: grant.ttl,
        explicit_max_ttl,
        period: request.period.requested(),
        renewable: request.renewable && may_renew && grant.expiry != Expiry::Never,
        last_renewal: None,
        last_increment: None,
        role: role.map(|role| role.name.clone()),
        bound_cidrs: bound_cidrs(permit, &request, role)?,
        meta: request.meta,
        entity: entity.as_ref().map(|entity| entity.record().id),
        confined,
        login: None,
        creators: creators(parent, entity.as_ref()),
    };

    let issued = plan_token(context, request.id, record, entity, warnings, random)?;
    txn.append(issued.txn);
    Ok(Plan { txn, ..issued })
}

/// Creates a non-expiring root token for init and generate-root, which do their own authorization.
pub fn create_root(
    context: Context<'_>,
    id: Option<TokenId>,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    let record = TokenRecord {
        namespace: Namespace::ROOT,
        accessor: Some(Accessor::issue(random)),
        ancestors: Vec::new(),
        policies: PolicySet::root(),
        path: ROOT_PATH.to_owned(),
        display_name: DisplayName::root(),
        meta: Meta::default(),
        uses_left: None,
        created: context.now,
        expiry: Expiry::Never,
        creation_ttl: None,
        explicit_max_ttl: None,
        period: None,
        renewable: false,
        last_renewal: None,
        last_increment: None,
        role: None,
        bound_cidrs: Cidrs::default(),
        entity: None,
        login: None,
        creators: Vec::new(),
        confined: false,
    };

    plan_token(context, id, record, None, Vec::new(), random)
}

/// Returns whether the token is created in its creator's own namespace.
fn is_local(permit: &Permit<'_, Create>) -> bool {
    permit.caller.entry.namespace() == permit.context.namespace()
}

/// Checks the options that require `sudo` on the path.
fn check_privileges(
    permit: &Permit<'_, Create>,
    request: &CreateRequest,
) -> Result<(), TokenError> {
    if !is_local(permit) {
        permit.require_sudo("create a token in a descendant namespace")?;
    }
    if request.id.is_some() {
        // All namespaces share one set of IDs, so a tenant could probe or occupy those of others.
        if !permit.context.namespace().is_root() {
            return Err(TokenError::argument(
                "id",
                "can be specified only in the root namespace",
            ));
        }

        permit.require_sudo("specify a token ID")?;
    }
    if request.no_parent && permit.action.0 == CreatePath::Child {
        permit.require_sudo("create an orphan token")?;
    }
    if request.period.requested().is_some() {
        permit.require_sudo("create a periodic token")?;
    }
    Ok(())
}

/// Rejects the `response-wrapping` policy, which would let a token pass as a wrapping token.
pub(super) fn check_assignable(policies: &PolicySet) -> Result<(), TokenError> {
    if policies.contains(&PolicyName::response_wrapping()) {
        return Err(TokenError::argument(
            "policies",
            "the response-wrapping policy is reserved for wrapping tokens",
        ));
    }
    Ok(())
}

/// Returns a child's policies. If `default` is to be omitted, it is not inherited either.
fn child_policies(
    permit: &Permit<'_, Create>,
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
) -> Result<PolicySet, TokenError> {
    let policies = allowed_policies(permit, request, role)?;
    let role_omits_default =
        role.is_some_and(|role| role.no_default_policy) && request.policies.is_empty();
    if request.no_default_policy || role_omits_default {
        Ok(policies.without_default())
    } else {
        Ok(policies)
    }
}

/// Returns the policies that the caller may assign. A role's allow and deny lists take precedence.
/// Otherwise the policies must be a subset of the parent's, unless the caller has `sudo`. Only a
/// root token can assign `root`, regardless of the role.
fn allowed_policies(
    permit: &Permit<'_, Create>,
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
) -> Result<PolicySet, TokenError> {
    let parent_policies = if is_local(permit) {
        permit.caller.policies()
    } else {
        &PolicySet::default()
    };

    if let Some(role) = role.filter(|role| role_policies::has_policy_lists(role)) {
        let no_default = request.no_default_policy;
        let policies =
            role_policies::policies(role, &request.policies, parent_policies, no_default)?;
        check_root_policy(permit, &policies)?;
        return Ok(policies);
    }

    let requested = if request.policies.is_empty() {
        parent_policies
    } else {
        &request.policies
    };
    check_root_policy(permit, requested)?;
    if !permit.has_sudo() && !requested.is_subset(parent_policies) {
        return Err(MissingPrivilege::PoliciesNotSubset.into());
    }

    // A parent without `default` cannot grant it.
    let may_add_default =
        permit.has_sudo() || parent_policies.contains(&PolicyName::default_policy());
    let omit_default = request.no_default_policy || role.is_some_and(|role| role.no_default_policy);
    if omit_default || !may_add_default {
        return Ok(requested.clone());
    }

    requested
        .clone()
        .with_default()
        .map_err(|error| TokenError::argument("policies", error))
}

fn check_root_policy(permit: &Permit<'_, Create>, policies: &PolicySet) -> Result<(), TokenError> {
    if policies.is_root() && !permit.context.namespace().is_root() {
        return Err(TokenError::argument(
            "policies",
            "the root policy exists only in the root namespace",
        ));
    }
    if policies.is_root() && !permit.caller.is_root() {
        return Err(MissingPrivilege::RootOnly.into());
    }

    Ok(())
}

fn child_ancestors(parent: &TokenEntry, no_parent: bool) -> Result<Vec<TokenHash>, TokenError> {
    if no_parent {
        return Ok(Vec::new());
    }
    if parent.ancestors.len() >= TOKEN_ANCESTORS_MAX {
        return Err(TokenPrecondition::TooDeep.into());
    }
    Ok(parent
        .ancestors
        .iter()
        .copied()
        .chain([parent.hash])
        .collect())
}

/// Creates a batch token, which writes nothing. It records only its parent, whose own validity
/// covers the other ancestors.
fn plan_batch(
    context: Context<'_>,
    mut record: TokenRecord,
    entity: Option<ResolvedEntity>,
    warnings: Vec<String>,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    record.ancestors = record.ancestors.pop().into_iter().collect();
    let created = context.view.revision().saturating_add(1);
    let id = batch::seal(context, &record, created, random)?;
    let entry = TokenEntry {
        hash: context.view.barrier().token_hash(&id),
        created,
        ancestors: record.ancestors.clone(),
        record: record.into(),
        parent: None,
        ancestors_expire: None,
        ancestor_entities: Vec::new(),
        entity,
    };
    let info = TokenInfo::new(&entry, Some(id.clone()), context.now);
    Ok(Plan {
        txn: Txn::default(),
        response: CreatedToken { id, info, warnings },
    })
}

/// Plans the rows of a new token that belongs to `entity`. A batch token has no rows.
pub(crate) fn plan_token(
    context: Context<'_>,
    id: Option<TokenId>,
    record: TokenRecord,
    entity: Option<ResolvedEntity>,
    warnings: Vec<String>,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    // A deletion revokes only the tokens that are older than it.
    if !context.in_namespace(&record.namespace, namespace::is_open)? {
        return Err(TokenPrecondition::NamespaceClosing.into());
    }

    // An auth method can combine several lists, each of which is within the limit.
    if record.policies.len() > POLICIES_MAX {
        return Err(TokenError::argument("policies", PolicySetError::TooMany));
    }

    if record.accessor.is_none() {
        return plan_batch(context, record, entity, warnings, random);
    }

    let view = context.view;
    let barrier = context.view.barrier();
    let is_chosen = id.is_some();
    let id = id.unwrap_or_else(|| TokenId::issue(random));
    let hash = barrier.token_hash(&id);
    // The ID of a revoked or expired token stays taken until its record is cleaned up. A generated
    // ID is as unlikely to be taken as to be guessed, and its lookup would search every level of
    // the database.
    if is_chosen && view.get::<Tokens>(&hash)?.is_some() {
        return Err(match find_by_hash(context, &hash)? {
            Some(_) => TokenError::argument("id", "a token with this ID already exists"),
            None => TokenError::CleanupPending,
        });
    }

    let mut txn = Txn::default();
    let lease = key_of_token_lease(barrier, &hash, &record);
    quota::admit_token(context, &mut txn, &record.path, &lease)?;

    // The token gauge assumes that this never replaces a row.
    txn.insert::<Tokens>(barrier, &hash, &record, random)?;
    if let Some(accessor) = record.accessor.clone() {
        let key = barrier.accessor_hash(&accessor);
        let row = AccessorRecord {
            accessor,
            token: hash,
        };
        txn.insert_in::<Accessors>(&view.in_namespace(&record.namespace), &key, &row, random)?;
    }

    txn.insert::<TokenLeases>(barrier, &lease, &hash, random)?;
    if let Some(parent) = record.ancestors.last() {
        txn.insert::<TokenChildren>(barrier, &(*parent, hash), &(), random)?;
    }
    for creator in record.indexed_creators() {
        txn.insert::<OrphansByCreator>(barrier, &(*creator, hash), &(), random)?;
    }
    if let Expiry::At(at) = record.expiry {
        txn.insert::<TimeIndex>(
            barrier,
            &Due {
                at,
                kind: DueKind::Token(hash),
            },
            &(),
            random,
        )?;
    }

    let entry = TokenEntry {
        hash,
        created: 0,
        ancestors: record.ancestors.clone(),
        record: record.into(),
        parent: None,
        ancestors_expire: None,
        ancestor_entities: Vec::new(),
        entity,
    };
    let info = TokenInfo::new(&entry, Some(id.clone()), context.now);
    Ok(Plan {
        txn,
        response: CreatedToken { id, info, warnings },
    })
}
