//! Checks that a caller's token is still valid and authorized, for work that outlasts its call,
//! such as a stream. These checks write nothing, and do not count against a token's use limit.
//!
//! Each check gets a `Scope`: the caller and a snapshot of the state.

use std::time::Duration;

use http::{Extensions, HeaderMap};
use tenure_backends::external_call::ExternalCalls;
use tenure_core::{
    policy::RequestParameters,
    state::{View, ViewReadSet},
    token::{self, CallerToken},
};
use tenure_edge::listen::ConnInfo;
use tokio::time::Instant;
use tonic::{Request, metadata::MetadataMap};

use super::{AnyCall, CallOptions, CallParameters, Context, Pipeline, Scope};
use crate::{error::Error, limits::STREAM_LEADERLESS_MS_MAX, state::Pinned};

impl Pipeline {
    /// Runs `check` for the caller of a stream that was opened with `parameters`, on a state that
    /// has every acknowledged write.
    ///
    /// # Errors
    /// The node is sealed, the token is invalid, or `check` fails.
    pub async fn recheck<T>(
        &self,
        context: &Context,
        parameters: &dyn RequestParameters,
        check: impl FnOnce(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.state.check_unsealed()?;
        let pinned = self.state.pin_confirmed(context.deadline).await?;
        self.with_scope(&pinned, context, parameters, |scope, _| check(scope))
    }

    /// Like [`Self::recheck`], but on this node's own state. That state may be stale, so a failure
    /// is not final: `check` then runs again on a quorum-confirmed state. The second argument of
    /// `check` is true on that second run.
    ///
    /// # Errors
    /// As [`Self::recheck`]; UNAVAILABLE if a failure cannot be confirmed.
    pub async fn recheck_locally<T>(
        &self,
        context: &Context,
        parameters: &dyn RequestParameters,
        mut check: impl FnMut(&Scope<'_>, bool) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.state.check_unsealed()?;
        let deadline = Instant::now() + Duration::from_millis(STREAM_LEADERLESS_MS_MAX);
        if let Ok(local) = self.state.pin_local(deadline).await
            && let Ok(value) =
                self.with_scope(&local, context, parameters, |scope, _| check(scope, false))
        {
            return Ok(value);
        }
        let pinned = self.state.pin_confirmed(deadline).await;
        let pinned = pinned.map_err(|_| Error::no_active_node())?;
        self.with_scope(&pinned, context, parameters, |scope, _| check(scope, true))
    }

    /// Checks that the caller is still allowed to make this call, and returns the read set of that
    /// check, so that a later commit conflicts if the authorization has changed.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn check_still_allowed(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<ViewReadSet, Error> {
        let pinned = self.state.pin_confirmed(context.deadline).await?;
        let parameters = CallParameters::new(call, context.raw_parameters.as_ref());
        self.with_scope(&pinned, context, &parameters, |scope, view| {
            call.authorize(*scope)?;
            Ok(view.reads())
        })
    }

    /// Runs `check` for the caller on a pinned state.
    ///
    /// # Errors
    /// The node is sealed, the token is invalid, or `check` fails.
    pub fn with_scope<T>(
        &self,
        pinned: &Pinned,
        context: &Context,
        parameters: &dyn RequestParameters,
        check: impl FnOnce(&Scope<'_>, &View<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        // Get the keyring after the snapshot, so that it has every barrier key that the snapshot uses.
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        let token_context = pinned.context(&view, &keys, &ttl, parameters, context.address());
        let caller = token::identify(token_context, context.token()?)?;
        let scope = Scope {
            context: token_context,
            caller: &caller,
            deadline: context.deadline,
            external_results: &ExternalCalls::default(),
        };
        check(&scope, &view)
    }

    /// Marks the request's connection as authenticated if its token is valid, before any work
    /// starts. At the connection limit, unauthenticated connections are evicted even if they have
    /// requests in progress.
    pub(super) fn mark_authenticated<T>(&self, request: &Request<T>) {
        if let Some(connection) = request.extensions().get::<ConnInfo>()
            && !connection.is_authenticated()
            && self.identify_locally(request).is_some()
        {
            connection.mark_authenticated();
        }
    }

    /// Returns whether a request has a valid root token.
    pub fn has_root_token(&self, headers: &HeaderMap, extensions: &Extensions) -> bool {
        let metadata = MetadataMap::from_headers(headers.clone());
        let request = Request::from_parts(metadata, extensions.clone(), ());
        self.identify_locally(&request)
            .is_some_and(|caller| caller.is_root())
    }

    /// Identifies the caller from this node's local state. The result is used only to prioritize
    /// clients when the node is at capacity. A token that has not been replicated here yet counts
    /// as unauthenticated until its next request.
    fn identify_locally<T>(&self, request: &Request<T>) -> Option<CallerToken> {
        let context = Context::from_request(request, CallOptions::default()).ok()?;
        let token = context.token().ok()?;
        // A sealed node cannot identify any token.
        let (pinned, keys) = self.state.try_pin_local()?;
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        let context = pinned.context(&view, &keys, &ttl, &(), context.address());
        token::identify(context, token).ok()
    }
}
