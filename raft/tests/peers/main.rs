//! Tests of the peer port over loopback: authorization, transport, and a working Raft cluster.

// Helper functions may panic, like the tests that call them.
#![allow(clippy::unwrap_used, clippy::panic)]

mod access;
mod cluster;
mod support;
mod transport;
