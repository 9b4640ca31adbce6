//! Integration tests of the SDK against in-process servers.
#![allow(clippy::unwrap_used)]

mod calls;
#[path = "../fake/mod.rs"]
mod fake;
mod fallback;
mod kv_watch;
mod mfa;
mod namespace_server;
mod namespaces;
mod one_node;
mod proxy;
mod relay;
mod revocations;
mod slow_server;

use std::time::Duration;

use tenure_client::{Builder, CONNECT_TIMEOUT_MS, Client, DEADLINE_MS, READ_ATTEMPT_MS};
use tenure_testing::time_limit;

/// Returns a builder whose default timeouts are the test tier's time limits.
fn builder() -> Builder {
    let limit = |default_ms| time_limit(Duration::from_millis(default_ms));
    Client::builder()
        .deadline(limit(DEADLINE_MS))
        .read_attempt(limit(READ_ATTEMPT_MS))
        .connect_timeout(limit(CONNECT_TIMEOUT_MS))
}
