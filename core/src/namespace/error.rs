//! The errors of namespace operations.

use crate::{request_error::RequestError, token::ErrorKind, types::limits::NAMESPACES_MAX};

/// The error for a request to a namespace that is being deleted.
pub const CLOSING: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "NAMESPACE_CLOSING",
    "the namespace is being deleted; read it under sys/namespaces in its parent to see the progress",
);

pub(super) const NOT_FOUND: RequestError = RequestError::new(
    ErrorKind::NotFound,
    "NAMESPACE_NOT_FOUND",
    "the namespace does not exist",
);

pub(super) const HAS_CHILDREN: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "NAMESPACE_HAS_CHILDREN",
    "cannot delete a namespace containing child namespaces; delete them first, and wait until they \
     are no longer listed",
);

pub(super) const NAME_IN_USE: RequestError = RequestError::new(
    ErrorKind::AlreadyExists,
    "NAMESPACE_NAME_IN_USE",
    "the path of an existing mount starts with this name; choose another name, or move the mount \
     and remove the policy rules for its path, which would apply to the namespace",
);

pub(super) fn too_many() -> RequestError {
    RequestError::new(ErrorKind::FailedPrecondition, "TOO_MANY_NAMESPACES", "").with_message(
        format!("the cluster's limit of {NAMESPACES_MAX} namespaces has been reached"),
    )
}
