//! Membership changes that an operator requests: removing, promoting and demoting a member. Each one
//! first checks that the resulting voters have a quorum.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::ChangeMembers;
use tenure_platform::reached;
use tokio::sync::MutexGuard;

use super::{Core, Node};
use crate::types::{Member, Membership, NodeId, Role, StoredMembership};

/// How long a promotion waits for the member to store the entries that existed when it began.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// An error from removing a member or changing its role. Only [`Self::Failed`] may have changed it.
#[derive(Debug, thiserror::Error)]
pub enum ChangeMemberError {
    /// Only the leader changes membership.
    #[error("this node is not the leader")]
    NotLeader,
    /// The member is the leader; transfer leadership first.
    #[error("the leader cannot be removed or demoted: step it down first")]
    Leader,
    /// No such member.
    #[error("no member has this ID")]
    Unknown,
    /// Too many of the resulting voters, named here, are down or behind.
    #[error(
        "this change would leave the cluster without a quorum, because these voters are unavailable: {0}. Remove or restart them first if they are down, and otherwise wait until they catch up"
    )]
    LosesQuorum(String),
    /// The member to promote does not have the leader's log, or does not respond.
    #[error(
        "the member is unavailable or has not caught up with the leader: try again when it has"
    )]
    NotCaughtUp,
    /// The member has rejoined, and its old entry still exists.
    #[error(
        "two members have this name, because the node has rejoined: remove the older one first"
    )]
    NameInUse,
    /// The change failed.
    #[error("{0}")]
    Failed(String),
}

impl Node {
    /// Removes a member from the cluster. To remove the leader, transfer leadership first.
    ///
    /// # Errors
    /// See [`ChangeMemberError`].
    pub async fn remove(&self, id: NodeId) -> Result<(), ChangeMemberError> {
        let (core, _guard, stored) = self.begin_change().await?;
        self.drop_member(core, &stored, id).await
    }

    /// Promotes or demotes a member. Succeeds without a change if it has the role.
    ///
    /// # Errors
    /// See [`ChangeMemberError`].
    pub async fn set_role(&self, id: NodeId, role: Role) -> Result<(), ChangeMemberError> {
        let (core, _guard, stored) = self.begin_change().await?;

        let membership = stored.membership();
        let member = membership.get_node(&id).ok_or(ChangeMemberError::Unknown)?;
        if membership
            .nodes()
            .any(|(other, known)| *other != id && known.name == member.name)
        {
            return Err(ChangeMemberError::NameInUse);
        }

        let mut voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let changes_voters = match role {
            Role::Voter => voters.insert(id),
            Role::NonVoter if id == core.identity.node_id => return Err(ChangeMemberError::Leader),
            Role::NonVoter => voters.remove(&id),
        };
        if !changes_voters && member.role == role {
            // Only a leader that a quorum still follows knows the current membership.
            return self.confirm_membership(core, &stored).await;
        }

        if changes_voters {
            if role == Role::Voter {
                self.check_can_vote(core, id).await?;
            }
            self.check_quorum_of(core, membership, &voters).await?;
        }

        // A token that is used again would give the member its ID and its first role back.
        self.delete_join_tokens(id)
            .await
            .map_err(|error| ChangeMemberError::Failed(error.to_string()))?;

        // One entry stores the role and begins the change of voters, so that a later leader knows how
        // to complete it.
        let name = &member.name;
        let member = Member {
            role,
            ..member.clone()
        };
        let change = ChangeMembers::Batch(vec![
            ChangeMembers::SetNodes(BTreeMap::from([(id, member)])),
            ChangeMembers::ReplaceAllVoters(voters),
        ]);

        reached("role change proposed");
        core.commit_change(&stored, change, true).await?;
        tracing::info!(node = id, name, ?role, "changed a member's role");
        Ok(())
    }

    /// Locks the membership on the leader, and returns it.
    async fn begin_change(
        &self,
    ) -> Result<(&Core, MutexGuard<'_, ()>, Arc<StoredMembership>), ChangeMemberError> {
        let core = self.core().ok_or(ChangeMemberError::NotLeader)?;
        let guard = self.shared.membership_lock.lock().await;
        core.leadership().ok_or(ChangeMemberError::NotLeader)?;
        Ok((core, guard, core.settled_membership().await?))
    }

    /// Commits the membership again, which fails unless it is committed and still current.
    async fn confirm_membership(
        &self,
        core: &Core,
        stored: &StoredMembership,
    ) -> Result<(), ChangeMemberError> {
        let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
        core.commit_change(stored, no_change, true).await
    }

    /// Removes a member. The caller holds the membership lock.
    pub(super) async fn drop_member(
        &self,
        core: &Core,
        stored: &StoredMembership,
        id: NodeId,
    ) -> Result<(), ChangeMemberError> {
        let membership = stored.membership();
        if id == core.identity.node_id {
            return Err(ChangeMemberError::Leader);
        }
        membership.get_node(&id).ok_or(ChangeMemberError::Unknown)?;
        let mut voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let change = if voters.remove(&id) {
            self.check_quorum_of(core, membership, &voters).await?;
            ChangeMembers::ReplaceAllVoters(voters)
        } else {
            ChangeMembers::RemoveNodes(BTreeSet::from([id]))
        };
        // Delete the member's join tokens, so that it cannot use them to rejoin.
        self.delete_join_tokens(id)
            .await
            .map_err(|error| ChangeMemberError::Failed(error.to_string()))?;
        core.commit_change(stored, change, false).await
    }

    /// Fails unless a member responds now, and stores the leader's log within a short time.
    async fn check_can_vote(&self, core: &Core, id: NodeId) -> Result<(), ChangeMemberError> {
        let last_index = core.log.last_index();
        let wait = core.raft.wait(Some(CATCH_UP_TIMEOUT));
        let caught_up = wait.metrics(
            |metrics| {
                metrics
                    .replication
                    .as_ref()
                    .and_then(|all| *all.get(&id)?)
                    .is_some_and(|at| at.index() >= last_index)
            },
            "the member catches up",
        );
        let is_ready = caught_up.await.is_ok()
            && self
                .unavailable_members(core, &BTreeSet::from([id]))
                .await
                .is_empty();
        is_ready.then_some(()).ok_or(ChangeMemberError::NotCaughtUp)
    }

    /// Fails unless a majority of `voters` responds now. A membership change that they cannot commit
    /// would stop the cluster and could not be undone.
    async fn check_quorum_of(
        &self,
        core: &Core,
        membership: &Membership,
        voters: &BTreeSet<NodeId>,
    ) -> Result<(), ChangeMemberError> {
        let down = self.unavailable_members(core, voters).await;
        if voters.len() > 2 * down.len() {
            return Ok(());
        }
        let names: Vec<_> = down
            .iter()
            .filter_map(|id| membership.get_node(id))
            .map(|member| member.name.as_str())
            .collect();
        Err(ChangeMemberError::LosesQuorum(names.join(", ")))
    }

    /// Polls members, and returns those that do not respond, lag, or have a stalled disk.
    async fn unavailable_members(&self, core: &Core, ids: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let poll_start = core.clock.boottime();
        self.sample_peers(core, ids.iter().copied()).await;
        let is_healthy = |id: NodeId| {
            let sample = self.recent_sample(core, id);
            let keeps_up = self.impairments(core, id).is_some_and(|found| !found.any());
            id == core.identity.node_id
                || keeps_up && sample.is_some_and(|peer| peer.at >= poll_start)
        };
        ids.iter().copied().filter(|id| !is_healthy(*id)).collect()
    }
}
