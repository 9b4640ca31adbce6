//! The metadata sent with every peer call: the cluster ID and the protocol version.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use tonic::{
    Request, Status,
    metadata::{AsciiMetadataValue, MetadataValue},
    service::Interceptor,
};

use crate::limits::FORMAT;

/// Metadata key of the 16-byte cluster ID.
pub(crate) const CLUSTER_HEADER: &str = "x-tenure-cluster-bin";
/// Metadata key of the sender's protocol version.
pub(crate) const FORMAT_HEADER: &str = "x-tenure-format";

/// An interceptor that adds the protocol version and, once known, the cluster ID to outbound calls.
#[derive(Clone)]
pub struct ClusterHeaderInterceptor {
    cluster_id: Arc<ArcSwapOption<[u8; 16]>>,
}

impl ClusterHeaderInterceptor {
    pub(super) fn new(cluster_id: Arc<ArcSwapOption<[u8; 16]>>) -> Self {
        Self { cluster_id }
    }
}

impl Interceptor for ClusterHeaderInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        if let Some(cluster_id) = self.cluster_id.load().as_deref() {
            metadata.insert_bin(CLUSTER_HEADER, MetadataValue::from_bytes(cluster_id));
        }
        metadata.insert(FORMAT_HEADER, AsciiMetadataValue::from(FORMAT));
        Ok(request)
    }
}
