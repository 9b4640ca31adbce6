//! Watches the kv secrets and static roles that templates read. A watch only reports that a secret
//! may have changed, and the store then reads it as usual. Polling continues, so a secret that
//! cannot be watched is still refreshed.

use std::sync::Arc;
use std::time::Duration;

use tenure_client::proto::KvServiceWatchRequest;
use tenure_client::{Client, Code, Error};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::LOG;
use super::language::Query;
use crate::limits::{TEMPLATE_WATCH_RETRY_MS, TEMPLATE_WATCH_RETRY_MS_MAX, TEMPLATE_WATCHES_MAX};
use crate::session::{Session, Sessions};
use crate::wait::{Backoff, backoff_between};

/// A secret or static role that can be watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WatchTarget {
    pub mount: String,
    pub name: String,
}

/// A running watch. Dropping it closes the stream.
pub(super) struct Watch {
    pub target: WatchTarget,
    _task: AbortOnDropHandle<()>,
}

/// Starts watches, and collects their notifications.
pub(super) struct Watcher {
    context: Context,
    changes: mpsc::Receiver<Query>,
}

/// What each watch task needs.
#[derive(Clone)]
struct Context {
    sessions: Sessions,
    /// Limits the streams, of which a server allows few for each token.
    slots: Arc<Semaphore>,
    changes: mpsc::Sender<Query>,
}

impl Watcher {
    pub fn new(sessions: Sessions) -> Self {
        let (sender, changes) = mpsc::channel(TEMPLATE_WATCHES_MAX);
        let context = Context {
            sessions,
            slots: Arc::new(Semaphore::new(TEMPLATE_WATCHES_MAX)),
            changes: sender,
        };
        Self { context, changes }
    }

    /// Reports `query` whenever `target` may have changed, until the result is dropped.
    pub fn start(&self, query: Query, target: WatchTarget) -> Watch {
        let task = tokio::spawn(self.context.clone().follow_logins(query, target.clone()));
        Watch {
            target,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Waits for a query whose secret may have changed. Cancel safe.
    pub async fn next_change(&mut self) -> Option<Query> {
        self.changes.recv().await
    }
}

impl Context {
    /// Watches with the current token, and starts again after each login.
    async fn follow_logins(self, query: Query, target: WatchTarget) {
        let path = query.to_string();
        if self.slots.available_permits() == 0 {
            tracing::info!(target: LOG, path, "already watching {TEMPLATE_WATCHES_MAX} secrets; polling this one");
        }
        let _slot = self.slots.acquire().await;

        let mut sessions = self.sessions.clone();
        loop {
            // The server rejects such a token, and each attempt could spend one of its uses.
            let session = sessions.borrow_and_update().clone();
            let session = session.filter(|session| !session.is_use_limited);
            let watching = async {
                match &session {
                    Some(session) => self.keep_watching(session, &query, &target).await,
                    None => std::future::pending().await,
                }
            };

            tokio::select! {
                () = watching => return,
                changed = sessions.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Starts a new watch after each failure. Even a rejection is retried, because an upgrade or a
    /// policy change can lift it.
    async fn keep_watching(&self, session: &Session, query: &Query, target: &WatchTarget) {
        let path = query.to_string();
        let mut retry = Retry::new();
        loop {
            let error = self
                .find_and_watch(session, query, target, &mut retry)
                .await;
            if let Some(error) = error
                && !std::mem::replace(&mut retry.has_logged, true)
            {
                tracing::info!(target: LOG, path, %error, "cannot watch the secret; polling it until the watch can be opened");
            }
            sleep(retry.backoff.next_delay()).await;
        }
    }

    /// Watches in the mount's namespace, and returns the first error. A mount's path can start with
    /// namespaces, which a stream needs in its header. At most one split of the path names a mount,
    /// so each is tried in turn.
    async fn find_and_watch(
        &self,
        session: &Session,
        query: &Query,
        target: &WatchTarget,
        retry: &mut Retry,
    ) -> Option<Error> {
        let starts: Vec<_> = target
            .mount
            .match_indices('/')
            .map(|(slash, _)| slash + 1)
            .collect();
        let mut first_error = None;

        for start in [0].into_iter().chain(starts) {
            let (prefix, mount) = target.mount.split_at(start);
            let namespace = format!("{}{prefix}", session.secrets_namespace);
            let Ok(client) = session.client.with_namespace(&namespace) else {
                break;
            };

            let local = WatchTarget {
                mount: mount.to_owned(),
                name: target.name.clone(),
            };
            let error = self.watch(&client, query, &local, retry).await;

            let may_be_deeper = matches!(
                error.code(),
                Code::NotFound
                    | Code::InvalidArgument
                    | Code::PermissionDenied
                    | Code::Unauthenticated
            );
            first_error.get_or_insert(error);
            if !may_be_deeper {
                break;
            }
        }

        first_error
    }

    /// Reports changes until the watch fails. The SDK resumes it across failovers.
    async fn watch(
        &self,
        client: &Client,
        query: &Query,
        target: &WatchTarget,
        retry: &mut Retry,
    ) -> Error {
        let mut watch = client.kv_watch(KvServiceWatchRequest {
            mount: target.mount.clone(),
            path: target.name.clone(),
            omit_data: true,
            ..KvServiceWatchRequest::default()
        });

        let mut is_open = false;
        loop {
            let message = match watch.next().await {
                Ok(message) => message,
                Err(error) => {
                    // The secret may be gone with its mount, or a restore may have replaced it.
                    if is_open {
                        self.notify(query).await;
                    }
                    return error;
                }
            };

            if message.state_complete {
                tracing::info!(target: LOG, path = %query, "watching the secret for changes");
                is_open = true;
            } else {
                // Only a watch that lasted resets the backoff.
                *retry = Retry::new();
            }

            // The secret may also have changed between the last read and the start of the watch.
            if message.state_complete || !message.events.is_empty() {
                self.notify(query).await;
            }
        }
    }

    async fn notify(&self, query: &Query) {
        // The receiver is gone only while the agent stops.
        let _ = self.changes.send(query.clone()).await;
    }
}

/// The state of consecutive failures.
struct Retry {
    backoff: Backoff,
    has_logged: bool,
}

impl Retry {
    fn new() -> Self {
        let min = Duration::from_millis(TEMPLATE_WATCH_RETRY_MS);
        Self {
            backoff: backoff_between(min, Duration::from_millis(TEMPLATE_WATCH_RETRY_MS_MAX)),
            has_logged: false,
        }
    }
}
