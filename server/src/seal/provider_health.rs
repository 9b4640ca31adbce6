//! Reports failures of the seal provider's background calls, as a metric and a health problem.
//! Health problems are public, so they omit the provider's errors, which can name accounts and
//! keys.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use prometheus_client::metrics::{counter::Counter, family::Family};
use tenure_edge::telemetry::Metrics;

use crate::problems::Problems;

/// Kind of health problem: auto-unseal or the renewal of the provider's credentials keeps failing.
const PROBLEM: &str = "seal_provider_failing";
/// Consecutive failures after which a problem is reported.
pub(super) const FAILURES_BEFORE_PROBLEM: u32 = 3;

/// Decrypting the root key to unseal this node.
pub(super) const UNSEAL: &str = "unseal";
/// Renewing the provider's credentials.
pub(super) const RENEW: &str = "renew";
/// Checking the stored root key on the active node. The `rewrap` module reports these failures as a
/// separate health problem.
pub(super) const CHECK: &str = "check";

/// Tracks the failures of each operation.
pub struct ProviderHealth {
    problems: Arc<Problems>,
    failures: Family<[(&'static str, &'static str); 1], Counter>,
    /// The consecutive failures of each operation that is failing.
    failing: Mutex<BTreeMap<&'static str, u32>>,
}

impl ProviderHealth {
    /// Creates the tracker and registers its counter in `metrics`.
    pub fn new(metrics: &Metrics, problems: Arc<Problems>) -> Self {
        let health = Self {
            problems,
            failures: Family::default(),
            failing: Mutex::default(),
        };
        for operation in [UNSEAL, RENEW, CHECK] {
            drop(health.failures.get_or_create(&[("operation", operation)]));
        }
        metrics.register(|registry| {
            registry.register(
                "seal_provider_failures",
                "Failed attempts to unseal, renew credentials or check the root key with the seal provider",
                health.failures.clone(),
            );
        });
        health
    }

    /// Counts a failure without reporting a problem.
    pub(super) fn count_failure(&self, operation: &'static str) {
        self.failures
            .get_or_create(&[("operation", operation)])
            .inc();
    }

    /// Records whether an operation's latest attempt failed.
    pub(super) fn record(&self, operation: &'static str, failed: bool) {
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = failing.remove(operation).unwrap_or(0);
        if failed {
            self.count_failure(operation);
            failing.insert(operation, previous.saturating_add(1));
        }

        let operations: Vec<_> = failing
            .iter()
            .filter(|(_, count)| **count >= FAILURES_BEFORE_PROBLEM)
            .map(|(operation, _)| *operation)
            .collect();
        if operations.is_empty() {
            return self.problems.clear(PROBLEM);
        }

        let text = format!(
            "Calls to the seal provider keep failing ({}). A sealed or restarted node may stay \
             sealed until this is fixed. See the log for the cause.",
            operations.join(", ")
        );
        self.problems.set(PROBLEM, text);
    }
}
