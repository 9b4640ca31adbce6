//! Protocol adapters. Each translates a wire request into a pipeline call, and the result back into
//! a response. Adapters make no decisions.

pub mod console;
pub mod grpc;
pub mod grpc_web;
pub mod http;
mod members;
mod router;
mod snapshot_gate;

use std::sync::Arc;

pub use members::ForwardReceiver;
pub use router::ApiRouter;
pub use snapshot_gate::SnapshotGate;

use crate::{backup::SnapshotSaver, pipeline::Pipeline, streams::Streams};

/// The server components that the adapters call.
pub struct Services {
    /// Executes all calls.
    pub pipeline: Arc<Pipeline>,
    /// The open `KeepAlive` and `Watch` streams.
    pub streams: Streams,
    /// The snapshot downloads in progress.
    pub snapshot_saver: SnapshotSaver,
    /// The only accepted token, if this server is an open snapshot.
    pub snapshot_gate: Option<SnapshotGate>,
}
