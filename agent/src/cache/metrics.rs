//! Cache metrics.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct EvictionLabels {
    reason: &'static str,
}

/// The cache's counters and gauges.
#[derive(Default)]
pub struct CacheMetrics {
    requests: Family<RequestLabels, Counter>,
    evictions: Family<EvictionLabels, Counter>,
    entries: Gauge,
    bytes: Gauge,
}

impl CacheMetrics {
    /// Creates and registers the metrics.
    pub fn new(metrics: &Metrics) -> Self {
        let cache = Self::default();
        metrics.register(|registry| {
            registry.register(
                "agent_cache_requests",
                "Cacheable requests, by cache result",
                cache.requests.clone(),
            );
            registry.register(
                "agent_cache_evictions",
                "Cache evictions, by reason",
                cache.evictions.clone(),
            );

            let entries = cache.entries.clone();
            registry.register("agent_cache_entries", "Number of cached responses", entries);
            registry.register(
                "agent_cache_bytes",
                "Total size of cached responses in bytes",
                cache.bytes.clone(),
            );
        });

        cache
    }

    /// Counts a cache hit or miss.
    pub fn record_lookup(&self, is_hit: bool) {
        let result = if is_hit { "hit" } else { "miss" };
        self.requests.get_or_create(&RequestLabels { result }).inc();
    }

    /// Counts an eviction.
    pub fn record_eviction(&self, reason: &'static str) {
        self.evictions
            .get_or_create(&EvictionLabels { reason })
            .inc();
    }

    /// Sets the size gauges.
    pub fn set_size(&self, entries: usize, bytes: usize) {
        self.entries.set(i64::try_from(entries).unwrap_or(i64::MAX));
        self.bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
