//! Applies a plan to a cluster.

mod new_issuer;
pub(crate) mod write;
