//! The sets of voters whose quorums the cluster depends on. There are several until both steps of a
//! membership change have committed.

use std::collections::BTreeSet;

use crate::types::{Membership, NodeId};

/// The voters of the applied membership and of the latest one, oldest first.
#[derive(Clone, Debug)]
pub(super) struct VoterSets(Vec<BTreeSet<NodeId>>);

impl VoterSets {
    pub fn new(applied: &Membership, latest: &Membership) -> Self {
        let sets = applied
            .get_joint_config()
            .iter()
            .chain(latest.get_joint_config());
        Self(sets.cloned().collect())
    }

    /// Returns how many of the available members can fail before any set loses its quorum.
    pub fn failure_tolerance(&self, available: &BTreeSet<NodeId>) -> usize {
        let spare = |voters: &BTreeSet<NodeId>| {
            voters
                .intersection(available)
                .count()
                .saturating_sub(voters.len() / 2 + 1)
        };
        self.0.iter().map(spare).min().unwrap_or(0)
    }

    /// Returns whether the change in progress makes this member a voter.
    pub fn is_adding(&self, id: NodeId) -> bool {
        matches!(self.0.as_slice(), [old, .., new] if !old.contains(&id) && new.contains(&id))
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
    fn a_promotion_adds_tolerance_once_both_of_its_steps_are_applied() {
        let before = membership(&[&[1, 2]]);
        let joint = membership(&[&[1, 2], &[1, 2, 3]]);
        let after = membership(&[&[1, 2, 3]]);

        for (applied, latest, is_done) in [
            (&before, &joint, false),
            (&joint, &after, false),
            (&after, &after, true),
        ] {
            let sets = VoterSets::new(applied, latest);
            assert_eq!(sets.is_adding(3), !is_done);
            assert_eq!(
                sets.failure_tolerance(&[1, 2, 3].into()),
                usize::from(is_done)
            );
        }
    }

    #[test]
    fn the_promotion_of_a_failed_member_costs_tolerance_at_once() {
        let joint = membership(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        let sets = VoterSets::new(&membership(&[&[1, 2, 3]]), &joint);
        assert_eq!(sets.failure_tolerance(&[1, 2, 3].into()), 0);
    }
}
