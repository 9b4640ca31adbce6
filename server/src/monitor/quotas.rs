//! Exports the use of lease count quotas, from the counters that enforce them. The gauges carry
//! each quota's name but never its path, and are dropped when the node seals.

use std::collections::BTreeSet;

use prometheus_client::metrics::{family::Family, gauge::Gauge};
use tenure_core::{
    quota::{LeaseCount, lease_count_usage},
    state::View,
};
use tenure_edge::telemetry::Metrics;

use crate::{
    error::Error,
    state::{State, StateView},
    telemetry::{gauge_value, label_value},
};

/// Bounds the average number of quotas that one update reads.
const QUOTAS_PER_UPDATE: usize = 256;

type NameLabel = [(&'static str, String); 1];

#[derive(Default)]
pub(super) struct QuotaGauges {
    /// The revision that the gauges were read at.
    revision: Option<u64>,
    /// The number of updates since the last one that was due.
    skipped: usize,
    exported: BTreeSet<NameLabel>,
    used: Family<NameLabel, Gauge>,
    max: Family<NameLabel, Gauge>,
}

impl QuotaGauges {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let gauges = Self::default();
        metrics.register(|registry| {
            registry.register(
                "quota_lease_count_used",
                "Leases and tokens that count against a lease count quota",
                gauges.used.clone(),
            );
            registry.register(
                "quota_lease_count_max",
                "Limit of a lease count quota",
                gauges.max.clone(),
            );
        });
        gauges
    }

    /// Updates the gauges if the state has changed. Blocks.
    pub(super) fn update(&mut self, state: &State) {
        let store = state.node.view().ok().map(StateView);
        let readable = store.zip(state.keys.get());
        if readable.is_some() && !self.tick() {
            return;
        }

        let revision = readable.as_ref().map(|(store, _)| store.0.revision());
        if std::mem::replace(&mut self.revision, revision) == revision {
            return;
        }
        let quotas = readable.and_then(|(store, keys)| {
            let usage = lease_count_usage(&View::root(&store, &keys.barrier));
            // The conversion logs and counts a failed read.
            usage.map_err(Error::from).ok()
        });
        self.export(&quotas.unwrap_or_default());
    }

    /// Counts an update, and returns whether it is due to read the quotas.
    fn tick(&mut self) -> bool {
        let is_due = self.skipped >= self.exported.len() / QUOTAS_PER_UPDATE;
        self.skipped = if is_due { 0 } else { self.skipped + 1 };
        is_due
    }

    fn export(&mut self, quotas: &[LeaseCount]) {
        let previous = std::mem::take(&mut self.exported);
        for LeaseCount { quota, count } in quotas {
            let name = [("name", label_value(quota.name.as_str()))];
            self.used.get_or_create(&name).set(gauge_value(*count));
            self.max.get_or_create(&name).set(gauge_value(quota.max));
            self.exported.insert(name);
        }
        for name in previous.difference(&self.exported) {
            self.used.remove(name);
            self.max.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_quotas_are_read_less_often() {
        for (quotas, expected) in [(64, 66), (8192, 2)] {
            let mut gauges = QuotaGauges {
                exported: (0..quotas).map(|n| [("name", format!("q{n}"))]).collect(),
                ..QuotaGauges::default()
            };

            assert_eq!((0..66).filter(|_| gauges.tick()).count(), expected);
        }
    }
}
