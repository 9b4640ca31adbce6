//! Compatibility with earlier releases: their stored data, and the cluster version.
//! `tests/upgrade/run` covers clusters in which old and new binaries run together.

mod cluster_version;
mod first_unseal;
pub(crate) mod fixture;
mod newer_snapshot;
mod secret_events;
mod state_check;
mod stored_data;
mod tables;
