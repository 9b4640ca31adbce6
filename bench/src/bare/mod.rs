//! The bare stack: tonic, the replicated store and RocksDB, without tokens, policies or the
//! barrier. It is the baseline for Tenure, measured on the same machine in the same run.

mod cluster;
mod node;

/// The generated service.
#[allow(missing_docs, clippy::pedantic)]
pub mod proto {
    tonic::include_proto!("tenure.bench.bare");
}

pub use cluster::{BareCluster, BareRequest};
pub use node::{NodeArguments, run};
