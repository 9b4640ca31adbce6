//! Checks that a caller's token is still valid and authorized, for work that outlasts its call,
//! such as a stream. These checks write nothing, and do not count against a token's use limit.
//!
//! Each check gets a `Scope`: the caller and a snapshot of the state. The first check selects the
//! namespace. Later ones fail once it is being deleted, and never move to another of the same name.

use std::time::Duration;

use http::{Extensions, HeaderMap};
use tenure_core::{
    policy::RequestParameters,
    state::{View, ViewReadSet},
    token::{self, CallerToken},
};
use tenure_edge::listen::ConnInfo;
use tokio::time::Instant;
use tonic::{Request, metadata::MetadataMap};

use super::{AnyCall, CallOptions, CallParameters, Context, Pipeline, Scope};
use crate::{
    error::Error,
    limits::STREAM_LEADERLESS_MS_MAX,
    state::{ExpiryWait, PendingExpiry, Pinned},
};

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
        check: impl FnMut(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.state.check_serving()?;
        self.check_confirmed(context, parameters, context.deadline, check)
            .await?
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
        self.state.check_serving()?;
        let deadline = Instant::now() + Duration::from_millis(STREAM_LEADERLESS_MS_MAX);
        if let Ok(local) = self.state.pin_local(deadline).await
            && let Ok(value) =
                self.with_scope(&local, context, parameters, |scope| check(scope, false))
        {
            return Ok(value);
        }
        let checked =
            self.check_confirmed(context, parameters, deadline, |scope| check(scope, true));
        checked.await.map_err(|_| Error::no_active_node())?
    }

    /// Runs `check` on a quorum-confirmed state, and again if it meets an expiry that is not final.
    /// The outer error means that no state was confirmed.
    async fn check_confirmed<T>(
        &self,
        context: &Context,
        parameters: &dyn RequestParameters,
        deadline: Instant,
        mut check: impl FnMut(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<Result<T, Error>, Error> {
        let mut expiry_wait = ExpiryWait::default();
        loop {
            let mut pinned = self.state.pin_confirmed(deadline).await?;
            expiry_wait.adjust_time(&mut pinned);
            let pending = match self.check_once(&pinned, context, parameters, &mut check) {
                Ok(result) => return Ok(result),
                Err(pending) => pending,
            };
            drop(pinned);
            if let Err(error) = expiry_wait.wait(&self.state, pending, deadline).await {
                return Ok(Err(error));
            }
        }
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
        let parameters =
            CallParameters::new(call, context.raw_parameters.as_ref(), self.declared_fields);
        let authorize = |scope: &Scope<'_>| {
            call.authorize(*scope)?;
            Ok(scope.context.view.reads())
        };
        self.check_confirmed(context, &parameters, context.deadline, authorize)
            .await?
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
        check: impl FnOnce(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.check_once(pinned, context, parameters, check)
            .map_err(|_| Error::expiry_pending())?
    }

    /// Returns the result of `check`, unless it depends on an expiry that is not final.
    fn check_once<T>(
        &self,
        pinned: &Pinned,
        context: &Context,
        parameters: &dyn RequestParameters,
        check: impl FnOnce(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<Result<T, Error>, PendingExpiry> {
        // Get the keyring after the snapshot, so that it has every barrier key that the snapshot uses.
        let Some(keys) = self.state.keys.get() else {
            return Ok(Err(Error::sealed()));
        };
        let view = View::root(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        let token_context = pinned.context(&view, &keys, &ttl, parameters, context.address());
        let result = context.with_caller(token_context, None, check);
        PendingExpiry::find(pinned, &view).map_or(Ok(result), Err)
    }

    /// Marks the request's connection as authenticated if its token is valid, before any work
    /// starts. At the connection limit, unauthenticated connections are evicted even if they have
    /// requests in progress.
    pub(super) fn mark_authenticated<T>(&self, request: &Request<T>) {
        if let Some(connection) = request.extensions().get::<ConnInfo>()
            && !connection.is_authenticated()
            && let Ok(context) = Context::from_request(request, CallOptions::default())
            && self.identify_locally(&context).is_some()
        {
            connection.mark_authenticated();
        }
    }

    /// Returns whether a request has a valid root token.
    pub fn has_root_token(&self, headers: &HeaderMap, extensions: &Extensions) -> bool {
        let metadata = MetadataMap::from_headers(headers.clone());
        let request = Request::from_parts(metadata, extensions.clone(), ());
        let context = Context::from_request(&request, CallOptions::default()).ok();
        let caller = context.and_then(|context| self.identify_locally(&context));
        caller.is_some_and(|caller| caller.is_root())
    }

    /// Identifies the caller from this node's local state. The result is used only to prioritize
    /// clients when the node is at capacity. A token that has not been replicated here yet counts
    /// as unauthenticated until its next request.
    pub(super) fn identify_locally(&self, context: &Context) -> Option<CallerToken> {
        let token = context.token().ok()?;
        // A sealed node cannot identify any token.
        let (pinned, keys) = self.state.try_pin_local()?;
        let view = View::root(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        let context = pinned.context(&view, &keys, &ttl, &(), context.address());

        // Most tokens belong to the root, and need only one lookup.
        token::identify(context, token).ok().or_else(|| {
            let namespace = token::namespace_of(context, token).ok()??;
            context.in_namespace(&namespace, |context| token::identify(context, token).ok())
        })
    }
}
