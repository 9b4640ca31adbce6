//! The settings of the state checks, and when one starts without an operator's request.

use std::time::Duration;

use tenure_proto::internal::StateCheckResult;

use crate::{
    limits::{CHECK_RETRY_MS, CHECK_SETTLE_MS},
    types::NodeId,
};

/// A node's part in the state checks. Damage takes a node out of service in every mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CheckMode {
    /// The node withdraws if it has diverged.
    #[default]
    Enforce,
    /// It keeps serving.
    Report,
    /// It keeps serving, and takes part only in the checks that an operator requests.
    Off,
}

/// A node's settings for the state checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckSettings {
    /// The node's part.
    pub mode: CheckMode,
    /// The time between checks while this node is active.
    pub interval: Duration,
}

impl Default for CheckSettings {
    fn default() -> Self {
        Self {
            mode: CheckMode::default(),
            interval: Duration::from_secs(24 * 3600),
        }
    }
}

/// The cluster as the active node sees it.
pub(crate) struct ClusterCondition<'a> {
    /// The members' IDs, in order.
    pub members: &'a [NodeId],
    /// The members that do not respond or keep up.
    pub unavailable: &'a [NodeId],
    /// For how long this node has been active with these members.
    pub unchanged_for: Duration,
    pub now_ms: u64,
}

impl CheckSettings {
    pub(crate) fn is_due(
        self,
        last: Option<&StateCheckResult>,
        cluster: &ClusterCondition<'_>,
    ) -> bool {
        let settle_time = Duration::from_millis(CHECK_SETTLE_MS).min(self.interval);
        if self.mode == CheckMode::Off || cluster.unchanged_for < settle_time {
            return false;
        }

        let retry_delay = Duration::from_millis(CHECK_RETRY_MS).min(self.interval);
        let are_all_available = cluster.unavailable.is_empty();
        let Some(last) = last else {
            return (cluster.members.len() > 1 && are_all_available)
                || cluster.unchanged_for >= retry_delay;
        };

        let checked: Vec<_> = last.members.iter().map(|member| member.node_id).collect();
        let have_new_members_caught_up = cluster.unavailable.iter().all(|id| checked.contains(id));
        let was_complete = last.last_complete_ms == Some(last.finished_ms);
        let age = Duration::from_millis(cluster.now_ms.saturating_sub(last.finished_ms));

        age >= self.interval
            || (checked != cluster.members && have_new_members_caught_up)
            || (!was_complete && are_all_available && age >= retry_delay)
    }
}

#[cfg(test)]
mod tests {
    use tenure_proto::internal::MemberCheck;

    use super::*;

    const HOUR: u64 = 3600;

    fn check_of_two_members(is_complete: bool) -> StateCheckResult {
        StateCheckResult {
            last_complete_ms: is_complete.then_some(0),
            members: [1, 2]
                .map(|node_id| MemberCheck {
                    node_id,
                    ..MemberCheck::default()
                })
                .into(),
            ..StateCheckResult::default()
        }
    }

    /// Returns the first second at which a check is due.
    fn due_at(
        mode: CheckMode,
        last: Option<&StateCheckResult>,
        members: &[NodeId],
        unavailable: &[NodeId],
    ) -> Option<u64> {
        let settings = CheckSettings {
            mode,
            ..CheckSettings::default()
        };

        (0..48 * HOUR).step_by(5).find(|second| {
            let cluster = ClusterCondition {
                members,
                unavailable,
                unchanged_for: Duration::from_secs(*second),
                now_ms: second * 1000,
            };
            settings.is_due(last, &cluster)
        })
    }

    #[test]
    fn a_check_is_due_daily_after_a_change_of_members_and_after_an_incomplete_one() {
        let complete = check_of_two_members(true);
        let incomplete = check_of_two_members(false);

        for (last, members, unavailable, expected) in [
            (None, &[1][..], &[][..], HOUR),
            (None, &[1, 2], &[], 15),
            (None, &[1, 2], &[2], HOUR),
            (Some(&complete), &[1, 2], &[], 24 * HOUR),
            (Some(&complete), &[1], &[], 15),
            (Some(&complete), &[1, 2, 3], &[2], 15),
            (Some(&complete), &[1, 2, 3], &[3], 24 * HOUR),
            (Some(&incomplete), &[1, 2], &[], HOUR),
            (Some(&incomplete), &[1, 2], &[2], 24 * HOUR),
        ] {
            assert_eq!(
                due_at(CheckMode::Report, last, members, unavailable),
                Some(expected),
                "{members:?} without {unavailable:?}"
            );
            assert_eq!(due_at(CheckMode::Off, last, members, unavailable), None);
        }
    }
}
