//! Derives plans, exports and access reviews from the objects that were read. It changes nothing
//! in a cluster.

pub(crate) mod access;
mod caller;
mod conflicts;
pub(crate) mod diff;
pub(crate) mod export;
mod issuer_ttl;
mod literal_ids;
mod mfa_edges;
mod namespaces;
mod normalize;
pub(crate) mod options;
mod order;
pub(crate) mod overlap;
pub(crate) mod plan;
pub(crate) mod prune;
pub(crate) mod rehearse;
mod report;
mod reset;
pub(crate) mod review;
mod schedule;
pub(crate) mod usage;
mod validate;
mod warnings;
