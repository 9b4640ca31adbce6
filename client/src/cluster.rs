//! `ClusterService` calls.

use std::time::Duration;

use tenure_proto::v1::{self, remove_peer_request::Peer as WirePeer};

use crate::{call::Client, error::Error, secret::Secret, tokens::try_proto_duration};

/// Identifies a cluster member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The member's node ID.
    Id(u64),
    /// The member's name.
    Name(String),
}

/// A token that lets a new node join the cluster.
#[derive(Clone, Debug)]
pub struct JoinToken {
    /// The token.
    pub token: Secret,
    /// When it expires.
    pub expire_time: Option<prost_types::Timestamp>,
}

impl Client {
    /// Returns the cluster's members and status.
    pub async fn cluster_status(&self) -> Result<v1::GetClusterStatusResponse, Error> {
        let request = v1::GetClusterStatusRequest::default();
        self.invoke(request).await
    }

    /// Lists the Tenure versions that have run the cluster, oldest first.
    pub async fn list_versions(&self) -> Result<Vec<v1::RunVersion>, Error> {
        let mut versions = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListVersionsRequest {
                page_size: 0,
                page_token: page_token.clone(),
            };
            let page = self.invoke(request).await?;
            versions.extend(page.versions);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(versions);
            }
        }
    }

    /// Raises the cluster version to the highest one that the active node supports. Every member
    /// must be reachable and support it. Older releases refuse to start afterwards.
    pub async fn raise_cluster_version(&self) -> Result<v1::RaiseClusterVersionResponse, Error> {
        let request = v1::RaiseClusterVersionRequest {};
        self.invoke(request).await
    }

    /// Creates a join token. If `ttl` is `None`, the server's default applies.
    pub async fn create_join_token(&self, ttl: Option<Duration>) -> Result<JoinToken, Error> {
        let request = v1::CreateJoinTokenRequest {
            ttl: ttl.map(try_proto_duration).transpose()?,
        };
        let response = self.invoke(request).await?;
        Ok(JoinToken {
            token: Secret::new(response.join_token),
            expire_time: response.expire_time,
        })
    }

    /// Joins the node at the first address to the cluster of these peers, and returns its new node
    /// ID. Without a join token, returns `None`, and the join waits for the unseal key shares.
    /// Each peer is a peer address (`host:port`) or an API URL.
    pub async fn join(
        &self,
        peer_addresses: &[String],
        join_token: Option<&Secret>,
    ) -> Result<Option<u64>, Error> {
        self.send_join(peer_addresses, join_token, false).await
    }

    /// Like [`Self::join`], but the node becomes a non-voter (a read replica).
    pub async fn join_as_non_voter(
        &self,
        peer_addresses: &[String],
        join_token: Option<&Secret>,
    ) -> Result<Option<u64>, Error> {
        self.send_join(peer_addresses, join_token, true).await
    }

    async fn send_join(
        &self,
        peer_addresses: &[String],
        join_token: Option<&Secret>,
        non_voter: bool,
    ) -> Result<Option<u64>, Error> {
        let request = v1::JoinRequest {
            non_voter,
            peer_addresses: peer_addresses.to_vec(),
            join_token: join_token.map_or("", Secret::expose).to_owned(),
            ..v1::JoinRequest::default()
        };
        let response = self.invoke_first_node(request).await?;
        Ok(response.node_id)
    }

    /// Removes a member from the cluster.
    pub async fn remove_peer(&self, peer: Peer) -> Result<(), Error> {
        let request = v1::RemovePeerRequest {
            peer: Some(match peer {
                Peer::Id(id) => WirePeer::NodeId(id),
                Peer::Name(name) => WirePeer::Name(name),
            }),
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Makes a non-voter a voter.
    pub async fn promote_peer(&self, peer: Peer) -> Result<(), Error> {
        let peer = Some(match peer {
            Peer::Id(id) => v1::promote_peer_request::Peer::NodeId(id),
            Peer::Name(name) => v1::promote_peer_request::Peer::Name(name),
        });
        let request = v1::PromotePeerRequest { peer };
        self.invoke(request).await?;
        Ok(())
    }

    /// Makes a voter a non-voter (a read replica).
    pub async fn demote_peer(&self, peer: Peer) -> Result<(), Error> {
        let peer = Some(match peer {
            Peer::Id(id) => v1::demote_peer_request::Peer::NodeId(id),
            Peer::Name(name) => v1::demote_peer_request::Peer::Name(name),
        });
        let request = v1::DemotePeerRequest { peer };
        self.invoke(request).await?;
        Ok(())
    }

    /// Tells a recovered cluster to permanently stop its old members. They stop later; see
    /// [`Self::fence_status`].
    pub async fn fence(&self) -> Result<v1::FenceStatus, Error> {
        self.change_fence(v1::FenceRequest::default()).await
    }

    /// Like [`Self::fence`], but only for one recovery. First calls [`Self::recovery_status`].
    pub async fn fence_recovery(&self, id: u64) -> Result<v1::FenceStatus, Error> {
        let request = v1::FenceRequest {
            dismiss: false,
            recovery_id: Some(id),
        };
        self.change_fence(request).await
    }

    /// Tells a recovered cluster to stop waiting for its old voters, because they are destroyed.
    pub async fn dismiss_fence(&self) -> Result<v1::FenceStatus, Error> {
        let request = v1::FenceRequest {
            dismiss: true,
            recovery_id: None,
        };
        self.change_fence(request).await
    }

    /// Like [`Self::dismiss_fence`], but only for one recovery. First calls [`Self::recovery_status`].
    pub async fn dismiss_recovery(&self, id: u64) -> Result<v1::FenceStatus, Error> {
        let request = v1::FenceRequest {
            dismiss: true,
            recovery_id: Some(id),
        };
        self.change_fence(request).await
    }

    async fn change_fence(&self, request: v1::FenceRequest) -> Result<v1::FenceStatus, Error> {
        // A server that ignored the ID would act on other recoveries, which cannot be undone.
        if let Some(id) = request.recovery_id {
            self.recovery_status(id).await?;
        }

        let response = self.invoke(request).await?;
        Ok(response.status.unwrap_or_default())
    }

    /// Returns the cluster's recoveries, and whether their old members are fenced.
    pub async fn fence_status(&self) -> Result<v1::FenceStatus, Error> {
        let request = v1::GetFenceRequest::default();
        let response = self.invoke(request).await?;
        Ok(response.status.unwrap_or_default())
    }

    /// Like [`Self::fence_status`], but fails unless the cluster has this recovery. The status is
    /// confirmed only if that recovery is.
    pub async fn recovery_status(&self, id: u64) -> Result<v1::FenceStatus, Error> {
        let request = v1::GetFenceRequest {
            recovery_id: Some(id),
        };
        let response = self.invoke(request).await?;
        let status = response.status.unwrap_or_default();

        if id == 0 || !status.recoveries.iter().any(|recovery| recovery.id == id) {
            return Err(Error::config(format!(
                "the server does not report recovery {id}"
            )));
        }
        Ok(status)
    }

    /// Starts a comparison of all members' states, or joins the running one. It has finished once
    /// [`Self::state_check`] returns a `last` check with at least the returned ID.
    pub async fn start_state_check(&self) -> Result<u64, Error> {
        let request = v1::StartStateCheckRequest {};
        Ok(self.invoke(request).await?.id)
    }

    /// Returns the running state check and the last finished one.
    pub async fn state_check(&self) -> Result<v1::GetStateCheckResponse, Error> {
        self.invoke(v1::GetStateCheckRequest {}).await
    }

    /// Returns the metrics of the node at the first address, in the OpenMetrics text format.
    pub async fn metrics(&self) -> Result<String, Error> {
        let request = v1::GetMetricsRequest {};
        let response = self.invoke_first_node(request).await?;
        Ok(response.text)
    }

    /// Transfers leadership from the active node to another node.
    pub async fn step_down(&self) -> Result<(), Error> {
        let request = v1::StepDownRequest {};
        self.invoke(request).await?;
        Ok(())
    }
}
