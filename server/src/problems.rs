//! Health problems of a node that is still running, such as a stalled background task or a nearly
//! full disk. The code that detects a problem sets and clears it. Problems are exposed through
//! health responses, metrics and the log, so they never contain secrets, or users' names or values.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
};

use tenure_edge::telemetry::Metrics;
use tenure_raft::{clock::SKEW_STEP_DOWN_MS, node::NodeStatus};

use crate::limits::PROBLEM_REPEAT_MS;

const REPEAT_AFTER: Duration = Duration::from_millis(PROBLEM_REPEAT_MS);

/// A current health problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The machine-readable name, from a fixed set, such as `expiration_stuck`.
    pub kind: &'static str,
    /// A description for operators.
    pub text: String,
    /// When the problem began, by this node's wall clock.
    pub since: SystemTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabels {
    kind: &'static str,
}

/// The state of a problem kind that has been set at least once.
#[derive(Default)]
struct ProblemEntry {
    current: Option<Problem>,
    /// When the problem was last logged.
    last_logged: Option<Instant>,
}

/// This node's problems, at most one of each kind.
#[derive(Default)]
pub struct Problems {
    entries: Mutex<BTreeMap<&'static str, ProblemEntry>>,
    present: Family<KindLabels, Gauge>,
}

impl Problems {
    /// Creates an empty set and registers its gauge in `metrics`.
    pub fn new(metrics: &Metrics) -> Self {
        let problems = Self::default();
        metrics.register(|registry| {
            let help = "1 while this node has a health problem of this kind";
            registry.register("problem", help, problems.present.clone());
        });
        problems
    }

    /// Sets a problem. It can be called repeatedly: the problem is logged when it begins, and
    /// periodically while it lasts.
    pub fn set(&self, kind: &'static str, text: impl Into<String>) {
        let text = text.into();
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.entry(kind).or_default();
        if entry
            .last_logged
            .is_none_or(|last_logged| last_logged.elapsed() >= REPEAT_AFTER)
        {
            entry.last_logged = Some(Instant::now());
            tracing::warn!(problem = kind, "{text}");
        }
        let since = entry.current.as_ref().map(|problem| problem.since);
        entry.current = Some(Problem {
            kind,
            text,
            since: since.unwrap_or_else(SystemTime::now),
        });
        self.present.get_or_create(&KindLabels { kind }).set(1);
    }

    /// Clears a problem, if it is set.
    pub fn clear(&self, kind: &'static str) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(entry) = entries.get_mut(kind) else {
            return;
        };
        if entry.current.take().is_some() {
            tracing::info!(problem = kind, "problem resolved");
            self.present.get_or_create(&KindLabels { kind }).set(0);
        }
    }

    /// Returns the current problems, ordered by kind.
    pub fn all(&self) -> Vec<Problem> {
        let known = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        known
            .values()
            .filter_map(|known| known.current.clone())
            .collect()
    }
}

/// Reports clock skew and cluster time drift. TTLs do not depend on wall clocks, but displayed
/// timestamps do.
pub fn report_clock_problems(problems: &Problems, status: &NodeStatus) {
    let exceeds_limit = |offset_ms: i64| offset_ms.unsigned_abs() > SKEW_STEP_DOWN_MS;
    if exceeds_limit(status.clock_skew_ms) {
        problems.set(
            "clock_skew",
            format!(
                "This node's clock differs from the other members' clocks by {} s, so it \
                 cannot stay leader. Synchronize the clock.",
                status.clock_skew_ms / 1_000
            ),
        );
    } else {
        problems.clear("clock_skew");
    }

    if exceeds_limit(status.time_ahead_ms) {
        problems.set(
            "cluster_time_off",
            format!(
                "Cluster time differs from the wall clocks by {} s, because the clocks were \
                 wrong at some point. Token and lease TTLs are unaffected, but displayed \
                 timestamps are off until cluster time converges.",
                status.time_ahead_ms / 1_000
            ),
        )
    } else {
        problems.clear("cluster_time_off")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn keeps_one_problem_per_kind_until_cleared() {
        let metrics = Metrics::new();
        let problems = Problems::new(&metrics);
        assert_eq!(problems.all(), []);
        problems.set("disk_nearly_full", "The disk has 3 % left.");
        let since = problems.all()[0].since;
        problems.set("disk_nearly_full", "The disk has 2 % left.");
        problems.set("clock_ahead", "The clock is ahead.");
        let all = problems.all();
        let kinds: Vec<_> = all.iter().map(|problem| problem.kind).collect();
        assert_eq!(kinds, ["clock_ahead", "disk_nearly_full"]);
        assert_eq!(all[1].text, "The disk has 2 % left.");
        assert_eq!(all[1].since, since);
        let metric_line = |value| format!("tenure_problem{{kind=\"disk_nearly_full\"}} {value}\n");
        assert!(metrics.encode().unwrap().contains(&metric_line(1)));

        problems.clear("disk_nearly_full");
        problems.clear("never_set");
        assert_eq!(problems.all().len(), 1);
        assert!(metrics.encode().unwrap().contains(&metric_line(0)));
    }
}
