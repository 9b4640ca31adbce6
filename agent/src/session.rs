//! The agent's current login. `auth` publishes it, and the other modules subscribe to it.

use std::sync::Arc;
use std::time::Duration;

use tenure_client::{Client, Secret};
use tokio::sync::watch;

/// The current auto-auth login.
#[derive(Debug)]
pub struct Session {
    /// A client that uses the token, in the token's own namespace.
    pub client: Client,
    /// The namespace that templates read. The token can belong to another.
    pub secrets_namespace: String,
    /// The token, for forwarded requests.
    pub token: Secret,
    /// The token's accessor. Empty for a batch token.
    pub accessor: String,
    /// Whether each request spends one of a limited number of uses.
    pub is_use_limited: bool,
    /// The token's TTL when it was obtained, if it expires.
    pub initial_ttl: Option<Duration>,
}

impl Session {
    /// Returns whether both sessions have the same token, possibly with different clients.
    pub(crate) fn has_same_token(&self, other: &Self) -> bool {
        self.token.expose() == other.token.expose()
    }
}

/// The progress of replacing an invalid token. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relogin(watch::Sender<LoginState>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LoginState {
    #[default]
    Succeeded,
    Pending,
    Failed,
    /// The cluster rejected the login, or the agent has no credentials left.
    Rejected,
}

impl Relogin {
    /// Reports that the current token is invalid. After a failed login, this holds back no request.
    pub fn begin(&self) {
        self.0.send_if_modified(|state| {
            let begins = *state == LoginState::Succeeded;
            if begins {
                *state = LoginState::Pending;
            }
            begins
        });
    }

    pub fn succeed(&self) {
        self.0.send_replace(LoginState::Succeeded);
    }

    pub fn fail(&self) {
        self.0.send_replace(LoginState::Failed);
    }

    pub fn reject(&self) {
        self.0.send_replace(LoginState::Rejected);
    }

    pub fn is_rejected(&self) -> bool {
        *self.0.borrow() == LoginState::Rejected
    }

    pub async fn wait_until_rejected(&self) {
        // Cannot fail: `self` is a sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|state| *state == LoginState::Rejected)
            .await;
    }

    pub fn is_pending(&self) -> bool {
        *self.0.borrow() == LoginState::Pending
    }

    /// Waits until a login is pending, or until none is.
    pub async fn wait_until_pending(&self, is_pending: bool) {
        let is_reached = |state: &LoginState| (*state == LoginState::Pending) == is_pending;
        // Cannot fail: `self` is a sender.
        let _ = self.0.subscribe().wait_for(is_reached).await;
    }
}

/// Receives the current session, or `None` while there is no valid token. After SIGHUP, the same
/// token may be published with a new client.
pub type Sessions = watch::Receiver<Option<Arc<Session>>>;

/// Publishes the current session.
pub(crate) type SessionSender = watch::Sender<Option<Arc<Session>>>;

/// Receives the client without a token. It is replaced when the certificates are reloaded.
pub type Clients = watch::Receiver<Client>;
