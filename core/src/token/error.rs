//! Errors of token operations. Messages never contain a token ID, an accessor or anything else that
//! the caller did not already know. A [`Denial`] holds more detail, for the log.

use super::{Denial, denial::GENERATE_ROOT_HINT};
use crate::{
    barrier::BarrierError,
    cluster_version::VersionTooLow,
    policy::DenyReason,
    quota::{LeaseCountError, LeaseQuotaExceeded},
    state::{BarId, ReadError},
    types::limits::{TOKEN_ANCESTORS_MAX, TOKEN_ROLES_MAX},
};

/// An error from a token operation.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The caller's token is unknown, expired or revoked. The cases are deliberately
    /// indistinguishable.
    #[error("the token is not valid")]
    InvalidToken,
    /// A valid token tried to revoke itself outside its namespace or its bound CIDRs.
    #[error(
        "permission denied: the token is not valid in this namespace or from this address, so it \
         was not revoked; revoke it by accessor"
    )]
    NotUsableHere,
    /// The login credentials are wrong, or the client's address is not allowed. The cases are
    /// indistinguishable, so that a correct guess is not confirmed.
    #[error("invalid username or password")]
    WrongCredentials,
    /// The login credentials are correct, but the user's entity is disabled. An auth method whose
    /// credentials can be guessed must report this as [`Self::WrongCredentials`].
    #[error("the entity is disabled")]
    EntityDisabled,
    /// The login credentials are correct, but the login is barred from creating an entity. It must be
    /// reported like [`Self::EntityDisabled`].
    #[error("the login is barred")]
    LoginBarred(BarId),
    /// The record of an invalid token still has the chosen ID.
    #[error(
        "id: an expired or revoked token with this ID is still being cleaned up; retry shortly, or \
         if expiration is held after a restore, revoke that token first"
    )]
    CleanupPending,
    /// The target token does not exist or is no longer valid.
    #[error("no such token")]
    NotFound,
    /// The target role does not exist.
    #[error("no such role")]
    RoleNotFound,
    /// The caller's policies do not allow the action.
    #[error("{0}")]
    NotGranted(#[source] Box<Denial>),
    /// The caller lacks a privilege that the request needs.
    #[error(transparent)]
    PermissionDenied(#[from] MissingPrivilege),
    /// A request field is invalid.
    #[error("{field}: {problem}")]
    InvalidArgument {
        /// The field's name.
        field: &'static str,
        /// Why the value is invalid.
        problem: String,
    },
    /// The request is well formed, but the token's state does not allow it.
    #[error(transparent)]
    FailedPrecondition(#[from] TokenPrecondition),
    /// The request needs a higher cluster version.
    #[error(transparent)]
    VersionTooLow(#[from] VersionTooLow),
    /// The request would exceed a quota.
    #[error(transparent)]
    QuotaExceeded(#[from] LeaseQuotaExceeded),
    /// The state cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A value cannot be encrypted.
    #[error(transparent)]
    Seal(#[from] BarrierError),
}

/// A privilege that the caller lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingPrivilege {
    /// The operation, given as a verb phrase, requires `sudo` on the path.
    #[error("permission denied: sudo is required to {0}; {GENERATE_ROOT_HINT}")]
    NoSudo(&'static str),
    /// Only a root token can create root tokens.
    #[error("only a root token may create a root token; {GENERATE_ROOT_HINT}")]
    RootOnly,
    /// The caller must be able to read the target token's policies.
    #[error(
        "permission denied: showing the deciding rules requires read on the token's \
         policies under sys/policies/acl/"
    )]
    NoPolicyRead,
    /// A child cannot have more permissions than its parent.
    #[error("a child token's policies must be a subset of its parent's")]
    PoliciesNotSubset,
    /// No token can be created for a disabled entity.
    #[error("permission denied: the entity with this entity_alias is disabled")]
    EntityDisabled,
    /// No entity can be created for an alias that was removed from a disabled one.
    #[error(
        "permission denied: this entity_alias was removed from a disabled entity; to allow it again, \
         create the alias"
    )]
    AliasBarred,
    /// The target token is outside the subtree of the request's namespace.
    #[error("permission denied: the token does not belong to this namespace or a descendant")]
    OtherNamespace,
}

/// A condition that prevents a token operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenPrecondition {
    /// The parent has a use limit.
    #[error("tokens with a use limit cannot create tokens")]
    UseLimitedParent,
    /// The token tree is too deep.
    #[error("a token cannot have more than {TOKEN_ANCESTORS_MAX} ancestors")]
    TooDeep,
    /// An expiring root token tried to create a non-expiring token.
    #[error("an expiring root token cannot create a non-expiring token")]
    ExpiringRootParent,
    /// The token never expires, or was created as non-renewable.
    #[error("the token is not renewable")]
    NotRenewable,
    /// The token cannot be extended further.
    #[error("the token has reached its max TTL")]
    MaxTtlReached,
    /// The parent is a batch token.
    #[error("batch tokens cannot create tokens")]
    BatchParent,
    /// A batch token has no stored record to update.
    #[error("batch tokens cannot be renewed: their TTL is fixed at creation")]
    BatchRenewal,
    /// A batch token has no stored record to delete.
    #[error(
        "batch tokens cannot be revoked directly: they are valid until they expire or their \
         parent is revoked"
    )]
    BatchRevocation,
    /// The requested role does not exist, or the token's role has been deleted.
    #[error("the token's role does not exist")]
    NoRole,
    /// The token's user was deleted, or its auth method was disabled.
    #[error("the token cannot be renewed: its user or auth method no longer exists")]
    NoLogin,
    /// The auth method now assigns different policies, and a token's policies cannot change.
    #[error("policies have changed, not renewing: log in again")]
    PoliciesChanged,
    /// The limit on the number of roles has been reached.
    #[error("a namespace cannot have more than {TOKEN_ROLES_MAX} token roles")]
    TooManyRoles,
    /// This request is the token's last use.
    #[error("the token is on its last use")]
    LastUse,
    /// The namespace is being deleted, or has been.
    #[error("cannot create a token: the namespace is being deleted")]
    NamespaceClosing,
}

/// Error categories, which the API adapters map to status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The caller has no valid token.
    Unauthenticated,
    /// The caller is not authorized.
    PermissionDenied,
    /// The object does not exist.
    NotFound,
    /// The object already exists.
    AlreadyExists,
    /// The request is invalid.
    InvalidArgument,
    /// The current state does not allow the request.
    FailedPrecondition,
    /// A quota or limit is exhausted.
    ResourceExhausted,
    /// The feature is not implemented.
    Unimplemented,
    /// The request may succeed later, for example when an external system is reachable again.
    Unavailable,
    /// A read or an encryption failed.
    Storage,
}

impl TokenError {
    pub(crate) fn argument(field: &'static str, problem: impl ToString) -> Self {
        Self::InvalidArgument {
            field,
            problem: problem.to_string(),
        }
    }

    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::InvalidToken | Self::NotUsableHere => ErrorKind::Unauthenticated,
            Self::NotFound | Self::RoleNotFound => ErrorKind::NotFound,
            Self::NotGranted(_) | Self::PermissionDenied(_) => ErrorKind::PermissionDenied,
            Self::InvalidArgument { .. }
            | Self::WrongCredentials
            | Self::EntityDisabled
            | Self::LoginBarred(_) => ErrorKind::InvalidArgument,
            Self::CleanupPending => ErrorKind::Unavailable,
            Self::FailedPrecondition(_) | Self::VersionTooLow(_) => ErrorKind::FailedPrecondition,
            Self::QuotaExceeded(_) => ErrorKind::ResourceExhausted,
            Self::Read(_) | Self::Seal(_) => ErrorKind::Storage,
        }
    }

    /// Returns a stable, machine-readable error code.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::InvalidToken | Self::NotUsableHere => "INVALID_TOKEN",
            Self::WrongCredentials => "WRONG_CREDENTIALS",
            Self::EntityDisabled | Self::LoginBarred(_) => "ENTITY_DISABLED",
            Self::CleanupPending => "TOKEN_CLEANUP_PENDING",
            Self::NotFound => "TOKEN_NOT_FOUND",
            Self::RoleNotFound => "ROLE_NOT_FOUND",
            Self::NotGranted(denial) if denial.reason == DenyReason::Sudo => "SUDO_REQUIRED",
            Self::NotGranted(_)
            | Self::PermissionDenied(
                MissingPrivilege::NoPolicyRead
                | MissingPrivilege::EntityDisabled
                | MissingPrivilege::AliasBarred
                | MissingPrivilege::OtherNamespace,
            ) => "PERMISSION_DENIED",
            Self::PermissionDenied(MissingPrivilege::NoSudo(_)) => "SUDO_REQUIRED",
            Self::PermissionDenied(MissingPrivilege::RootOnly) => "ROOT_REQUIRED",
            Self::PermissionDenied(MissingPrivilege::PoliciesNotSubset) => "POLICIES_NOT_SUBSET",
            Self::InvalidArgument { .. } => "INVALID_ARGUMENT",
            Self::FailedPrecondition(condition) => match condition {
                TokenPrecondition::UseLimitedParent => "USE_LIMITED_PARENT",
                TokenPrecondition::TooDeep => "TOKEN_TREE_TOO_DEEP",
                TokenPrecondition::ExpiringRootParent => "EXPIRING_ROOT_PARENT",
                TokenPrecondition::NotRenewable
                | TokenPrecondition::NoLogin
                | TokenPrecondition::PoliciesChanged => "NOT_RENEWABLE",
                TokenPrecondition::MaxTtlReached => "MAX_TTL_REACHED",
                TokenPrecondition::BatchParent => "BATCH_PARENT",
                TokenPrecondition::BatchRenewal | TokenPrecondition::BatchRevocation => {
                    "BATCH_TOKEN"
                }
                TokenPrecondition::NoRole => "NO_SUCH_ROLE",
                TokenPrecondition::TooManyRoles => "TOO_MANY_ROLES",
                TokenPrecondition::LastUse => "LAST_USE",
                TokenPrecondition::NamespaceClosing => "NAMESPACE_CLOSING",
            },
            Self::VersionTooLow(_) => VersionTooLow::REASON,
            Self::QuotaExceeded(_) => "QUOTA_EXCEEDED",
            Self::Read(_) | Self::Seal(_) => "STORAGE",
        }
    }
}

impl From<LeaseCountError> for TokenError {
    fn from(error: LeaseCountError) -> Self {
        match error {
            LeaseCountError::Exceeded(exceeded) => exceeded.into(),
            LeaseCountError::Read(error) => error.into(),
            LeaseCountError::Seal(error) => error.into(),
        }
    }
}
