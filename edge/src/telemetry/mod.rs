//! Logs and metrics. They never contain secrets or user-supplied names or values, and metric labels
//! come from fixed sets.

mod agent_lines;
mod logs;
mod metrics;
mod repeats;
mod scrape;
mod summary;

pub use logs::{LogHandle, LogTarget, install_logs, start_logs};
pub use metrics::{
    ConnectionGuard, InflightGuard, LATENCY_SECONDS, ListenerMetrics, MethodName, Metrics,
    ShedReason, code_name,
};
pub use repeats::SLOW_REQUEST_TARGET;
pub use scrape::{MetricsListener, OPEN_METRICS, serve_metrics};
pub use summary::summary;
