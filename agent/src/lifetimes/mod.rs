//! Keeps tokens and leases alive over one stream, and tells when one has ended, wherever that was done:
//! by its time, by a call through anybody, by the end of what it depends on. Two parts do that: the
//! client's [`Renewer`] renews, and watches hear of ends.
//!
//! A lease is renewed once after its token is watched, so that no end can fall between.

mod roster;
mod watches;

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use tenure_client::{Error, Renewable, RenewalEvent, Renewer, Secret};
use tokio::task::JoinSet;

pub use tenure_client::GivenLife;

use self::roster::Roster;
use crate::{
    limits::LIFETIMES_WATCH_WAIT_MS,
    session::{Clients, Sessions},
};

/// Keeps what it is given alive as long as it isn't dropped. Clones are the same one.
#[derive(Clone)]
pub struct Lifetimes(Arc<Inner>);

struct Inner {
    parts: Arc<Parts>,
    _tasks: JoinSet<()>,
}

/// What the tasks share.
struct Parts {
    renewer: Renewer,
    roster: Roster,
}

impl Lifetimes {
    /// Begins with nothing to keep. Streams are opened by the token of the session, or, while there is none,
    /// by one of those that are kept, over the newest of `clients`. Must be called within a tokio runtime.
    pub fn new(clients: Clients, sessions: Sessions) -> Self {
        let client = clients.borrow().without_token();
        let parts = Arc::new(Parts {
            renewer: client.renewer(),
            roster: Roster::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(watches::run(Arc::clone(&parts), clients, sessions));
        Self(Arc::new(Inner {
            parts,
            _tasks: tasks,
        }))
    }

    /// Keeps a token alive, by its accessor; a batch token, which has none, by any name of its own. One that
    /// is kept already stays as it is. One that somebody else renews is given without an end, as not
    /// renewable: then its end alone is heard of.
    ///
    /// # Errors
    /// There is no room for more.
    pub fn keep_token(
        &self,
        token: &Secret,
        accessor: &str,
        given: GivenLife,
    ) -> Result<(), Error> {
        let Parts { renewer, roster } = &*self.0.parts;
        if roster.holds(accessor) {
            return Ok(());
        }
        renewer.keep_token(accessor, token.clone(), given)?;
        roster.add(accessor, token.clone());
        Ok(())
    }

    /// Keeps a lease alive that belongs to the token of this accessor, which is kept.
    ///
    /// # Errors
    /// There is no room for more, or the token isn't kept (any more).
    pub fn keep_lease(
        &self,
        accessor: &str,
        lease_id: &str,
        given: GivenLife,
    ) -> Result<(), Error> {
        let Parts { renewer, roster } = &*self.0.parts;
        let was_watched = roster.is_watched(accessor);
        let wait = match was_watched {
            true => Duration::ZERO,
            // It is renewed as soon as its token is.
            false => Duration::from_millis(LIFETIMES_WATCH_WAIT_MS),
        };
        renewer.keep_lease_of(accessor, lease_id, given, Instant::now() + wait)?;
        if !was_watched && roster.is_watched(accessor) {
            // The watch has begun in between, and knew nothing of this lease.
            renewer.renew_leases_of(accessor);
        }
        Ok(())
    }

    /// Keeps a token no longer, nor its leases: they end by their time.
    pub fn forget_token(&self, accessor: &str) {
        let Parts { renewer, roster } = &*self.0.parts;
        roster.remove(accessor);
        renewer.forget(&Renewable::NamedToken(accessor.to_owned()));
    }

    /// Keeps a lease no longer: it ends by its time.
    pub fn forget_lease(&self, lease_id: &str) {
        let lease = Renewable::Lease(lease_id.to_owned());
        self.0.parts.renewer.forget(&lease);
    }

    /// What happened next. With a token each of its leases is told as ended. Of each token and lease only the
    /// latest change waits to be read. Dropping the future loses nothing.
    pub async fn next(&self) -> (Renewable, RenewalEvent) {
        let news = self.0.parts.renewer.next().await;
        if let (Renewable::NamedToken(accessor), RenewalEvent::Gone { .. }) = &news {
            self.0.parts.roster.remove(accessor);
        }
        news
    }
}

impl fmt::Debug for Lifetimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lifetimes")
            .field("renewer", &self.0.parts.renewer)
            .finish_non_exhaustive()
    }
}
