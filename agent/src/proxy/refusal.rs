//! What the agent itself refuses, in the language of who asked.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use serde_json::json;
use tenure_client::{APPLIED_HEADER, Applied, Error, Relayed};
use tenure_edge::listen::{self, APPLIED_KEY, Protocol, refusal};
use tonic::{Code, Status, body::Body};
use tonic_types::StatusExt;

/// `{"errors": […]}`.
pub fn json(status: StatusCode, message: &str) -> Relayed {
    let body = json!({ "errors": [message] }).to_string() + "\n";
    let mut headers = HeaderMap::new();
    let kind = HeaderValue::from_static("application/json");
    headers.insert(header::CONTENT_TYPE, kind);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Relayed {
        status,
        headers,
        body: Bytes::from(body),
        trailers: None,
        rest: None,
    }
}

/// A refusal for who speaks this protocol.
pub fn said(protocol: Protocol, status: &Status) -> Relayed {
    match protocol {
        Protocol::Grpc => {
            let response = status.clone().into_http::<()>();
            Relayed {
                status: response.status(),
                headers: response.headers().clone(),
                body: Bytes::new(),
                trailers: None,
                rest: None,
            }
        }
        Protocol::Http => {
            let info = status.get_details_error_info();
            let mut answer = json(http_status(status), status.message());
            let applied = info.and_then(|info| info.metadata.get(APPLIED_KEY).cloned());
            let applied = applied.and_then(|applied| HeaderValue::from_str(&applied).ok());
            if let Some(applied) = applied.filter(|_| answer.status.is_server_error()) {
                answer.headers.insert(APPLIED_HEADER, applied);
            }
            answer
        }
    }
}

/// A message of gRPC that the agent can't look into. As gRPC has it, the answer says what it takes.
pub fn compressed() -> Relayed {
    let message = "the agent takes one message that isn't compressed";
    let status = refusal(
        Code::Unimplemented,
        "COMPRESSED_MESSAGE",
        message,
        listen::Applied::No,
    );
    let mut answer = said(Protocol::Grpc, &status);
    let identity = HeaderValue::from_static("identity");
    answer.headers.insert("grpc-accept-encoding", identity);
    answer
}

/// What the listener refuses, for who speaks HTTP.
pub fn over_http(status: &Status) -> Response<Body> {
    response(Protocol::Http, said(Protocol::Http, status))
}

/// What a refusal is over HTTP.
pub fn http_status(status: &Status) -> StatusCode {
    let info = status.get_details_error_info();
    let reason = info.as_ref().map_or("", |info| info.reason.as_str());
    match (status.code(), reason) {
        (_, "MISSING_REQUEST_HEADER") => StatusCode::PRECONDITION_FAILED,
        (_, "MESSAGE_TOO_LARGE") => StatusCode::PAYLOAD_TOO_LARGE,
        (Code::InvalidArgument, _) => StatusCode::BAD_REQUEST,
        (Code::NotFound | Code::Unimplemented, _) => StatusCode::NOT_FOUND,
        (Code::DeadlineExceeded, _) => StatusCode::GATEWAY_TIMEOUT,
        (Code::Unavailable | Code::ResourceExhausted, _) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// No node of the cluster has answered.
pub fn unanswered(error: &Error) -> Status {
    let applied = match error.applied() {
        Applied::No => listen::Applied::No,
        Applied::Maybe => listen::Applied::Maybe,
    };
    let message = format!("the cluster gave no answer: {error}");
    refusal(error.code(), "CLUSTER_UNREACHABLE", &message, applied)
}

/// An answer as the listener sends it: beside it stands what it is counted as.
pub fn response(protocol: Protocol, answer: Relayed) -> Response<Body> {
    let mut response = answer.into_response();
    if protocol == Protocol::Http {
        let code = code_of(response.status());
        response.extensions_mut().insert(code);
    }
    response
}

/// What an answer over HTTP is counted as.
pub fn code_of(status: StatusCode) -> Code {
    match status.as_u16() {
        ..400 => Code::Ok,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        429 => Code::ResourceExhausted,
        504 => Code::DeadlineExceeded,
        500 | 502 | 503 => Code::Unavailable,
        _ => Code::FailedPrecondition,
    }
}
