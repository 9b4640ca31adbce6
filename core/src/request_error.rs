//! The protocol-independent error for a rejected request. Its message never contains a secret, or a
//! name that the caller did not send.

use std::{borrow::Cow, error::Error, fmt, sync::Arc};

use crate::{
    barrier::BarrierError, cluster_version::VersionTooLow, lease::LeaseError, mount::MountError,
    names::NameError, quota::QuotaError, state::ReadError, token::ErrorKind, token::TokenError,
};

/// The error for a rejected request. A rejected request changes nothing.
#[derive(Clone, Debug)]
pub struct RequestError {
    /// The error class, which API adapters map to a status code.
    pub kind: ErrorKind,
    /// A stable, machine-readable code in `UPPER_SNAKE` case.
    pub reason: &'static str,
    /// The human-readable message.
    pub message: Cow<'static, str>,
    /// A detail that is logged but not returned to the caller.
    pub cause: Option<&'static str>,
    /// A warning for the server's log, if this error becomes the request's result.
    pub log_warning: Option<Arc<String>>,
    /// The underlying error, for logging.
    source: Option<Arc<dyn Error + Send + Sync>>,
}

impl RequestError {
    /// Creates an error with a static message.
    pub const fn new(kind: ErrorKind, reason: &'static str, message: &'static str) -> Self {
        Self {
            kind,
            reason,
            message: Cow::Borrowed(message),
            cause: None,
            log_warning: None,
            source: None,
        }
    }

    /// Replaces the message.
    pub fn with_message(self, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            message: message.into(),
            ..self
        }
    }

    /// Sets a cause that is logged but not returned to the caller.
    pub const fn with_cause(mut self, cause: &'static str) -> Self {
        self.cause = Some(cause);
        self
    }

    /// Sets a warning for the server's log. It must not contain a secret.
    pub fn with_log_warning(mut self, warning: String) -> Self {
        self.log_warning = Some(Arc::new(warning));
        self
    }

    /// Creates an `INVALID_ARGUMENT` error. `message` must not echo values from the request.
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(ErrorKind::InvalidArgument, "INVALID_ARGUMENT", "").with_message(message)
    }

    /// Creates an `INVALID_ARGUMENT` error for one field. `problem` must not echo the field's
    /// value.
    pub fn argument(field: &str, problem: impl fmt::Display) -> Self {
        Self::invalid(format!("{field}: {problem}"))
    }

    fn from_error(
        kind: ErrorKind,
        reason: &'static str,
        error: impl Error + Send + Sync + 'static,
    ) -> Self {
        Self {
            message: error.to_string().into(),
            source: Some(Arc::new(error)),
            ..Self::new(kind, reason, "")
        }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Error for RequestError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}

impl From<VersionTooLow> for RequestError {
    fn from(error: VersionTooLow) -> Self {
        Self::new(ErrorKind::FailedPrecondition, VersionTooLow::REASON, "")
            .with_message(error.to_string())
    }
}

impl From<TokenError> for RequestError {
    fn from(error: TokenError) -> Self {
        Self::from_error(error.kind(), error.reason(), error)
    }
}

impl From<MountError> for RequestError {
    fn from(error: MountError) -> Self {
        Self::from_error(error.kind(), error.reason(), error)
    }
}

impl From<LeaseError> for RequestError {
    fn from(error: LeaseError) -> Self {
        Self::from_error(error.kind(), error.reason(), error)
    }
}

impl From<QuotaError> for RequestError {
    fn from(error: QuotaError) -> Self {
        Self::from_error(error.kind(), error.reason(), error)
    }
}

impl From<ReadError> for RequestError {
    fn from(error: ReadError) -> Self {
        Self::from_error(ErrorKind::Storage, "STORAGE", error)
    }
}

impl From<BarrierError> for RequestError {
    fn from(error: BarrierError) -> Self {
        Self::from_error(ErrorKind::Storage, "STORAGE", error)
    }
}

impl From<NameError> for RequestError {
    fn from(error: NameError) -> Self {
        match error {
            NameError::Read(error) => error.into(),
            NameError::Seal(error) => error.into(),
        }
    }
}
