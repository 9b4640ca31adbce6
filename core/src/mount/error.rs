//! Errors from mount operations. Messages never contain a path, but some variants carry one to
//! return to the caller.

use crate::{
    barrier::BarrierError,
    state::ReadError,
    token::{ErrorKind, TokenError},
    types::{
        Path,
        limits::{MOUNT_TABLE_BYTES_MAX, MOUNTS_MAX, TENANT_MOUNTS_MAX},
    },
};

/// An error from a mount operation.
#[derive(Debug, thiserror::Error)]
pub enum MountError {
    /// No mount serves the requested path.
    #[error("no mount exists at this path")]
    NotFound,
    /// No mount has exactly this path.
    #[error("no mount exists at this path")]
    NoMount(Path),
    /// The path belongs to the system or token services rather than a backend.
    #[error("unsupported path or operation under sys/ or auth/token/")]
    Reserved,
    /// The path conflicts with the given existing mount.
    #[error("the path is already in use, or overlaps an existing mount")]
    InUse(Path),
    /// A request field is invalid.
    #[error("{field}: {problem}")]
    InvalidArgument {
        /// The field's name.
        field: &'static str,
        /// Why the value is invalid.
        problem: String,
    },
    /// The request is valid, but not allowed in the current state.
    #[error(transparent)]
    FailedPrecondition(#[from] MountPrecondition),
    /// The caller's token is invalid or lacks permission, or storage failed.
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// A condition that prevents a mount operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MountPrecondition {
    /// The mount is built in.
    #[error("built-in mounts cannot be mounted, tuned, moved or unmounted")]
    BuiltIn,
    /// Downgrading kv would lose secret versions.
    #[error("kv cannot be downgraded from version 2 to version 1")]
    Downgrade,
    /// The mount table is full.
    #[error("the limit of {MOUNTS_MAX} mounts has been reached")]
    TooMany,
    /// The namespaces have too many mounts together.
    #[error(
        "the cluster's limit of {TENANT_MOUNTS_MAX} mounts outside the root namespace has been reached"
    )]
    TooManyInCluster,
    /// The record that holds all mounts would exceed its size limit.
    #[error(
        "the mount table would exceed its limit of {MOUNT_TABLE_BYTES_MAX} bytes; remove unused \
         mounts, or shorten their descriptions and options"
    )]
    TableTooLarge,
}

impl MountError {
    pub(super) fn argument(field: &'static str, problem: impl ToString) -> Self {
        Self::InvalidArgument {
            field,
            problem: problem.to_string(),
        }
    }

    /// Returns the error class.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound | Self::NoMount(_) => ErrorKind::NotFound,
            Self::Reserved => ErrorKind::Unimplemented,
            Self::InUse(_) => ErrorKind::AlreadyExists,
            Self::InvalidArgument { .. } => ErrorKind::InvalidArgument,
            Self::FailedPrecondition(_) => ErrorKind::FailedPrecondition,
            Self::Token(error) => error.kind(),
        }
    }

    /// Returns the path of the mount concerned, if known.
    pub fn mount(&self) -> Option<&Path> {
        match self {
            Self::NoMount(path) | Self::InUse(path) => Some(path),
            _ => None,
        }
    }

    /// Returns the stable, machine-readable error reason.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotFound | Self::NoMount(_) => "MOUNT_NOT_FOUND",
            Self::Reserved => "RESERVED_PATH",
            Self::InUse(_) => "MOUNT_PATH_IN_USE",
            Self::InvalidArgument { .. } => "INVALID_ARGUMENT",
            Self::FailedPrecondition(condition) => match condition {
                MountPrecondition::BuiltIn => "BUILT_IN_MOUNT",
                MountPrecondition::Downgrade => "KV_DOWNGRADE",
                MountPrecondition::TooMany
                | MountPrecondition::TooManyInCluster
                | MountPrecondition::TableTooLarge => "TOO_MANY_MOUNTS",
            },
            Self::Token(error) => error.reason(),
        }
    }
}

impl From<ReadError> for MountError {
    fn from(error: ReadError) -> Self {
        Self::Token(error.into())
    }
}

impl From<BarrierError> for MountError {
    fn from(error: BarrierError) -> Self {
        Self::Token(error.into())
    }
}
