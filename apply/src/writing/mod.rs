//! Applies a plan to a cluster.

mod failure;
mod new_issuer;
pub(crate) mod run;
mod write;
