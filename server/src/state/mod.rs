//! The replicated state as this node uses it: pinned, with the keys that open it, the revocations that
//! belong to it and the time. What apply tells comes in here. It knows no call.

mod backoff;
mod commit;
mod due;
mod keys;
mod observer;
mod rate_limits;
mod store;
mod waiting;

use std::{net::IpAddr, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tenure_core::{
    policy::RequestParameters,
    state::View,
    token::{self, Revocations, TtlConfig},
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tenure_raft::{
    node::{Node, Quorum},
    reads::{Consistency, ReadError},
};
use tokio::time::{Instant, sleep};

pub(crate) use self::{backoff::Backoff, waiting::ActiveNodeWait};
pub use self::{
    due::ExpirationWakeup,
    keys::{Guard, Keys, KeysError, Unsealed},
    observer::{Observer, Revoked},
    rate_limits::{Limited, RateLimitHeaders, RateLimiter},
    store::{StateView, transaction},
    waiting::Waiting,
};
use crate::error::Error;

/// How often a read that can do without a quorum looks whether there is one.
const QUORUM_LOOK_EVERY: Duration = Duration::from_millis(50);

/// The state of one node. Clones are the same one.
#[derive(Clone)]
pub struct State {
    /// The replicated store.
    pub node: Node,
    /// The keys; none while sealed.
    pub keys: Arc<Keys>,
    /// What is revoked.
    pub revoked: Arc<Revoked>,
    /// Bounds of lifetimes.
    pub ttl: Arc<ArcSwap<TtlConfig>>,
    /// Those who wait for an active node.
    pub waiting: Arc<Waiting>,
}

/// A pinned state with all that belongs to it.
pub struct Pinned {
    /// The state.
    pub state: StateView,
    /// What was revoked by then.
    pub revocations: Arc<Revocations>,
    /// Cluster time.
    pub now: UnixMillis,
    /// Whether it shows every write acknowledged before. Of a state that wasn't to be confirmed, a
    /// commit proves it.
    pub is_proven: bool,
}

impl Pinned {
    /// What rules judge by on this state.
    pub fn context<'a>(
        &'a self,
        view: &'a View<'a>,
        keys: &'a Unsealed,
        ttl: &'a TtlConfig,
        sent: &'a dyn RequestParameters,
        remote: Option<IpAddr>,
    ) -> token::Context<'a> {
        token::Context {
            view,
            revocations: &self.revocations,
            cache: &keys.cache,
            ttl,
            now: self.now,
            sent,
            remote,
            wrap_ttl: None,
        }
    }
}

impl State {
    /// Refuses while the keys aren't there.
    ///
    /// # Errors
    /// The node is sealed, or belongs to no cluster yet.
    pub fn check_unsealed(&self) -> Result<(), Error> {
        match (self.keys.is_sealed(), self.node.is_initialized()) {
            (false, _) => Ok(()),
            (true, true) => Err(Error::sealed()),
            (true, false) => Err(Error::not_initialized()),
        }
    }

    /// The wait for an active node of a call of so many bytes.
    pub(crate) fn active_node_wait(&self, deadline: Instant, bytes: usize) -> ActiveNodeWait<'_> {
        let leadership = self.node.leadership();
        self.waiting.active_node_wait(leadership, deadline, bytes)
    }

    /// Pins a state that shows every write acknowledged before; where there is no quorum to say so,
    /// what this node knew last.
    ///
    /// # Errors
    /// As [`State::pin`].
    pub async fn pin_last(&self, deadline: Instant) -> Result<Pinned, Error> {
        let lost = async {
            while self.node.quorum() == Quorum::Held {
                sleep(QUORUM_LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            pinned = self.pin(true, deadline) => return pinned,
            () = lost => {}
        }
        let mut pinned = self.pin(false, deadline).await?;
        pinned.is_proven = false;
        Ok(pinned)
    }

    /// Pins a state. With `confirm` it shows every write acknowledged before; without, it is
    /// what this (active) node has applied, to be proven by a commit.
    ///
    /// # Errors
    /// There is no leader, the state is being replaced, or the deadline has passed.
    pub async fn pin(&self, confirm: bool, deadline: Instant) -> Result<Pinned, Error> {
        let mut active_node = self.active_node_wait(deadline, 0);
        let mut confirmed_ms = 0;
        if confirm {
            confirmed_ms = loop {
                match self.node.read(Consistency::Lease, deadline).await {
                    Ok((_, now_ms)) => break now_ms,
                    Err(ReadError::NoLeader | ReadError::Replacing) if active_node.wait().await => {
                    }
                    Err(error) => return Err(error.into()),
                }
            };
        }
        // Every later state is current too, so a retry needs no second confirmation.
        loop {
            if Instant::now() >= deadline {
                return Err(Error::deadline(Applied::No));
            }
            // The revocations must belong to the state: they must not change while it is pinned.
            let before = self.revoked.now();
            let view = match self.node.view() {
                Err(ReadError::Replacing) if confirm && active_node.wait().await => continue,
                view => view?,
            };
            let revocations = self.revoked.now();
            if Arc::ptr_eq(&before, &revocations) {
                let now_ms = confirmed_ms.max(self.node.cluster_time_ms());
                return Ok(Pinned {
                    now: UnixMillis::new(now_ms.max(view.time_ms())),
                    state: StateView(view),
                    revocations,
                    is_proven: true,
                });
            }
        }
    }
}
