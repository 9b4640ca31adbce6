//! Reports how many recent writes a recovery from this non-voter could lose.

use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;

use crate::{problems::Problems, telemetry::gauge_value};

/// Problem kind: this non-voter has not been known to be current for [`AGE_MAX`].
const RECOVERY_POINT_OLD: &str = "recovery_point_old";
const AGE_MAX: Duration = Duration::from_secs(60);

pub(super) struct RecoveryPointCheck(Gauge);

impl RecoveryPointCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let age = Gauge::default();

        metrics.register(|registry| {
            registry.register(
                "raft_recovery_point_age_seconds",
                "How far back a recovery from this non-voter could lose writes; 0 on a voter",
                age.clone(),
            );
        });

        Self(age)
    }

    pub(super) fn check(&self, age: Duration, problems: &Problems) {
        self.0.set(gauge_value(age.as_secs()));

        if age <= AGE_MAX {
            return problems.clear(RECOVERY_POINT_OLD);
        }

        let text = format!(
            "This non-voter has not been current for at least {} s, so a recovery from it would \
             lose the writes since then. Check its link to the voters, its disk and its clock.",
            age.as_secs()
        );
        problems.set(RECOVERY_POINT_OLD, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_recovery_point_is_a_problem_until_it_advances() {
        let metrics = Metrics::new();
        let problems = Problems::new(&metrics);
        let check = RecoveryPointCheck::new(&metrics);

        for (seconds, count) in [(60, 0), (61, 1), (2, 0)] {
            check.check(Duration::from_secs(seconds), &problems);

            assert_eq!(problems.all().len(), count);
            assert!(
                metrics
                    .encode()
                    .unwrap()
                    .contains(&format!("point_age_seconds {seconds}\n"))
            );
        }
    }
}
