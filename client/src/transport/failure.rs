//! Failures between the client and the server. Unlike a server's status, each has a source.

use std::{error::Error, fmt, sync::Arc};

use http::StatusCode;
use tonic::{ConnectError, Status};

use crate::error::{cause_chain, causes};

/// Explains why a call went through gRPC-Web.
pub(crate) const FALLBACK_NOTE: &str =
    "the proxy at this address does not forward HTTP/2, so the call used gRPC-Web";

/// A response that is not the server's response to the call.
#[derive(Debug)]
pub(super) enum BadResponse {
    /// The response is an HTTP error or a web page.
    Status(StatusCode),
    /// The response to an HTTP request is an error that the API did not generate.
    HttpError(StatusCode),
    /// The gRPC status lacks the server's details.
    GrpcStatus(Status),
    MissingTrailers,
    Malformed(&'static str),
    GrpcWebRejected,
}

impl BadResponse {
    /// Returns the bad response that caused `status`, if one did.
    pub(super) fn find(status: &Status) -> Option<&Self> {
        causes(status).find_map(|cause| cause.downcast_ref())
    }
}

impl fmt::Display for BadResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(status) if is_gateway_error(*status) => {
                write!(f, "a proxy responded with HTTP status {status}")
            }
            Self::Status(status) => write!(
                f,
                "a proxy or another server responded with HTTP status {status} instead of gRPC; \
                 check the address, and that the proxy forwards /tenure.v1.* to Tenure, \
                 preferably over HTTP/2"
            ),
            Self::HttpError(status) => write!(f, "a proxy responded with HTTP status {status}"),
            Self::GrpcStatus(status) => write!(
                f,
                "a proxy or another server responded with gRPC status {:?} {:?}",
                status.code(),
                status.message()
            ),
            Self::MissingTrailers => f.write_str(
                "the response ended without a gRPC status: the connection was lost, or a proxy \
                 does not forward HTTP/2",
            ),
            Self::Malformed(problem) => write!(f, "invalid gRPC-Web response: {problem}"),
            Self::GrpcWebRejected => f.write_str(
                "the server behind the proxy rejects gRPC-Web, which agents do not support; make \
                 the proxy forward HTTP/2",
            ),
        }
    }
}

impl Error for BadResponse {}

impl From<BadResponse> for Status {
    fn from(response: BadResponse) -> Self {
        interrupted(response)
    }
}

/// A failure of a call that used gRPC-Web.
#[derive(Debug)]
pub(super) struct FallbackFailure(pub(super) Status);

impl fmt::Display for FallbackFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({FALLBACK_NOTE})", cause_chain(&self.0))
    }
}

impl Error for FallbackFailure {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

/// Returns whether a proxy uses this status when it gets no response from a server.
pub(super) fn is_gateway_error(status: StatusCode) -> bool {
    matches!(status.as_u16(), 502..=504)
}

/// Returns the status of a request that may have reached the server.
pub(super) fn interrupted(cause: impl Error + Send + Sync + 'static) -> Status {
    let mut status = Status::unavailable("the connection failed");
    status.set_source(Arc::new(cause));
    status
}

/// Returns the status of a request that the server cannot have executed.
pub(super) fn not_sent(cause: impl Error + Send + Sync + 'static) -> Status {
    interrupted(ConnectError(Box::new(cause)))
}

pub(crate) fn is_transport_failure(status: &Status) -> bool {
    status.source().is_some()
}
