//! The protocol-independent error for a rejected request. Its message never contains a secret, or a
//! name that the caller did not send.

use std::{borrow::Cow, error::Error, fmt, sync::Arc};

use crate::{
    barrier::BarrierError, lease::LeaseError, mount::MountError, names::NameError,
    state::ReadError, token::ErrorKind, token::TokenError,
};

/// The error for a rejected request. A rejected request changes nothing.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The error class, which API adapters map to a status code.
    pub kind: ErrorKind,
    /// A stable, machine-readable code in `UPPER_SNAKE` case.
    pub reason: &'static str,
    /// The human-readable message.
    pub message: Cow<'static, str>,
    /// A detail that is logged but not returned to the caller.
    pub cause: Option<&'static str>,
    /// The underlying error, for logging.
    source: Option<Arc<dyn Error + Send + Sync>>,
}

impl Refusal {
    /// Creates an error with a static message.
    pub const fn new(kind: ErrorKind, reason: &'static str, message: &'static str) -> Self {
        Self {
            kind,
            reason,
            message: Cow::Borrowed(message),
            cause: None,
            source: None,
        }
    }

    /// Replaces the message.
    pub fn saying(self, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            message: message.into(),
            ..self
        }
    }

    /// Sets a cause that is logged but not returned to the caller.
    pub const fn because(mut self, cause: &'static str) -> Self {
        self.cause = Some(cause);
        self
    }

    /// Creates an `INVALID_ARGUMENT` error. `message` must not echo values from the request.
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(ErrorKind::InvalidArgument, "INVALID_ARGUMENT", "").saying(message)
    }

    /// Creates an `INVALID_ARGUMENT` error for one field. `problem` must not echo the field's
    /// value.
    pub fn argument(field: &str, problem: impl fmt::Display) -> Self {
        Self::invalid(format!("{field}: {problem}"))
    }

    fn of(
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

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Error for Refusal {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}

impl From<TokenError> for Refusal {
    fn from(error: TokenError) -> Self {
        Self::of(error.kind(), error.reason(), error)
    }
}

impl From<MountError> for Refusal {
    fn from(error: MountError) -> Self {
        Self::of(error.kind(), error.reason(), error)
    }
}

impl From<LeaseError> for Refusal {
    fn from(error: LeaseError) -> Self {
        Self::of(error.kind(), error.reason(), error)
    }
}

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Self {
        Self::of(ErrorKind::Storage, "STORAGE", error)
    }
}

impl From<BarrierError> for Refusal {
    fn from(error: BarrierError) -> Self {
        Self::of(ErrorKind::Storage, "STORAGE", error)
    }
}

impl From<NameError> for Refusal {
    fn from(error: NameError) -> Self {
        match error {
            NameError::Read(error) => error.into(),
            NameError::Seal(error) => error.into(),
        }
    }
}
