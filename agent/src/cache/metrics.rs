//! Cache metrics.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answered {
    result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Evicted {
    reason: &'static str,
}

/// The cache's counters and gauges.
#[derive(Default)]
pub struct CacheMetrics {
    asked: Family<Answered, Counter>,
    evicted: Family<Evicted, Counter>,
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
                cache.asked.clone(),
            );
            registry.register(
                "agent_cache_evictions",
                "Cache evictions, by reason",
                cache.evicted.clone(),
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
    pub fn asked(&self, is_hit: bool) {
        let result = if is_hit { "hit" } else { "miss" };
        self.asked.get_or_create(&Answered { result }).inc();
    }

    /// Counts an eviction.
    pub fn evicted(&self, reason: &'static str) {
        self.evicted.get_or_create(&Evicted { reason }).inc();
    }

    /// Sets the size gauges.
    pub fn holds(&self, entries: usize, bytes: usize) {
        self.entries.set(i64::try_from(entries).unwrap_or(i64::MAX));
        self.bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
