//! The server's metrics, in addition to those that every process has. They never contain secrets,
//! or users' names or values. Labels come from fixed sets, or name something that an operator
//! configured, such as a listener or a quota.

mod expiration;
mod proposed;
mod requests;
mod store;
mod values;

use std::sync::Arc;

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
};
use tenure_edge::telemetry::Metrics;

pub use expiration::ExpirationMetrics;
pub use proposed::ProposedMetrics;
pub use requests::{Collector, Stage, TRACEPARENT, Timeline, TraceContext, Tracer};
pub use store::StoreMetrics;
pub use values::{OptionalGauge, gauge_value, label_value};

use crate::state::{conflict_counter, read_errors};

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
            registry.register(
                "storage_read_errors",
                "Reads of the state that failed on a disk error, a checksum or decryption",
                read_errors::counter().clone(),
            );
            registry.register(
                "transaction_conflicts",
                "Transactions that were planned again because of a concurrent write",
                conflict_counter().clone(),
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
