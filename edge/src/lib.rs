//! What every process that listens needs: listeners with their bounds, the reader of configurations, logs
//! and metrics. It decides nothing about tokens or policies, and knows no store: it bounds, names and
//! measures what comes in, and hands it on.

pub mod config;
pub mod limits;
pub mod listen;
pub mod process;
pub mod signals;
pub mod systemd;
pub mod telemetry;
