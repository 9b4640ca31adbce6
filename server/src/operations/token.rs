//! `TokenService` calls that create, look up, renew, revoke and list tokens.

use std::num::NonZeroU32;

use tenure_core::{
    barrier::AccessorHash,
    token::{
        self, Create, CreatePath, CreateRequest, ListTokens, Lookup, Permit, Renew, Revoke,
        RevokeOrphan, TokenFilter, TokenInfo, TokenParams, TokenTarget, TreePosition,
    },
    types::{Accessor, Meta, PolicyName, PolicySet, TokenId, TtlRequest, UnixMillis},
};
use tenure_proto::v1;

use super::{
    convert::{duration, page_rows, page_start, page_token, timestamp, ttl},
    token_role::{cidrs, role_name},
};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::CreateTokenRequest {
    const ACCESS: Access = Access::Write;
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
        Ok(Planned {
            txn: plan.txn,
            response: v1::CreateTokenResponse { auth: Some(auth) },
        })
    }

    fn request_id(&self) -> &str {
        &self.request_id
    }
}

/// Returns the creation path, which determines the permission needed.
fn create_path(wire: &v1::CreateTokenRequest) -> Result<CreatePath, Error> {
    match (wire.role.as_str(), wire.orphan) {
        ("", false) => Ok(CreatePath::Child),
        ("", true) => Ok(CreatePath::Orphan),
        (role, false) => role_name("role", role).map(CreatePath::Role),
        (_, true) => Err(Error::invalid_argument(
            "orphan: cannot be combined with a role, which determines whether its tokens \
             are orphans",
        )),
    }
}

fn create_request(wire: &v1::CreateTokenRequest) -> Result<CreateRequest, Error> {
    let id = wire.id.as_deref().map(TokenId::custom).transpose();
    let num_uses = match wire.num_uses {
        None => None,
        Some(uses) => Some(NonZeroU32::new(uses).ok_or_else(|| {
            Error::invalid_argument("num_uses: must be at least 1; omit it for unlimited uses")
        })?),
    };
    let meta = wire.meta.iter().map(|(k, v)| (k.clone(), v.clone()));
    Ok(CreateRequest {
        id: id.map_err(|error| Error::invalid_argument(format!("id: {error}")))?,
        policies: PolicySet::parse(wire.policies.iter().map(String::as_str))
            .map_err(|error| Error::invalid_argument(format!("policies: {error}")))?,
        no_default_policy: wire.no_default_policy,
        no_parent: wire.no_parent,
        meta: Meta::new(meta).map_err(|error| Error::invalid_argument(format!("meta: {error}")))?,
        display_name: wire.display_name.clone(),
        num_uses,
        renewable: wire.renewable.unwrap_or(true),
        ttl: ttl("ttl", wire.ttl.as_ref())?,
        explicit_max_ttl: ttl("explicit_max_ttl", wire.explicit_max_ttl.as_ref())?,
        period: ttl("period", wire.period.as_ref())?,
        token_type: match v1::TokenType::try_from(wire.r#type) {
            Ok(v1::TokenType::Unspecified) => None,
            Ok(v1::TokenType::Service) => Some(token::TokenType::Service),
            Ok(v1::TokenType::Batch) => Some(token::TokenType::Batch),
            Err(_) => return Err(Error::invalid_argument("type: unknown value")),
        },
        bound_cidrs: cidrs("bound_cidrs", &wire.bound_cidrs)?,
    })
}

/// Implements a token lookup call.
macro_rules! lookup {
    ($($request:ident -> $response:ident: $target:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Read;
            type Action = Lookup;

            fn action(&self) -> Result<Lookup, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                target(self).map(Lookup)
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
            type Action = Renew;

            fn action(&self) -> Result<Renew, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                let increment: TtlRequest = ttl("increment", self.increment.as_ref())?;
                Ok(Renew(target(self)?, increment))
            }

            fn plan(
                &self,
                permit: &Permit<'_, Renew>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let verdict = renew_login(permit, scope)?;
                let plan = token::renew(permit, verdict, &mut SystemRandom)?;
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

/// Returns the current token settings from the auth method that issued the token, or `None` if it
/// did not come from a login.
fn renew_login(
    permit: &Permit<'_, Renew>,
    scope: &Scope<'_>,
) -> Result<Option<TokenParams>, Error> {
    let Some(login) = token::login_to_renew(permit)? else {
        return Ok(None);
    };
    let random = &mut SystemRandom;
    Ok(tenure_backends::renew_login(
        permit.context(),
        &login,
        random,
        scope.external_results,
    )?)
}

/// Implements a token revocation call.
macro_rules! revoke {
    ($($request:ident -> $response:ident: $rule:ident, $action:ident, $target:expr, $build:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            type Action = $action;

            fn action(&self) -> Result<$action, Error> {
                let target: fn(&Self) -> Result<TokenTarget, Error> = $target;
                target(self).map($action)
            }

            fn plan(
                &self,
                permit: &Permit<'_, $action>,
                _scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let response: fn(Vec<String>) -> v1::$response = $build;
                let plan = token::$rule(permit, &mut SystemRandom)?;
                Ok(Planned {
                    txn: plan.txn,
                    response: response(plan.response.warnings),
                })
            }
        }
    )*};
}

revoke! {
    RevokeTokenRequest -> RevokeTokenResponse:
        revoke, Revoke, |call| by_id(&call.token),
        |warnings| v1::RevokeTokenResponse { warnings };
    RevokeSelfRequest -> RevokeSelfResponse:
        revoke, Revoke, |_| Ok(TokenTarget::Caller), |warnings| v1::RevokeSelfResponse { warnings };
    RevokeOrphanRequest -> RevokeOrphanResponse:
        revoke_orphan, RevokeOrphan, |call| by_id(&call.token),
        |warnings| v1::RevokeOrphanResponse { warnings };
    RevokeAccessorRequest -> RevokeAccessorResponse:
        revoke, Revoke, |call| by_accessor(&call.accessor),
        |warnings| v1::RevokeAccessorResponse { warnings };
}

impl Call for v1::ListAccessorsRequest {
    const ACCESS: Access = Access::Read;
    type Action = ListTokens;

    fn action(&self) -> Result<ListTokens, Error> {
        Ok(ListTokens)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListTokens>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if !self.ancestor.is_empty() {
            return Ok(Planned::read_only(tree(self, permit)?));
        }
        let after = page_start(&self.page_token, AccessorHash::from_slice)?;
        let limit = page_rows(self.page_size);
        let page = token::list(permit, &filter(self)?, after.as_ref(), limit)?;
        Ok(Planned::read_only(v1::ListAccessorsResponse {
            tokens: page.tokens.into_iter().map(summary).collect(),
            next_page_token: page_token(page.next.as_ref().map(|next| next.as_bytes().as_slice())),
        }))
    }

    pagination!(tokens, |token| token.accessor.clone());

    /// A full list has only the accessors, as in Vault and OpenBao.
    fn reduce(&self, page: &mut Self::Answer) {
        for token in &mut page.tokens {
            *token = v1::TokenSummary {
                accessor: std::mem::take(&mut token.accessor),
                ..v1::TokenSummary::default()
            };
        }
    }
}

/// Returns a page of the tokens in one subtree.
fn tree(
    call: &v1::ListAccessorsRequest,
    permit: &Permit<'_, ListTokens>,
) -> Result<v1::ListAccessorsResponse, Error> {
    let root = Accessor::parse(&call.ancestor)
        .ok_or_else(|| Error::invalid_argument("ancestor: invalid accessor"))?;
    let after = page_start(&call.page_token, TreePosition::from_slice)?;
    let limit = page_rows(call.page_size);
    let page = token::tree(permit, &root, &filter(call)?, after, limit)?;
    let next = page.next.map(|next| next.to_bytes());
    Ok(v1::ListAccessorsResponse {
        tokens: page.tokens.into_iter().map(summary).collect(),
        next_page_token: page_token(next.as_deref()),
    })
}

fn filter(call: &v1::ListAccessorsRequest) -> Result<TokenFilter, Error> {
    let role = match call.role.as_str() {
        "" => None,
        role => Some(role_name("role", role)?),
    };
    let policy = match call.policy.as_str() {
        "" => None,
        name => Some(
            PolicyName::parse(name)
                .map_err(|error| Error::invalid_argument(format!("policy: {error}")))?,
        ),
    };
    let before = call
        .expires_before
        .as_ref()
        .map(to_unix_millis)
        .transpose()?;
    Ok(TokenFilter {
        role,
        policy,
        name_prefix: call.display_name_prefix.clone(),
        orphan: call.orphan,
        expires_before: before,
    })
}

/// Converts a timestamp, clamping times before the epoch to the epoch.
fn to_unix_millis(at: &prost_types::Timestamp) -> Result<UnixMillis, Error> {
    let invalid = || Error::invalid_argument("expires_before: invalid timestamp");
    let seconds = u64::try_from(at.seconds.max(0)).map_err(|_| invalid())?;
    let ms = u64::try_from(at.nanos).map_err(|_| invalid())? / 1_000_000;
    let ms = seconds
        .checked_mul(1_000)
        .and_then(|all| all.checked_add(ms));
    ms.map(UnixMillis::new).ok_or_else(invalid)
}

fn accessor(accessor: Option<&Accessor>) -> String {
    accessor.map_or_else(String::new, |accessor| accessor.as_str().to_owned())
}

fn role(info: &TokenInfo) -> String {
    let role = info.role.as_ref();
    role.map_or_else(String::new, |role| role.as_str().to_owned())
}

fn kind(info: &TokenInfo) -> i32 {
    match info.kind {
        token::TokenType::Service => v1::TokenType::Service.into(),
        token::TokenType::Batch => v1::TokenType::Batch.into(),
    }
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

fn policies(set: &PolicySet) -> Vec<String> {
    set.iter().map(|name| name.as_str().to_owned()).collect()
}

fn entity_id(info: &TokenInfo) -> String {
    info.entity.map_or_else(String::new, |id| id.to_string())
}

/// Returns the remaining uses: `None` if unlimited, and 0 during the last use.
fn num_uses(info: &TokenInfo) -> Option<u32> {
    match info.num_uses {
        0 => None,
        uses => Some(u32::try_from(uses).unwrap_or(0)),
    }
}

/// Converts a created or renewed token to protobuf, without the token value.
pub(super) fn auth(info: &TokenInfo) -> v1::Auth {
    v1::Auth {
        client_token: String::new(),
        accessor: accessor(info.accessor.as_ref()),
        policies: policies(&info.policies),
        meta: info
            .meta
            .iter()
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect(),
        lease_duration: info.ttl.map(duration),
        renewable: info.renewable,
        orphan: info.orphan,
        num_uses: num_uses(info),
        r#type: kind(info),
        warnings: Vec::new(),
        entity_id: entity_id(info),
        identity_policies: policies(&info.identity_policies),
    }
}

fn info(info: TokenInfo) -> v1::TokenInfo {
    v1::TokenInfo {
        id: info
            .id
            .as_ref()
            .map_or_else(String::new, |id| id.expose().to_owned()),
        accessor: accessor(info.accessor.as_ref()),
        parent_accessor: accessor(info.parent.as_ref()),
        r#type: kind(&info),
        policies: policies(&info.policies),
        identity_policies: policies(&info.identity_policies),
        path: info.path.clone(),
        meta: info
            .meta
            .iter()
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect(),
        display_name: info.display_name.as_str().to_owned(),
        num_uses: num_uses(&info),
        orphan: info.orphan,
        renewable: info.renewable,
        entity_id: entity_id(&info),
        role: role(&info),
        bound_cidrs: info.bound_cidrs.to_strings().collect(),
        creation_time: Some(timestamp(info.creation_time)),
        issue_time: Some(timestamp(info.creation_time)),
        last_renewal_time: info.last_renewal.map(timestamp),
        expire_time: info.expiry.at().map(timestamp),
        ttl: info.ttl.map(duration),
        creation_ttl: info.creation_ttl.map(duration),
        explicit_max_ttl: info.explicit_max_ttl.map(duration),
        period: info.period.map(duration),
    }
}

fn summary(info: TokenInfo) -> v1::TokenSummary {
    v1::TokenSummary {
        accessor: accessor(info.accessor.as_ref()),
        parent_accessor: accessor(info.parent.as_ref()),
        display_name: info.display_name.as_str().to_owned(),
        policies: policies(&info.policies),
        path: info.path.clone(),
        role: role(&info),
        r#type: kind(&info),
        orphan: info.orphan,
        renewable: info.renewable,
        num_uses: num_uses(&info),
        creation_time: Some(timestamp(info.creation_time)),
        expire_time: info.expiry.at().map(timestamp),
        ttl: info.ttl.map(duration),
        period: info.period.map(duration),
    }
}
