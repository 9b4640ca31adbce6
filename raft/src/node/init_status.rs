//! Reports whether a node belongs to a cluster, to a peer that is about to initialize one. Only
//! "uninitialized" lets that peer continue, so the application layer authenticates only that
//! response.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tenure_proto::internal::{
    InitState, InitStatusRequest, InitStatusResponse, join_service_client::JoinServiceClient,
};
use tonic::Status;

use super::{Node, join::with_join_timeout, start::FIRST_NODE_ID};
use crate::{data_dir::layout::INITIAL_MEMBERS_FILE, peers::JoinPin};

impl Node {
    /// Returns whether this node joined its cluster, instead of bootstrapping it.
    pub fn has_joined(&self) -> bool {
        self.id().is_some_and(|id| id != FIRST_NODE_ID)
    }

    /// Returns whether a cluster has sent this process a join challenge, or admitted this node.
    pub fn has_found_cluster(&self) -> bool {
        let members = self.shared.config.data_dir.join(INITIAL_MEMBERS_FILE);
        self.shared.found_cluster.load(Ordering::Acquire) || members.try_exists().unwrap_or(true)
    }

    /// Asks the node at a peer address for its state. Also returns the public key with which that
    /// node authenticated the connection.
    ///
    /// # Errors
    /// The node is unreachable or rejects the call.
    pub async fn request_init_status(
        &self,
        address: &str,
        nonce: Bytes,
        provider_key: Bytes,
    ) -> Result<(InitStatusResponse, Bytes), Status> {
        let connect = self.shared.peers.join_channel(address, JoinPin::Unpinned);
        let (channel, peer_key) = connect
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let request = with_join_timeout(InitStatusRequest {
            nonce,
            provider_key,
            started_ns: self.shared.started_ns,
        });
        let response = JoinServiceClient::new(channel).init_status(request).await?;
        Ok((response.into_inner(), peer_key))
    }

    pub(super) async fn report_init_status(
        &self,
        caller_key: Bytes,
        request: InitStatusRequest,
    ) -> Result<InitStatusResponse, Status> {
        let own_key = self.public_key();
        let mut state = if caller_key == own_key && request.started_ns == self.shared.started_ns {
            InitState::Caller
        } else {
            self.init_state()
        };

        if state == InitState::Uninitialized {
            let gate = &self.shared.join_gate;
            let name = &self.shared.config.name;
            let response = gate.prove_uninitialized(&caller_key, &own_key, name, &request);
            let response = response.await?;

            // The proof takes time, in which a join may have started.
            state = self.init_state();
            if state == InitState::Uninitialized {
                return Ok(response);
            }
        }

        Ok(InitStatusResponse {
            state: state.into(),
            ..InitStatusResponse::default()
        })
    }

    fn init_state(&self) -> InitState {
        // While this lock is held, the node cannot start to join or bootstrap.
        let idle = self.shared.initializing.try_lock();
        if self.is_initialized() {
            InitState::Member
        } else if idle.is_err() || self.has_found_cluster() {
            InitState::Joining
        } else {
            InitState::Uninitialized
        }
    }
}
