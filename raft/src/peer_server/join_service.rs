//! `JoinService`, for nodes that are not members. This module limits concurrent calls; the
//! handler decides whether a node may join.

use std::sync::Arc;

use bytes::Bytes;
use tenure_admission::{ClientNetwork, FairLimiter, Slot, SlotClass, SlotLimits};
use tenure_proto::internal::{
    ChallengeRequest, ChallengeResponse, CompareRecoveriesRequest, CompareRecoveriesResponse,
    FenceRequest, FenceResponse, InitStatusRequest, InitStatusResponse, JoinRequest, JoinResponse,
    join_service_server::JoinService,
};
use tonic::{Extensions, Request, Response, Status};

use super::{PeerCaller, PeerHandler, PeerIdentity, PeerKey};
use crate::{
    limits::{FORMAT, JOIN_CALLS_MAX},
    types::Role,
};

pub(super) struct Service {
    handler: Arc<dyn PeerHandler>,
    calls: FairLimiter<ClientNetwork>,
}

impl Service {
    pub(super) fn new(handler: Arc<dyn PeerHandler>) -> Self {
        Self {
            handler,
            calls: FairLimiter::new(SlotLimits::with_total(JOIN_CALLS_MAX)),
        }
    }

    fn acquire_slot(&self, extensions: &Extensions) -> Result<Slot<ClientNetwork>, Status> {
        let caller = extensions.get::<PeerCaller>();
        let from = caller.map_or_else(ClientNetwork::default, |caller| caller.from);
        // Members forward other nodes' requests, so they may use reserved capacity.
        let slot_class = match extensions.get::<PeerIdentity>() {
            Some(_) => SlotClass::Unrestricted,
            None => SlotClass::Common,
        };
        self.calls.acquire(from, slot_class).map_err(|_| {
            Status::resource_exhausted("too many nodes are joining at once; try again")
        })
    }
}

fn peer_key(extensions: &Extensions) -> Result<Bytes, Status> {
    match extensions.get::<PeerKey>() {
        Some(PeerKey(key)) => Ok(key.clone()),
        None => Err(Status::unauthenticated(
            "the connection has no authenticated key",
        )),
    }
}

#[tonic::async_trait]
impl JoinService for Service {
    async fn challenge(
        &self,
        request: Request<ChallengeRequest>,
    ) -> Result<Response<ChallengeResponse>, Status> {
        let _slot = self.acquire_slot(request.extensions())?;
        let challenge = self
            .handler
            .challenge(peer_key(request.extensions())?)
            .await?;
        Ok(Response::new(challenge))
    }

    async fn init_status(
        &self,
        request: Request<InitStatusRequest>,
    ) -> Result<Response<InitStatusResponse>, Status> {
        let _slot = self.acquire_slot(request.extensions())?;
        let key = peer_key(request.extensions())?;
        let status = self.handler.init_status(key, request.into_inner()).await?;
        Ok(Response::new(status))
    }

    async fn fence(
        &self,
        request: Request<FenceRequest>,
    ) -> Result<Response<FenceResponse>, Status> {
        let _slot = self.acquire_slot(request.extensions())?;

        let receipt = self.handler.fence(request.into_inner()).await?;
        Ok(Response::new(FenceResponse { receipt }))
    }

    async fn compare_recoveries(
        &self,
        request: Request<CompareRecoveriesRequest>,
    ) -> Result<Response<CompareRecoveriesResponse>, Status> {
        let _slot = self.acquire_slot(request.extensions())?;
        let key = peer_key(request.extensions())?;

        let received = request.into_inner().history;
        let history = self.handler.compare_recoveries(key, received).await?;
        Ok(Response::new(CompareRecoveriesResponse { history }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let _slot = self.acquire_slot(request.extensions())?;
        let key = peer_key(request.extensions())?;
        let member = request
            .extensions()
            .get::<PeerIdentity>()
            .map(|identity| identity.node_id);

        let request = request.into_inner();
        let role = Role::from_non_voter(request.non_voter);
        if request.format == 0 || request.format > role.join_format() {
            return Err(Status::failed_precondition(format!(
                "the joining node uses peer protocol version {}, but this node supports 1 \
                 to {FORMAT}: upgrade the older of the two",
                request.format
            )));
        }

        // Only a member may act for another key.
        if member.is_none() && !request.forwarded_public_key.is_empty() {
            return Err(Status::permission_denied(
                "only members may forward a join request",
            ));
        }

        let joined = self.handler.join(key, member, request).await?;
        Ok(Response::new(joined))
    }
}
