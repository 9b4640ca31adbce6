//! Holds back requests that use the auto-auth token while the agent replaces an invalid one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use tenure_client::{APPLIED_HEADER, INVALID_TOKEN, Relayed};
use tenure_core::vault_errors;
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
        if !may_be_invalid(&session, &response) || !is_invalid(&session, deadline(&request)).await {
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

            loop {
                timeout_at(deadline, self.0.relogin.wait_until_pending(false))
                    .await
                    .ok()?;

                // Another login may have begun, and cleared the session, since the wait ended.
                let session = self.0.sessions.borrow().clone();
                if session.is_some() || !self.0.relogin.is_pending() {
                    return session;
                }
            }
        }
    }
}

/// Returns the request's own deadline, capped at the proxy's limit.
pub(super) fn deadline<T>(request: &Request<T>) -> Instant {
    let latest = Instant::now() + Duration::from_millis(FORWARD_MS_MAX);
    let own = request.extensions().get::<Deadline>();
    own.map_or(latest, |own| own.0.min(latest))
}

/// Returns whether a response is a reason to look up the session's token. After a policy's denial,
/// that would only spend a use of a use-limited token.
fn may_be_invalid(session: &Session, response: &Relayed) -> bool {
    let is_policy_denial = || {
        response.status == StatusCode::FORBIDDEN
            && !String::from_utf8_lossy(&response.body).contains(vault_errors::INVALID_TOKEN)
    };

    response.is_denial() && !(session.is_use_limited && is_policy_denial())
}

/// Looks up the session's token. A denial does not prove it invalid, because a valid token is
/// rejected in the same way outside its namespace.
async fn is_invalid(session: &Session, deadline: Instant) -> bool {
    let lookup = timeout_at(deadline, session.client.lookup_self()).await;
    matches!(lookup, Ok(Err(error)) if error.reason() == Some(INVALID_TOKEN))
}
