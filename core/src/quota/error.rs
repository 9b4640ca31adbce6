//! Errors from quota operations. Messages never contain a path or a name.

use crate::{
    barrier::BarrierError,
    state::ReadError,
    token::{ErrorKind, TokenError},
};

/// An error from a quota operation.
#[derive(Debug, thiserror::Error)]
pub enum QuotaError {
    /// The quota does not exist.
    #[error("no such quota")]
    NotFound,
    /// A request field is invalid.
    #[error("{field}: {problem}")]
    InvalidArgument {
        /// The field's name.
        field: &'static str,
        /// Why the value is invalid.
        problem: String,
    },
    /// The caller's token is invalid or lacks permission, or storage failed.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl QuotaError {
    pub(super) fn argument(field: &'static str, problem: impl ToString) -> Self {
        Self::InvalidArgument {
            field,
            problem: problem.to_string(),
        }
    }

    /// Returns the error class.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound => ErrorKind::NotFound,
            Self::InvalidArgument { .. } => ErrorKind::InvalidArgument,
            Self::Token(error) => error.kind(),
        }
    }

    /// Returns the stable, machine-readable error reason.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotFound => "QUOTA_NOT_FOUND",
            Self::InvalidArgument { .. } => "INVALID_ARGUMENT",
            Self::Token(error) => error.reason(),
        }
    }
}

impl From<ReadError> for QuotaError {
    fn from(error: ReadError) -> Self {
        Self::Token(error.into())
    }
}

impl From<BarrierError> for QuotaError {
    fn from(error: BarrierError) -> Self {
        Self::Token(error.into())
    }
}
