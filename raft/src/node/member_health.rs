//! Detects members that respond but cannot help to commit a write, because they lag or their disk
//! has stalled. Every node does this from its own status polls, so the result survives a failover.
//! It must never change the size of a quorum.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{MutexGuard, PoisonError},
    time::Duration,
};

use super::{Core, Node};
use crate::types::NodeId;

/// The reasons why a responding member does not keep up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Impairments {
    /// An fsync of its log is overdue, or recently was.
    pub disk_stalled: bool,
    /// It has not applied entries that were committed several seconds ago.
    pub lagging: bool,
}

impl Impairments {
    /// Returns whether the member lags or has a stalled disk.
    pub fn any(self) -> bool {
        self.disk_stalled || self.lagging
    }
}

/// A member's state at a boot time of this node.
#[derive(Clone, Copy)]
struct Report {
    at: Duration,
    applied_index: u64,
    disk_stalled: bool,
}

/// The recent reports of all members.
pub(super) struct MemberHealth {
    lag_max: Duration,
    /// The highest applied index of any member at recent times, oldest first.
    applied_indexes: VecDeque<(Duration, u64)>,
    /// When each member last reported an overdue fsync. It counts as stalled for `lag_max` from then
    /// on, so that a very slow disk does not appear healthy at the start of each fsync.
    stalled_at: BTreeMap<NodeId, Duration>,
}

impl MemberHealth {
    pub fn new(lag_max: Duration) -> Self {
        Self {
            lag_max,
            applied_indexes: VecDeque::new(),
            stalled_at: BTreeMap::new(),
        }
    }

    fn record(&mut self, now: Duration, reports: &[(NodeId, Report)]) {
        let highest = reports.iter().map(|(_, report)| report.applied_index).max();
        self.applied_indexes.push_back((now, highest.unwrap_or(0)));

        let stalled = reports.iter().filter(|(_, report)| report.disk_stalled);
        self.stalled_at
            .extend(stalled.map(|(id, report)| (*id, report.at)));

        // A report is assessed as of its own time, which is less than `lag_max` ago.
        let horizon = now.saturating_sub(self.lag_max * 2);
        while self
            .applied_indexes
            .get(1)
            .is_some_and(|(at, _)| *at < horizon)
        {
            self.applied_indexes.pop_front();
        }
        self.stalled_at.retain(|_, at| *at >= horizon);
    }

    /// Returns the index that a member must have applied at the time `at`. A node that has just
    /// started uses the first index that it recorded.
    pub fn due_index(&self, at: Duration) -> u64 {
        let mut newest_first = self.applied_indexes.iter().rev();
        let due = newest_first.find(|(recorded, _)| *recorded + self.lag_max <= at);
        due.or(self.applied_indexes.front())
            .map_or(0, |(_, index)| *index)
    }

    fn assess(&self, id: NodeId, report: Report) -> Impairments {
        let was_stalled = self
            .stalled_at
            .get(&id)
            .is_some_and(|at| report.at < *at + self.lag_max);

        Impairments {
            disk_stalled: report.disk_stalled || was_stalled,
            lagging: report.applied_index < self.due_index(report.at),
        }
    }
}

impl Node {
    pub(super) fn member_health(&self) -> MutexGuard<'_, MemberHealth> {
        self.shared
            .member_health
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the members' latest reports to the history.
    pub(super) fn record_member_health(&self, core: &Core) {
        let stored = core.membership();
        let ids = stored.membership().nodes().map(|(id, _)| *id);
        let reports: Vec<_> = ids
            .filter_map(|id| Some((id, self.report(core, id)?)))
            .collect();

        // After a restart, this node's own index may be outdated, so the history starts with the leader's.
        let leader = self.shared.leadership.borrow().leader;
        let has_leader = reports.iter().any(|(id, _)| Some(*id) == leader);
        let mut health = self.member_health();
        if has_leader || !health.applied_indexes.is_empty() {
            health.record(core.clock.boottime(), &reports);
        }
    }

    /// Returns a member's impairments, or `None` if it has not responded recently.
    pub(super) fn impairments(&self, core: &Core, id: NodeId) -> Option<Impairments> {
        let report = self.report(core, id)?;
        Some(self.member_health().assess(id, report))
    }

    fn report(&self, core: &Core, id: NodeId) -> Option<Report> {
        if id == core.identity.node_id {
            return Some(Report {
                at: core.clock.boottime(),
                applied_index: core.state.applied().index,
                disk_stalled: self.is_disk_stalled(),
            });
        }

        let sample = self.recent_sample(core, id)?;
        Some(Report {
            at: sample.at,
            applied_index: sample.applied_index,
            disk_stalled: sample.disk_stalled,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(second: u64, applied_index: u64, disk_stalled: bool) -> Report {
        Report {
            at: Duration::from_secs(second),
            applied_index,
            disk_stalled,
        }
    }

    #[test]
    fn lag_is_measured_in_time_as_of_the_report() {
        let mut health = MemberHealth::new(Duration::from_secs(5));
        for second in 1..=100 {
            let leader = report(second, second * 10_000, false);
            health.record(leader.at, &[(1, leader)]);
        }

        let is_lagging = |second, index| health.assess(2, report(second, index, false)).lagging;
        assert!(!is_lagging(100, 950_000));
        assert!(is_lagging(100, 949_999));
        assert!(!is_lagging(97, 920_000));
        assert!(is_lagging(97, 919_999));
        assert!(health.applied_indexes.len() < 15);
    }

    #[test]
    fn a_slow_disk_stays_stalled_between_its_overdue_fsyncs() {
        let mut health = MemberHealth::new(Duration::from_secs(5));
        health.record(Duration::from_secs(10), &[(2, report(10, 1, true))]);

        assert!(health.assess(2, report(14, 1, false)).disk_stalled);
        assert!(!health.assess(2, report(15, 1, false)).any());
        assert!(!health.assess(3, report(14, 1, false)).any());
    }
}
