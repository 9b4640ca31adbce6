//! Compatibility with earlier releases: their stored data, their interfaces, and the cluster
//! version. `tests/upgrade/run` covers clusters in which old and new binaries run together.

mod cluster_version;
mod events;
pub(crate) mod fixture;
mod interfaces;
mod namespaces;
mod newer_snapshot;
mod released_sdk;
mod state_check;
mod stored_data;
mod tables;
mod watch;
