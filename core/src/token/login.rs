//! Issues tokens for logins. The auth method verifies the identity and supplies the token's
//! settings, and is consulted again on each renewal.

use std::num::NonZeroU32;

use super::{
    Context, CreatedToken, Permit, Plan, Renew, RequestedTtls, TokenError, TokenPrecondition,
    TokenType, TtlConfig,
    create::{check_assignable, initial_ttl, plan_token, resolve_token_type},
    entry::{is_revoked_by_entity, is_revoked_by_path},
    source_path,
    target::resolve,
    ttl::min_ttl,
};
use crate::{
    identity::{self, MfaConstraints, ResolvedEntity},
    random::Random,
    state::{LoginRecord, MountRecord, ReadError, TokenRecord, Txn},
    types::{Accessor, Cidrs, DisplayName, EntityId, Meta, PolicySet, Secret, Ttl, TtlRequest},
};

/// The settings for a login's token. Unset values and zero durations fall back to the mount's and
/// the system's settings.
#[derive(Clone, Debug)]
pub struct TokenParams {
    /// The display name, appended to the mount's name. If empty, only the mount's name is used.
    pub display_name: String,
    /// The token's policies. Must not include `root`.
    pub policies: PolicySet,
    /// Whether to omit the `default` policy.
    pub no_default_policy: bool,
    /// The initial TTL.
    pub ttl: Option<Ttl>,
    /// The maximum lifetime, including renewals. Does not apply to periodic tokens.
    pub max_ttl: Option<Ttl>,
    /// A hard limit on the lifetime, which also applies to periodic tokens.
    pub explicit_max_ttl: Option<Ttl>,
    /// If set, the token is periodic, and each renewal grants this TTL.
    pub period: Option<Ttl>,
    /// The use limit. `None` means unlimited.
    pub num_uses: Option<NonZeroU32>,
    /// The token type, if the mount allows a choice.
    pub token_type: Option<TokenType>,
    /// Networks from which the token may be obtained and used.
    pub bound_cidrs: Cidrs,
    /// Whether the login may come from outside `bound_cidrs`, for clients that log in on behalf of
    /// another machine.
    pub login_from_any_address: bool,
    /// The token's metadata.
    pub meta: Meta,
    /// The entity alias's metadata, which policy templates can refer to.
    pub alias_meta: Meta,
    /// The names of the user's groups in the auth method. The entity becomes a member of exactly
    /// those external groups of this mount that have one of the names as their alias. `None` means
    /// no groups at a login, and leaves the memberships as they are at a renewal.
    pub group_aliases: Option<Vec<String>>,
    /// Whether the token can be renewed.
    pub renewable: bool,
}

impl Default for TokenParams {
    fn default() -> Self {
        Self {
            display_name: String::new(),
            policies: PolicySet::default(),
            no_default_policy: false,
            ttl: None,
            max_ttl: None,
            explicit_max_ttl: None,
            period: None,
            num_uses: None,
            token_type: None,
            bound_cidrs: Cidrs::default(),
            login_from_any_address: false,
            meta: Meta::default(),
            alias_meta: Meta::default(),
            group_aliases: None,
            renewable: true,
        }
    }
}

/// A user whom an auth method has verified, and who is allowed to log in.
pub struct AdmittedLogin<'a> {
    context: Context<'a>,
    mount: &'a MountRecord,
    path: &'a str,
    alias: &'a str,
    entity: ResolvedEntity,
}

impl<'a> AdmittedLogin<'a> {
    /// Admits the user that the auth method at `mount` identified as `alias`, through a request to
    /// `path`. The plan creates the alias's entity if necessary, and updates its external groups.
    ///
    /// # Errors
    /// Fails if the client's address is outside the bound CIDRs, the entity is disabled, or the login is
    /// barred.
    pub fn new(
        context: Context<'a>,
        mount: &'a MountRecord,
        path: &'a str,
        alias: &'a str,
        params: &TokenParams,
        random: &mut dyn Random,
    ) -> Result<Plan<Self>, TokenError> {
        let mut txn = Txn::default();
        let entity = identity::log_in(context, &mut txn, mount, alias, params, random)?;
        let address_allowed =
            params.login_from_any_address || params.bound_cidrs.allows(context.remote);
        if !address_allowed {
            return Err(TokenError::WrongCredentials);
        }
        if entity.record().disabled {
            return Err(TokenError::EntityDisabled);
        }

        let response = Self {
            context,
            mount,
            path,
            alias,
            entity,
        };
        Ok(Plan { txn, response })
    }

    /// Returns whether a token would have been revoked by now, had the login issued it at
    /// `revision`.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn is_revoked_since(&self, revision: u64) -> Result<bool, ReadError> {
        let context = self.context;
        let source = source_path::for_login(context, self.path, self.alias)?;
        let hashes = context.view.name_chain(source.split('/'));

        Ok(is_revoked_by_entity(
            context,
            context.namespace(),
            Some(self.entity_id()),
            revision,
        ) || is_revoked_by_path(context, context.namespace(), (&source, &hashes), revision)?
            || source_path::is_revoked_in_lower_case(context, &source, revision)?)
    }

    /// Returns the ID of the user's entity.
    pub fn entity_id(&self) -> EntityId {
        self.entity.record().id
    }

    /// Returns the second factors that the caller must verify before [`Self::issue`].
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn mfa_constraints(&self) -> Result<MfaConstraints, ReadError> {
        identity::login_constraints(self.context, (self.mount, self.alias), Some(&self.entity))
    }

    /// Issues an orphan token that belongs to the user's entity. `renewal` is passed back to the
    /// auth method when the token is renewed.
    ///
    /// # Errors
    /// Fails if the settings are invalid or the state cannot be read.
    pub fn issue(
        self,
        params: TokenParams,
        renewal: Vec<u8>,
        random: &mut dyn Random,
    ) -> Result<Plan<CreatedToken>, TokenError> {
        let Self {
            context,
            mount,
            path,
            alias,
            entity,
        } = self;

        let kind = resolve_token_type(params.token_type, mount.token_type);
        let is_service = kind == TokenType::Service;
        if params.num_uses.is_some() && !is_service {
            return Err(TokenError::argument(
                "num_uses",
                "batch tokens cannot have a use limit",
            ));
        }

        let policies = effective_policies(&params)?;
        let requested = RequestedTtls {
            ttl: TtlRequest::new(params.ttl),
            explicit_max: TtlRequest::new(params.explicit_max_ttl),
            period: TtlRequest::new(params.period),
            root: false,
        };
        let bounds = ttl_bounds(context, mount, params.max_ttl);
        let lifetime = initial_ttl(&bounds, kind, requested, context.now);

        let record = TokenRecord {
            namespace: context.namespace().clone(),
            accessor: is_service
                .then(|| Accessor::issue(random).in_namespace(context.namespace().id())),
            ancestors: Vec::new(),
            policies,
            path: source_path::for_login(context, path, alias)?,
            display_name: DisplayName::for_login(mount.path.as_str(), &params.display_name),
            meta: params.meta,
            uses_left: params.num_uses,
            created: context.now,
            expiry: lifetime.expiry,
            creation_ttl: lifetime.ttl,
            explicit_max_ttl: requested.explicit_max.requested().filter(|_| is_service),
            period: requested.period.requested().filter(|_| is_service),
            renewable: params.renewable && is_service,
            last_renewal: None,
            last_increment: None,
            role: None,
            bound_cidrs: params.bound_cidrs,
            entity: Some(entity.record().id),
            creators: Vec::new(),
            confined: false,
            login: is_service.then(|| LoginRecord {
                mount: mount.id,
                alias: alias.to_owned(),
                renewal: Secret::new(renewal),
            }),
        };

        plan_token(
            context,
            None,
            record,
            Some(entity),
            lifetime.warnings,
            random,
        )
    }
}

/// Admits a user and issues the token, without a second factor.
#[cfg(test)]
pub(crate) fn login(
    context: Context<'_>,
    mount: &MountRecord,
    path: &str,
    alias: &str,
    params: TokenParams,
    renewal: Vec<u8>,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    let admitted = AdmittedLogin::new(context, mount, path, alias, &params, random)?;
    let issued = admitted.response.issue(params, renewal, random)?;

    let mut txn = admitted.txn;
    txn.append(issued.txn);
    Ok(Plan { txn, ..issued })
}

/// Returns the token's policies, adding `default` unless it is to be omitted.
fn effective_policies(params: &TokenParams) -> Result<PolicySet, TokenError> {
    let policies = params.policies.clone();
    if policies.is_root() {
        return Err(TokenError::argument(
            "policies",
            "auth methods cannot issue root tokens",
        ));
    }
    check_assignable(&policies)?;
    if params.no_default_policy {
        return Ok(policies);
    }
    let policies = policies.with_default();
    policies.map_err(|error| TokenError::argument("policies", error))
}

/// Returns the mount's default and max TTLs, capped at the auth method's maximum.
fn ttl_bounds(context: Context<'_>, mount: &MountRecord, max: Option<Ttl>) -> TtlConfig {
    mount
        .effective_ttls(context.ttl)
        .capped_at(TtlRequest::new(max))
}

/// Returns the login that issued the token to be renewed, if any. Its auth method must be consulted
/// before the renewal.
pub fn login_to_renew(permit: &Permit<'_, Renew>) -> Result<Option<LoginRecord>, TokenError> {
    let (entry, _) = resolve(permit, &permit.action.0)?.ok_or(TokenError::NotFound)?;
    Ok(entry.record.login.clone())
}

/// Returns the TTL limits for renewing a login's token, and its record with the auth method's
/// current TTLs. `current_params` is the auth method's result, or `None` if the user no longer
/// exists.
pub(super) fn renewal_terms(
    context: Context<'_>,
    record: &TokenRecord,
    login: &LoginRecord,
    current_params: Option<TokenParams>,
) -> Result<(TtlConfig, TokenRecord), TokenError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == login.mount);
    let (Some(mount), Some(params)) = (mount, current_params) else {
        return Err(TokenPrecondition::NoLogin.into());
    };

    // Ignore `default`, which may have been added at login.
    if params.policies.without_default() != record.policies.clone().without_default() {
        return Err(TokenPrecondition::PoliciesChanged.into());
    }

    let nonzero = |ttl| TtlRequest::new(ttl).requested();
    let record = TokenRecord {
        creation_ttl: nonzero(params.ttl),
        explicit_max_ttl: min_ttl(record.explicit_max_ttl, nonzero(params.explicit_max_ttl)),
        period: nonzero(params.period),
        renewable: record.renewable && params.renewable,
        ..record.clone()
    };
    Ok((ttl_bounds(context, mount, params.max_ttl), record))
}
