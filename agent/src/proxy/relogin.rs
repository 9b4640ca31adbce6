//! Holds back requests that use the auto-auth token while the agent replaces an invalid one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use tenure_client::{APPLIED_HEADER, INVALID_TOKEN, Relayed};
use tenure_edge::listen::Deadline;
use tokio::time::{Instant, timeout_at};

use super::config::TokenUse;
use super::{Proxy, ProxyMode, request_token};
use crate::limits::FORWARD_MS_MAX;
use crate::session::Session;

impl Proxy {
    /// Executes a request. If the cluster rejects the auto-auth token, the request is sent once more
    /// after the next login, unless an earlier attempt may have been applied.
    pub(super) async fn execute(&self, request: Request<Bytes>, mode: ProxyMode) -> Relayed {
        let Some(session) = self.wait_for_session(&request, mode.token).await else {
            return self.execute_once(request, mode).await;
        };

        let response = self.execute_once(request.clone(), mode).await;
        if !response.is_denial() || !is_invalid(&session, deadline(&request)).await {
            return response;
        }

        let is_rejected = |current: &Session| current.has_same_token(&session);
        // The borrow keeps a new session from being published in between.
        if let Some(current) = self.0.sessions.borrow().as_deref()
            && is_rejected(current)
        {
            self.0.relogin.begin();
        }

        let applied = response.headers.get(APPLIED_HEADER);
        if applied.is_some_and(|applied| applied == "maybe") {
            return response;
        }

        match self.wait_for_session(&request, mode.token).await {
            Some(next) if !is_rejected(&next) => self.execute_once(request, mode).await,
            _ => response,
        }
    }

    /// Returns the session whose token the request would use. While the agent logs in again, this
    /// waits until the request's deadline.
    pub(super) fn wait_for_session<T>(
        &self,
        request: &Request<T>,
        token: TokenUse,
    ) -> impl Future<Output = Option<Arc<Session>>> + use<'_, T> {
        let has_token = request_token::own_token(request.headers()).is_some();
        let deadline = deadline(request);
        async move {
            if token == TokenUse::Never || token == TokenUse::IfMissing && has_token {
                return None;
            }
            timeout_at(deadline, self.0.relogin.wait_until_pending(false))
                .await
                .ok()?;
            self.0.sessions.borrow().clone()
        }
    }
}

/// Returns the request's own deadline, capped at the proxy's limit.
pub(super) fn deadline<T>(request: &Request<T>) -> Instant {
    let latest = Instant::now() + Duration::from_millis(FORWARD_MS_MAX);
    let own = request.extensions().get::<Deadline>();
    own.map_or(latest, |own| own.0.min(latest))
}

/// Looks up the session's token, because HTTP reports an invalid token like a policy's denial.
async fn is_invalid(session: &Session, deadline: Instant) -> bool {
    // A lookup would spend one of its uses.
    if session.is_use_limited {
        return false;
    }
    let lookup = timeout_at(deadline, session.client.lookup_self()).await;
    matches!(lookup, Ok(Err(error)) if error.reason() == Some(INVALID_TOKEN))
}
