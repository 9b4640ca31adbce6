//! Membership changes on the leader: promoting learners and removing members.

use std::collections::BTreeSet;

use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use tenure_proto::internal as wire;

use super::{Core, Node};
use crate::{
    codec,
    types::{Membership, NodeId},
};

/// A learner is promoted once it is within this many entries of the leader's log.
const CAUGHT_UP_ENTRIES: u64 = 64;

impl Node {
    /// Completes a membership change that a previous leader left unfinished, and promotes learners
    /// that have caught up. A learner with the name of an older member replaces that member in the
    /// same change.
    pub(super) async fn reconcile_membership(&self, core: &Core) {
        let Ok(_guard) = self.shared.membership_lock.try_lock() else {
            return;
        };
        let metrics = core.raft.metrics();
        let (stored, replication, last_log_index) = {
            let now = metrics.borrow_watched();
            (
                now.membership_config.clone(),
                now.replication.clone().unwrap_or_default(),
                now.last_log_index.unwrap_or(0),
            )
        };
        let membership = stored.membership();
        if let [_, target] = membership.get_joint_config().as_slice() {
            let target = target.clone();
            if let Err(error) = core.raft.change_membership(target, false).await {
                tracing::warn!(%error, "failed to complete an unfinished membership change");
            }
            return;
        }
        if self.update_moved_members(core, membership).await {
            return;
        }
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let ready = membership.nodes().find(|(id, member)| {
            let matched = replication.get(*id).cloned().flatten();
            !voters.contains(*id)
                && matched.is_some_and(|at| at.index() + CAUGHT_UP_ENTRIES >= last_log_index)
                && !self.is_promotion_blocked(core, membership, **id, member)
        });
        let Some((id, member)) = ready else { return };
        let replaced: BTreeSet<NodeId> = membership
            .nodes()
            .filter(|(other, known)| *other < id && known.name == member.name)
            .map(|(other, _)| *other)
            .collect();
        let mut target: BTreeSet<NodeId> = voters.difference(&replaced).copied().collect();
        target.insert(*id);
        tracing::info!(
            node = id,
            name = member.name,
            ?replaced,
            "promoting a learner to voter"
        );
        let changed = core.raft.change_membership(target, false).await;
        if let Err(error) = changed {
            tracing::warn!(%error, node = id, "failed to promote the learner");
            return;
        }
        // Remove older learners of the same name that were never promoted.
        let stale: BTreeSet<NodeId> = replaced.difference(&voters).copied().collect();
        if !stale.is_empty() {
            let change = ChangeMembers::RemoveNodes(stale);
            let _ = core.raft.change_membership(change, false).await;
        }
    }

    /// Removes a member from the cluster. To remove the leader, transfer leadership first.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove(&self, id: NodeId) -> Result<(), RemoveError> {
        let core = self.core().ok_or(RemoveError::NotLeader)?;
        core.leadership().ok_or(RemoveError::NotLeader)?;
        if id == core.identity.node_id {
            return Err(RemoveError::Leader);
        }
        let _guard = self.shared.membership_lock.lock().await;
        let stored = core
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let membership = stored.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        if !membership.nodes().any(|(known, _)| *known == id) {
            return Err(RemoveError::Unknown);
        }
        if voters.contains(&id) {
            self.check_quorum_without(core, membership, id).await?;
        }
        let failed = |error: String| RemoveError::Failed(error);
        // Delete the member's join tokens, so that it cannot use them to rejoin.
        let deleted = self.delete_join_tokens(id).await;
        deleted.map_err(|error| failed(error.to_string()))?;
        if voters.contains(&id) {
            let remaining_voters: BTreeSet<NodeId> =
                voters.into_iter().filter(|voter| *voter != id).collect();
            let change = core.raft.change_membership(remaining_voters, false);
            change.await.map_err(|error| failed(error.to_string()))?;
        } else {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
            let change = core.raft.change_membership(change, false);
            change.await.map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Fails unless a majority of the remaining voters responds to a status poll now. A membership
    /// change that they cannot commit would stop the cluster and could not be undone.
    async fn check_quorum_without(
        &self,
        core: &Core,
        membership: &Membership,
        removed: NodeId,
    ) -> Result<(), RemoveError> {
        let poll_start = core.clock.boottime();
        self.refresh_peer_samples(core).await;
        let is_healthy = |id: &NodeId| {
            let peer_status = self.recent_sample(core, *id);
            *id == core.identity.node_id
                || peer_status.is_some_and(|peer| peer.at >= poll_start && !peer.disk_stalled)
        };
        let remaining = membership.voter_ids().filter(|id| *id != removed);
        let (healthy, down): (Vec<_>, Vec<_>) = remaining.partition(is_healthy);
        if healthy.len() > down.len() {
            return Ok(());
        }
        let members = down.iter().filter_map(|id| membership.get_node(id));
        let names: Vec<_> = members.map(|member| member.name.as_str()).collect();
        Err(RemoveError::LosesQuorum(names.join(", ")))
    }

    /// Returns the membership as a protobuf message.
    pub fn membership(&self) -> Option<wire::Membership> {
        let core = self.core()?;
        let stored = core
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        Some(codec::membership_to_proto(stored.membership()))
    }
}

/// An error from removing a member.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// Only the leader changes membership.
    #[error("this node is not the leader")]
    NotLeader,
    /// The member is the leader; transfer leadership first.
    #[error("the leader cannot be removed: step it down first")]
    Leader,
    /// No such member.
    #[error("no member has this ID")]
    Unknown,
    /// Too many of the remaining voters, named here, are down. Nothing was changed.
    #[error(
        "removing this member would leave the cluster without a quorum, because these voters are unavailable: {0}. Remove or restart them first"
    )]
    LosesQuorum(String),
    /// The change failed.
    #[error("{0}")]
    Failed(String),
}
