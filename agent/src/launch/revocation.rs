//! Records the leases and tokens that `tenure run` obtains, and revokes them when the program exits.
//! It must never revoke a token that it was given.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, Response, StatusCode};
use serde::Deserialize;
use tenure_client::{Client, Code, Error};
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use super::LOG;
use crate::limits::{RUN_LEASE_EXPIRY_MS, RUN_REVOCATION_MS_MAX, RUN_TOKENS_MAX};
use crate::proxy::Proxy;
use crate::session::{Session, Sessions};
use crate::template::Upstream;

/// The leases and tokens to revoke.
#[derive(Clone)]
pub(super) struct Ledger {
    sessions: Sessions,
    /// Whether the tokens come from this process's own logins.
    owns_tokens: bool,
    issued: Arc<Mutex<Issued>>,
    /// The requests in flight, each of which may still create a lease.
    requests: TaskTracker,
}

#[derive(Default)]
struct Issued {
    /// The owner of each lease, by its ID.
    leases: BTreeMap<String, Arc<Session>>,
    /// The latest logins, oldest first.
    logins: VecDeque<Arc<Session>>,
}

/// Executes requests through the proxy, and records their leases.
#[derive(Clone)]
pub(super) struct RecordingUpstream(Proxy, Ledger);

impl Upstream for RecordingUpstream {
    fn namespace(&self) -> &str {
        self.0.namespace()
    }

    async fn execute(&self, request: Request<Bytes>) -> Response<Bytes> {
        #[derive(Deserialize)]
        struct Leased {
            lease_id: String,
        }

        let Self(proxy, ledger) = self.clone();
        // In its own task, the request outlives a failure of another secret.
        let response = self.1.requests.spawn(async move {
            let before = ledger.note_session();
            let response = proxy.execute_internal(request).await;
            if let Ok(Leased { lease_id }) = serde_json::from_slice(response.body())
                && !lease_id.is_empty()
                && let Some(owner) = ledger.note_session().or(before)
            {
                ledger.issued().leases.entry(lease_id).or_insert(owner);
            }
            response
        });

        response.await.unwrap_or_else(|_| {
            let mut aborted = Response::default();
            *aborted.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            aborted
        })
    }
}

impl Ledger {
    pub fn new(sessions: Sessions, owns_tokens: bool) -> Self {
        Self {
            sessions,
            owns_tokens,
            issued: Arc::default(),
            requests: TaskTracker::new(),
        }
    }

    pub fn record(&self, proxy: Proxy) -> RecordingUpstream {
        RecordingUpstream(proxy, self.clone())
    }

    fn issued(&self) -> MutexGuard<'_, Issued> {
        self.issued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current session, and records its token if this process owns it.
    fn note_session(&self) -> Option<Arc<Session>> {
        let session = self.sessions.borrow().clone()?;
        if self.owns_tokens {
            let logins = &mut self.issued().logins;
            logins.retain(|login| !login.has_same_token(&session));
            logins.push_back(Arc::clone(&session));
            if logins.len() > RUN_TOKENS_MAX {
                logins.pop_front();
            }
        }
        Some(session)
    }

    /// Records each login, and forgets leases that expire or are revoked.
    pub async fn follow(&self, mut terminations: broadcast::Receiver<Arc<str>>) {
        let mut sessions = self.sessions.clone();
        loop {
            tokio::select! {
                Ok(()) = sessions.changed() => drop(self.note_session()),
                lease = terminations.recv() => match lease {
                    Ok(lease) => drop(self.issued().leases.remove(&*lease)),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                },
            }
        }
    }

    /// Revokes everything that was recorded. Failures are logged, and change no exit code.
    pub async fn revoke_all(&self) {
        let revoking = async {
            self.requests.close();
            self.note_session();
            // A request can outlast the time limit, so it must not delay the other revocations.
            let has_requests = !self.requests.is_empty();
            self.revoke_recorded().await;
            if has_requests {
                self.requests.wait().await;
                self.revoke_recorded().await;
            }
        };
        let limit = Duration::from_millis(RUN_REVOCATION_MS_MAX);
        if timeout(limit, revoking).await.is_err() {
            tracing::warn!(target: LOG, "timed out revoking leases and tokens; they expire with their TTLs");
        }
    }

    async fn revoke_recorded(&self) {
        let Issued { mut leases, logins } = std::mem::take(&mut *self.issued());

        // A batch token has no accessor, and cannot be revoked.
        for login in logins
            .iter()
            .rev()
            .filter(|login| !login.accessor.is_empty())
        {
            match login.client.revoke_self().await {
                Err(error) if !error.is_unknown_token() => {
                    tracing::warn!(target: LOG, %error, "failed to revoke the token; it expires with its TTL")
                }
                _ => leases.retain(|_, owner| !owner.has_same_token(login)),
            }
        }

        join_all(leases.iter().map(async |(lease, owner)| {
            // A rejected token may belong to a disabled entity, whose leases remain.
            if let Err(error) = revoke_lease(&owner.client, lease).await
                && error.code() != Code::NotFound
            {
                tracing::warn!(target: LOG, lease, %error, "failed to revoke a lease; it expires with its TTL");
            }
        }))
        .await;
    }
}

/// Revokes a lease. The `default` policy allows only renewals, so a denied revocation falls back to
/// a renewal for one second.
async fn revoke_lease(client: &Client, lease: &str) -> Result<(), Error> {
    let denied = match client.revoke_lease(lease).await {
        Err(error) if error.code() == Code::PermissionDenied => error,
        result => return result,
    };
    // A background renewal that was in flight can undo the first attempt.
    for _ in 0..2 {
        match client
            .renew_lease(lease, Some(Duration::from_secs(1)))
            .await
        {
            Ok(_) => sleep(Duration::from_millis(RUN_LEASE_EXPIRY_MS)).await,
            Err(error) if error.code() == Code::NotFound => return Ok(()),
            Err(_) => break,
        }
        client.lookup_lease(lease).await?;
    }
    Err(denied)
}
