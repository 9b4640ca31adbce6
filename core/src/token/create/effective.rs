//! Computes a new token's effective settings from the request and its role. Read-only.

use std::num::NonZeroU32;

use super::CreateRequest;
use crate::{
    state::{RoleTokenType, TokenRoleRecord},
    token::{
        Context, Create, CreatePath, Permit, TokenError, TokenPrecondition, TokenType, TtlConfig,
        role,
        ttl::{GrantedTtl, RequestedTtls, cap, grant, min_ttl},
        tuning::effective_ttl_bounds,
    },
    types::{
        Cidrs, Expiry, PolicySet, Ttl, TtlRequest, UnixMillis,
        limits::{BATCH_TTL_SECONDS_MAX, TOKEN_USES_MAX},
    },
};

/// Loads the role that the token is created with, if any.
pub(super) fn load_role(
    permit: &Permit<'_, Create>,
) -> Result<Option<TokenRoleRecord>, TokenError> {
    let CreatePath::Role(name) = &permit.action.0 else {
        return Ok(None);
    };
    let row = role::load(permit.context.view, name)?;
    Ok(Some(row.ok_or(TokenPrecondition::NoRole)?.value))
}

/// Returns the token's source path, under which it can be revoked: the request path plus the role's
/// suffix.
pub(super) fn source_path(path: &CreatePath, role: Option<&TokenRoleRecord>) -> String {
    let path = path.policy_path();
    match role.and_then(|role| role.path_suffix.as_ref()) {
        Some(suffix) => format!("{path}/{suffix}"),
        None => path.into_owned(),
    }
}

/// Returns the use limit: the smaller of the request's and the role's.
pub(super) fn effective_use_limit(
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
) -> Result<Option<NonZeroU32>, TokenError> {
    let requested = request.num_uses;
    if requested.is_some_and(|uses| uses.get() > TOKEN_USES_MAX) {
        let problem = format!("must be at most {TOKEN_USES_MAX}");
        return Err(TokenError::argument("num_uses", problem));
    }
    let from_role = role.and_then(|role| role.num_uses);
    Ok(match (requested, from_role) {
        (Some(requested), Some(from_role)) => Some(requested.min(from_role)),
        (requested, from_role) => requested.or(from_role),
    })
}

/// Returns the token type. If the role fixes the type, a conflicting request causes only a warning,
/// because CLIs send "service" by default.
pub(super) fn effective_token_type(
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
) -> (TokenType, Vec<String>) {
    let requested = request.token_type;
    let kind = resolve_token_type(
        requested,
        role.map(|role| role.token_type).unwrap_or_default(),
    );
    let is_overridden = requested.is_some_and(|requested| requested != kind);
    let warning = is_overridden.then(|| {
        "the requested type was ignored: the role determines the type of its tokens".to_owned()
    });
    (kind, warning.into_iter().collect())
}

/// Returns the token type, given the request and the role's or auth method's setting.
pub(in crate::token) fn resolve_token_type(
    requested: Option<TokenType>,
    setting: RoleTokenType,
) -> TokenType {
    match setting {
        RoleTokenType::Service => TokenType::Service,
        RoleTokenType::Batch => TokenType::Batch,
        RoleTokenType::DefaultService => requested.unwrap_or(TokenType::Service),
        RoleTokenType::DefaultBatch => requested.unwrap_or(TokenType::Batch),
    }
}

/// Rejects settings that batch tokens do not support.
pub(super) fn check_batch(
    request: &CreateRequest,
    policies: &PolicySet,
    uses: Option<NonZeroU32>,
    role: Option<&TokenRoleRecord>,
) -> Result<(), TokenError> {
    let role_sets = |get_ttl: fn(&TokenRoleRecord) -> Option<Ttl>| role.and_then(get_ttl).is_some();
    let has_period = request.period.requested().is_some() || role_sets(|role| role.period);
    let has_explicit_max_ttl =
        request.explicit_max_ttl.requested().is_some() || role_sets(|role| role.explicit_max_ttl);

    for (field, is_set) in [
        ("id", request.id.is_some()),
        ("num_uses", uses.is_some()),
        ("period", has_period),
        ("explicit_max_ttl", has_explicit_max_ttl),
        ("policies", policies.is_root()),
    ] {
        if is_set {
            let problem = match field {
                "policies" => "batch tokens cannot be root tokens",
                _ => "cannot be set for batch tokens",
            };
            return Err(TokenError::argument(field, problem));
        }
    }

    Ok(())
}

/// Returns the token's TTL and its own explicit max TTL. The role's values are not stored in the
/// token, because they are read from the role on each renewal.
pub(super) fn effective_ttl(
    context: Context<'_>,
    kind: TokenType,
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
    is_root: bool,
) -> Result<(GrantedTtl, Option<Ttl>), TokenError> {
    let bounds = effective_ttl_bounds(context)?;
    let from_role = |get_ttl: fn(&TokenRoleRecord) -> Option<Ttl>| role.and_then(get_ttl);
    let shorter_of = |requested: TtlRequest, from_role| {
        TtlRequest::new(min_ttl(requested.requested(), from_role))
    };

    let requested_ttls = RequestedTtls {
        ttl: request.ttl,
        explicit_max: shorter_of(
            request.explicit_max_ttl,
            from_role(|role| role.explicit_max_ttl),
        ),
        period: shorter_of(request.period, from_role(|role| role.period)),
        root: is_root,
    };

    let requested_max_ttl = request.explicit_max_ttl.requested();
    Ok((
        initial_ttl(&bounds, kind, requested_ttls, context.now),
        requested_max_ttl.map(|requested| requested.min(bounds.max_ttl())),
    ))
}

/// Computes the TTL of a new token. Batch tokens have an additional limit.
pub(in crate::token) fn initial_ttl(
    bounds: &TtlConfig,
    kind: TokenType,
    requested_ttls: RequestedTtls,
    now: UnixMillis,
) -> GrantedTtl {
    let mut grant = grant(bounds, requested_ttls, now);
    if kind == TokenType::Batch {
        let max = Ttl::from_seconds(BATCH_TTL_SECONDS_MAX).unwrap_or_default();
        let ttl = cap(
            "batch token TTL",
            grant.ttl.unwrap_or(max),
            max,
            &mut grant.warnings,
        );
        grant.ttl = Some(ttl);
        grant.expiry = Expiry::At(now.saturating_add(ttl));
    }
    grant
}

/// Returns the token's bound CIDRs. The requested CIDRs must lie within the role's CIDRs. If the
/// role has none, they must lie within the parent's, unless the caller has `sudo`. If no CIDRs are
/// requested, the token inherits the role's or parent's CIDRs by the same rule.
pub(super) fn bound_cidrs(
    permit: &Permit<'_, Create>,
    request: &CreateRequest,
    role: Option<&TokenRoleRecord>,
) -> Result<Cidrs, TokenError> {
    let from_role = role.map(|role| role.bound_cidrs.parsed().clone());
    let allowed_cidrs = match from_role.filter(|from_role| !from_role.is_empty()) {
        Some(from_role) => from_role,
        None if permit.has_sudo() => Cidrs::default(),
        None => permit.caller.entry.record.bound_cidrs.clone(),
    };
    let requested = &request.bound_cidrs;
    if requested.is_empty() {
        return Ok(allowed_cidrs);
    }
    if !allowed_cidrs.covers(requested) {
        let problem = "must be within the bound CIDRs of the role or the parent token";
        return Err(TokenError::argument("bound_cidrs", problem));
    }
    Ok(requested.clone())
}
