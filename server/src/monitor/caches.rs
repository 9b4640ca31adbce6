//! Exports the memory and the misses of the node's caches, and drops unused private keys.

use std::sync::Arc;

use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use tenure_edge::telemetry::Metrics;

use crate::{state::Unsealed, telemetry::gauge_value};

type CacheLabel = [(&'static str, &'static str); 1];

#[derive(Default)]
pub(super) struct CacheMonitor {
    bytes: Family<CacheLabel, Gauge>,
    bytes_max: Family<CacheLabel, Gauge>,
    misses: Family<CacheLabel, Counter>,
}

impl CacheMonitor {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let monitor = Self::default();

        metrics.register(|registry| {
            registry.register(
                "cache_bytes",
                "Estimated memory of a cache's entries",
                monitor.bytes.clone(),
            );
            registry.register(
                "cache_limit_bytes",
                "Memory at which a cache evicts entries",
                monitor.bytes_max.clone(),
            );
            registry.register(
                "cache_misses",
                "Values that were computed because a cache had no current copy",
                monitor.misses.clone(),
            );
        });

        monitor
    }

    /// Updates the metrics. A sealed node has no caches.
    pub(super) fn update(&self, keys: Option<Arc<Unsealed>>) {
        let Some(keys) = keys else {
            self.bytes.clear();
            return;
        };

        keys.cache.private_keys.drop_unused();

        for (name, usage) in keys.cache.take_usage() {
            let label = [("cache", name)];
            self.bytes
                .get_or_create(&label)
                .set(gauge_value(usage.bytes));
            self.bytes_max
                .get_or_create(&label)
                .set(gauge_value(usage.bytes_max));
            self.misses.get_or_create(&label).inc_by(usage.misses);
        }
    }
}
