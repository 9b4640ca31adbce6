//! The server's metrics, in addition to those that every process has. They never contain secrets,
//! or users' names or values: labels come from fixed sets.

mod expiration;
mod proposed;
mod store;

use std::sync::Arc;

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
};
use tenure_edge::telemetry::Metrics;

pub use expiration::ExpirationMetrics;
pub use proposed::ProposedMetrics;
pub use store::StoreMetrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    method: &'static str,
}

/// A node's metrics.
#[derive(Debug)]
pub struct NodeMetrics {
    /// The listeners' metrics, and the shared registry.
    pub edge: Arc<Metrics>,
    /// The gauges of the replicated store.
    pub store: StoreMetrics,
    /// The expiration and cleanup metrics.
    pub expiration: ExpirationMetrics,
    forwarded: Family<MethodLabels, Counter>,
}

impl NodeMetrics {
    /// Creates the server's metrics and registers them.
    pub fn new(edge: Arc<Metrics>) -> Self {
        let metrics = Self {
            edge,
            store: StoreMetrics::default(),
            expiration: ExpirationMetrics::default(),
            forwarded: Family::default(),
        };
        metrics.edge.register(|registry| {
            registry.register(
                "requests_forwarded",
                "Requests that this node forwarded to the active node",
                metrics.forwarded.clone(),
            );
            metrics.store.register(registry);
            metrics.expiration.register(registry);
        });
        metrics
    }

    /// Counts a request that is forwarded to the active node.
    pub(crate) fn record_forwarded(&self, method: &'static str) {
        self.forwarded.get_or_create(&MethodLabels { method }).inc();
    }
}
