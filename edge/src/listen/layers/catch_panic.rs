//! Ensures that every failed call has a machine-readable reason. A panic in a handler fails only
//! its own call with INTERNAL, without revealing the panic message. Errors that the gRPC library
//! generates before any handler runs get Tenure's error details.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use http::{HeaderName, Request, Response};
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::status::{Applied, error_status};
use super::middleware::{Middleware, Next};
use super::observe::STATUS_HEADER;

#[derive(Clone, Debug)]
pub(in crate::listen) struct CatchPanic;

impl Middleware for CatchPanic {
    async fn run<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        // Continuing is safe: handlers share only state that locks and transactions protect.
        match AssertUnwindSafe(next.handle(request)).catch_unwind().await {
            Ok(response) => with_error_details(response),
            Err(_) => {
                let message = "the call failed with an internal error";
                error_status(Code::Internal, "INTERNAL", message, Applied::Maybe).into_http()
            }
        }
    }
}

/// Adds error details to a status that has none. Such a status comes from the gRPC library before
/// any handler ran, so nothing was applied. An undecodable message is reported as the caller's
/// error.
fn with_error_details(response: Response<Body>) -> Response<Body> {
    static DETAILS: HeaderName = HeaderName::from_static("grpc-status-details-bin");
    if !response.headers().contains_key(&STATUS_HEADER) || response.headers().contains_key(&DETAILS)
    {
        return response;
    }
    let Some(status) = Status::from_header_map(response.headers()) else {
        return response;
    };
    let (code, reason) = match status.code() {
        Code::Ok => return response,
        Code::Internal => (Code::InvalidArgument, "MALFORMED_MESSAGE"),
        Code::OutOfRange => (Code::ResourceExhausted, "MESSAGE_TOO_LARGE"),
        Code::Unimplemented => (Code::Unimplemented, "UNKNOWN_METHOD"),
        code => (code, "REFUSED"),
    };
    error_status(code, reason, status.message(), Applied::No).into_http()
}
