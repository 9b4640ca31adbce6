//! The test harness. It runs nodes as real processes, generates load, injects faults (kill, pause,
//! power loss, failpoints, clock skew, network partitions, a full disk) and checks invariants
//! afterwards.
//!
//! Tests treat a node as a black box. They rely only on client responses, on the data on disk after
//! a restart, and on the node's log.
//!
//! Every run has a seed. A failing scenario prints the seed with a command to replay it, and keeps
//! its directory. `TENURE_FAULT_SEED` sets the seed. `TENURE_FAULT_SCALE` multiplies the number of
//! rounds: the default is 1, and the figures in tests/GUARANTEES.md use 100.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

pub mod clockshift;
pub mod cluster;
pub mod control;
mod cpu_wait;
pub mod invariants;
pub mod isolation;
pub mod ledger;
pub mod linear;
pub mod load;
pub mod lostwrite;
pub mod moto;
pub mod mysql;
mod pace;
pub mod ports;
pub mod postgres;
pub mod preload;
pub mod process;
pub mod random;
pub mod scenario;
pub mod server_cluster;
pub mod starve;
pub mod verdict;
pub mod wait;

pub use cluster::{Cluster, ClusterOptions, Node};
pub use control::{CallError, Control, Status};
pub use isolation::{command, redirect};
pub use ledger::Ledger;
pub use load::Load;
pub use process::{Process, ensure_installed};
pub use random::Random;
pub use scenario::{Scenario, is_slow_run, scale, sweep_step, time_bound};
pub use tenure_testing::time_limit;
pub use wait::{eventually, try_eventually};
