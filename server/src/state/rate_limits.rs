//! Enforces rate limits, separately on each node. They are checked before anything but the client's
//! address is known, so that token guessing is limited too. A forwarded request is counted only on
//! the standby.
//!
//! The limits are reloaded from this node's own state after an applied Raft entry changes them.
//! They contain paths, so the compiled form is dropped with the keys when the node seals.

mod clients;

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tenure_admission::ClientNetwork;
use tenure_core::{
    namespace,
    quota::{RateDecision, RateRule, RateRules},
    state::{Namespaces, RateLimits, TAG, Table, View},
};
use tenure_raft::{node::Node, state::Change};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use self::clients::ClientTable;
use super::{StateView, Unsealed};
use crate::error::Error;

/// The cached, compiled rate limits.
#[derive(Default)]
pub struct RateLimitCache(ArcSwapOption<CompiledLimits>);

impl Clone for RateLimitCache {
    fn clone(&self) -> Self {
        Self(self.0.load_full().into())
    }
}

/// The compiled limits, and the state that they were read from.
pub struct CompiledLimits {
    /// The number of times the state had been replaced.
    epoch: u64,
    revision: u64,
    /// The limits.
    pub rules: RateRules,
    /// Whether any namespace exists besides the root. It is checked only if there are limits.
    pub has_namespaces: bool,
}

/// Tracks this node's per-client usage, and when the limits last changed.
pub struct RateLimiter {
    /// The number of times the state has been replaced.
    epoch: AtomicU64,
    /// The revision of the last change.
    changed_revision: AtomicU64,
    /// Allocated when a limit first applies.
    clients: OnceLock<ClientTable>,
    started: Instant,
}

impl Default for RateLimiter {
    fn default() -> Self {
        Self {
            epoch: AtomicU64::new(0),
            changed_revision: AtomicU64::new(0),
            clients: OnceLock::new(),
            started: Instant::now(),
        }
    }
}

/// The limit and the remaining requests, if rate limit response headers are enabled.
#[derive(Clone, Copy, Debug, Default)]
pub struct RateLimitHeaders(Option<(u32, u32)>);

impl RateLimitHeaders {
    /// Adds the headers to a response.
    pub fn write_to(self, headers: &mut MetadataMap) {
        if let Some((limit, remaining)) = self.0 {
            headers.insert("x-ratelimit-limit", limit.into());
            headers.insert("x-ratelimit-remaining", remaining.into());
        }
    }
}

/// A request that exceeded its rate limit.
pub struct RateLimited {
    /// The time until the next request is allowed.
    pub retry_after: Duration,
    /// The rate limit headers, if enabled.
    pub headers: RateLimitHeaders,
}

impl RateLimited {
    /// Returns the error for the client.
    pub fn error(&self) -> Error {
        Error::rate_limited(self.retry_after)
    }

    /// Adds the rate limit and `retry-after` headers to the error response, if enabled.
    pub fn write_to(&self, headers: &mut MetadataMap) {
        self.headers.write_to(headers);
        if self.headers.0.is_some() {
            let seconds = self.retry_after.as_millis().div_ceil(1_000);
            headers.insert(
                "retry-after",
                u64::try_from(seconds).unwrap_or(u64::MAX).into(),
            );
        }
    }
}

impl RateLimiter {
    /// Records whether a batch applied at `revision` changes the limits or a namespace. This runs before
    /// the change is visible to readers, so limits that are compiled from an older revision are
    /// compiled again.
    pub fn applied(&self, changes: &[Change], revision: u64) {
        let changed = changes.iter().any(|change| match change {
            Change::Put { key, .. } | Change::Delete { key, .. } => {
                key.starts_with(&[TAG, RateLimits::ID]) || key.starts_with(&[TAG, Namespaces::ID])
            }
            Change::DeleteRange { .. } => false,
        });
        if changed {
            self.changed_revision.fetch_max(revision, Ordering::AcqRel);
        }
    }

    /// Invalidates the limits, because the state was replaced by one at `revision`.
    pub fn reset(&self, revision: u64) {
        self.changed_revision.store(revision, Ordering::Release);
        self.epoch.fetch_add(1, Ordering::AcqRel);
    }

    /// Counts one request from a client against the limit that applies to it, if any.
    ///
    /// # Errors
    /// The client has exceeded the limit.
    pub fn take(
        &self,
        rules: &RateRules,
        rule: Option<&RateRule>,
        client: Option<SocketAddr>,
    ) -> Result<RateLimitHeaders, RateLimited> {
        let Some(rule) = rule else {
            return Ok(RateLimitHeaders::default());
        };
        let clients = self.clients.get_or_init(ClientTable::default);
        let network = ClientNetwork::from_address(client.map(|client| client.ip()));
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let headers = |remaining| RateLimitHeaders(rules.headers.then_some((rule.rate, remaining)));
        match clients.take(rule, network.octets(), now_ms) {
            RateDecision::Allowed(remaining) => Ok(headers(remaining)),
            RateDecision::Rejected(after_ms) => Err(RateLimited {
                retry_after: Duration::from_millis(after_ms),
                headers: headers(0),
            }),
        }
    }

    /// Returns the current limits. While they cannot be read, as during a snapshot install, the
    /// previous ones stay in force.
    ///
    /// # Errors
    /// The limits cannot be read, and there are no previous ones.
    pub fn limits(&self, keys: &Unsealed, node: &Node) -> Result<Arc<CompiledLimits>, Error> {
        // Load these before reading the state, so that the next request sees any change in between.
        let epoch = self.epoch.load(Ordering::Acquire);
        let changed = self.changed_revision.load(Ordering::Acquire);

        let cached = keys.rates.0.load_full();
        let is_current =
            |limits: &Arc<CompiledLimits>| limits.epoch == epoch && limits.revision >= changed;
        let outdated = match cached {
            Some(limits) if is_current(&limits) => return Ok(limits),
            outdated => outdated,
        };

        let compile = || -> Result<_, Error> {
            let state = StateView(node.view()?);
            let view = View::root(&state, &keys.barrier);
            let row = view.peek_row::<RateLimits>(&())?;
            let rules = RateRules::new(&row.map(|row| row.value).unwrap_or_default());
            let compiled = Arc::new(CompiledLimits {
                epoch,
                revision: view.revision(),
                has_namespaces: !rules.is_empty() && namespace::has_children(&view)?,
                rules,
            });
            keys.rates.0.store(Some(Arc::clone(&compiled)));
            Ok(compiled)
        };
        compile().or_else(|error| outdated.ok_or(error))
    }
}
