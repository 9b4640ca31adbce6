//! Tests of the peer port over loopback: authorization, transport, and a working Raft cluster.

mod abandoned_calls;
mod access;
mod cluster;
mod read_index;
pub mod support;
mod transport;
