//! Checks that a caller's token is still valid and authorized, for work that outlasts its call,
//! such as a stream. These checks write nothing and spend no token use.

use std::time::Duration;

use http::{Extensions, HeaderMap};
use tenure_backends::question::Answers;
use tenure_core::{
    policy::RequestParameters,
    state::{Reads, View},
    token::{self, Caller},
    types::UnixMillis,
};
use tenure_edge::listen::ConnInfo;
use tokio::time::Instant;
use tonic::{Request, metadata::MetadataMap};

use super::{AnyCall, CallOptions, CallParameters, Context, Pipeline, Scope};
use crate::{
    error::Error,
    limits::STREAM_LEADERLESS_MS_MAX,
    state::{Pinned, StateView},
};

impl Pipeline {
    /// Runs `check` for the caller of a stream that was opened with `parameters`, on a state that
    /// has every acknowledged write. It spends no token use.
    ///
    /// # Errors
    /// The node is sealed, the token is invalid, or `check` fails.
    pub async fn recheck<T>(
        &self,
        context: &Context,
        sent: &dyn RequestParameters,
        check: impl FnOnce(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.state.check_unsealed()?;
        let pinned = self.state.pin(true, context.deadline).await?;
        self.with_scope(&pinned, context, sent, |scope, _| check(scope))
    }

    /// Like [`Self::recheck`], but on this node's own state. That state may be stale, so a failure
    /// is not final: `check` then runs again on a confirmed state. Its second argument tells which.
    ///
    /// # Errors
    /// As [`Self::recheck`]; UNAVAILABLE if a failure cannot be confirmed.
    pub async fn recheck_locally<T>(
        &self,
        context: &Context,
        sent: &dyn RequestParameters,
        mut check: impl FnMut(&Scope<'_>, bool) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.state.check_unsealed()?;
        let deadline = Instant::now() + Duration::from_millis(STREAM_LEADERLESS_MS_MAX);
        if let Ok(local) = self.state.pin(false, deadline).await
            && let Ok(value) =
                self.with_scope(&local, context, sent, |scope, _| check(scope, false))
        {
            return Ok(value);
        }
        let pinned = self.state.pin(true, deadline).await;
        let pinned = pinned.map_err(|_| Error::no_active_node())?;
        self.with_scope(&pinned, context, sent, |scope, _| check(scope, true))
    }

    /// Checks that the caller is still allowed to make this call, and returns the reads that this
    /// depends on.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn still_allowed(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<Reads, Error> {
        let pinned = self.state.pin(true, context.deadline).await?;
        let sent = CallParameters::new(call, context.raw_parameters.as_ref());
        self.with_scope(&pinned, context, &sent, |scope, view| {
            call.authorize(*scope)?;
            Ok(view.reads())
        })
    }

    fn with_scope<T>(
        &self,
        pinned: &Pinned,
        context: &Context,
        sent: &dyn RequestParameters,
        look: impl FnOnce(&Scope<'_>, &View<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        // Fetch the keys after pinning, so that they include every key term in the pinned state.
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load();
        let judged_by = pinned.context(&view, &keys, &bounds, sent, context.address());
        let caller = token::identify(judged_by, context.token()?)?;
        let scope = Scope {
            context: judged_by,
            caller: &caller,
            deadline: context.deadline,
            answers: &Answers::default(),
        };
        look(&scope, &view)
    }

    /// Marks the request's connection as authenticated if its token is valid, before any work
    /// starts. At the connection limit, unauthenticated connections are evicted even if they have
    /// requests in progress.
    pub(super) fn note_caller<T>(&self, request: &Request<T>) {
        if let Some(connection) = request.extensions().get::<ConnInfo>()
            && !connection.is_known()
            && self.caller_of(request).is_some()
        {
            connection.token_is_valid();
        }
    }

    /// Returns whether a request has a valid root token.
    pub fn is_of_root(&self, headers: &HeaderMap, extensions: &Extensions) -> bool {
        let metadata = MetadataMap::from_headers(headers.clone());
        let request = Request::from_parts(metadata, extensions.clone(), ());
        self.caller_of(&request)
            .is_some_and(|caller| caller.is_root())
    }

    /// Identifies the caller from this node's local state. The result is used only for admission on
    /// a full node. A token that has not been replicated here yet counts as unauthenticated until
    /// its next request.
    fn caller_of<T>(&self, request: &Request<T>) -> Option<Caller> {
        let context = Context::of(request, CallOptions::default()).ok()?;
        let token = context.token().ok()?;
        // A sealed node cannot identify any token.
        let keys = self.state.keys.get()?;
        let view = self.state.node.view().ok()?;
        let pinned = Pinned {
            now: UnixMillis::new(self.state.node.cluster_time_ms().max(view.time_ms())),
            state: StateView(view),
            revocations: self.state.revoked.now(),
            is_proven: false,
        };
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load();
        let context = pinned.context(&view, &keys, &bounds, &(), context.address());
        token::identify(context, token).ok()
    }
}
