//! The process's Prometheus metrics. Names start with `tenure_` and include their unit. Other
//! modules add their own metrics with [`Metrics::register`].

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tenure_admission::AdmissionError;
use tonic::Code;

/// The upper bounds of the latency buckets. They range from a cached read (0.1 ms), through a call
/// that waits for an election (1 s), to the default deadline.
pub const LATENCY_SECONDS: [f64; 15] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0,
    10.0, 90.0,
];

/// A method's path, such as `/tenure.v1.TokenService/Create`, or `unknown`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MethodName(pub(crate) Arc<str>);

impl MethodName {
    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::borrow::Borrow<str> for MethodName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl EncodeLabelValue for MethodName {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> Result<(), fmt::Error> {
        fmt::Write::write_str(encoder, self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabels {
    method: MethodName,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabels {
    listener: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerReasonLabels {
    listener: &'static str,
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabels {
    reason: &'static str,
}

/// The reason why a request or stream was shed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShedReason {
    /// The node is at its in-flight request limit.
    Full,
    /// The client has reached its share of that limit.
    Share,
    /// Too many request bodies are still arriving.
    Arriving,
    /// A request body did not arrive in time.
    Slow,
    /// Request bodies have exhausted their memory budget.
    Bytes,
    /// Unread responses have exhausted their memory budget.
    Responses,
    /// The stream limit is reached.
    Streams,
    /// Writes hold all the in-flight slots that they may use.
    Writes,
}

impl From<AdmissionError> for ShedReason {
    fn from(error: AdmissionError) -> Self {
        match error {
            AdmissionError::Exhausted => Self::Full,
            AdmissionError::ClientLimit => Self::Share,
        }
    }
}

impl ShedReason {
    const ALL: [Self; 8] = [
        Self::Full,
        Self::Share,
        Self::Arriving,
        Self::Slow,
        Self::Bytes,
        Self::Responses,
        Self::Streams,
        Self::Writes,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Share => "share",
            Self::Arriving => "arriving",
            Self::Slow => "slow",
            Self::Bytes => "bytes",
            Self::Responses => "answers",
            Self::Streams => "streams",
            Self::Writes => "writes",
        }
    }
}

type ByCall<M, C = fn() -> M> = Family<CallLabels, M, C>;

/// The process's metric registry and listener metrics.
pub struct Metrics {
    registry: Mutex<Registry>,
    requests: ByCall<Counter>,
    latency: ByCall<Histogram>,
    inflight: Gauge,
    shed: Family<ReasonLabels, Counter>,
    connections: Family<ListenerLabels, Gauge>,
    connections_opened: Family<ListenerLabels, Counter>,
    connections_ended: Family<ListenerReasonLabels, Counter>,
    tls_errors: Family<ListenerReasonLabels, Counter>,
    log_lines_dropped: Counter,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the registry and registers the listener and log metrics.
    pub fn new() -> Self {
        let metrics = Self {
            registry: Mutex::new(Registry::with_prefix("tenure")),
            requests: Family::new_with_constructor(Counter::default),
            latency: Family::new_with_constructor(|| Histogram::new(LATENCY_SECONDS)),
            inflight: Gauge::default(),
            shed: Family::default(),
            connections: Family::default(),
            connections_opened: Family::default(),
            connections_ended: Family::default(),
            tls_errors: Family::default(),
            log_lines_dropped: Counter::default(),
        };

        // A family without series is omitted from the output, so each reason starts at zero.
        for reason in ShedReason::ALL.map(ShedReason::as_str) {
            drop(metrics.shed.get_or_create(&ReasonLabels { reason }));
        }

        metrics.register(|registry| {
            registry.register(
                "requests",
                "Completed requests, by method and status code",
                metrics.requests.clone(),
            );
            registry.register_with_unit(
                "request_duration",
                "Time from receiving a request's headers to sending the last byte of its response",
                Unit::Seconds,
                metrics.latency.clone(),
            );
            let inflight = metrics.inflight.clone();
            registry.register(
                "requests_inflight",
                "Requests whose response is not fully sent",
                inflight,
            );
            registry.register(
                "requests_shed",
                "Requests and streams rejected by load shedding, by reason",
                metrics.shed.clone(),
            );

            registry.register(
                "connections",
                "Open connections",
                metrics.connections.clone(),
            );
            let opened = metrics.connections_opened.clone();
            registry.register("connections_opened", "Accepted connections", opened);
            let ended = metrics.connections_ended.clone();
            registry.register(
                "connections_ended",
                "Connections rejected or closed by the listener, by reason",
                ended,
            );
            registry.register(
                "tls_errors",
                "Failed TLS handshakes",
                metrics.tls_errors.clone(),
            );

            let dropped = metrics.log_lines_dropped.clone();
            registry.register(
                "log_lines_dropped",
                "Log lines dropped because the output was too slow",
                dropped,
            );
        });

        metrics
    }

    /// Registers another module's metrics. Names get the prefix `tenure_`. Label values must come
    /// from fixed sets, never from user input.
    pub fn register(&self, add: impl FnOnce(&mut Registry)) {
        add(&mut self.registry.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Returns the counter of dropped log lines.
    pub(super) fn log_lines_dropped(&self) -> Counter {
        self.log_lines_dropped.clone()
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub fn encode(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        prometheus_client::encoding::text::encode(&mut text, &registry)?;
        Ok(text)
    }

    /// Counts a finished request.
    pub(crate) fn record_request(&self, method: &MethodName, code: Code, duration: Duration) {
        let labels = CallLabels {
            method: method.clone(),
            code: code_name(code),
        };
        self.requests.get_or_create(&labels).inc();
        self.latency
            .get_or_create(&labels)
            .observe(duration.as_secs_f64());
    }

    /// Counts a request that was shed.
    pub fn shed(&self, shed_reason: ShedReason) {
        let reason = shed_reason.as_str();
        self.shed.get_or_create(&ReasonLabels { reason }).inc();
    }

    /// Counts a request as in flight until the guard is dropped.
    pub(crate) fn inflight(&self) -> InflightGuard {
        self.inflight.inc();
        InflightGuard(self.inflight.clone())
    }

    /// Returns the metrics of the named listener.
    pub(crate) fn listener(self: &Arc<Self>, name: &'static str) -> ListenerMetrics {
        ListenerMetrics {
            metrics: self.clone(),
            name,
        }
    }
}

/// Counts a request as in flight until it is dropped.
#[derive(Debug)]
pub struct InflightGuard(Gauge);

impl Drop for InflightGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// The connection metrics of one listener.
#[derive(Clone, Debug)]
pub struct ListenerMetrics {
    metrics: Arc<Metrics>,
    name: &'static str,
}

impl ListenerMetrics {
    /// Counts a connection as open until the guard is dropped.
    pub(crate) fn track_connection(&self) -> ConnectionGuard {
        let labels = ListenerLabels {
            listener: self.name,
        };
        self.metrics.connections_opened.get_or_create(&labels).inc();
        let gauge = self.metrics.connections.get_or_create_owned(&labels);
        gauge.inc();
        ConnectionGuard(gauge)
    }

    fn count_ended(&self, reason: &'static str) {
        let labels = ListenerReasonLabels {
            listener: self.name,
            reason,
        };
        self.metrics.connections_ended.get_or_create(&labels).inc();
    }

    /// Counts a connection that was rejected because the listener or the client's share was full.
    pub(crate) fn record_rejected(&self, error: AdmissionError) {
        self.count_ended(error.as_str());
    }

    /// Counts a connection that was preempted.
    pub(crate) fn record_preempted(&self) {
        self.count_ended("gave_way");
    }

    /// Counts a connection that failed the PROXY protocol checks.
    pub(crate) fn proxy_rejected(&self) {
        self.count_ended("proxy_protocol");
    }

    /// Counts a connection that was closed forcibly.
    pub(crate) fn force_closed(&self) {
        self.count_ended("cut");
    }

    /// Counts a connection that sent nothing before the handshake timeout.
    pub(crate) fn record_silent(&self) {
        self.count_ended("silent");
    }

    /// Counts a failed `accept`.
    pub(crate) fn accept_failed(&self) {
        self.count_ended("accept_failed");
    }

    /// Counts a failed TLS handshake.
    pub(crate) fn tls_failed(&self, reason: &'static str) {
        let labels = ListenerReasonLabels {
            listener: self.name,
            reason,
        };
        self.metrics.tls_errors.get_or_create(&labels).inc();
    }
}

/// Counts a connection as open until it is dropped.
#[derive(Debug)]
pub struct ConnectionGuard(Gauge);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Returns the name of a status code in the gRPC specification, such as `NOT_FOUND`.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
