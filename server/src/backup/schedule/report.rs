//! Reports the progress of the schedules as metrics and as the `backup_overdue` problem. Only the
//! active node knows the progress, so other nodes export no gauges.

use std::{sync::Arc, time::Duration};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use tenure_edge::telemetry::Metrics;
use tenure_raft::node::Node;
use tokio::time::{Instant, sleep};

use super::runner::{Progress, Runner, TICK, now};
use crate::{config::SnapshotSchedule, problems::Problems};

/// A scheduled snapshot is late or undecodable, or the active node lacks a schedule that another
/// member has.
const OVERDUE: &str = "backup_overdue";
/// How late a snapshot may be before it is overdue. A shorter schedule interval replaces this
/// limit.
const GRACE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct NameLabels {
    name: String,
}

fn labels(schedule: &SnapshotSchedule) -> NameLabels {
    let name = schedule.name.clone();
    NameLabels { name }
}

/// Reports the metrics and the `backup_overdue` health problem for all schedules.
#[derive(Clone)]
pub(super) struct Reporter {
    problems: Arc<Problems>,
    interval: Family<NameLabels, Gauge>,
    last_success: Family<NameLabels, Gauge>,
    last_size: Family<NameLabels, Gauge>,
    failures: Family<NameLabels, Counter>,
}

impl Reporter {
    pub fn new(schedules: &[SnapshotSchedule], metrics: &Metrics, problems: Arc<Problems>) -> Self {
        let reporter = Self {
            problems,
            interval: Family::default(),
            last_success: Family::default(),
            last_size: Family::default(),
            failures: Family::default(),
        };

        metrics.register(|registry| {
            registry.register(
                "backup_interval_seconds",
                "Interval of a snapshot schedule, on the active node",
                reporter.interval.clone(),
            );
            registry.register(
                "backup_last_success_timestamp_seconds",
                "Unix time of a schedule's most recent snapshot, on the active node",
                reporter.last_success.clone(),
            );
            registry.register(
                "backup_last_size_bytes",
                "Size of a schedule's most recent snapshot, on the active node",
                reporter.last_size.clone(),
            );
            registry.register(
                "backup_failures",
                "Failed attempts to save or verify a scheduled snapshot, or to delete old ones",
                reporter.failures.clone(),
            );
        });

        // Export zeros, so that the first failure shows as an increase.
        for schedule in schedules {
            reporter.failures(schedule);
        }

        reporter
    }

    /// Returns a schedule's failure counter.
    pub fn failures(&self, schedule: &SnapshotSchedule) -> Counter {
        self.failures.get_or_create(&labels(schedule)).clone()
    }

    /// Reports on the runners until it is dropped.
    pub async fn follow(&self, node: &Node, runners: &[Runner]) {
        let activated = Instant::now();
        loop {
            let mut overdue = Vec::new();
            let mut missing = node.snapshot_schedules_of_peers();
            for runner in runners {
                let schedule = &runner.schedule;
                let progress = runner.progress().clone();
                missing.remove(&schedule.name);
                self.set_gauges(schedule, &progress);

                // No retry can repair such a snapshot, so there is no grace period.
                if runner.is_latest_undecodable() {
                    overdue.push(format!(
                        "snapshot {:?} failed verification: its records could not all be decoded; \
                         see the server's log",
                        schedule.name
                    ));
                } else if is_overdue(schedule.interval, &progress, activated.elapsed(), now()) {
                    let cause = if progress.has_failed {
                        "the last attempt failed; see the server's log"
                    } else {
                        "it has not finished"
                    };
                    overdue.push(format!("snapshot {:?} is overdue: {cause}", schedule.name));
                }
            }

            overdue.extend(missing.iter().map(|name| {
                format!(
                    "snapshot {name:?} is not being saved: another node has this snapshot_auto \
                     stanza, but the active node does not; restart every node with the same \
                     schedules"
                )
            }));

            if overdue.is_empty() {
                self.problems.clear(OVERDUE);
            } else {
                self.problems.set(OVERDUE, overdue.join("; "));
            }

            sleep(TICK).await;
        }
    }

    /// Removes the gauges and the problem, because this node is no longer active.
    pub fn withdraw(&self) {
        for gauges in [&self.interval, &self.last_success, &self.last_size] {
            gauges.clear();
        }
        self.problems.clear(OVERDUE);
    }

    fn set_gauges(&self, schedule: &SnapshotSchedule, progress: &Progress) {
        let labels = labels(schedule);
        let set = |gauges: &Family<NameLabels, Gauge>, value: u64| {
            let value = i64::try_from(value).unwrap_or(i64::MAX);
            gauges.get_or_create(&labels).set(value);
        };
        set(&self.interval, schedule.interval.as_secs());
        if let Some(last) = &progress.last {
            set(&self.last_size, last.size);
            set(&self.last_success, last.time);
        }
    }
}

/// Returns whether a snapshot is missing or late. A node that has just become active first gets the
/// chance to take one.
fn is_overdue(interval: Duration, progress: &Progress, active_for: Duration, now: u64) -> bool {
    let grace = interval.min(GRACE_MAX);
    let last = progress.last.as_ref();
    let is_late = last.is_none_or(|last| now > last.time + (interval + grace).as_secs());
    is_late && (progress.has_failed || active_for > grace)
}

#[cfg(test)]
mod tests {
    use super::{super::names::Snapshot, *};

    #[test]
    fn overdue_needs_a_late_snapshot_and_a_chance_to_take_one() {
        const HOUR: u64 = 3_600;
        for (age, has_failed, active_for, expected) in [
            (Some(25 * HOUR), true, 99 * HOUR, false),
            (Some(25 * HOUR + 1), true, 0, true),
            (Some(25 * HOUR + 1), false, HOUR, false),
            (Some(25 * HOUR + 1), false, HOUR + 1, true),
            (None, false, 0, false),
            (None, true, 0, true),
        ] {
            let now = 1_000 * HOUR;
            let progress = Progress {
                last: age.map(|age| Snapshot {
                    time: now - age,
                    name: String::new(),
                    size: 1,
                }),
                has_failed,
            };
            let [daily, active_for] = [24 * HOUR, active_for].map(Duration::from_secs);
            let found = is_overdue(daily, &progress, active_for, now);
            assert_eq!(found, expected, "{age:?} {has_failed} {active_for:?}");
        }
    }
}
