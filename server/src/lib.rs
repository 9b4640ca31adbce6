//! The Tenure server: the gRPC and HTTP APIs, the request pipeline, and the background tasks.
//!
//! `tenure_edge` accepts requests, enforces resource limits and records metrics. It makes no
//! decisions about tokens or policies, and passes each request to the `pipeline`.

pub mod api;
pub mod audit;
pub mod backup;
pub mod config;
pub mod effects;
pub mod error;
pub mod expiration;
#[cfg(test)]
mod frozen_clock;
pub mod ha;
pub mod instance;
pub mod limits;
mod monitor;
pub mod operations;
mod pace;
pub mod periodic;
pub mod pipeline;
pub mod problems;
mod random;
#[cfg(test)]
mod read_recorder;
mod reason;
pub mod recover;
pub mod requester;
pub mod run;
pub mod seal;
pub mod self_init;
pub mod state;
pub mod streams;
pub mod telemetry;

pub use run::{
    Dev, DevReady, OpenSnapshot, RunError, SnapshotReady, dev, open_snapshot, serve, serve_until,
};
