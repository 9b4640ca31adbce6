//! Checks that a server supports namespaces, before it receives a call that names one. Servers
//! before 0.5.0 would run that call in the root.

use std::time::Duration;

use prost::bytes::Bytes;
use tenure_proto::{Rpc, v1};
use tokio::time::timeout;
use tonic::{Code, Request};

use super::Client;
use crate::{
    error::{Error, was_never_sent},
    limits::RESENDS_MAX,
    node::Node,
    wire::{decode, unary},
};

impl Client {
    /// Waits up to `limit` until the client's namespace can be sent to `node`. After a failure, any
    /// call is safe to retry.
    pub(super) async fn check_namespace_support(
        &self,
        node: &Node,
        limit: Duration,
    ) -> Result<(), Error> {
        if self.settings.namespace.is_root() || node.transport().supports_namespaces() {
            return Ok(());
        }

        match timeout(limit, Box::pin(self.send_support_check(node, limit))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if error.code() != Code::DeadlineExceeded => {
                Err(error.in_support_check(&format!("namespace {:?}", self.namespace())))
            }
            _ => Err(Error::probe_timeout(limit, &node.address)),
        }
    }

    async fn send_support_check(&self, node: &Node, limit: Duration) -> Result<(), Error> {
        let method = v1::CheckNamespaceSupportRequest::METHOD;
        let mut resends = 0;

        let (response, connection) = loop {
            let mut request = Request::new(Bytes::new());
            request.set_timeout(limit);
            self.add_common_metadata(request.metadata_mut());

            let transport = node.transport();
            let connection = transport.pin_connection();
            match node.attempt(unary(transport, method, request)).await {
                Ok(response) => break (response.into_inner(), connection),
                Err(status) if resends < RESENDS_MAX && was_never_sent(&status) => resends += 1,
                Err(status) => return Err(Error::from_status(&status, &node.address)),
            }
        };

        let received = decode::<v1::CheckNamespaceSupportResponse>(response)?.namespace_path;
        if received != self.namespace() {
            return Err(Error::namespace_altered(&node.address));
        }

        if let Some(connection) = connection {
            connection.allow_namespaces();
        }
        Ok(())
    }
}
