//! Audits requests that the pipeline never sees: those rejected earlier (an invalid path, a rate
//! limit, a sealed node), and those that initialize, unseal or join a node that has no keys yet.
//!
//! These records contain the path, address and result, but no values. They are best effort: a
//! failed write never fails the request, so a node can be unsealed whatever the state of its
//! devices.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use http::{HeaderMap, Method, Response};
use tenure_core::policy::Operation;
use tenure_edge::listen::{Protocol, RequestId};
use tonic::{Code, Extensions, body::Body, metadata::MetadataMap};

use super::{
    Audit,
    record::{AuditedNamespace, AuditedOutcome, AuditedRequest, RecordKind, format_records},
};
use crate::pipeline::RequestedNamespace;

/// The audit details of a request that arrived on a listener. It travels in the request's
/// extensions.
pub struct IncomingRequest {
    id: String,
    remote: String,
    path: String,
    /// The request headers, some of which may be audited.
    pub(super) headers: HeaderMap,
    /// The operation implied by the HTTP method.
    pub(super) operation: Operation,
    /// The logical path of an init, unseal or join request. Such requests are recorded here,
    /// because the node may have no keys.
    node_operation: OnceLock<&'static str>,
    /// Whether the pipeline records the request.
    recorded: AtomicBool,
}

impl IncomingRequest {
    /// Captures a request's audit details and stores them in its extensions. `path` is the logical
    /// path.
    pub fn capture(request: &mut http::Request<Body>, path: String) -> Arc<Self> {
        let is_http = matches!(Protocol::from_request(request), Protocol::Http);
        let operation = match *request.method() {
            Method::GET | Method::HEAD if is_http => Operation::Read,
            Method::DELETE => Operation::Delete,
            Method::PATCH => Operation::Patch,
            _ if request.method().as_str() == "LIST" => Operation::List,
            _ => Operation::Update,
        };

        let id = request.extensions().get::<RequestId>();
        let incoming = Arc::new(Self {
            id: id.map_or_else(String::new, ToString::to_string),
            remote: remote_address(request.extensions_mut()),
            path,
            headers: request.headers().clone(),
            operation,
            node_operation: OnceLock::new(),
            recorded: AtomicBool::new(false),
        });

        request.extensions_mut().insert(Arc::clone(&incoming));
        incoming
    }

    /// Marks the request as recorded by the pipeline.
    pub(super) fn mark_recorded(&self) {
        self.recorded.store(true, Ordering::Relaxed);
    }

    /// Writes the request record for a node operation (init, unseal or join), which bypasses the
    /// pipeline. `path` is its logical path in the HTTP API.
    pub async fn begin(extensions: &Extensions, audit: &Audit, path: &'static str) {
        if let Some(incoming) = extensions.get::<Arc<Self>>() {
            let _ = incoming.node_operation.set(path);
            incoming.write(audit, RecordKind::Request, None).await;
        }
    }

    /// Records the result of a rejected request or a node operation, unless the pipeline has
    /// recorded it.
    pub async fn end(&self, audit: &Audit, code: Code) {
        let is_rejected = code != Code::Ok;
        let is_node_operation = self.node_operation.get().is_some();
        if self.recorded.load(Ordering::Relaxed) || !(is_rejected || is_node_operation) {
            return;
        }
        let kind = if is_node_operation {
            RecordKind::Response
        } else {
            RecordKind::Both
        };
        let error = is_rejected.then(|| code.description());
        self.write(audit, kind, error).await;
    }

    async fn write(&self, audit: &Audit, kind: RecordKind, error: Option<&str>) {
        let requested = RequestedNamespace::from_headers(&self.headers).ok();
        let request = AuditedRequest {
            namespace: match &requested {
                Some(requested) => AuditedNamespace::unresolved(requested.path()),
                None => AuditedNamespace::MALFORMED,
            },
            id: &self.id,
            remote: &self.remote,
            operation: Some(self.operation),
            path: self.node_operation.get().copied().unwrap_or(&self.path),
            ..AuditedRequest::default()
        };
        let outcome = AuditedOutcome {
            error,
            ..AuditedOutcome::default()
        };
        let write =
            || audit.write(&|device| format_records(kind, device, None, &request, &outcome));

        let generation = audit.generation();
        if write().await.is_err() {
            // Device failures are reported as health problems.
            let _ = Box::pin(audit.retry_if_reloaded(generation, write)).await;
        }
    }
}

/// Returns the client's address and port.
fn remote_address(extensions: &mut Extensions) -> String {
    let request = tonic::Request::from_parts(MetadataMap::new(), std::mem::take(extensions), ());
    let remote = request.remote_addr();
    *extensions = request.into_parts().1;
    remote.map_or_else(String::new, |address| address.to_string())
}

/// Returns a response's gRPC code, from its extensions (HTTP) or its `grpc-status` header (gRPC
/// errors).
pub fn response_code(response: &Response<Body>) -> Code {
    let from_extension = response.extensions().get::<Code>().copied();
    let from_header = || {
        Some(Code::from_bytes(
            response.headers().get("grpc-status")?.as_bytes(),
        ))
    };
    from_extension.or_else(from_header).unwrap_or(Code::Ok)
}
