//! Reports failures of the seal provider's background calls, as a metric and a health problem.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use prometheus_client::metrics::{counter::Counter, family::Family};
use tenure_edge::telemetry::Metrics;

use crate::problems::Problems;

/// Problem kind: auto-unseal or the renewal of the provider's credentials keeps failing.
const PROBLEM: &str = "seal_provider_failing";
/// Consecutive failures after which a problem is reported.
pub(super) const FAILURES_BEFORE_PROBLEM: u32 = 3;

/// Decrypting the root key to unseal this node.
pub(super) const UNSEAL: &str = "unseal";
/// Renewing the provider's credentials.
pub(super) const RENEW: &str = "renew";
/// Checking the stored root key on the active node. It has a problem kind of its own.
pub(super) const CHECK: &str = "check";

/// Tracks the failures of each operation.
pub struct ProviderHealth {
    problems: Arc<Problems>,
    failures: Family<[(&'static str, &'static str); 1], Counter>,
    /// The consecutive failures and the last error of each operation that is failing.
    failing: Mutex<BTreeMap<&'static str, (u32, String)>>,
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

    /// Records an operation's error, or `None` if it no longer fails.
    pub(super) fn record(&self, operation: &'static str, error: Option<String>) {
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = failing.remove(operation).map_or(0, |(count, _)| count);
        if let Some(error) = error {
            self.count_failure(operation);
            failing.insert(operation, (previous.saturating_add(1), error));
        }
        let errors: Vec<_> = failing
            .iter()
            .filter(|(_, (count, _))| *count >= FAILURES_BEFORE_PROBLEM)
            .map(|(operation, (_, error))| format!("{operation}: {error}"))
            .collect();
        if errors.is_empty() {
            return self.problems.clear(PROBLEM);
        }
        let text = format!(
            "The seal provider keeps failing ({}). A sealed or restarted node may stay sealed until \
             this is fixed.",
            errors.join("; ")
        );
        self.problems.set(PROBLEM, text);
    }
}
