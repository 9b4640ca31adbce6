//! The errors of the namespace check. The call that needed the check was not sent.

use std::collections::HashMap;

use tonic::{Code, Status, metadata::AsciiMetadataValue};
use tonic_types::{ErrorDetails, StatusExt};

use super::{APPLIED, Applied, DOMAIN, Error, ErrorKind};
use crate::namespace::NAMESPACE_HEADER;

/// How a check failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CheckFailure {
    Unsupported,
    /// For example, the node is sealed.
    Inconclusive,
}

impl Error {
    /// Returns whether a call was withheld because its namespace might have been ignored: a proxy
    /// drops or changes the header, or the server rejected the check. Such an error is not
    /// [transient](Error::is_transient).
    pub fn is_namespace_unsupported(&self) -> bool {
        self.0.check_failure == Some(CheckFailure::Unsupported)
    }

    /// Creates the error for a server that received another namespace than the client sent.
    pub(crate) fn namespace_altered(address: &str) -> Self {
        let message = format!(
            "a proxy removes or changes the {NAMESPACE_HEADER} header; configure it to forward \
             the header"
        );
        Self::from_status(&Status::failed_precondition(message), address)
    }

    /// Converts the check's error into the error of the call in `namespace`.
    pub(crate) fn in_support_check(mut self, namespace: &str) -> Self {
        self.0.applied = Applied::No;
        self.0.check_failure = Some(CheckFailure::Inconclusive);

        if !matches!(
            self.code(),
            Code::FailedPrecondition | Code::NotFound | Code::Unimplemented
        ) {
            return self;
        }

        self.0.message = format!("cannot use namespace {namespace:?}: {}", self.message());
        self.0.check_failure = Some(CheckFailure::Unsupported);
        // Callers would take the check's code and reason for those of their own call.
        self.0.code = Code::FailedPrecondition;
        self.0.reason = None;
        self
    }

    /// Returns whether the error is the check's, and not the call's own.
    pub(crate) fn is_from_support_check(&self) -> bool {
        self.0.check_failure.is_some()
    }

    /// Returns the status for a relayed call, if a server rejected its check and no earlier attempt
    /// may have been applied.
    pub(crate) fn support_check_status(&self) -> Option<Status> {
        if !self.is_from_support_check()
            || self.kind() != ErrorKind::Server
            || self.applied() == Applied::Maybe
        {
            return None;
        }

        let Some(reason) = self.reason() else {
            return Some(Status::new(self.code(), self.message()));
        };

        let metadata = HashMap::from([(APPLIED.to_owned(), "no".to_owned())]);
        let details = ErrorDetails::with_error_info(reason, DOMAIN, metadata);
        let mut status = Status::with_error_details(self.code(), self.message(), details);

        let trailers = status.metadata_mut();
        trailers.insert("tenure-reason", AsciiMetadataValue::try_from(reason).ok()?);
        trailers.insert("tenure-applied", AsciiMetadataValue::from_static("no"));
        Some(status)
    }
}
