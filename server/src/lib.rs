//! The Tenure process: what turns requests into decisions and decisions into commits.
//!
//! What comes in is bounded, named and measured by the edge (`tenure_edge`), which decides nothing about
//! tokens or policies and hands it on to the `pipeline`.

pub mod api;
pub mod audit;
pub mod backup;
pub mod config;
pub mod effects;
pub mod error;
pub mod expiration;
pub mod ha;
pub mod instance;
pub mod limits;
pub mod operations;
mod pace;
pub mod periodic;
pub mod pipeline;
pub mod problems;
mod random;
pub mod recover;
pub mod requester;
pub mod run;
pub mod seal;
pub mod state;
pub mod streams;
pub mod telemetry;

pub use run::{Dev, DevReady, RunError, dev, serve};
