//! Receives the timelines of finished requests. It updates the stage metric, and applies the rate
//! limits of the slow request log and of the export.

use std::{
    mem,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use arc_swap::ArcSwap;
use prometheus_client::{
    metrics::{family::Family, histogram::Histogram},
    registry::Unit,
};
use tenure_edge::telemetry::{LATENCY_SECONDS, Metrics, SLOW_REQUEST_TARGET, code_name};
use tokio::time::{Instant, sleep};

use super::{
    Collector, Stage,
    exporter::{DropReason, Exporter},
    timeline::{RequestRecord, StageTotals},
};
use crate::limits::{
    SLOW_REQUEST_LINES_MAX, SLOW_REQUEST_UNAUTHENTICATED_WINDOW_MS, TRACE_BATCH_DELAY_MS,
    TRACE_BATCH_MAX, TRACES_PER_SECOND_MAX,
};

/// Reports the stages of a node's requests.
pub struct Tracer {
    pub(super) settings: ArcSwap<Settings>,
    /// The histogram of each stage, so that a request needs no lookup by label.
    durations: [Histogram; Stage::ALL.len()],
    log_limit: WindowLimit,
    /// Unauthenticated callers have their own limit, so that they cannot displace other lines.
    unauthenticated_log_limit: WindowLimit,
    /// Slow requests have their own limit, so that sampled requests cannot displace them.
    slow_export_limit: WindowLimit,
    sampled_export_limit: WindowLimit,
    exporter: Exporter,
}

/// The settings that a reload replaces.
pub(super) struct Settings {
    pub slow_threshold: Duration,
    pub collector: Option<Arc<Collector>>,
}

impl Settings {
    fn new(slow_threshold: Duration, collector: Option<Collector>) -> Arc<Self> {
        Arc::new(Self {
            slow_threshold,
            collector: collector.map(Arc::new),
        })
    }
}

impl Tracer {
    /// Creates the tracer of the node named `node`, and registers its metrics.
    pub fn new(
        metrics: &Metrics,
        node: &str,
        slow_threshold: Duration,
        collector: Option<Collector>,
    ) -> Self {
        let family: Family<[(&str, &str); 1], Histogram> =
            Family::new_with_constructor(|| Histogram::new(LATENCY_SECONDS));
        let histogram = |stage: Stage| family.get_or_create_owned(&[("stage", stage.name())]);
        let durations = Stage::ALL.map(histogram);

        metrics.register(|registry| {
            registry.register_with_unit(
                "request_stage_duration",
                "Time that a request spent in each stage that it entered on this node",
                Unit::Seconds,
                family,
            );
        });

        let per_second = |events_max| WindowLimit::new(events_max, Duration::from_secs(1));
        let long_window = Duration::from_millis(SLOW_REQUEST_UNAUTHENTICATED_WINDOW_MS);
        Self {
            settings: ArcSwap::new(Settings::new(slow_threshold, collector)),
            durations,
            log_limit: per_second(SLOW_REQUEST_LINES_MAX),
            unauthenticated_log_limit: WindowLimit::new(SLOW_REQUEST_LINES_MAX, long_window),
            slow_export_limit: per_second(TRACES_PER_SECOND_MAX),
            sampled_export_limit: per_second(TRACES_PER_SECOND_MAX),
            exporter: Exporter::new(metrics, node),
        }
    }

    /// Replaces the settings.
    pub fn configure(&self, slow_threshold: Duration, collector: Option<Collector>) {
        self.settings
            .store(Settings::new(slow_threshold, collector));
    }

    /// Sends queued traces to the collector, in batches. It never returns.
    pub async fn run(&self) {
        loop {
            self.exporter.wait_for_traces().await;
            sleep(Duration::from_millis(TRACE_BATCH_DELAY_MS)).await;
            self.send_backlog().await;
        }
    }

    /// Sends batches until one is not full. Traces that arrive meanwhile wait for the next batch.
    pub(super) async fn send_backlog(&self) {
        while self.send_batch().await == TRACE_BATCH_MAX {}
    }

    /// Sends traces until the queue is empty, for shutdown.
    pub async fn flush(&self) {
        while self.send_batch().await > 0 {}
    }

    async fn send_batch(&self) -> usize {
        let collector = self.settings.load().collector.clone();
        self.exporter.send_batch(collector).await
    }

    pub(super) fn observe(&self, totals: &StageTotals) {
        for (stage, total) in totals.iter() {
            self.durations[stage as usize].observe(total.as_secs_f64());
        }
    }

    /// Applies the slow request log's rate limit. See [`WindowLimit::admit`].
    pub(super) fn admit_line(&self, is_authenticated: bool) -> Option<u64> {
        if is_authenticated {
            self.log_limit.admit()
        } else {
            self.unauthenticated_log_limit.admit()
        }
    }

    pub(super) fn log_slow(&self, record: &RequestRecord) {
        let Some(left_out) = self.admit_line(record.is_authenticated) else {
            return;
        };
        let trace_id = record.trace_id().map(hex::encode);

        tracing::warn!(
            target: SLOW_REQUEST_TARGET,
            method = record.method,
            request_id = record.request_id,
            trace_id,
            code = code_name(record.code()),
            attempts = record.attempts,
            took_ms = u64::try_from(record.duration.as_millis()).unwrap_or(u64::MAX),
            stages_ms = %record.totals,
            left_out = (left_out > 0).then_some(left_out),
            "slow request"
        );
    }

    pub(super) fn export(&self, record: RequestRecord, is_slow: bool) {
        let is_admitted = is_slow && self.slow_export_limit.admit().is_some()
            || record.is_sampled() && self.sampled_export_limit.admit().is_some();

        if is_admitted {
            self.exporter.enqueue(record);
        } else {
            self.exporter.count_dropped(DropReason::RateLimit, 1);
        }
    }
}

/// Admits a number of events in each window of time.
struct WindowLimit {
    events_max: u32,
    length: Duration,
    window: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    end: Option<Instant>,
    admitted: u32,
    rejected: u64,
}

impl WindowLimit {
    fn new(events_max: u32, length: Duration) -> Self {
        Self {
            events_max,
            length,
            window: Mutex::default(),
        }
    }

    /// Counts an event. If it is admitted, returns how many were rejected since the previous one.
    fn admit(&self) -> Option<u64> {
        let now = Instant::now();
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if window.end.is_none_or(|end| now >= end) {
            window.end = Some(now + self.length);
            window.admitted = 0;
        }

        if window.admitted < self.events_max {
            window.admitted += 1;
            Some(mem::take(&mut window.rejected))
        } else {
            window.rejected += 1;
            None
        }
    }
}
