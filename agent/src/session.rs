//! The login that is in force. `auth` publishes it, all others follow it.

use std::sync::Arc;

use tenure_client::{Client, Secret};
use tokio::sync::watch;

/// A login that is in force.
#[derive(Debug)]
pub struct Session {
    /// Calls the cluster with the token.
    pub client: Client,
    /// The token itself, for requests that are passed on.
    pub token: Secret,
    /// Its accessor. A batch token has none.
    pub accessor: String,
}

impl Session {
    /// Whether both are the same login, perhaps over other connections.
    pub(crate) fn has_token_of(&self, other: &Self) -> bool {
        self.token.expose() == other.token.expose()
    }
}

/// Whoever follows the logins. `None`: there is none yet, or no longer. After SIGHUP the same token may come
/// with another client.
pub type Sessions = watch::Receiver<Option<Arc<Session>>>;

/// Who publishes the logins.
pub(crate) type Publisher = watch::Sender<Option<Arc<Session>>>;

/// A client without a token. It is another one when certificates were read again.
pub type Clients = watch::Receiver<Client>;
