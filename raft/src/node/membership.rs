//! Membership changes on the leader: the steps that all of them share, and the changes that it makes
//! by itself. `roles` has those that an operator requests.

use std::{collections::BTreeSet, sync::Arc};

use openraft::{
    ChangeMembers, Precondition,
    async_runtime::watch::WatchReceiver,
    membership::{RaftMembership as _, RaftMembershipEdit as _},
};
use tenure_platform::reached;
use tenure_proto::internal as wire;

use super::{ChangeMemberError, Core, Node};
use crate::{
    codec,
    types::{Member, Membership, NextMembership, NodeId, StoredMembership},
};

/// A learner is promoted once it is within this many entries of the leader's log.
const CAUGHT_UP_ENTRIES: u64 = 64;

impl Core {
    /// Returns the latest membership in this node's log.
    pub(super) fn membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        Arc::clone(&metrics.borrow_watched().membership_config)
    }

    /// Completes a change of voters that was interrupted after its first step, and returns the
    /// membership. Every change starts with this, under the membership lock, because it would
    /// otherwise complete the old change with its own options.
    pub(super) async fn settled_membership(
        &self,
    ) -> Result<Arc<StoredMembership>, ChangeMemberError> {
        let stored = self.membership();
        let [old, new] = stored.membership().get_joint_config().as_slice() else {
            return Ok(stored);
        };
        if !new.contains(&self.identity.node_id) {
            // This node is about to transfer leadership: see `is_leaving_voters`.
            return Err(ChangeMemberError::NotLeader);
        }
        // The first step of a demotion has stored the new role.
        let is_demotion = old
            .difference(new)
            .any(|id| is_non_voter(stored.membership(), *id));
        if is_demotion {
            reached("interrupted demotion completed");
        }
        let change = ChangeMembers::ReplaceAllVoters(new.clone());
        self.commit_change(&stored, change, is_demotion).await?;
        Ok(self.membership())
    }

    /// Returns whether an unfinished change takes this node's vote away. It can still be elected, but
    /// must leave that change to a successor: openraft would keep it as the leader afterwards.
    pub(super) fn is_leaving_voters(&self) -> bool {
        let stored = self.membership();
        let voters = stored.membership().get_joint_config().last();
        voters.is_some_and(|voters| !voters.contains(&self.identity.node_id))
    }

    /// Commits a change, unless the membership is no longer `base`. Voters that it drops leave the
    /// cluster, unless `retain` is set.
    pub(super) async fn commit_change(
        &self,
        base: &StoredMembership,
        change: ChangeMembers<NodeId, Member>,
        retain: bool,
    ) -> Result<(), ChangeMemberError> {
        let goal = change
            .apply(base.membership(), retain)
            .map_err(|error| ChangeMemberError::Failed(error.to_string()))?;

        let mut last_membership_log_id = *base.log_id();
        for step in steps(base.membership(), goal) {
            let is_unchanged = Precondition::LastMembershipLogId {
                last_membership_log_id,
            };
            let committed = self
                .raft
                .change_membership_if(NextMembership(step), retain, [is_unchanged])
                .await
                .map_err(|error| ChangeMemberError::Failed(error.to_string()))?;
            last_membership_log_id = Some(committed.log_id);
        }

        // openraft can respond before it publishes its metrics. The full metrics, which
        // `Node::status` reads, follow the server metrics, which `Self::membership` reads.
        let mut metrics = self.raft.metrics();
        while *metrics.borrow_watched().membership_config.log_id() < last_membership_log_id {
            if metrics.changed().await.is_err() {
                break;
            }
        }

        Ok(())
    }

    /// Returns whether a member has nearly all of this leader's log.
    fn has_caught_up(&self, id: NodeId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
        let last_index = metrics.last_log_index.unwrap_or(0);
        matched.is_some_and(|at| at.index() + CAUGHT_UP_ENTRIES >= last_index)
    }
}

/// Returns the memberships that lead from `base` to `goal`. Each shares a set of voters with the one
/// before it, which `fence::confirmation` relies on. openraft would skip the joint membership whenever
/// the old and the new majorities overlap.
fn steps(base: &Membership, goal: Membership) -> Vec<Membership> {
    let known = base.get_joint_config();
    if goal
        .get_joint_config()
        .iter()
        .all(|set| known.contains(set))
    {
        vec![goal]
    } else {
        vec![base.joint_with(&goal), goal]
    }
}

fn is_non_voter(membership: &Membership, id: NodeId) -> bool {
    membership
        .get_node(&id)
        .is_some_and(|member| member.role.is_non_voter())
}

/// Returns the older members that have the name of the member `id`, which replaces them.
fn predecessors(membership: &Membership, id: NodeId) -> BTreeSet<NodeId> {
    let name = membership.get_node(&id).map(|member| &member.name);
    membership
        .nodes()
        .filter(|(other, _)| **other < id)
        .filter(|(_, member)| Some(&member.name) == name)
        .map(|(other, _)| *other)
        .collect()
}

impl Node {
    /// Makes the next change that is due: completes an interrupted one, updates addresses, promotes
    /// a learner that has caught up, or removes a member that has been replaced.
    pub(super) async fn reconcile_membership(&self, core: &Core) {
        let Ok(_guard) = self.shared.membership_lock.try_lock() else {
            return;
        };
        let stored = match core.settled_membership().await {
            Ok(stored) => stored,
            Err(error) => {
                return tracing::warn!(%error, "failed to complete an unfinished membership change");
            }
        };
        if !self.update_moved_members(core, &stored).await
            && !self.promote_learner(core, &stored).await
        {
            self.remove_replaced_member(core, &stored).await;
        }
    }

    /// Promotes a learner that has caught up, and drops the voters that it replaces in the same
    /// change. Returns `false` if there is none.
    async fn promote_learner(&self, core: &Core, stored: &StoredMembership) -> bool {
        let membership = stored.membership();
        let mut learners = membership
            .non_write_voter_ids()
            .filter(|id| !is_non_voter(membership, *id));
        let Some(id) = learners.find(|id| self.may_take_over(core, membership, *id)) else {
            return false;
        };
        let replaced = predecessors(membership, id);
        let voters = membership
            .voter_ids()
            .filter(|voter| !replaced.contains(voter));
        let change = ChangeMembers::ReplaceAllVoters(voters.chain([id]).collect());
        let name = membership.get_node(&id).map(|member| &member.name);
        tracing::info!(node = id, name, ?replaced, "promoting a learner to voter");
        if let Err(error) = core.commit_change(stored, change, false).await {
            tracing::warn!(%error, node = id, "failed to promote the learner");
        }
        true
    }

    /// Removes one member whose name a newer one has taken over. If that is a non-voter and the older
    /// one a voter, the cluster would lose a voter, which only an operator may decide.
    async fn remove_replaced_member(&self, core: &Core, stored: &StoredMembership) {
        let membership = stored.membership();
        let replaced = membership.nodes().find_map(|(id, member)| {
            let mut older = predecessors(membership, *id).into_iter();
            let old =
                older.find(|old| membership.non_write_voter_ids().any(|other| other == *old))?;
            self.may_take_over(core, membership, *id)
                .then_some((old, &member.name))
        });
        let Some((id, name)) = replaced else { return };
        match self.drop_member(core, stored, id).await {
            Ok(()) => tracing::info!(node = id, name, "removed a member that has been replaced"),
            Err(error) => tracing::warn!(%error, node = id, "failed to remove a replaced member"),
        }
    }

    /// Returns whether a member has caught up, and no older member with its name is running.
    fn may_take_over(&self, core: &Core, membership: &Membership, id: NodeId) -> bool {
        let member = membership.get_node(&id).filter(|_| core.has_caught_up(id));
        member.is_some_and(|member| !self.is_promotion_blocked(core, membership, id, member))
    }

    /// Returns the membership as a protobuf message.
    pub fn membership(&self) -> Option<wire::Membership> {
        let stored = self.core()?.membership();
        Some(codec::membership_to_proto(stored.membership()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(sets: &[&[NodeId]]) -> Membership {
        let sets = sets.iter().map(|set| set.iter().copied().collect());
        Membership::new_with_defaults(sets.collect(), [])
    }

    #[test]
    fn every_change_of_voters_passes_through_one_joint_membership() {
        let old: &[NodeId] = &[1, 2, 3];

        for new in [&[1, 2][..], &[1, 2, 3, 4], &[1, 2, 4]] {
            let path = [membership(&[old, new]), membership(&[new])];
            let [joint, goal] = &path;

            assert_eq!(steps(&membership(&[old]), goal.clone()), path);
            assert_eq!(steps(joint, goal.clone()), path[1..]);
            assert_eq!(steps(goal, goal.clone()), path[1..]);
        }
    }
}
