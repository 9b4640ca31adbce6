//! Tells a client which namespace its request named, so that it notices a proxy that drops the header.

use tenure_proto::v1;
use tonic::Request;

use super::RequestedNamespace;
use crate::{error::Error, pipeline::Pipeline};

impl Pipeline {
    /// Serves `CheckNamespaceSupport`. It does not look the namespace up.
    ///
    /// # Errors
    /// The node is not serving, or the namespace is malformed.
    pub fn check_namespace_support(
        &self,
        request: &Request<v1::CheckNamespaceSupportRequest>,
    ) -> Result<v1::CheckNamespaceSupportResponse, Error> {
        self.state.check_serving()?;
        let requested = RequestedNamespace::from_request(request)?;

        Ok(v1::CheckNamespaceSupportResponse {
            namespace_path: requested.path().to_owned(),
        })
    }
}
