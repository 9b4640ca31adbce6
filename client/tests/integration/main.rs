//! Integration tests of the SDK against in-process servers.
#![allow(clippy::unwrap_used)]

mod calls;
#[path = "../fake/mod.rs"]
mod fake;
mod kv_watch;
mod mfa;
mod relay;
