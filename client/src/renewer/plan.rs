//! Schedules the renewals of one token or lease. The caller supplies the time and randomness.
//!
//! The schedule never relies on the server's clock. A TTL counts from before the request was sent,
//! so the expiry on the server is never earlier than the local one.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{
    RENEWAL_ATTEMPT_MS_MAX, RENEWAL_ATTEMPT_MS_MIN, RENEWAL_CUTOFF_MS, RENEWAL_FAILOVER_MARGIN_MS,
    RENEWAL_RETRY_FIRST_MS, RENEWAL_RETRY_MS_MAX, RENEWAL_RETRY_NEAR_EXPIRY_MS,
};

/// The renewal schedule of one token or lease.
#[derive(Debug)]
pub(crate) struct RenewalPlan {
    /// The expiry time, if known.
    ends_at: Option<Instant>,
    /// The TTL that the last successful renewal granted.
    granted_ttl: Duration,
    /// Whether granted TTLs are shrinking, because the max TTL is near.
    capped: bool,
    /// The number of consecutive failed renewals.
    failures: u32,
    /// The next renewal. If `None`, the plan only waits for the expiry.
    next_renewal: Option<RenewalWindow>,
}

/// The time range of a renewal. It may join a batch from `earliest` onwards, and is due by
/// `due_at`.
#[derive(Clone, Copy, Debug)]
struct RenewalWindow {
    earliest: Instant,
    due_at: Instant,
}

/// The state of a plan at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlanStatus {
    /// The TTL has run out.
    Expired,
    /// The renewal is due.
    Now,
    /// The renewal is due at this time, but may join a batch now.
    Soon(Instant),
    /// Nothing is due before this time, or ever if `None`.
    Later(Option<Instant>),
}

/// The outcome of a successful renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RenewalOutcome {
    /// The token or lease can be renewed again.
    Renewed,
    /// The max TTL has been reached. This is reported again after an intervening failure.
    ReachedMax,
    /// The max TTL has been reached, and that was already the last event.
    StillAtMax,
}

impl RenewalPlan {
    /// Creates a plan whose first renewal is due immediately.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            ends_at: None,
            granted_ttl: Duration::ZERO,
            capped: false,
            failures: 0,
            next_renewal: Some(RenewalWindow {
                earliest: now,
                due_at: now,
            }),
        }
    }

    /// Creates a plan for a token or lease that was issued at `at` with this TTL.
    pub(crate) fn from_ttl(at: Instant, ttl: Duration, random: u64) -> Self {
        let mut plan = Self::new(at);
        plan.record_success(at, ttl, random);
        plan
    }

    /// Schedules a renewal no later than `at`, to check that the token or lease is still valid.
    pub(super) fn renew_by(&mut self, at: Instant) {
        let at = self.next_renewal.map_or(at, |next| next.due_at.min(at));
        self.next_renewal = Some(RenewalWindow {
            earliest: at,
            due_at: at,
        });
    }

    pub(crate) fn ends_at(&self) -> Option<Instant> {
        self.ends_at
    }

    /// Returns the state of the plan at `now`.
    pub(crate) fn status_at(&self, now: Instant) -> PlanStatus {
        if self.ends_at.is_some_and(|expiry| expiry <= now) {
            return PlanStatus::Expired;
        }
        match self.next_renewal {
            Some(window) if window.due_at <= now => PlanStatus::Now,
            Some(window) if window.earliest <= now => PlanStatus::Soon(window.due_at),
            Some(window) => PlanStatus::Later(Some(window.due_at)),
            None => PlanStatus::Later(self.ends_at),
        }
    }

    /// Records a renewal that was sent at `sent_at` and granted this TTL.
    ///
    /// A shorter TTL than before means that the max TTL capped it. That is reported at once, while
    /// there is time to log in again. Renewal still continues, because an operator may only have
    /// lowered the TTL, in which case the next renewal grants the same TTL again.
    pub(crate) fn record_success(
        &mut self,
        sent_at: Instant,
        ttl: Duration,
        random: u64,
    ) -> RenewalOutcome {
        let expiry = sent_at + ttl;
        let tolerance = Duration::from_millis(RENEWAL_CUTOFF_MS);
        // TTLs are whole seconds, so a fixed expiry can appear to move by up to two seconds.
        let expiry_advanced = self
            .ends_at
            .is_none_or(|previous_expiry| expiry > previous_expiry + tolerance);

        let outcome = if self.capped {
            if expiry_advanced {
                RenewalOutcome::Renewed
            } else if self.failures > 0 {
                RenewalOutcome::ReachedMax
            } else {
                RenewalOutcome::StillAtMax
            }
        } else if ttl >= self.granted_ttl {
            RenewalOutcome::Renewed
        } else {
            RenewalOutcome::ReachedMax
        };

        self.capped = outcome != RenewalOutcome::Renewed;
        self.granted_ttl = ttl;
        self.ends_at = Some(expiry);
        self.failures = 0;

        let is_last = ttl.is_zero() || (self.capped && ttl <= tolerance);
        self.next_renewal = (!is_last).then(|| {
            let wait = renewal_delay(ttl);
            RenewalWindow {
                earliest: sent_at + wait * 4 / 5,
                due_at: sent_at + wait - jitter(wait / 10, random),
            }
        });

        outcome
    }

    /// Records a retryable failure. The backoff grows exponentially, and is capped in proportion to
    /// the remaining TTL.
    pub(crate) fn record_failure(&mut self, now: Instant, random: u64) {
        let max = Duration::from_millis(RENEWAL_RETRY_MS_MAX);
        let cap = self.remaining(now).map_or(max, |remaining| {
            (remaining / 8).clamp(Duration::from_millis(RENEWAL_RETRY_NEAR_EXPIRY_MS), max)
        });
        let wait = Duration::from_millis(RENEWAL_RETRY_FIRST_MS << self.failures.min(16)).min(cap);
        // Never sleep past the expiry.
        let expiry = self.ends_at.unwrap_or(now + wait);
        let at = expiry.min(now + wait - jitter(wait / 2, random));
        self.failures = self.failures.saturating_add(1);
        self.next_renewal = Some(RenewalWindow {
            earliest: at,
            due_at: at,
        });
    }

    /// Stops renewing, and sets the expiry time if it is known.
    pub(crate) fn stop_renewing(&mut self, ends_at: Option<Instant>) {
        self.ends_at = ends_at;
        self.next_renewal = None;
    }

    /// Returns the remaining TTL, if it is known and another renewal is scheduled.
    pub(super) fn remaining_if_renewable(&self, now: Instant) -> Option<Duration> {
        self.next_renewal.and(self.remaining(now))
    }

    /// Returns the remaining TTL, if it is known.
    pub(crate) fn remaining(&self, now: Instant) -> Option<Duration> {
        let expiry = self.ends_at?;
        Some(expiry.saturating_duration_since(now))
    }
}

/// Returns the timeout of one attempt, which leaves time for retries within the remaining TTL.
pub(crate) fn attempt_timeout(remaining: Option<Duration>) -> Duration {
    let max = Duration::from_millis(RENEWAL_ATTEMPT_MS_MAX);
    let min = Duration::from_millis(RENEWAL_ATTEMPT_MS_MIN);
    remaining.map_or(max, |remaining| (remaining / 3).clamp(min, max))
}

/// Returns the delay from the start of a TTL to its renewal.
///
/// The delay is two thirds of the TTL, as in Vault's `LifetimeWatcher` (`api/lifetime_watcher.go`).
/// A short TTL is renewed earlier, to leave time for a failover, but not before one third, as in
/// etcd's client (`client/v3/lease.go`).
fn renewal_delay(ttl: Duration) -> Duration {
    let margin = Duration::from_millis(RENEWAL_FAILOVER_MARGIN_MS).min(ttl * 2 / 3);
    ttl - margin.max(ttl / 3)
}

/// Returns a random duration up to the given one, so that clients that started together do not
/// renew together.
pub(crate) fn jitter(max: Duration, random: u64) -> Duration {
    let nanos = u64::try_from(max.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(random % nanos.saturating_add(1).max(1))
}
