//! Asks a survivor's old peers whether they removed it. Members are usually removed because they are
//! down, so their own disks do not show it. A peer that is silent must never change the recovery.

use std::{future::ready, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tenure_proto::internal as wire;
use tokio::time::timeout;

use super::{RecoverError, SurvivingNode};
use crate::{
    identity::NodeKey, limits::RECOVERY_POLL_MS, peers::Peers, removal, tls::PeerTlsOptions,
    types::NodeId,
};

impl SurvivingNode {
    /// Polls the other members once, and sets [`Self::is_removed`] if one proves the removal.
    ///
    /// # Errors
    /// The node's key is unusable, so no member was polled.
    pub async fn check_removal_with_peers(&mut self) -> Result<(), RecoverError> {
        if self.is_removed {
            return Ok(());
        }

        let key = Arc::new(NodeKey::load(&self.data_dir)?);
        let peers = Peers::new(key, PeerTlsOptions::default()).map_err(std::io::Error::other)?;
        peers.set_cluster_id(self.identity.cluster_id);
        peers.set_initial_members(&self.members);

        let polls: FuturesUnordered<_> = self
            .members
            .keys()
            .filter(|id| **id != self.identity.node_id)
            .map(|id| self.is_removal_proven_by(&peers, *id))
            .collect();
        let proven = timeout(Duration::from_millis(RECOVERY_POLL_MS), polls.any(ready)).await;

        self.is_removed = proven.unwrap_or(false);
        Ok(())
    }

    async fn is_removal_proven_by(&self, peers: &Peers, id: NodeId) -> bool {
        let Ok(mut client) = peers.raft_client(id) else {
            return false;
        };

        // Announce no address, because this may be a copy of a running member.
        let response = client.status(wire::PeerStatusRequest::default()).await;
        response.is_err_and(|rejection| {
            removal::is_proven(&rejection, self.membership_index, self.last_recovery)
        })
    }
}
