//! Counts failed reads of the state: disk errors, checksum mismatches and records that fail to
//! decrypt. The counter is global, because the error conversions have no reference to the node, and
//! a process runs only one node.

use std::sync::LazyLock;

use prometheus_client::metrics::counter::Counter;

/// Returns the counter of failed reads.
pub fn counter() -> &'static Counter {
    static COUNTER: LazyLock<Counter> = LazyLock::new(Counter::default);
    &COUNTER
}
