//! Reports password rotations that fail or are overdue.

use std::sync::Arc;

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tenure_backends::limits::ROTATION_OVERDUE_MS;
use tenure_edge::telemetry::Metrics;

use crate::{monitor::SustainedCondition, problems::Problems};

/// Problem kind: a static role's rotation is overdue.
const OVERDUE: &str = "password_rotation_overdue";

/// The metrics of password rotations.
#[derive(Default)]
pub struct RotationMetrics {
    failures: Counter,
    overdue: Gauge,
}

impl RotationMetrics {
    /// Registers the metrics in `metrics`.
    pub fn register(&self, metrics: &Metrics) {
        metrics.register(|registry| {
            registry.register(
                "password_rotation_failures",
                "Failed attempts to rotate a database password",
                self.failures.clone(),
            );
            registry.register(
                "password_rotations_overdue",
                "Static roles whose rotation is at least five minutes late; 0 except on the active node",
                self.overdue.clone(),
            );
        });
    }

    pub(super) fn count_failure(&self) {
        self.failures.inc();
    }
}

/// Maintains the gauge and the problem while this node is active. Dropping it clears both.
pub(super) struct OverdueReport {
    gauge: Gauge,
    problems: Arc<Problems>,
    /// Ignores a role that is late only until its first attempt, as after a restart.
    condition: SustainedCondition,
}

impl OverdueReport {
    pub(super) fn new(metrics: &RotationMetrics, problems: Arc<Problems>) -> Self {
        Self {
            gauge: metrics.overdue.clone(),
            problems,
            condition: SustainedCondition::default(),
        }
    }

    /// Records the number of overdue roles that a scan found, and returns whether they are reported.
    pub(super) fn update(&mut self, count: u32) -> bool {
        if !self.condition.update(count > 0) || count == 0 {
            self.clear();
            return false;
        }

        self.gauge.set(count.into());

        // The text names no role, because reading it needs no token.
        let minutes = ROTATION_OVERDUE_MS / 60_000;
        self.problems.set(
            OVERDUE,
            format!(
                "Static database roles whose password rotation is at least {minutes} min overdue: \
                 {count}. Read the roles or the log for the cause."
            ),
        );

        true
    }

    fn clear(&self) {
        self.gauge.set(0);
        self.problems.clear(OVERDUE);
    }
}

impl Drop for OverdueReport {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_report() -> (OverdueReport, RotationMetrics, Arc<Problems>) {
        let (metrics, problems) = (RotationMetrics::default(), Arc::default());
        let report = OverdueReport::new(&metrics, Arc::clone(&problems));

        (report, metrics, problems)
    }

    #[test]
    fn roles_are_reported_from_the_third_scan_until_they_rotate() {
        let (mut report, metrics, problems) = new_report();

        for (count, expected) in [(2, 0), (2, 0), (2, 2), (1, 1), (0, 0)] {
            report.update(count);

            assert_eq!(metrics.overdue.get(), expected);
            assert_eq!(problems.all().len(), usize::from(expected > 0));
        }
    }

    #[test]
    fn a_node_that_is_no_longer_active_reports_nothing() {
        let (mut report, metrics, problems) = new_report();
        while !report.update(1) {}

        drop(report);

        assert_eq!(metrics.overdue.get(), 0);
        assert!(problems.all().is_empty());
    }
}
