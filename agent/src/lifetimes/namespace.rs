//! The streams of one namespace. A token and all its leases are renewed in the token's namespace.
//! A watch reports only the leases of its own namespace, so a lease in a descendant needs another.

use std::sync::Arc;

use tenure_client::Renewer;
use tokio_util::task::AbortOnDropHandle;

use super::{roster::Roster, watches};
use crate::session::{Clients, Sessions};

/// The tokens of one namespace, and their leases in that namespace or in one descendant.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WatchScope {
    pub token_namespace: String,
    pub lease_namespace: String,
}

impl WatchScope {
    pub fn new(token_namespace: &str, lease_namespace: &str) -> Self {
        Self {
            token_namespace: token_namespace.to_owned(),
            lease_namespace: lease_namespace.to_owned(),
        }
    }

    /// Returns the leases' namespace as the tokens' policies name it.
    pub fn relative_path(&self) -> &str {
        self.lease_namespace
            .strip_prefix(&self.token_namespace)
            .unwrap_or_default()
    }

    /// Returns whether the leases are in a descendant of the tokens' namespace.
    pub fn is_descendant(&self) -> bool {
        self.token_namespace != self.lease_namespace
    }
}

/// State shared with the watch tasks.
pub(super) struct Shared {
    pub scope: WatchScope,
    /// The renewer of the tokens' namespace.
    pub renewer: Arc<Renewer>,
    pub roster: Roster,
}

/// The running watches of a scope. Dropping it closes them.
pub(super) struct NamespaceStreams {
    pub shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

impl NamespaceStreams {
    pub fn start(
        scope: WatchScope,
        renewer: Arc<Renewer>,
        clients: Clients,
        sessions: Sessions,
    ) -> Self {
        let shared = Arc::new(Shared {
            scope,
            renewer,
            roster: Roster::default(),
        });
        let task = tokio::spawn(watches::run(Arc::clone(&shared), clients, sessions));

        Self {
            shared,
            _task: AbortOnDropHandle::new(task),
        }
    }
}
