//! Distinguishes the server's gRPC responses from a proxy's own, and from truncated ones.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::{Response, StatusCode};
use http_body::Frame;
use prost::bytes::Bytes;
use tonic::{Code, Status, body::Body};

use super::{
    Transport,
    failure::{BadResponse, FallbackFailure, interrupted, is_transport_failure},
    is_grpc,
};

/// Returns whether the status is in the headers, in which case no message follows.
pub(super) fn is_trailers_only(response: &Response<Body>) -> bool {
    response.headers().contains_key(Status::GRPC_STATUS)
}

/// Fails if a proxy generated the gRPC status, as Envoy does for its own 404 and 503. The errors of
/// servers and agents have details.
pub(super) fn check_status(response: Response<Body>) -> Result<Response<Body>, Status> {
    let headers = response.headers();
    if headers.contains_key(Status::GRPC_STATUS_DETAILS) {
        return Ok(response);
    }

    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(BadResponse::GrpcStatus(status).into()),
        _ => Ok(response),
    }
}

/// Fails unless the response is gRPC or gRPC-Web.
pub(super) fn check_grpc(response: Response<Body>) -> Result<Response<Body>, Status> {
    match response.status() {
        _ if is_trailers_only(&response) => Ok(response),
        StatusCode::OK if is_grpc(response.headers()) => Ok(response),
        StatusCode::PAYLOAD_TOO_LARGE => Err(Status::invalid_argument(
            "a proxy rejected the request with HTTP status 413 Payload Too Large; raise its \
             limit on request bodies, which can also apply to HTTP/2 streams, or connect to a \
             node directly",
        )),
        status => Err(BadResponse::Status(status).into()),
    }
}

/// Reports a gRPC call's failure to its transport, whether it occurs now or in the body.
pub(super) fn monitor(
    response: Result<Response<Body>, Status>,
    transport: Transport,
    is_fallback: bool,
) -> Result<Response<Body>, Status> {
    let call = Call {
        transport,
        is_fallback,
    };

    let response = response
        .and_then(check_status)
        .map_err(|status| call.fail(status))?;
    if is_trailers_only(&response) {
        return Ok(response);
    }

    let call = Some(call);
    Ok(response.map(|inner| Body::new(MonitoredBody { inner, call })))
}

struct Call {
    transport: Transport,
    is_fallback: bool,
}

impl Call {
    fn fail(&self, status: Status) -> Status {
        if !is_transport_failure(&status) {
            return status;
        }

        self.transport.forget_route();

        if self.is_fallback {
            interrupted(FallbackFailure(status))
        } else {
            status
        }
    }
}

/// A gRPC body that fails unless it ends with trailers.
struct MonitoredBody {
    inner: Body,
    /// `None` once the call has finished.
    call: Option<Call>,
}

impl http_body::Body for MonitoredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(call) = &this.call else {
            return Poll::Ready(None);
        };

        let frame = ready!(Pin::new(&mut this.inner).poll_frame(cx))
            .unwrap_or_else(|| Err(BadResponse::MissingTrailers.into()))
            .map_err(|status| call.fail(status));
        if !frame.as_ref().is_ok_and(Frame::is_data) {
            this.call = None;
        }

        Poll::Ready(Some(frame))
    }
}
