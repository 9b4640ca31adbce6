//! Retry rules and backoff. A write that may have been applied is never resent, unless it has a
//! request ID.

use std::{
    hash::{BuildHasher, Hasher, RandomState},
    time::Duration,
};

use tonic::Code;

use crate::{
    error::{Applied, Error, ErrorKind},
    limits::{BACKOFF_FIRST_MS, BACKOFF_MAX_MS},
};

/// Whether a call is safe to send twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Safe: the call is read-only or has a request ID.
    Repeatable,
    /// Not safe: a second call may have another effect.
    Once,
}

impl Effect {
    /// Returns the idempotency of a write with this request ID, which may be empty.
    pub(crate) fn under(request_id: &str) -> Self {
        match request_id {
            "" => Self::Once,
            _ => Self::Repeatable,
        }
    }
}

/// Returns whether a call may be retried after this error.
pub(crate) fn may_repeat(effect: Effect, error: &Error) -> bool {
    let safe = effect == Effect::Repeatable || error.applied() == Applied::No;
    match error.kind() {
        ErrorKind::Connect => true,
        ErrorKind::Transport | ErrorKind::Deadline => effect == Effect::Repeatable,
        // Retrying does not help against a quota.
        ErrorKind::Server if matches!(error.reason(), Some("QUOTA_EXCEEDED" | "RATE_LIMITED")) => {
            false
        }
        ErrorKind::Server => match error.code() {
            // `Aborted` means that the call conflicted with concurrent writes.
            Code::Unavailable | Code::ResourceExhausted | Code::Aborted => safe,
            // The node ran out of time for this attempt.
            Code::DeadlineExceeded => effect == Effect::Repeatable,
            _ => false,
        },
        ErrorKind::Config | ErrorKind::Protocol | ErrorKind::Wrapped => false,
    }
}

/// Returns the backoff after the zero-based `round` over all addresses. It doubles each round, and
/// half of it is random, so that clients that failed together do not retry together.
pub(crate) fn backoff(round: u32) -> Duration {
    let full = BACKOFF_FIRST_MS
        .saturating_mul(1 << round.min(16))
        .min(BACKOFF_MAX_MS);
    Duration::from_millis(full / 2 + chance() % (full / 2 + 1))
}

/// Returns a random number from a fresh `RandomState`, which is good enough for jitter.
pub(crate) fn chance() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Returns a new unique request ID.
pub(crate) fn request_id() -> String {
    format!("{:016x}{:016x}", chance(), chance())
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Status;
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    #[test]
    fn each_call_has_an_id_of_its_own() {
        let (one, other) = (request_id(), request_id());
        assert!(one.len() == 32 && one != other, "{one} {other}");
    }

    #[test]
    fn only_repeatable_calls_are_sent_again_when_the_effect_is_unknown() {
        let maybe = Error::from_status(&Status::unavailable("gone"), "a");
        assert!(may_repeat(Effect::Repeatable, &maybe));
        assert!(!may_repeat(Effect::Once, &maybe));
        let refused = Error::from_status(&Status::permission_denied("no"), "a");
        assert!(!may_repeat(Effect::Repeatable, &refused));
        let late = Error::deadline(Duration::from_secs(1), "a");
        assert!(may_repeat(Effect::Repeatable, &late));
        assert!(!may_repeat(Effect::Once, &late));
    }

    #[test]
    fn what_a_quota_refuses_is_not_asked_again() {
        let refused = |reason: &str| {
            let details = ErrorDetails::with_error_info(reason, "tenure", HashMap::new());
            let status = Status::with_error_details(Code::ResourceExhausted, "full", details);
            Error::from_status(&status, "a")
        };
        for reason in ["QUOTA_EXCEEDED", "RATE_LIMITED"] {
            assert!(
                !may_repeat(Effect::Repeatable, &refused(reason)),
                "{reason}"
            );
        }
        assert!(may_repeat(Effect::Repeatable, &refused("OVERLOADED")));
    }

    #[test]
    fn waits_grow_and_stay_bounded() {
        for round in 0..80 {
            let wait = backoff(round).as_millis() as u64;
            let full = (BACKOFF_FIRST_MS << round.min(16)).min(BACKOFF_MAX_MS);
            assert!(wait >= full / 2 && wait <= full, "round {round}: {wait} ms");
        }
    }
}
