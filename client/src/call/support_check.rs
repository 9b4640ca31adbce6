//! Checks that an address receives a namespace unchanged, before a call names that namespace. Behind a
//! proxy that drops the header, the call would run in the root.
//!
//! Each namespace needs its own check, because a proxy that sets a fixed header passes the check of
//! that one namespace. Only a success is remembered.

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
        if self.settings.namespace.is_root() || node.has_confirmed(self.namespace()) {
            return Ok(());
        }

        match timeout(limit, Box::pin(self.send_support_check(node, limit))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if error.code() != Code::DeadlineExceeded => {
                Err(error.in_support_check(self.namespace()))
            }
            _ => Err(Error::probe_timeout(limit, &node.address)),
        }
    }

    async fn send_support_check(&self, node: &Node, limit: Duration) -> Result<(), Error> {
        let method = v1::CheckNamespaceSupportRequest::METHOD;
        let mut resends = 0;

        let response = loop {
            let mut request = Request::new(Bytes::new());
            request.set_timeout(limit);
            self.add_common_metadata(request.metadata_mut());

            match node.attempt(unary(node.transport(), method, request)).await {
                Ok(response) => break response.into_inner(),
                Err(status) if resends < RESENDS_MAX && was_never_sent(&status) => resends += 1,
                Err(status) => return Err(Error::from_status(&status, &node.address)),
            }
        };

        let received = decode::<v1::CheckNamespaceSupportResponse>(response)?.namespace_path;
        if received != self.namespace() {
            return Err(Error::namespace_altered(&node.address));
        }

        node.record_confirmed(received);
        Ok(())
    }
}
