//! Reports password rotations that fail or are overdue.

use std::sync::Arc;

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tenure_backends::limits::ROTATION_OVERDUE_MS;
use tenure_core::types::MountId;
use tenure_edge::telemetry::Metrics;

use crate::{monitor::SustainedCondition, problems::Problems, state::State};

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

    /// Reports the result of a scan: the mounts that have overdue roles, each with their number.
    pub(super) fn update(&mut self, state: &State, overdue: &[(MountId, u32)]) {
        let is_sustained = self.condition.update(!overdue.is_empty());
        let Some((mount, _)) = overdue.first().filter(|_| is_sustained) else {
            return self.clear();
        };

        let count: i64 = overdue.iter().map(|(_, count)| i64::from(*count)).sum();
        self.gauge.set(count);

        // The text names no role, because reading it needs no token.
        let minutes = ROTATION_OVERDUE_MS / 60_000;
        self.problems.set(
            OVERDUE,
            format!(
                "Static database roles whose password rotation is at least {minutes} min overdue: \
                 {count}. Read the roles or the log for the cause."
            ),
        );

        tracing::warn!(
            namespace_id = state.namespace_label(*mount),
            "a password rotation is overdue"
        );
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
