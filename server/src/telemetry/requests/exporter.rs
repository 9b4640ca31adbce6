//! The bounded queue between requests and the collector. Each trace is counted as exported or as
//! dropped.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use prometheus_client::metrics::{counter::Counter, family::Family};
use tenure_edge::telemetry::Metrics;
use tokio::sync::Notify;

use super::{
    Collector,
    spans::{Trace, export_request},
    timeline::RequestRecord,
};
use crate::limits::{TRACE_BATCH_MAX, TRACE_QUEUE_MAX};

/// Why a trace did not reach the collector.
#[derive(Clone, Copy)]
pub(super) enum DropReason {
    RateLimit,
    QueueFull,
    ExportFailed,
}

impl DropReason {
    const ALL: [Self; 3] = [Self::RateLimit, Self::QueueFull, Self::ExportFailed];

    fn name(self) -> &'static str {
        match self {
            Self::RateLimit => "rate_limit",
            Self::QueueFull => "queue_full",
            Self::ExportFailed => "export_failed",
        }
    }
}

pub(super) struct Exporter {
    node: String,
    queue: Mutex<VecDeque<Trace>>,
    has_traces: Notify,
    exported: Counter,
    dropped: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Exporter {
    pub fn new(metrics: &Metrics, node: &str) -> Self {
        let exporter = Self {
            node: node.to_owned(),
            queue: Mutex::default(),
            has_traces: Notify::new(),
            exported: Counter::default(),
            dropped: Family::default(),
        };

        // A family without series is omitted from the output, so each reason starts at zero.
        for reason in DropReason::ALL {
            exporter.count_dropped(reason, 0);
        }

        metrics.register(|registry| {
            registry.register(
                "traces_exported",
                "Requests whose spans the OTLP collector accepted",
                exporter.exported.clone(),
            );
            registry.register(
                "traces_dropped",
                "Sampled or slow requests whose spans were not exported, by reason",
                exporter.dropped.clone(),
            );
        });

        exporter
    }

    pub fn count_dropped(&self, reason: DropReason, traces: u64) {
        let labels = [("reason", reason.name())];
        self.dropped.get_or_create(&labels).inc_by(traces);
    }

    /// Queues a request that has just finished, or drops it if the queue is full.
    pub fn enqueue(&self, record: RequestRecord) {
        let ended = SystemTime::now();
        let mut queue = self.lock();
        if queue.len() >= TRACE_QUEUE_MAX {
            return self.count_dropped(DropReason::QueueFull, 1);
        }

        queue.push_back(Trace { record, ended });
        drop(queue);
        self.has_traces.notify_one();
    }

    pub async fn wait_for_traces(&self) {
        self.has_traces.notified().await;
    }

    /// Sends the oldest traces. Returns their number.
    pub async fn send_batch(&self, collector: Option<Arc<Collector>>) -> usize {
        let batch = self.take_batch();
        let count = batch.len();
        if count == 0 {
            return 0;
        }

        let result = match collector {
            Some(collector) => collector.send(&export_request(&self.node, batch)).await,
            None => Err("a reload removed otlp_endpoint".to_owned()),
        };
        match result {
            Ok(()) => {
                self.exported.inc_by(count as u64);
            }
            Err(problem) => {
                tracing::warn!(problem, "failed to export traces; dropping them");
                self.count_dropped(DropReason::ExportFailed, count as u64);
            }
        }

        count
    }

    fn take_batch(&self) -> Vec<Trace> {
        let mut queue = self.lock();
        let count = queue.len().min(TRACE_BATCH_MAX);
        queue.drain(..count).collect()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Trace>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
