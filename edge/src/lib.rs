//! Infrastructure shared by the server and the agent: listeners and their limits, configuration
//! parsing, signals, logs and metrics. This crate limits, identifies and measures incoming
//! requests. It does no authorization and has no access to storage.

pub mod config;
pub mod limits;
pub mod listen;
mod platform;
pub mod process;
pub mod signals;
pub mod systemd;
pub mod telemetry;
