//! Decides whether a call may fail over. One that acts on a single node never does, however it is sent.

use http::{Method, Request};
use prost::{Message, bytes::Bytes};
use tenure_proto::{Rpc, v1};

use crate::error::Error;

/// The size of the prefix of a gRPC message.
const PREFIX_BYTES: usize = 5;

/// The nodes that a call may be sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Any node.
    Cluster,
    /// Only the first address, because the call applies to that node.
    FirstNode,
    /// The same, for a call that seals the node.
    Seal,
}

/// The field that all generic requests start with.
#[derive(Message)]
struct GenericRequest {
    #[prost(string, tag = "1")]
    path: String,
}

impl Scope {
    /// Returns the scope of a generic read. Applications use a node's status to check that the
    /// cluster is available, so status reads fail over.
    pub(crate) fn for_read(path: &str) -> Self {
        match path.trim_matches('/') {
            "sys/init" => Self::Cluster,
            _ => Self::for_path(path),
        }
    }

    /// Returns the scope of a generic write or deletion.
    pub(crate) fn for_path(path: &str) -> Self {
        match path
            .trim_matches('/')
            .strip_prefix("sys/")
            .unwrap_or_default()
        {
            "seal" => Self::Seal,
            "init" | "unseal" | "storage/raft/join" | "metrics" | "audit" => Self::FirstNode,
            path if path.starts_with("audit/") => Self::FirstNode,
            _ => Self::Cluster,
        }
    }

    /// Returns the scope of a relayed request. Its reads fail over, because applications use a node's
    /// status to check that the cluster is available.
    pub(crate) fn for_relay(request: &Request<Bytes>) -> Self {
        match request.uri().path() {
            _ if matches!(*request.method(), Method::GET | Method::HEAD) => Self::Cluster,
            v1::SealRequest::METHOD => Self::Seal,
            v1::InitRequest::METHOD
            | v1::UnsealRequest::METHOD
            | v1::JoinRequest::METHOD
            | v1::EnableAuditDeviceRequest::METHOD
            | v1::DisableAuditDeviceRequest::METHOD => Self::FirstNode,
            v1::WriteRequest::METHOD | v1::DeleteRequest::METHOD => {
                let message = request.body().get(PREFIX_BYTES..).unwrap_or_default();
                Self::for_path(&GenericRequest::decode(message).unwrap_or_default().path)
            }
            path => path
                .strip_prefix("/v1/")
                .map_or(Self::Cluster, Self::for_path),
        }
    }

    /// Returns false if a retry could seal a second node behind a load balancer. A relayed HTTP error
    /// has no reason of its own.
    pub(crate) fn allows_retry(self, error: &Error) -> bool {
        self != Self::Seal || !matches!(error.reason(), Some("SEALED" | "HTTP"))
    }
}
