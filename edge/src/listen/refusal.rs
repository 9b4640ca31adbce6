//! Builds gRPC error statuses with `google.rpc.ErrorInfo`, which gives clients the error reason and
//! whether their write may have been applied. Messages must not quote the request.

use std::{collections::HashMap, time::Duration};

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::limits::REFUSAL_BYTES_MAX;

/// The `ErrorInfo` domain of all Tenure errors.
pub const ERROR_DOMAIN: &str = "tenure";
/// The `ErrorInfo` metadata key that reports whether a write may have been applied.
pub const APPLIED_KEY: &str = "applied";

/// Whether a failed call may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Nothing changed, so the call can be retried on any node.
    No,
    /// The call had started. A retry is safe only with a request ID.
    Maybe,
}

impl Applied {
    /// Returns the value for the `ErrorInfo` metadata.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Maybe => "maybe",
        }
    }
}

/// Creates a status with `ErrorInfo` details.
pub fn refusal(code: Code, reason: &'static str, message: &str, applied: Applied) -> Status {
    refusal_until(code, reason, message, applied, None, None)
}

/// Like [`error_status`], with an optional extra metadata entry and an optional `RetryInfo` delay.
pub fn refusal_until(
    code: Code,
    reason: &'static str,
    message: &str,
    applied: Applied,
    fact: Option<(&'static str, String)>,
    after: Option<Duration>,
) -> Status {
    let mut metadata = HashMap::from([(APPLIED_KEY.to_owned(), applied.as_str().to_owned())]);
    metadata.extend(fact.map(|(key, value)| (key.to_owned(), value)));
    let mut details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, metadata);
    if let Some(after) = after {
        details.set_retry_info(Some(after));
    }
    Status::with_error_details(code, cut(message), details)
}

/// Truncates a message so that it fits in response headers.
fn cut(message: &str) -> String {
    const REST: &str = "…";
    if message.len() <= REFUSAL_BYTES_MAX {
        return message.to_owned();
    }
    let end = message.floor_char_boundary(REFUSAL_BYTES_MAX - REST.len());
    let begins = message.get(..end).unwrap_or_default();
    format!("{begins}{REST}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_fits_into_headers() {
        let said = |message: &str| {
            let status = refusal(Code::InvalidArgument, "X", message, Applied::No);
            status.message().to_owned()
        };
        let fits = "x".repeat(REFUSAL_BYTES_MAX);
        assert_eq!(said(&fits), fits);
        for long in ["x", "ä", "€"].map(|one| one.repeat(REFUSAL_BYTES_MAX + 1)) {
            let said = said(&long);
            let begins = said.strip_suffix('…').unwrap();
            assert!(long.starts_with(begins));
            assert!((REFUSAL_BYTES_MAX - 3..=REFUSAL_BYTES_MAX).contains(&said.len()));
        }
    }
}
