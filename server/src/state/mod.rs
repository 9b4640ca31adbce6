//! This node's access to the replicated state. It pins a state, which means taking a snapshot
//! together with the matching revocations and cluster time. It also holds the keys, and is notified
//! as Raft entries are applied. It knows nothing about individual API calls.

mod aws_lookups;
mod backoff;
mod commit;
mod contention;
mod expiry_wait;
mod key_pool;
mod keys;
mod mounts;
mod observer;
mod rate_limits;
pub mod read_errors;
mod record_changes;
mod store;
mod submitter;
mod waiting;
mod wakeup;
mod watch_index;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use tenure_core::{
    policy::RequestParameters,
    state::View,
    token::{self, Revocations, TtlConfig},
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tenure_platform::pause_point;
use tenure_raft::{
    node::{Node, Quorum},
    reads::{Consistency, ReadError},
};
use tokio::time::{Instant, sleep};

use self::backoff::ConflictRetries;
pub use self::{
    contention::Contention,
    expiry_wait::{ExpiryWait, PendingExpiry},
    keys::{Keys, KeysError, SealInfo, Unsealed},
    observer::StateObserver,
    rate_limits::{RateLimitHeaders, RateLimited, RateLimiter},
    record_changes::{CountedKind, KeyChange, RecordChanges},
    store::{StateView, transaction},
    waiting::WaitLimiter,
    wakeup::ExpirationWakeup,
    watch_index::{
        EventPage, EventTable, RevisionEvents, RevisionRange, Segment, Subscription, Topic, Wakeup,
        WatchIndex,
    },
};
pub(crate) use self::{
    store::{store_error, to_stored_record},
    submitter::{Prepared, Submitter, conflict_counter},
    waiting::{ActiveNodeWait, StreamMessage},
};
use crate::error::Error;

/// The interval at which a read that allows stale state checks for loss of quorum.
const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A handle to a node's state. Clones share it.
#[derive(Clone)]
pub struct State {
    /// The replicated store.
    pub node: Node,
    /// The node's keys, which are absent while it is sealed.
    pub keys: Arc<Keys>,
    /// The default and maximum TTLs.
    pub ttl: Arc<ArcSwap<TtlConfig>>,
    /// Limits the requests that wait for an active node.
    pub waiting: Arc<WaitLimiter>,
    /// Orders the requests that conflict on a row.
    pub contention: Arc<Contention>,
    /// Counts the calls of [`State::pin`], which every request makes. It wraps around.
    pub pins: Arc<AtomicU32>,
}

/// A pinned state, with its revocations and time.
pub struct Pinned {
    /// The state.
    pub state: StateView,
    /// The revocations pending in that state.
    revocations: Arc<Revocations>,
    /// Cluster time.
    pub now: UnixMillis,
    /// False if the state may be stale because there was no quorum. It is also true for a state
    /// from `pin_local`, because committing a transaction based on that state confirms it.
    pub is_quorum_confirmed: bool,
}

impl Pinned {
    /// Sets the time back to that of an earlier attempt, but not to before the state's last entry.
    pub fn rewind_time(&mut self, earlier: UnixMillis) {
        self.now = earlier.max(UnixMillis::new(self.state.0.time_ms()));
    }

    /// Builds the context that the rules in `core` run in.
    pub fn context<'a>(
        &'a self,
        view: &'a View<'a>,
        keys: &'a Unsealed,
        ttl: &'a TtlConfig,
        parameters: &'a dyn RequestParameters,
        remote: Option<IpAddr>,
    ) -> token::Context<'a> {
        token::Context {
            view,
            revocations: &self.revocations,
            cache: &keys.cache,
            ttl,
            now: self.now,
            parameters,
            remote,
            find_name: tenure_backends::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        }
    }
}

impl State {
    /// Fails unless the node is unsealed, and its data has the minimum cluster version.
    ///
    /// # Errors
    /// The node is sealed, not initialized, or waiting for the raise.
    pub fn check_serving(&self) -> Result<(), Error> {
        self.check_unsealed()?;
        if self.node.is_below_minimum_version() {
            return Err(Error::below_minimum_version());
        }
        Ok(())
    }

    /// Fails unless the node is unsealed.
    ///
    /// # Errors
    /// The node is sealed or not initialized.
    pub fn check_unsealed(&self) -> Result<(), Error> {
        match (self.keys.is_sealed(), self.node.is_initialized()) {
            (false, _) => Ok(()),
            (true, true) => Err(Error::sealed()),
            (true, false) => Err(Error::not_initialized()),
        }
    }

    /// Fails if the node serves an open snapshot.
    ///
    /// # Errors
    /// SNAPSHOT_READ_ONLY.
    pub fn check_not_frozen(&self) -> Result<(), Error> {
        if self.node.is_frozen() {
            return Err(Error::snapshot_read_only());
        }
        Ok(())
    }

    /// Counts this node's requests, and the batches of reads that it has confirmed for other members.
    /// The count wraps around.
    pub(crate) fn request_count(&self) -> u32 {
        let own = self.pins.load(Ordering::Relaxed);
        own.wrapping_add(self.node.read_index_requests())
    }

    /// Prepares a wait for an active node, for a request of this size.
    pub(crate) fn active_node_wait(&self, deadline: Instant, bytes: usize) -> ActiveNodeWait<'_> {
        let leadership = self.node.leadership();
        self.waiting.active_node_wait(leadership, deadline, bytes)
    }

    /// Pins a state that includes every acknowledged write or, without a quorum, this node's last
    /// known state.
    ///
    /// # Errors
    /// As [`State::pin`].
    pub async fn pin_allowing_stale(&self, deadline: Instant) -> Result<Pinned, Error> {
        let quorum_lost = async {
            while self.node.quorum() == Quorum::Held {
                sleep(QUORUM_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            pinned = self.pin_confirmed(deadline) => return pinned,
            () = quorum_lost => {}
        }
        let mut pinned = self.pin_local(deadline).await?;
        pinned.is_quorum_confirmed = false;
        Ok(pinned)
    }

    /// Takes a snapshot of the state that includes every acknowledged write.
    ///
    /// # Errors
    /// As [`State::pin`].
    pub async fn pin_confirmed(&self, deadline: Instant) -> Result<Pinned, Error> {
        self.pin(true, deadline).await
    }

    /// Takes a snapshot of the state that this node has applied. It may be stale, so only a
    /// successful commit based on it proves that it was current.
    ///
    /// # Errors
    /// As [`State::pin`].
    pub async fn pin_local(&self, deadline: Instant) -> Result<Pinned, Error> {
        self.pin(false, deadline).await
    }

    /// Acts as [`State::pin_confirmed`] if `confirm` is set, and otherwise as [`State::pin_local`].
    ///
    /// # Errors
    /// There is no leader, the state is being replaced, or the deadline has passed.
    pub async fn pin(&self, confirm: bool, deadline: Instant) -> Result<Pinned, Error> {
        self.pins.fetch_add(1, Ordering::Relaxed);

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

        // Once a quorum has confirmed this node's state, every later state includes the same
        // acknowledged writes. A retry therefore needs no second confirmation.
        loop {
            if Instant::now() >= deadline {
                return Err(Error::deadline(Applied::No));
            }
            match self.node.view() {
                Err(ReadError::Replacing) if confirm && active_node.wait().await => {}
                view => {
                    let pinned = self.pin_view(view?, confirmed_ms);
                    pause_point("view pinned").await;
                    return pinned;
                }
            }
        }
    }

    /// Returns false only if this node's state has no namespace. This is cheaper than pinning it.
    pub fn may_have_namespaces(&self) -> bool {
        self.node.view().map_or(true, |view| {
            view.derived::<observer::DerivedState>()
                .is_none_or(|derived| derived.may_have_namespaces)
        })
    }

    /// Runs `read` on a pinned state, in the root namespace. The keys are fetched after pinning, because
    /// keys fetched earlier might not decrypt that state.
    ///
    /// # Errors
    /// The node is sealed, or `read` fails.
    pub fn read<T>(
        &self,
        pinned: &Pinned,
        read: impl FnOnce(token::Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let keys = self.keys.get().ok_or_else(Error::sealed)?;
        let view = View::root(&pinned.state, &keys.barrier);
        read(pinned.context(&view, &keys, &self.ttl.load(), &(), None))
    }

    /// Acts as [`State::read`] on this node's state, without waiting. Returns `None` if the node is
    /// sealed or its state is being replaced.
    pub fn try_read_local<T>(
        &self,
        read: impl FnOnce(token::Context<'_>) -> Option<T>,
    ) -> Option<T> {
        self.read(&self.try_pin()?, |root| Ok(read(root))).ok()?
    }

    /// Pins this node's state and then gets the keys for it, without waiting. Returns `None` if the
    /// node is sealed or its state is being replaced.
    pub fn try_pin_local(&self) -> Option<(Pinned, Arc<Unsealed>)> {
        Some((self.try_pin()?, self.keys.get()?))
    }

    fn try_pin(&self) -> Option<Pinned> {
        self.pin_view(self.node.view().ok()?, 0).ok()
    }

    fn pin_view(&self, view: tenure_raft::view::View, confirmed_ms: u64) -> Result<Pinned, Error> {
        let now_ms = confirmed_ms.max(self.node.cluster_time_ms());
        let state = StateView(view);
        Ok(Pinned {
            now: UnixMillis::new(now_ms.max(state.0.time_ms())),
            revocations: state.revocations()?,
            state,
            is_quorum_confirmed: true,
        })
    }
}
