//! The agent's current login. `auth` publishes it, and the other modules subscribe to it.

use std::sync::Arc;

use tenure_client::{Client, Secret};
use tokio::sync::watch;

/// The current auto-auth login.
#[derive(Debug)]
pub struct Session {
    /// A client that uses the token.
    pub client: Client,
    /// The token, for forwarded requests.
    pub token: Secret,
    /// The token's accessor. Empty for a batch token.
    pub accessor: String,
    /// Whether each request spends one of a limited number of uses.
    pub is_use_limited: bool,
}

impl Session {
    /// Returns whether both sessions have the same token, possibly with different clients.
    pub(crate) fn has_same_token(&self, other: &Self) -> bool {
        self.token.expose() == other.token.expose()
    }
}

/// Receives the current session, or `None` while there is no valid token. After SIGHUP, the same
/// token may be published with a new client.
pub type Sessions = watch::Receiver<Option<Arc<Session>>>;

/// Publishes the current session.
pub(crate) type SessionSender = watch::Sender<Option<Arc<Session>>>;

/// Receives the client without a token. It is replaced when the certificates are reloaded.
pub type Clients = watch::Receiver<Client>;
