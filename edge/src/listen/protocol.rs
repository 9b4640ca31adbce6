//! Classifies requests. A request with a gRPC content type is gRPC, and any other is plain HTTP.

use http::{Method, Request, header::CONTENT_TYPE};

use super::methods::Methods;

/// The endpoints that accept a streamed upload of unlimited size.
const UPLOAD_ENDPOINTS: [(Protocol, &str); 4] = [
    (Protocol::Grpc, "/tenure.v1.BackupService/RestoreSnapshot"),
    (Protocol::Http, "/v1/sys/storage/raft/snapshot"),
    (Protocol::Http, "/v1/sys/storage/raft/snapshot-force"),
    (Protocol::Http, "/v1/sys/storage/raft/snapshot-recover"),
];

/// The two protocols that share a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC over HTTP/2.
    Grpc,
    /// The JSON API over HTTP/1.1 or HTTP/2.
    Http,
}

impl Protocol {
    /// Returns the protocol of `request`.
    pub fn from_request<T>(request: &Request<T>) -> Self {
        let kind = request.headers().get(CONTENT_TYPE);
        match kind {
            Some(kind) if kind.as_bytes().starts_with(b"application/grpc") => Self::Grpc,
            _ => Self::Http,
        }
    }
}

/// Returns whether the request is a snapshot upload. Uploads have their own size and time limits,
/// and their handlers authenticate the caller before reading the body.
pub fn is_upload<T>(request: &Request<T>) -> bool {
    let writes = matches!(*request.method(), Method::POST | Method::PUT);
    writes && UPLOAD_ENDPOINTS.contains(&(Protocol::from_request(request), request.uri().path()))
}

/// Returns whether the handler needs the complete body before it can start. Other handlers stream
/// the body or have none.
pub(super) fn needs_full_body<T>(request: &Request<T>, methods: &Methods) -> bool {
    match Protocol::from_request(request) {
        _ if is_upload(request) => false,
        Protocol::Grpc => !methods.is_client_streaming(request.uri().path()),
        Protocol::Http => matches!(
            *request.method(),
            Method::POST | Method::PUT | Method::PATCH
        ),
    }
}
