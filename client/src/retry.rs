//! Retry rules and backoff. A write that may have been applied is never resent, unless it has a
//! request ID or repeating it is harmless.

use std::{
    hash::{BuildHasher, Hasher, RandomState},
    time::Duration,
};

use tenure_backoff::{Backoff, jitter};
use tenure_proto::Rpc;
use tonic::Code;

use crate::{
    error::{Applied, Error, ErrorKind},
    limits::{ATTEMPT_GROWTH_PERCENT, BACKOFF_FIRST_MS, BACKOFF_MAX_MS},
};

/// Whether a call is safe to send twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idempotency {
    /// Safe: the call is idempotent or has a request ID.
    Repeatable,
    /// Safe, but the call may wait for an external system, so no attempt is cut short.
    Slow,
    /// Not safe: a second call may have another effect.
    Once,
}

impl Idempotency {
    /// Returns what the method's proto file declares.
    pub(crate) fn for_method<R: Rpc>() -> Self {
        if R::IS_IDEMPOTENT {
            Self::Repeatable
        } else {
            Self::Once
        }
    }

    /// Returns the idempotency of a write with this request ID, which may be empty.
    pub(crate) fn for_request_id(request_id: &str) -> Self {
        match request_id {
            "" => Self::Once,
            _ => Self::Repeatable,
        }
    }
}

/// Returns whether a call may be retried after this error.
pub(crate) fn may_retry(idempotency: Idempotency, error: &Error) -> bool {
    let safe = idempotency != Idempotency::Once || error.applied() == Applied::No;
    match error.kind() {
        ErrorKind::Connect => true,
        ErrorKind::Transport | ErrorKind::Deadline => safe,
        // Another address may pass the check.
        ErrorKind::Server if error.is_namespace_unsupported() => true,
        // Retrying does not help against a quota.
        ErrorKind::Server if matches!(error.reason(), Some("QUOTA_EXCEEDED" | "RATE_LIMITED")) => {
            false
        }
        ErrorKind::Server => match error.code() {
            // `Aborted` means that the call conflicted with concurrent writes.
            Code::Unavailable | Code::ResourceExhausted | Code::Aborted => safe,
            // The node ran out of time for this attempt.
            Code::DeadlineExceeded => idempotency != Idempotency::Once,
            _ => false,
        },
        ErrorKind::Config | ErrorKind::Protocol | ErrorKind::Wrapped | ErrorKind::Expired => false,
    }
}

/// Returns whether a node responded that it cannot serve any call at the moment. A relayed HTTP
/// error has no reason of its own.
pub(crate) fn is_node_unavailable(error: &Error) -> bool {
    let reasons = [
        "SEALED",
        "NOT_INITIALIZED",
        "STOPPING",
        "NO_ACTIVE_NODE",
        "HTTP",
    ];
    error.code() == Code::Unavailable
        && error
            .reason()
            .is_some_and(|reason| reasons.contains(&reason))
}

/// The failures of the current round over all addresses, which reveal a wrong CA certificate or a
/// proxy that drops the namespace.
#[derive(Default)]
pub(crate) struct Round {
    attempts: usize,
    has_response: bool,
    unusable: Option<Error>,
}

impl Round {
    /// Records a failed attempt. Fails if it completes a round in which no usable node responded,
    /// and one has an untrusted certificate or failed the namespace check. Another round would end
    /// the same way.
    pub(crate) fn record(&mut self, error: &Error, addresses: usize) -> Result<(), Error> {
        self.attempts += 1;
        if error.is_untrusted_certificate() || error.is_namespace_unsupported() {
            self.unusable = Some(error.clone());
        } else {
            self.has_response |= error.kind() == ErrorKind::Server;
        }

        if self.attempts < addresses {
            return Ok(());
        }
        let round = std::mem::take(self);
        match round.unusable.filter(|_| !round.has_response) {
            Some(unusable) => Err(unusable),
            None => Ok(()),
        }
    }
}

/// The time that the next attempt of a repeatable call waits for one node. It starts short, so that
/// the call soon leaves a hung node, and grows, because the call may be slow on every node.
pub(crate) struct AttemptLimit {
    first: Duration,
    current: Duration,
}

impl AttemptLimit {
    pub(crate) fn new(first: Duration) -> Self {
        Self {
            first,
            current: first,
        }
    }

    pub(crate) fn get(&self) -> Duration {
        self.current
    }

    /// Gives up as much of the growth as would exceed the `remaining` time.
    pub(crate) fn fit_into(&mut self, remaining: Duration) {
        self.current = self.current.min(remaining).max(self.first);
    }

    /// Records a failed attempt.
    pub(crate) fn record(&mut self, error: &Error) {
        let is_election = matches!(
            error.reason(),
            Some("NO_ACTIVE_NODE" | "ACTIVE_NODE_LOST" | "LEADER_CHANGED")
        );

        if is_election {
            // The node that timed out may be the former active node, and still hang.
            self.current = self.first;
        } else if error.code() == Code::DeadlineExceeded {
            let growth = (self.current / 100).saturating_mul(ATTEMPT_GROWTH_PERCENT);
            self.current = self.current.saturating_add(growth);
        }
    }
}

/// Returns the backoff after the zero-based `round` over all addresses. It doubles each round, and
/// half of it is random, so that clients that failed together do not retry together.
pub(crate) fn backoff(round: u32) -> Duration {
    let step = Backoff::from_millis(BACKOFF_FIRST_MS, BACKOFF_MAX_MS, 0).step(round);
    step - jitter(step / 2)
}

/// Returns a random number from a fresh `RandomState`, which is good enough for jitter.
pub(crate) fn random_u64() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Returns a new unique request ID.
pub(crate) fn request_id() -> String {
    format!("{:016x}{:016x}", random_u64(), random_u64())
}

/// Fills in an empty request ID, which makes the request safe to retry.
pub(crate) fn ensure_request_id(id: &mut String) -> Idempotency {
    if id.is_empty() {
        *id = request_id();
    }
    Idempotency::Repeatable
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Status;
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    #[test]
    fn a_grown_attempt_limit_fits_into_the_remaining_time() {
        let mut limit = AttemptLimit::new(Duration::from_secs(3));
        limit.record(&Error::deadline(Duration::from_secs(3), "node"));

        limit.fit_into(Duration::from_secs(4));
        assert_eq!(limit.get(), Duration::from_secs(4));

        limit.fit_into(Duration::ZERO);
        assert_eq!(limit.get(), Duration::from_secs(3));
    }

    #[test]
    fn request_ids_are_unique() {
        let (one, other) = (request_id(), request_id());
        assert!(one.len() == 32 && one != other, "{one} {other}");
    }

    #[test]
    fn only_repeatable_calls_are_retried_when_the_outcome_is_unknown() {
        let maybe = Error::from_status(&Status::unavailable("gone"), "a");
        assert!(may_retry(Idempotency::Repeatable, &maybe));
        assert!(!may_retry(Idempotency::Once, &maybe));
        let denied = Error::from_status(&Status::permission_denied("no"), "a");
        assert!(!may_retry(Idempotency::Repeatable, &denied));
        let timed_out = Error::deadline(Duration::from_secs(1), "a");
        assert!(may_retry(Idempotency::Repeatable, &timed_out));
        assert!(!may_retry(Idempotency::Once, &timed_out));
    }

    #[test]
    fn quota_errors_are_not_retried() {
        let error_with = |reason: &str| {
            let details = ErrorDetails::with_error_info(reason, "tenure", HashMap::new());
            let status = Status::with_error_details(Code::ResourceExhausted, "full", details);
            Error::from_status(&status, "a")
        };
        for reason in ["QUOTA_EXCEEDED", "RATE_LIMITED"] {
            assert!(
                !may_retry(Idempotency::Repeatable, &error_with(reason)),
                "{reason}"
            );
        }
        assert!(may_retry(
            Idempotency::Repeatable,
            &error_with("OVERLOADED")
        ));
    }

    #[test]
    fn backoff_grows_and_is_bounded() {
        for round in 0..80 {
            let wait = backoff(round).as_millis() as u64;
            let max_backoff_ms = (BACKOFF_FIRST_MS << round.min(16)).min(BACKOFF_MAX_MS);
            assert!(
                wait >= max_backoff_ms / 2 && wait <= max_backoff_ms,
                "round {round}: {wait} ms"
            );
        }
    }
}
