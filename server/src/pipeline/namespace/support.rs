//! Tells a client whether it may send requests that name a namespace.
//!
//! Early releases ignore the namespace of a gRPC call, and a load balancer may send the next call to
//! another node. So the response depends on the cluster version, which every node has reached.

use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
    state::View,
};
use tenure_proto::v1;
use tonic::Request;

use super::RequestedNamespace;
use crate::{error::Error, pipeline::Pipeline};

impl Pipeline {
    /// Serves `CheckNamespaceSupport`. It does not look the namespace up.
    ///
    /// # Errors
    /// The node is sealed, the namespace is malformed, or the cluster version is too low.
    pub async fn check_namespace_support(
        &self,
        request: Request<v1::CheckNamespaceSupportRequest>,
    ) -> Result<v1::CheckNamespaceSupportResponse, Error> {
        self.state.check_unsealed()?;
        let requested = RequestedNamespace::from_request(&request)?;

        // The version is never lowered, so only a failure can be due to outdated state.
        if self.require_namespace_version().is_err() {
            self.catch_up(request.extensions()).await?;
            self.require_namespace_version()?;
        }

        Ok(v1::CheckNamespaceSupportResponse {
            namespace_path: requested.path().to_owned(),
        })
    }

    fn require_namespace_version(&self) -> Result<(), Error> {
        let (pinned, keys) = self.state.try_pin_local().ok_or_else(Error::sealed)?;
        let view = View::root(&pinned.state, &keys.barrier);

        cluster_version::require(&view, ClusterVersion::V8, "using a namespace")
            .map_err(|error| RequestError::from(error).into())
    }
}
