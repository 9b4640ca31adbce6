//! The tokens and leases that a renewer tracks, and the events that it reports for them.

use std::time::Instant;

use crate::error::Error;

/// A token or lease that a renewer renews.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Renewable {
    /// The client's own token.
    Token,
    /// The lease with this ID.
    Lease(String),
    /// The token that was added under this name with
    /// [`Renewer::keep_token`](super::Renewer::keep_token).
    NamedToken(String),
}

/// A change in the status of a token or lease.
///
/// Times use the local monotonic clock and count from before the renewal was sent, so the actual
/// expiry is at that time or slightly later.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum RenewalEvent {
    /// The renewal succeeded, and another one is scheduled.
    Renewed {
        /// The expiry time without a further renewal.
        ends_at: Instant,
        /// The server's warnings, such as that the TTL was capped.
        warnings: Vec<String>,
    },
    /// The server granted a shorter TTL than before, because the max TTL is near. Log in again, or
    /// get a new lease, before the expiry.
    ReachedMax {
        /// The expiry time.
        ends_at: Instant,
    },
    /// Renewal is not possible. The token or lease is not renewable, is a root or batch token, or
    /// has reached its max TTL with an unknown expiry time. If `ends_at` is set,
    /// [`RenewalEvent::Gone`] follows at that time; otherwise this is the last event.
    NotRenewable {
        /// The expiry time, or `None` if there is none or it is unknown.
        ends_at: Option<Instant>,
    },
    /// A renewal failed. It is retried until the expiry, so no action is needed.
    Failing {
        /// The cause of the failure.
        error: Error,
        /// The expiry time if renewals keep failing, or `None` if none has succeeded yet.
        ends_at: Option<Instant>,
    },
    /// The token or lease has expired or been revoked, and is no longer renewed.
    Gone {
        /// The server's error reason (`LEASE_NOT_FOUND`, `INVALID_TOKEN`, or `INVALID_ARGUMENT` for
        /// a malformed lease ID), or `EXPIRED` if the TTL ran out locally.
        reason: String,
    },
}
