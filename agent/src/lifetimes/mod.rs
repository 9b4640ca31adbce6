//! Renews tokens and leases over one stream, and reports when one expires or is revoked, directly
//! or through its parent. The client's [`Renewer`] does the renewing, and watch streams report
//! revocations.
//!
//! Each lease is renewed once after the watch on its token has started. That renewal detects a
//! revocation that happened before the watch began.

mod roster;
mod watches;

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use tenure_client::{Error, Renewable, RenewalEvent, Renewer, Secret};
use tokio::task::JoinSet;

pub use tenure_client::LeaseTerms;

use self::roster::Roster;
use crate::{
    limits::LIFETIMES_WATCH_WAIT_MS,
    session::{Clients, Sessions},
};

/// A shared handle that renews tokens and leases until its last clone is dropped.
#[derive(Clone)]
pub struct Lifetimes(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    _tasks: JoinSet<()>,
}

/// State shared with the watch tasks.
struct Shared {
    renewer: Renewer,
    roster: Roster,
}

impl Lifetimes {
    /// Creates an empty set. Streams use the newest of `clients` with the session's token or,
    /// without a session, one of the tracked tokens. Must be called inside a Tokio runtime.
    pub fn new(clients: Clients, sessions: Sessions) -> Self {
        let client = clients.borrow().without_token();
        let shared = Arc::new(Shared {
            renewer: client.renewer(),
            roster: Roster::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(watches::run(Arc::clone(&shared), clients, sessions));
        Self(Arc::new(Inner {
            shared,
            _tasks: tasks,
        }))
    }

    /// Starts renewing a token. A batch token has no accessor, so pass any unique name. Does
    /// nothing if the token is already tracked. To only watch a token that is renewed elsewhere,
    /// pass non-renewable terms without a TTL.
    ///
    /// # Errors
    /// Too many tokens and leases are tracked.
    pub fn track_token(
        &self,
        token: &Secret,
        accessor: &str,
        terms: LeaseTerms,
    ) -> Result<(), Error> {
        let Shared { renewer, roster } = &*self.0.shared;
        if roster.contains(accessor) {
            return Ok(());
        }
        renewer.keep_token(accessor, token.clone(), terms)?;
        roster.add(accessor, token.clone());
        Ok(())
    }

    /// Starts renewing a lease that belongs to the tracked token with this accessor.
    ///
    /// # Errors
    /// Too many tokens and leases are tracked, or the token is not tracked.
    pub fn track_lease(
        &self,
        accessor: &str,
        lease_id: &str,
        terms: LeaseTerms,
    ) -> Result<(), Error> {
        let Shared { renewer, roster } = &*self.0.shared;
        let was_watched = roster.is_watched(accessor);
        let first_renewal_delay = if was_watched {
            Duration::ZERO
        } else {
            // This is only an upper bound: the lease is renewed as soon as the watch on its token
            // starts.
            Duration::from_millis(LIFETIMES_WATCH_WAIT_MS)
        };

        renewer.keep_lease_of(
            accessor,
            lease_id,
            terms,
            Instant::now() + first_renewal_delay,
        )?;
        if !was_watched && roster.is_watched(accessor) {
            // The token's watch started concurrently and did not trigger this lease's renewal.
            renewer.renew_leases_of(accessor);
        }

        Ok(())
    }

    /// Stops renewing a token and its leases, which then expire normally.
    pub fn forget_token(&self, accessor: &str) {
        let Shared { renewer, roster } = &*self.0.shared;
        roster.remove(accessor);
        renewer.forget(&Renewable::NamedToken(accessor.to_owned()));
    }

    /// Stops renewing a lease, which then expires normally.
    pub fn forget_lease(&self, lease_id: &str) {
        let lease = Renewable::Lease(lease_id.to_owned());
        self.0.shared.renewer.forget(&lease);
    }

    /// Returns the next event. When a token becomes invalid, each of its leases gets an event too.
    /// Only the latest event per token or lease is buffered. Cancel safe.
    pub async fn next(&self) -> (Renewable, RenewalEvent) {
        let event = self.0.shared.renewer.next().await;
        if let (Renewable::NamedToken(accessor), RenewalEvent::Gone { .. }) = &event {
            self.0.shared.roster.remove(accessor);
        }
        event
    }
}

impl fmt::Debug for Lifetimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lifetimes")
            .field("renewer", &self.0.shared.renewer)
            .finish_non_exhaustive()
    }
}
