//! `TokenService` calls that create, look up, renew and revoke tokens.

use std::num::NonZeroU32;

use tenure_backends::RenewedLogin;
use tenure_core::{
    state::Urgency,
    token::{
        self, Context, Create, CreatePath, CreateRequest, Lookup, Permit, Renew, Revoke,
        RevokeOrphan, TokenTarget,
    },
    types::{Accessor, Meta, Namespace, PolicySet, TokenId, TtlRequest},
};
use tenure_proto::v1;

use super::{
    convert::ttl,
    token_info::{auth, info},
    token_role::{cidrs, role_name},
};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::CreateTokenRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = Create;

    fn action(&self) -> Result<Create, Error> {
        create_path(self).map(Create)
    }

    fn plan(
        &self,
        permit: &Permit<'_, Create>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let request = create_request(self)?;
        let plan = token::create(permit, request, &mut SystemRandom)?;
        let created = plan.response;
        let auth = v1::Auth {
            client_token: created.id.expose().to_owned(),
            warnings: created.warnings,
            ..auth(&created.info)
        };
        Ok(Planned::new(
            plan.txn,
            v1::CreateTokenResponse { auth: Some(auth) },
        ))
    }
}

/// Returns the creation path, which determines the permission needed.
fn create_path(request: &v1::CreateTokenRequest) -> Result<CreatePath, Error> {
    match (request.role.as_str(), request.orphan) {
        ("", false) => Ok(CreatePath::Child),
        ("", true) => Ok(CreatePath::Orphan),
        (role, false) => role_name("role", role).map(CreatePath::Role),
        (_, true) => Err(Error::invalid_argument(
            "orphan: cannot be combined with a role, which determines whether its tokens \
             are orphans",
        )),
    }
}

fn create_request(request: &v1::CreateTokenRequest) -> Result<CreateRequest, Error> {
    let id = request.id.as_deref().map(TokenId::custom).transpose();
    let num_uses = match request.num_uses {
        None => None,
        Some(uses) => Some(NonZeroU32::new(uses).ok_or_else(|| {
            Error::invalid_argument("num_uses: must be at least 1; omit it for unlimited uses")
        })?),
    };
    let meta = request.meta.iter().map(|(k, v)| (k.clone(), v.clone()));

    Ok(CreateRequest {
        id: id.map_err(|error| Error::invalid_argument(format!("id: {error}")))?,
        policies: PolicySet::parse(request.policies.iter().map(String::as_str))
            .map_err(|error| Error::invalid_argument(format!("policies: {error}")))?,
        no_default_policy: request.no_default_policy,
        no_parent: request.no_parent,
        meta: Meta::new(meta).map_err(|error| Error::invalid_argument(format!("meta: {error}")))?,
        display_name: request.display_name.clone(),
        num_uses,
        renewable: request.renewable.unwrap_or(true),
        ttl: ttl("ttl", request.ttl.as_ref())?,
        explicit_max_ttl: ttl("explicit_max_ttl", request.explicit_max_ttl.as_ref())?,
        period: ttl("period", request.period.as_ref())?,
        token_type: match v1::TokenType::try_from(request.r#type) {
            Ok(v1::TokenType::Unspecified) => None,
            Ok(v1::TokenType::Service) => Some(token::TokenType::Service),
            Ok(v1::TokenType::Batch) => Some(token::TokenType::Batch),
            Err(_) => return Err(Error::invalid_argument("type: unknown value")),
        },
        bound_cidrs: cidrs("bound_cidrs", &request.bound_cidrs)?.parsed().clone(),
        entity_alias: Some(request.entity_alias.clone()).filter(|alias| !alias.is_empty()),
    })
}

/// Selects a token's own namespace. An invalid token selects none, and is rejected later.
pub(super) fn token_namespace(
    context: Context<'_>,
    token: Option<&TokenId>,
) -> Result<Option<Namespace>, Error> {
    match token {
        Some(id) => Ok(token::other_namespace_of(context, id)?),
        None => Ok(None),
    }
}

/// Implements a token lookup call.
macro_rules! lookup {
    ($($request:ident -> $response:ident: $target:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Read;
            const IN_NAMESPACES: bool = true;
            type Action = Lookup;

            fn action(&self) -> Result<Lookup, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                target(self).map(Lookup)
            }

            fn select_namespace(
                &self,
                context: Context<'_>,
                token: Option<&TokenId>,
            ) -> Result<Option<Namespace>, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                let is_self = matches!(target(self), Ok(TokenTarget::Caller));
                token_namespace(context, token.filter(|_| is_self))
            }

            fn plan(
                &self,
                permit: &Permit<'_, Lookup>,
                _scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let token = Some(info(token::lookup(permit)?));
                Ok(Planned::read_only(v1::$response { token }))
            }
        }
    )*};
}

lookup! {
    LookupTokenRequest -> LookupTokenResponse: |call| by_id(&call.token);
    LookupSelfRequest -> LookupSelfResponse: |_| Ok(TokenTarget::Caller);
    LookupAccessorRequest -> LookupAccessorResponse:
        |call| by_accessor(&call.accessor);
}

/// Implements a token renewal call.
macro_rules! renew {
    ($($request:ident -> $response:ident: $target:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            const IN_NAMESPACES: bool = true;
            const URGENCY: Urgency = Urgency::Renewal;
            type Action = Renew;

            fn action(&self) -> Result<Renew, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                let increment: TtlRequest = ttl("increment", self.increment.as_ref())?;
                Ok(Renew(target(self)?, increment))
            }

            fn select_namespace(
                &self,
                context: Context<'_>,
                token: Option<&TokenId>,
            ) -> Result<Option<Namespace>, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                let is_self = matches!(target(self), Ok(TokenTarget::Caller));
                token_namespace(context, token.filter(|_| is_self))
            }

            fn plan(
                &self,
                permit: &Permit<'_, Renew>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let login = renew_login(permit, scope)?;
                let mut plan = token::renew(permit, login.params, &mut SystemRandom)?;
                plan.txn.append(login.txn);

                let renewed = plan.response;
                let id = renewed.info.id.as_ref().map(|id| id.expose().to_owned());
                let auth = v1::Auth {
                    client_token: id.unwrap_or_default(),
                    warnings: renewed.warnings,
                    ..auth(&renewed.info)
                };
                Ok(Planned {
                    txn: plan.txn,
                    response: v1::$response { auth: Some(auth) },
                    after_commit: login.after_commit,
                })
            }
        }
    )*};
}

renew! {
    RenewTokenRequest -> RenewTokenResponse: |call| by_id(&call.token);
    RenewSelfRequest -> RenewSelfResponse: |_| Ok(TokenTarget::Caller);
    RenewAccessorRequest -> RenewAccessorResponse:
        |call| by_accessor(&call.accessor);
}

/// Consults the auth method that issued the token, if it came from a login.
fn renew_login(permit: &Permit<'_, Renew>, scope: &Scope<'_>) -> Result<RenewedLogin, Error> {
    let Some(login) = token::login_to_renew(permit)? else {
        return Ok(RenewedLogin::default());
    };
    let random = &mut SystemRandom;
    Ok(tenure_backends::renew_login(
        permit.context(),
        &login,
        random,
        scope.external_results,
    )?)
}

/// Returns a revocation's warnings. See [`Scope::is_retry`].
fn revocation_warnings(outcome: token::RevokeOutcome, is_retry: Option<bool>) -> Vec<String> {
    let mut warnings = outcome.warnings;

    match is_retry {
        // An earlier attempt may be the reason that the token is gone.
        Some(true) if !outcome.found => warnings.clear(),
        Some(_) => {}
        None => warnings.retain(|warning| warning != tenure_proto::TOKEN_NOT_MATCHED),
    }

    warnings
}

/// Implements a token revocation call.
macro_rules! revoke {
    ($($request:ident -> $response:ident: $rule:ident, $action:ident, $target:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            const IN_NAMESPACES: bool = true;
            const URGENCY: Urgency = Urgency::Revocation;
            type Action = $action;

            fn action(&self) -> Result<$action, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                target(self).map($action)
            }

            fn revokes_caller(&self) -> bool {
                matches!(Call::action(self), Ok($action(TokenTarget::Caller)))
            }

            fn select_namespace(
                &self,
                context: Context<'_>,
                token: Option<&TokenId>,
            ) -> Result<Option<Namespace>, Error> {
                token_namespace(context, token.filter(|_| Call::revokes_caller(self)))
            }

            fn plan(
                &self,
                permit: &Permit<'_, $action>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let plan = token::$rule(permit, &mut SystemRandom)?;

                let warnings = revocation_warnings(plan.response, scope.is_retry);

                Ok(Planned::new(plan.txn, v1::$response { warnings }))
            }
        }
    )*};
}

revoke! {
    RevokeTokenRequest -> RevokeTokenResponse: revoke, Revoke, |call| by_id(&call.token);
    RevokeSelfRequest -> RevokeSelfResponse: revoke, Revoke, |_| Ok(TokenTarget::Caller);
    RevokeOrphanRequest -> RevokeOrphanResponse:
        revoke_orphan, RevokeOrphan, |call| by_id(&call.token);
    RevokeAccessorRequest -> RevokeAccessorResponse:
        revoke, Revoke, |call| by_accessor(&call.accessor);
}

pub(super) fn by_id(text: &str) -> Result<TokenTarget, Error> {
    if text.is_empty() {
        return Err(Error::invalid_argument("token: is required"));
    }
    // Any caller may learn that a token is malformed, since that reveals nothing about which tokens
    // exist.
    TokenId::parse(text)
        .map(TokenTarget::Id)
        .map_err(|_| Error::invalid_argument("token: bad token"))
}

pub(super) fn by_accessor(text: &str) -> Result<TokenTarget, Error> {
    if text.is_empty() {
        return Err(Error::invalid_argument("accessor: is required"));
    }
    Accessor::parse(text)
        .map(TokenTarget::Accessor)
        .ok_or_else(|| Error::invalid_argument("accessor: invalid accessor"))
}
