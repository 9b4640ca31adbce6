//! Keeps the client's token and leases alive in the background, and tells what becomes of them.
//! It must never outlive its [`Renewer`].

mod api;
mod board;
mod key;
mod plan;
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

pub use self::key::RenewableKey;
use self::{
    api::Cluster,
    board::{RenewerState, Terms},
    plan::Plan,
};
use crate::{call::Client, error::Error, retry::chance, secret::Secret, tokens::wire};

/// Renews in the background: see [`Client::renewer`]. It stops when it is dropped; what it kept
/// alive ends by its time then.
pub struct Renewer {
    /// By whose token the streams are opened.
    clients: watch::Sender<Client>,
    board: Arc<RenewerState>,
    tasks: JoinSet<()>,
}

/// What a renewer keeps alive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Renewable {
    /// The client's own token.
    Token,
    /// The lease of this id.
    Lease(String),
    /// The token that was given under this name: see [`Renewer::keep_token`].
    NamedToken(String),
}

/// What became of it. Times are of this machine's monotonic clock, counted from before the
/// renewal was sent: the server ends it then, or a moment later.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum RenewalEvent {
    /// It lives until then, and will be renewed before.
    Renewed {
        /// When it ends without another renewal.
        ends_at: Instant,
        /// What the server granted otherwise than asked for, in words.
        warnings: Vec<String>,
    },
    /// The server grants less than before: it has come to the longest life that it may have. Log
    /// in again, or ask for another lease, before it ends.
    ReachedMax {
        /// When it ends.
        ends_at: Instant,
    },
    /// It can't be renewed: it was made so, it is a root or a batch token, or it has come to its
    /// longest life and its end isn't known here. That is the last news of what has no end, or none
    /// that is known here; else it is gone then.
    NotRenewable {
        /// When it ends. `None`: never, or it isn't known.
        ends_at: Option<Instant>,
    },
    /// A renewal failed. It is tried again as long as it lives; nothing needs to be done.
    Failing {
        /// Why.
        error: Error,
        /// When it ends if that goes on. `None`: it was never renewed.
        ends_at: Option<Instant>,
    },
    /// It is no more, and is kept no longer.
    Gone {
        /// Why: the server's reason (`LEASE_NOT_FOUND`, `INVALID_TOKEN`, of a lease
        /// `INVALID_ARGUMENT` for an id that can't be one), or `EXPIRED` where its time is over
        /// here.
        reason: String,
    },
}

/// What is known of the life of a token or a lease that the cluster has given.
#[derive(Clone, Copy, Debug)]
pub struct GivenLife {
    /// When it was asked for: lives are counted from there.
    pub asked_at: Instant,
    /// How long it lives without a renewal. `None`: without end.
    pub life: Option<Duration>,
    /// Whether it can be renewed.
    pub renewable: bool,
}

impl GivenLife {
    /// Renewed at this time first; without one, before two thirds of its life are over.
    fn terms(self, first: Option<Instant>) -> Terms {
        let asked_at = self.asked_at.into();
        let mut plan = match self.life {
            Some(life) => Plan::given(asked_at, life, chance()),
            None => Plan::new(asked_at),
        };
        match first {
            Some(at) => plan.renew_by(at.into()),
            None if self.renewable && self.life.is_some() => {}
            None => plan.over(plan.ends_at()),
        }
        Terms {
            increment: None,
            plan,
        }
    }
}

impl Client {
    /// A renewer, which keeps what it is given alive over failovers. Nothing is sent before
    /// [`Renewer::and_token`] or [`Renewer::keep`]. Must be called within a tokio runtime.
    ///
    /// It renews with this client's token: after another login, make another one.
    pub fn renewer(&self) -> Renewer {
        let board = Arc::new(RenewerState::default());
        let mut tasks = JoinSet::new();
        let clients = watch::Sender::new(self.clone());
        let cluster = Cluster::new(clients.subscribe());
        tasks.spawn(tasks::leases(Arc::clone(&board), cluster));
        Renewer {
            clients,
            board,
            tasks,
        }
    }
}

impl Renewer {
    /// Renews the client's own token, too: at once, and then before two thirds of its life are
    /// over. A token that is limited in uses pays one for each renewal.
    ///
    /// `increment`: how long it shall live from each renewal on; without, its creation TTL.
    #[must_use]
    pub fn and_token(mut self, increment: Option<Duration>) -> Self {
        let board = Arc::clone(&self.board);
        let cluster = Cluster::new(self.clients.subscribe());
        self.tasks.spawn(tasks::token(board, cluster, increment));
        self
    }

    /// Keeps a lease of the client's token alive, with thousands of others over one stream: renews
    /// it at once, and then before two thirds of its life are over. A lease that is kept already
    /// is renewed at once, too, and its increment is changed.
    ///
    /// `increment`: how long it shall live from each renewal on; without, its creation TTL.
    ///
    /// # Errors
    /// As many leases are kept as may be, or as much news waits to be read.
    pub fn keep(
        &self,
        lease_id: impl Into<String>,
        increment: Option<Duration>,
    ) -> Result<(), Error> {
        let terms = Terms::now(increment.map(wire).transpose()?);
        self.board.keep(lease_id.into(), None, terms)
    }

    /// Keeps another token than the client's own alive, by the same stream: the renewer acts for it.
    /// Where the client has no token, or no longer, the stream is opened by one that is kept so.
    /// `name` is the caller's own choice, such as its accessor. It is renewed before two thirds of its life
    /// are over. One that is kept already keeps its leases.
    ///
    /// # Errors
    /// As [`Renewer::keep`].
    pub fn keep_token(
        &self,
        name: impl Into<String>,
        token: Secret,
        given: GivenLife,
    ) -> Result<(), Error> {
        (self.board).keep_token(name.into(), token, given.terms(None))
    }

    /// Keeps a lease of a token that is kept by this name. It is renewed by `first`, whether it can be or not:
    /// that tells whether it lives.
    ///
    /// # Errors
    /// As [`Renewer::keep`], or there is no such token.
    pub fn keep_lease_of(
        &self,
        name: &str,
        lease_id: impl Into<String>,
        given: GivenLife,
        first: Instant,
    ) -> Result<(), Error> {
        let terms = given.terms(Some(first));
        self.board.keep(lease_id.into(), Some(name), terms)
    }

    /// Renews the leases of the token of this name now, whenever that was to be: to find out whether they
    /// still live, where news of them may have been missed.
    pub fn renew_leases_of(&self, name: &str) {
        self.board.hasten_leases_of(name);
    }

    /// Stops renewing a lease, or a token and its leases; they expire at the end of their TTL. Takes
    /// a [`Renewable`] or a lease ID.
    pub fn forget(&self, kept: &(impl RenewableKey + ?Sized)) {
        self.board.forget(&kept.to_renewable());
    }

    /// Takes in what was heard otherwise: that something that is kept has ended, and with a token its
    /// leases. Each is told as [`RenewalEvent::Gone`].
    pub fn end(&self, kept: &Renewable, reason: &str) {
        self.board.end(kept, reason);
    }

    /// From now on the streams are opened by the token of this client, such as after another login.
    /// What is kept of the former client's own token isn't its own.
    pub fn set_client(&self, client: Client) {
        self.clients.send_replace(client);
    }

    /// What happened next. Of each token and lease only the latest news waits, so a reader that is
    /// slow misses what is past, and memory stays bounded. Dropping the future loses nothing.
    pub async fn next(&self) -> (Renewable, RenewalEvent) {
        self.board.next().await
    }
}

impl fmt::Debug for Renewer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewer")
            .field("client", &*self.clients.borrow())
            .field("leases", &self.board.leases())
            .finish_non_exhaustive()
    }
}
