//! Errors shared by all backends.

use tenure_core::{request_error::RequestError, token::ErrorKind};

/// The resource does not exist.
pub(crate) const NOT_FOUND: RequestError = RequestError::new(
    ErrorKind::NotFound,
    "SECRET_NOT_FOUND",
    "no value found at this path",
);

/// The path exists but does not support the operation.
pub(crate) const UNSUPPORTED: RequestError = RequestError::new(
    ErrorKind::Unimplemented,
    "UNSUPPORTED_OPERATION",
    "this path does not support the operation",
);

/// No endpoint matches the path.
pub(crate) const NO_SUCH_PATH: RequestError = RequestError::new(
    ErrorKind::NotFound,
    "NO_ROUTE",
    "the auth method or secrets engine has no such path",
);

/// Returns the error for invalid guessable credentials, with the auth method's own message.
pub(crate) const fn wrong_credentials(message: &'static str) -> RequestError {
    RequestError::new(ErrorKind::InvalidArgument, "WRONG_CREDENTIALS", message)
}

/// A login with unguessable credentials was denied. Only the server log has the cause.
pub(crate) const LOGIN_DENIED: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "login denied; see the server log for the reason",
);

/// The auth method has no configuration yet.
pub(crate) const NOT_CONFIGURED: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_ARGUMENT",
    "the auth method is not configured; write its config first",
);

/// An external system that the request needs is unreachable.
pub(crate) const UNREACHABLE: RequestError = RequestError::new(
    ErrorKind::Unavailable,
    "SYSTEM_UNREACHABLE",
    "the external system is currently unreachable",
);

/// Returns the error for data that exceeds the size limit.
pub(crate) fn too_large(bytes_max: usize) -> RequestError {
    let message = format!("the data must be at most {bytes_max} bytes");
    RequestError::new(ErrorKind::InvalidArgument, "TOO_LARGE", "").with_message(message)
}

/// Returns the error for a page token that is malformed or belongs to another list.
pub(crate) fn bad_page_token() -> RequestError {
    RequestError::argument("page_token", "is not a valid page token")
}

/// Returns the error for a request that an external system rejected.
pub(crate) fn external_rejection(problem: &str) -> RequestError {
    let refusal = RequestError::new(ErrorKind::FailedPrecondition, "SYSTEM_REFUSED", "");
    refusal.with_message(format!(
        "the external system rejected the request: {problem}"
    ))
}

/// Returns the error for an unreachable external system.
pub(crate) fn external_unreachable(problem: &str) -> RequestError {
    UNREACHABLE.with_message(format!("the external system is unreachable: {problem}"))
}
