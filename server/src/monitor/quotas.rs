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

type NameLabel = [(&'static str, String); 1];

#[derive(Default)]
pub(super) struct QuotaGauges {
    /// The revision that the gauges were read at.
    revision: Option<u64>,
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
