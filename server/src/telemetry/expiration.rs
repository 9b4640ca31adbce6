//! Expiration metrics: how long after expiry records are deleted, and how many revocations still
//! need cleanup. Other modules set the values.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tenure_core::{
    state::{CleanupQueue, DueKind, Store, StoreError},
    token::Revocations,
};

/// Histogram bucket bounds, ranging from one cleanup step to an hour-long outage.
const LATENESS_SECONDS: [f64; 12] = [
    0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 30.0, 300.0, 3_600.0,
];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabels {
    kind: &'static str,
}

/// The expiration and cleanup metrics.
#[derive(Clone, Debug)]
pub struct ExpirationMetrics {
    lateness: Family<KindLabels, Histogram, fn() -> Histogram>,
    pending: Family<KindLabels, Gauge>,
    retry_queue_len: Gauge,
}

impl Default for ExpirationMetrics {
    fn default() -> Self {
        Self {
            lateness: Family::new_with_constructor(|| Histogram::new(LATENESS_SECONDS)),
            pending: Family::default(),
            retry_queue_len: Gauge::default(),
        }
    }
}

impl ExpirationMetrics {
    /// Records that this node deleted an expired record, `late` after its expiry time.
    pub(crate) fn record_deletion(&self, kind: &DueKind, late: Duration) {
        let kind = match kind {
            DueKind::Token(_) => "token",
            DueKind::Lease(_) => "lease",
            DueKind::Dedupe(_) => "answer",
        };
        let lateness = self.lateness.get_or_create(&KindLabels { kind });
        lateness.observe(late.as_secs_f64());
    }

    /// Sets the number of revoked trees and lease prefixes that still need cleanup.
    pub(crate) fn set_pending(&self, set: &Revocations) {
        self.set_pending_kind("tree", set.tombstones_len());
        self.set_pending_kind("prefix", set.prefixes_len());
    }

    /// Sets the same for revoked source paths and entities, whose queue is on disk. Blocks.
    pub(crate) fn read_pending(&self, store: &dyn Store) -> Result<(), StoreError> {
        self.set_pending_kind("path", CleanupQueue::count_paths(store)?);
        self.set_pending_kind("entity", CleanupQueue::has_entities(store)?.into());
        Ok(())
    }

    fn set_pending_kind(&self, kind: &'static str, count: usize) {
        let gauge = self.pending.get_or_create(&KindLabels { kind });
        gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Sets the number of items in the cleanup retry queue.
    pub(crate) fn set_retry_queue_len(&self, count: usize) {
        self.retry_queue_len
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "expiration_lateness",
            "Time from a record's expiry until its deletion",
            Unit::Seconds,
            self.lateness.clone(),
        );
        registry.register(
            "revocations_pending",
            "Revocations that are in effect but not yet fully cleaned up",
            self.pending.clone(),
        );
        registry.register(
            "expiration_set_aside",
            "Expired or revoked items whose cleanup failed and will be retried",
            self.retry_queue_len.clone(),
        );
    }
}
