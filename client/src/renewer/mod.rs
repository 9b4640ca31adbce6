//! Renews tokens and leases in the background and reports the results. The background tasks stop
//! when their [`Renewer`] is dropped.

pub(crate) mod api;
mod event;
mod key;
pub(crate) mod plan;
mod state;
mod tasks;
#[cfg(test)]
mod tests;
mod unary;

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{sync::watch, task::JoinSet};

use self::{
    api::ClusterApi,
    plan::RenewalPlan,
    state::{RenewalSettings, RenewerState},
};
pub use self::{
    event::{Renewable, RenewalEvent},
    key::RenewableKey,
};
use crate::{
    call::Client, error::Error, retry::random_u64, secret::Secret, tokens::try_proto_duration,
};

/// Renews tokens and leases in the background. See [`Client::renewer`]. Dropping it stops all
/// renewals, and the tokens and leases then expire at the end of their TTLs.
pub struct Renewer {
    /// The client whose token opens the streams.
    current_client: watch::Sender<Client>,
    state: Arc<RenewerState>,
    tasks: JoinSet<()>,
}

/// The TTL and renewability with which a token or lease was issued.
#[derive(Clone, Copy, Debug)]
pub struct LeaseTerms {
    /// When the request for it was sent. The TTL counts from this time.
    pub asked_at: Instant,
    /// The TTL, or `None` if it does not expire.
    pub life: Option<Duration>,
    /// Whether it can be renewed.
    pub renewable: bool,
}

impl LeaseTerms {
    /// Schedules the first renewal at the given time, or by default before two thirds of the TTL
    /// have passed.
    fn into_settings(self, first_renewal: Option<Instant>) -> RenewalSettings {
        let asked_at = self.asked_at.into();
        let mut plan = match self.life {
            Some(ttl) => RenewalPlan::from_ttl(asked_at, ttl, random_u64()),
            None => RenewalPlan::new(asked_at),
        };
        match first_renewal {
            Some(at) => plan.renew_by(at.into()),
            None if self.renewable && self.life.is_some() => {}
            None => plan.stop_renewing(plan.ends_at()),
        }
        RenewalSettings {
            increment: None,
            plan,
        }
    }
}

impl Client {
    /// Returns a renewer, which renews tokens and leases in the background and across failovers. It
    /// is idle until [`Renewer::and_token`] or [`Renewer::add_lease`] is called. Must be called
    /// within a Tokio runtime.
    ///
    /// The renewer uses this client's token. After a new login, create a new renewer.
    pub fn renewer(&self) -> Renewer {
        let state = Arc::new(RenewerState::default());
        let mut tasks = JoinSet::new();
        let current_client = watch::Sender::new(self.clone());
        let cluster = ClusterApi::new(current_client.subscribe());
        tasks.spawn(tasks::renew_leases(Arc::clone(&state), cluster));
        Renewer {
            current_client,
            state,
            tasks,
        }
    }
}

impl Renewer {
    /// Also renews the client's own token: immediately, and then before two thirds of each TTL have
    /// passed. A use-limited token spends one use per renewal.
    ///
    /// `increment` is the TTL to request at each renewal. It defaults to the creation TTL.
    #[must_use]
    pub fn and_token(mut self, increment: Option<Duration>) -> Self {
        let state = Arc::clone(&self.state);
        let cluster = ClusterApi::new(self.current_client.subscribe());
        self.tasks
            .spawn(tasks::renew_own_token(state, cluster, increment));
        self
    }

    /// Adds a lease of the client's token. It is renewed immediately, and then before two thirds of
    /// each TTL have passed. All leases share one stream. Adding a lease again renews it
    /// immediately and updates its increment.
    ///
    /// `increment` is the TTL to request at each renewal. It defaults to the creation TTL.
    ///
    /// # Errors
    /// Fails if the renewer has reached its limit of leases or of unread events.
    pub fn add_lease(
        &self,
        lease_id: impl Into<String>,
        increment: Option<Duration>,
    ) -> Result<(), Error> {
        let settings = RenewalSettings::immediate(increment.map(try_proto_duration).transpose()?);
        self.state.add_lease(lease_id.into(), None, settings)
    }

    /// Adds a token other than the client's own. It is renewed over the same stream, before two
    /// thirds of its TTL have passed. If the client has no valid token, an added token opens the
    /// stream.
    ///
    /// `name` is any identifier, such as the token's accessor. Adding a name again keeps its
    /// leases.
    ///
    /// # Errors
    /// Fails in the same cases as [`Renewer::add_lease`].
    pub fn keep_token(
        &self,
        name: impl Into<String>,
        token: Secret,
        terms: LeaseTerms,
    ) -> Result<(), Error> {
        self.state
            .add_token(name.into(), token, terms.into_settings(None))
    }

    /// Adds a lease of the token that was added as `name`. The first renewal is attempted by the
    /// given time even if the lease is not renewable, to check that it is still valid.
    ///
    /// # Errors
    /// Fails if there is no such token, and in the same cases as [`Renewer::add_lease`].
    pub fn keep_lease_of(
        &self,
        name: &str,
        lease_id: impl Into<String>,
        terms: LeaseTerms,
        first_renewal: Instant,
    ) -> Result<(), Error> {
        let settings = terms.into_settings(Some(first_renewal));
        self.state.add_lease(lease_id.into(), Some(name), settings)
    }

    /// Renews the leases of the named token immediately. Use it to check that they are still valid
    /// after events may have been missed.
    pub fn renew_leases_of(&self, name: &str) {
        self.state.renew_leases_now(name);
    }

    /// Stops renewing a lease, or a token and its leases; they expire at the end of their TTL. Takes
    /// a [`Renewable`] or a lease ID.
    pub fn forget(&self, key: &(impl RenewableKey + ?Sized)) {
        self.state.forget(&key.to_renewable());
    }

    /// Records that a token or lease is known from another source to be invalid. It is reported as
    /// [`RenewalEvent::Gone`], as are a token's leases.
    pub fn end(&self, key: &Renewable, reason: &str) {
        self.state.mark_gone(key, reason);
    }

    /// Opens future streams with this client's token, for example after a new login. Leases of the
    /// previous client's token do not transfer to the new token.
    pub fn set_client(&self, client: Client) {
        self.current_client.send_replace(client);
    }

    /// Waits for the next event. Only the latest event of each token and lease is buffered, so
    /// memory stays bounded and a slow reader skips outdated events. This method is cancel safe.
    pub async fn next(&self) -> (Renewable, RenewalEvent) {
        self.state.next().await
    }
}

impl fmt::Debug for Renewer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewer")
            .field("client", &*self.current_client.borrow())
            .field("leases", &self.state.lease_count())
            .finish_non_exhaustive()
    }
}
