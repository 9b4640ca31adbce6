//! Replication, elections, membership, and recovery from faults.

mod addresses;
mod apply_backlog;
mod clock_skew;
mod commits_in_flight;
mod contention;
mod cpu_starvation;
mod damage;
mod disk_failure;
mod failover;
pub(crate) mod fence;
mod liveness;
mod main_job;
mod membership;
mod no_active_node;
pub(crate) mod non_voters;
mod operator_errors;
mod partition;
mod quorum;
pub mod readiness;
mod recover;
mod request_threads;
mod restart;
mod snapshot;
mod stale_reads;
mod state_check;
mod vault_data;
mod waiting_renewals;
