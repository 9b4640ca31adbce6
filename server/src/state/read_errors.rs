//! Counts failed reads of the state: disk errors, checksum mismatches and records that fail to
//! decrypt. The counter is global, because errors are converted where no node is at hand, and a
//! process runs one node.

use std::sync::LazyLock;

use prometheus_client::metrics::counter::Counter;

/// Returns the counter of failed reads.
pub fn counter() -> &'static Counter {
    static COUNTER: LazyLock<Counter> = LazyLock::new(Counter::default);
    &COUNTER
}
