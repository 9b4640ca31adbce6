//! Integration tests of the `tenure` binary.
#![allow(clippy::unwrap_used, clippy::panic)]

mod binary;
mod closed_port;
mod dev_server;
#[path = "../../../client/tests/fake/mod.rs"]
mod fake;
mod packaging;
