//! Logins: an auth method has found out who somebody is, and says what the token is to be. It is asked again
//! when that is renewed.

use std::num::NonZeroU32;

use super::{
    Context, CreatedToken, Permit, Plan, Precondition, Renew, RequestedTtls, TokenError, TokenType,
    TtlConfig,
    create::{check_assignable, kind_of, life, plan},
    lookup::resolve,
    ttl::least,
};
use crate::{
    identity,
    random::Random,
    state::{LoginRecord, MountRecord, TokenRecord, Txn},
    types::{Accessor, Cidrs, DisplayName, Meta, PolicySet, Secret, Ttl, TtlRequest},
};

/// What the token of a login is to be. Where nothing is said, the mount and the system decide; a time of
/// zero says nothing.
#[derive(Clone, Debug)]
pub struct TokenParams {
    /// Its name for listings, behind that of the mount; empty: that alone.
    pub display_name: String,
    /// What it may do. Never root.
    pub policies: PolicySet,
    /// Whether `default` isn't added to them.
    pub no_default_policy: bool,
    /// How long it lives.
    pub ttl: Option<Ttl>,
    /// How long it lives at most, renewals included, unless it is periodic.
    pub max_ttl: Option<Ttl>,
    /// The same for periodic ones, too.
    pub explicit_max_ttl: Option<Ttl>,
    /// Makes it periodic: each renewal gives it this long.
    pub period: Option<Ttl>,
    /// How often it can be used; `None`: without limit.
    pub num_uses: Option<NonZeroU32>,
    /// Its kind, if the mount leaves a choice.
    pub token_type: Option<TokenType>,
    /// Networks that it may be used from, and got from.
    pub bound_cidrs: Cidrs,
    /// Whether it may be got from elsewhere, too: somebody logs in for another machine.
    pub given_anywhere: bool,
    /// What there is to say of the token.
    pub meta: Meta,
    /// What there is to say of who logged in: templates of policies know it as the alias's metadata.
    pub alias_meta: Meta,
    /// Whether it can be renewed.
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
            given_anywhere: false,
            meta: Meta::default(),
            alias_meta: Meta::default(),
            renewable: true,
        }
    }
}

/// Returns the path under which a login's token is recorded. If the path ends in the caller's name,
/// it gets the auth method's spelling, so that revoking that prefix reaches all of the user's tokens.
fn source_path(path: &str, alias: &str) -> String {
    match path.rsplit_once("/login/") {
        Some((mount, name)) if name.to_lowercase() == alias.to_lowercase() => {
            format!("{mount}/login/{alias}")
        }
        _ => path.to_owned(),
    }
}

/// Makes a token for somebody whom the auth method at `mount` calls `alias`, by a request to this path. It
/// has no parent, and belongs to the entity of that alias, which is made if there is none. `renewal` is for
/// the auth method, when the token is renewed.
///
/// # Errors
/// The entity is disabled, or the caller's address isn't among those of the terms: this comes first, so that
/// no other refusal tells that the proof was right. Or the terms are wrong, or the state can't be read.
pub fn login(
    context: Context<'_>,
    mount: &MountRecord,
    path: &str,
    alias: &str,
    mut terms: TokenParams,
    renewal: Vec<u8>,
    random: &mut dyn Random,
) -> Result<Plan<CreatedToken>, TokenError> {
    let mut txn = Txn::default();
    let meta = std::mem::take(&mut terms.alias_meta);
    let entity = identity::log_in(context, &mut txn, mount, alias, meta, random)?;
    let is_near = terms.given_anywhere || terms.bound_cidrs.admit(context.remote);
    if entity.disabled || !is_near {
        return Err(TokenError::WrongCredentials);
    }
    let kind = kind_of(terms.token_type, mount.token_type);
    let is_service = kind == TokenType::Service;
    if terms.num_uses.is_some() && !is_service {
        return Err(TokenError::argument("num_uses", "a batch token has none"));
    }
    let policies = policies(&terms)?;
    let asked = RequestedTtls {
        ttl: TtlRequest::new(terms.ttl),
        explicit_max: TtlRequest::new(terms.explicit_max_ttl),
        period: TtlRequest::new(terms.period),
        root: false,
    };
    let bounds = bounds(context, mount, terms.max_ttl);
    let life = life(&bounds, kind, asked, context.now);
    let record = TokenRecord {
        accessor: is_service.then(|| Accessor::issue(random)),
        ancestors: Vec::new(),
        policies,
        path: source_path(path, alias),
        display_name: DisplayName::for_login(mount.path.as_str(), &terms.display_name),
        meta: terms.meta,
        uses_left: terms.num_uses,
        created: context.now,
        expiry: life.expiry,
        creation_ttl: life.ttl,
        explicit_max_ttl: asked.explicit_max.asked().filter(|_| is_service),
        period: asked.period.asked().filter(|_| is_service),
        renewable: terms.renewable && is_service,
        last_renewal: None,
        last_increment: None,
        role: None,
        bound_cidrs: terms.bound_cidrs,
        entity: Some(entity.id),
        login: is_service.then(|| LoginRecord {
            mount: mount.id,
            alias: alias.to_owned(),
            renewal: Secret::new(renewal),
        }),
    };
    let made = plan(context, None, record, Some(entity), life.warnings, random)?;
    txn.append(made.txn);
    Ok(Plan { txn, ..made })
}

/// The policies of the token: `default` among them, unless that isn't wanted.
fn policies(terms: &TokenParams) -> Result<PolicySet, TokenError> {
    let policies = terms.policies.clone();
    if policies.is_root() {
        return Err(TokenError::argument(
            "policies",
            "a login gives no root token",
        ));
    }
    check_assignable(&policies)?;
    if terms.no_default_policy {
        return Ok(policies);
    }
    let policies = policies.with_default();
    policies.map_err(|error| TokenError::argument("policies", error))
}

/// The bounds of lifetimes: those of the mount, and the maximum that the auth method names.
fn bounds(context: Context<'_>, mount: &MountRecord, max: Option<Ttl>) -> TtlConfig {
    mount.bounds(context.ttl).at_most(TtlRequest::new(max))
}

/// The login that made the token which is to be renewed: its auth method must be asked before. `None`: none
/// did.
pub fn login_of(permit: &Permit<'_, Renew>) -> Result<Option<LoginRecord>, TokenError> {
    let found = resolve(permit.context, &permit.caller, &permit.action.0)?;
    let (entry, _) = found.ok_or(TokenError::NotFound)?;
    Ok(entry.record.login)
}

/// What a renewal of a login's token is judged by: the bounds, and its record with the times that hold now.
/// `verdict` is what its auth method says of it; nothing, if there is no such user any more.
pub(super) fn renewed(
    context: Context<'_>,
    record: &TokenRecord,
    login: &LoginRecord,
    verdict: Option<TokenParams>,
) -> Result<(TtlConfig, TokenRecord), TokenError> {
    let mounts = context.cache.mounts.of(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == login.mount);
    let (Some(mount), Some(terms)) = (mount, verdict) else {
        return Err(Precondition::NoLogin.into());
    };
    // `default` isn't theirs alone.
    if terms.policies.without_default() != record.policies.clone().without_default() {
        return Err(Precondition::PoliciesChanged.into());
    }
    let asked = |ttl| TtlRequest::new(ttl).asked();
    let record = TokenRecord {
        creation_ttl: asked(terms.ttl),
        explicit_max_ttl: least(record.explicit_max_ttl, asked(terms.explicit_max_ttl)),
        period: asked(terms.period),
        renewable: record.renewable && terms.renewable,
        ..record.clone()
    };
    Ok((bounds(context, mount, terms.max_ttl), record))
}

#[cfg(test)]
mod tests {
    use super::source_path;

    #[test]
    fn the_source_path_has_one_spelling_for_each_user() {
        assert_eq!(
            source_path("auth/Staff/login/ANN", "ann"),
            "auth/Staff/login/ann"
        );
        assert_eq!(
            source_path("auth/github/login", "Login"),
            "auth/github/login"
        );
    }
}
