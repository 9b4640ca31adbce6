//! Applies a plan to a cluster.

mod change_cluster;
mod failure;
mod new_issuer;
pub(crate) mod run;
mod write;
