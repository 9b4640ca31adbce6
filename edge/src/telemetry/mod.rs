//! What a process tells about itself: logs and metrics. Never a secret, a name or a value of a
//! user; labels come from closed sets.

mod agent_lines;
mod logs;
mod metrics;
mod repeats;
mod scrape;
mod summary;

pub use logs::{LogHandle, LogTarget, install_logs, start_logs};
pub use metrics::{ConnectionGuard, InflightGuard, ListenerMetrics, MethodName, Metrics, Shed};
pub use scrape::{MetricsListener, OPEN_METRICS, serve_metrics};
pub use summary::summary;
