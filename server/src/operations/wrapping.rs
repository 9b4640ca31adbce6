//! `WrappingService` calls. A caller that authenticates with the wrapping token itself needs no
//! permission. Acting on another wrapping token needs authorization in the caller's own namespace.

use tenure_backends::json::read_parameters;
use tenure_core::{
    policy::{Parameters, RequestParameters},
    token::{Context, Permit, authorize_with},
    types::{Namespace, TokenId},
    wrapping::{self, WrappingAction},
};
use tenure_proto::v1;

use super::{
    convert::{duration, timestamp},
    token::token_namespace,
};
use crate::{
    error::Error,
    pipeline::{
        Access, Call, Planned, Scope, UnauthenticatedPlan, UnauthenticatedScope,
        wrap::{WRAP_TTL, from_cubbyhole, wrap_info},
    },
    random::SystemRandom,
};

/// The data to wrap, as parameter constraints see it.
struct WrapData<'a>(&'a [u8]);

impl WrapData<'_> {
    /// Returns the fields, or `None` if the data is not a JSON object.
    fn fields(&self) -> Option<Parameters<'_>> {
        match std::str::from_utf8(self.0).ok()? {
            "" => Some(Parameters::default()),
            text => read_parameters(text),
        }
    }
}

impl RequestParameters for WrapData<'_> {
    fn parameters(&self) -> Parameters<'_> {
        self.fields().unwrap_or_else(Parameters::unreadable)
    }
}

impl Call for v1::WrapRequest {
    /// This call only reads. The write happens when the pipeline wraps its response.
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = WrappingAction;

    fn data(&self) -> Option<&[u8]> {
        Some(&self.data)
    }

    fn action(&self) -> Result<WrappingAction, Error> {
        Ok(WrappingAction::Wrap)
    }

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, WrappingAction>, Error> {
        let parameters = WrapData(&self.data);
        let permit = authorize_with(
            scope.context,
            scope.caller,
            WrappingAction::Wrap,
            &parameters,
        );
        Ok(permit?)
    }

    fn plan(
        &self,
        permit: &Permit<'_, WrappingAction>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if permit.context().wrap_ttl.is_none() {
            let message = format!("{WRAP_TTL}: is required, to set the wrapping token's TTL");
            return Err(Error::invalid_argument(message));
        }
        if WrapData(&self.data).fields().is_none() {
            return Err(Error::invalid_argument("data: must be a JSON object"));
        }
        let data = match self.data.as_slice() {
            [] => b"{}".to_vec(),
            data => data.to_vec(),
        };
        Ok(Planned::read_only(v1::WrapResponse { data }))
    }
}

/// Returns the token that the caller authenticated with, if the request acts on that same token:
/// the request's `token` field is empty or equal to it. Acting on another token needs authorization.
fn auth_token_if_targeted<'a>(
    token_field: &str,
    scope: &UnauthenticatedScope<'a>,
) -> Option<&'a TokenId> {
    let is_target = |token: &&TokenId| token_field.is_empty() || token_field == token.expose();
    scope.token.filter(is_target)
}

/// Parses a wrapping token. A malformed one gets the same error as any other invalid wrapping
/// token.
fn parse_wrapping_token(token: &str) -> Result<TokenId, Error> {
    TokenId::parse(token).map_err(|_| wrapping::INVALID.into())
}

fn unwrap(
    context: Context<'_>,
    _requested: &str,
    token: &TokenId,
) -> Result<Planned<v1::UnwrapResponse>, Error> {
    let plan = wrapping::unwrap(context, token, &mut SystemRandom)?;
    let response = from_cubbyhole(&plan.response)?.to_vec();
    Ok(Planned::new(plan.txn, v1::UnwrapResponse { response }))
}

fn rewrap(
    context: Context<'_>,
    requested: &str,
    token: &TokenId,
) -> Result<Planned<v1::RewrapResponse>, Error> {
    let plan = wrapping::rewrap(context, token, &mut SystemRandom)?;
    let wrap_info = Some(v1::WrapInfo {
        creation_path: plan.response.info.creation_path_from(requested),
        ..wrap_info(plan.response)
    });
    Ok(Planned::new(plan.txn, v1::RewrapResponse { wrap_info }))
}

fn lookup(
    context: Context<'_>,
    requested: &str,
    token: &TokenId,
) -> Result<Planned<v1::LookupWrappingResponse>, Error> {
    let info = wrapping::lookup(context, token)?;
    Ok(Planned::read_only(v1::LookupWrappingResponse {
        namespace_path: info.namespace.path().to_owned(),
        creation_path: info.creation_path_from(requested),
        creation_time: Some(timestamp(info.creation_time)),
        creation_ttl: Some(duration(info.ttl)),
    }))
}

/// Implements a call that acts on a wrapping token.
macro_rules! wrapping_calls {
    ($($request:ident, $access:ident, $action:ident, $plan:ident;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::$access;
            const IN_NAMESPACES: bool = true;
            type Action = WrappingAction;

            fn action(&self) -> Result<WrappingAction, Error> {
                Ok(WrappingAction::$action)
            }

            fn select_namespace(
                &self,
                context: Context<'_>,
                token: Option<&TokenId>,
            ) -> Result<Option<Namespace>, Error> {
                token_namespace(context, token)
            }

            fn plan(
                &self,
                permit: &Permit<'_, WrappingAction>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let token = parse_wrapping_token(&self.token)?;
                $plan(permit.context(), scope.requested.path(), &token)
            }

            fn plan_unauthenticated(
                &self,
                scope: &UnauthenticatedScope<'_>,
            ) -> Option<UnauthenticatedPlan<Self::Answer>> {
                let token = auth_token_if_targeted(&self.token, scope)?;
                Some($plan(scope.context, scope.requested_path, token).into())
            }
        }
    )*};
}

wrapping_calls! {
    UnwrapRequest, Write, Unwrap, unwrap;
    RewrapRequest, Write, Rewrap, rewrap;
}

/// Anyone who holds a wrapping token may look it up, with or without a token of their own.
impl Call for v1::LookupWrappingRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = WrappingAction;

    fn action(&self) -> Result<WrappingAction, Error> {
        Ok(WrappingAction::Lookup)
    }

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        let named = TokenId::parse(&self.token).ok();
        token_namespace(context, named.as_ref().or(token))
    }

    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<Self::Answer>> {
        let result = match self.token.as_str() {
            "" => lookup(scope.context, scope.requested_path, scope.token?),
            token => parse_wrapping_token(token)
                .and_then(|token| lookup(scope.context, scope.requested_path, &token)),
        };
        Some(result.into())
    }
}
