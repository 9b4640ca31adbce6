//! Integration tests of the agent's library.
#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "../../../client/tests/fake/mod.rs"]
mod fake;
mod lifetimes;
mod template_docs;
