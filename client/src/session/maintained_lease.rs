//! Keeps an existing lease alive, and reports its loss. Unlike a credential, it is never replaced.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};

use prost_types::Timestamp;
use tenure_proto::v1;
use tokio::{
    sync::{Notify, broadcast},
    time::{Instant, sleep, timeout},
};
use tonic::Code;

use super::{
    TokenSource,
    credential::wait_for_revocation_in,
    lifetime::Lifetime,
    shared_watch::{Report, Subscription},
    task::Task,
    token::Token,
};
use crate::{
    call::Client,
    error::Error,
    limits::{MAINTENANCE_INTERVAL_MS_MIN, RENEWAL_ATTEMPT_MS_MIN, SESSION_RETRY_MS_MAX},
    namespace::{NAMESPACE_CLOSING, NamespacePath},
    renewer::{
        api::to_std_duration,
        plan::{RenewalOutcome, attempt_timeout},
    },
};

/// A lease that is renewed in the background. See [`Client::maintain_lease`]. Dropping it stops the
/// renewals, and does not revoke the lease.
pub struct MaintainedLease {
    state: Arc<State>,
    task: Arc<Task>,
    /// The first loss that was reported. A late renewal does not undo it.
    loss: OnceLock<LeaseLoss>,
}

/// Why a [`MaintainedLease`] can no longer be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseLoss {
    /// The server reported that the lease no longer exists.
    Revoked,
    /// Its TTL, or its token's, ran out by the local clock: the cluster confirmed no renewal in time, or the lease is not
    /// renewable or has reached its max TTL.
    Expired,
    /// The token has expired or was revoked.
    TokenInvalid,
}

impl fmt::Display for LeaseLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Revoked => "the lease was revoked",
            Self::Expired => "the lease expired",
            Self::TokenInvalid => "the lease's token has expired or was revoked",
        })
    }
}

impl std::error::Error for LeaseLoss {}

struct State {
    id: String,
    renewable: bool,
    namespace: NamespacePath,
    lifetime: Lifetime,
    owner: Token,
    /// Notified if the lease may have changed unnoticed.
    has_gap: Notify,
}

impl Client {
    /// Keeps a lease of the client's token alive across failovers, until the result is dropped.
    ///
    /// The lease is revoked with its token, which this method does not renew. The maintained leases of
    /// a client and its copies share one watch stream for every 1,000 leases of a namespace.
    ///
    /// # Errors
    /// Fails if the lease cannot be looked up, or its first renewal fails.
    pub async fn maintain_lease(&self, lease_id: &str) -> Result<MaintainedLease, Error> {
        let secret = self.valid_token(Instant::now() + self.deadline()).await?;
        let secret = secret.ok_or_else(|| Error::config("maintaining a lease requires a token"))?;

        // A session's later tokens do not own the lease.
        let client = match &self.settings.token {
            Some(TokenSource::Session(session)) => session.token().client.clone(),
            _ => self.clone(),
        };

        let started = Instant::now();
        let lease = client.lookup_lease(lease_id).await?;

        // Only the owner receives the payload. A shared watch reports no other token's leases.
        let subscription = lease.payload.is_some().then(|| {
            let watcher = client.in_namespace(&self.settings.namespace);
            let watches = &self.settings.lease_watches;
            watches.subscribe(watcher, Arc::clone(&secret), &lease.lease_id)
        });

        let state = Arc::new(State {
            id: lease.lease_id,
            renewable: lease.renewable,
            namespace: self.settings.namespace.clone(),
            lifetime: Lifetime::new(started, None, lease.renewable),
            owner: Token {
                secret,
                client,
                lifetime: Arc::new(Lifetime::new(started, None, false)),
                invalid_leases: broadcast::Sender::new(1),
                accessor: lease.owner_accessor,
            },
            has_gap: Notify::new(),
        });

        // A TTL counts from before the first attempt, so a slow call proves little of it.
        state.confirm(self.deadline()).await?;
        if started.elapsed() > Duration::from_millis(RENEWAL_ATTEMPT_MS_MIN) {
            state.confirm(self.deadline()).await?;
        }

        Ok(MaintainedLease {
            task: Task::spawn(Arc::clone(&state).maintain(subscription)),
            state,
            loss: OnceLock::new(),
        })
    }
}

impl MaintainedLease {
    /// Returns the lease ID.
    pub fn id(&self) -> &str {
        &self.state.id
    }

    /// Returns why the lease is lost, or `None` while it is held. A loss is final.
    pub fn loss(&self) -> Option<LeaseLoss> {
        if let Some(loss) = self.state.loss() {
            self.loss.get_or_init(|| loss);
            self.task.abort();
        }

        self.loss.get().copied()
    }

    /// Waits until the lease is lost. This method is cancel safe.
    pub async fn lost(&self) -> LeaseLoss {
        loop {
            if let Some(loss) = self.loss() {
                return loss;
            }

            self.state.invalid().await;
        }
    }

    /// Runs `work` while the lease is held. If the lease is lost, `work` is dropped, or never started.
    ///
    /// # Errors
    /// Returns why the lease was lost before `work` completed.
    pub async fn run<F: Future>(&self, work: F) -> Result<F::Output, LeaseLoss> {
        tokio::select! {
            biased;
            loss = self.lost() => Err(loss),
            output = work => Ok(output),
        }
    }
}

impl fmt::Debug for MaintainedLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MaintainedLease")
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}

impl State {
    async fn maintain(self: Arc<Self>, subscription: Option<Subscription>) {
        tokio::select! {
            biased;
            () = self.invalid() => {}
            () = self.wait_for_revocation(subscription) => {}
            () = self.keep_confirmed() => {}
        }

        self.lifetime.invalidate();
    }

    /// Returns once the lease is revoked. A lease that the shared watch does not cover gets its own.
    async fn wait_for_revocation(&self, subscription: Option<Subscription>) {
        if let Some(mut subscription) = subscription {
            loop {
                match subscription.next().await {
                    Report::Gap => self.has_gap.notify_one(),
                    Report::Revoked => return,
                    Report::Rejected => break,
                }
            }

            self.has_gap.notify_one();
        }

        wait_for_revocation_in(&self.namespace, &self.id, &self.owner).await;
    }

    /// Confirms the lease after each third of its remaining time, until the server no longer has it.
    /// Unlike a credential's renewals, these continue as that time shrinks: its limit may be the token,
    /// which the caller can still renew.
    async fn keep_confirmed(&self) {
        let mut has_failed = false;

        loop {
            let remaining = self.remaining().unwrap_or(Duration::MAX);
            let delay = if has_failed {
                (remaining / 16).min(Duration::from_millis(SESSION_RETRY_MS_MAX))
            } else {
                remaining / 3
            };

            // A restore can bring back an earlier expiry time, so a gap calls for a renewal.
            let interval = Duration::from_millis(MAINTENANCE_INTERVAL_MS_MIN);
            sleep(interval).await;
            let _ = timeout(delay.saturating_sub(interval), self.has_gap.notified()).await;

            let result = self.confirm(attempt_timeout(self.remaining())).await;
            has_failed = result.is_err();
            let Err(error) = result else { continue };

            self.owner.check_error(&error);
            if error.code() == Code::NotFound || error.reason() == Some(NAMESPACE_CLOSING) {
                return;
            }
            tracing::warn!(%error, "failed to renew a lease");
        }
    }

    fn remaining(&self) -> Option<Duration> {
        Some(
            self.lifetime
                .expires_at()?
                .saturating_duration_since(Instant::now()),
        )
    }

    /// Renews the lease, or looks it up if it is not renewable, and records its expiry time.
    async fn confirm(&self, timeout: Duration) -> Result<(), Error> {
        let client = self.owner.client.with_deadline(timeout);
        let sent_at = Instant::now();

        let ttl = if self.renewable {
            let request = v1::RenewLeaseRequest {
                lease_id: self.id.clone(),
                increment: None,
            };
            let lease = client.invoke(request).await?;
            usable_ttl(
                lease.lease_duration,
                lease.expire_time,
                lease.token_expire_time,
            )
        } else {
            let lease = client.lookup_lease(&self.id).await?;
            usable_ttl(lease.ttl, lease.expire_time, lease.token_expire_time)
        };

        self.lifetime
            .extend(ttl.map(|ttl| sent_at + ttl), RenewalOutcome::Renewed);
        Ok(())
    }

    async fn invalid(&self) {
        tokio::select! {
            () = self.lifetime.invalid() => {}
            () = self.owner.lifetime.invalid() => {}
        }
    }

    fn loss(&self) -> Option<LeaseLoss> {
        if !self.owner.lifetime.is_valid() {
            Some(LeaseLoss::TokenInvalid)
        } else if self.lifetime.is_valid() {
            None
        } else if self.lifetime.was_revoked() {
            Some(LeaseLoss::Revoked)
        } else {
            Some(LeaseLoss::Expired)
        }
    }
}

/// Returns a lease's TTL, less the time by which its token expires first.
fn usable_ttl(
    ttl: Option<prost_types::Duration>,
    lease_expiry: Option<Timestamp>,
    token_expiry: Option<Timestamp>,
) -> Option<Duration> {
    let ttl = to_std_duration(ttl?);

    match [lease_expiry, token_expiry].map(|time| SystemTime::try_from(time?).ok()) {
        [Some(lease), Some(token)] => {
            Some(ttl.saturating_sub(lease.duration_since(token).unwrap_or_default()))
        }
        _ => Some(ttl),
    }
}
