//! The expiration manager, a background task on the active node. It deletes expired tokens, leases
//! and idempotency records, and cleans up after revocations. Validity is checked on every use, so
//! rejecting an expired credential never depends on this task.
//!
//! The time index lists records by expiry time. The manager reads only its head, from a cursor, in
//! bounded batches, and sleeps until the next row is due. Its memory use, and the time that a node
//! needs to become active, are therefore independent of the number of leases. Each step is an
//! ordinary transaction that depends on the records it read, so a deposed leader changes nothing
//! and a renewed lease is left alone.
//!
//! `jobs/` has one file for each kind of work, and lists them in `JOB_ORDER`. The `manager` runs
//! their steps, in the order and size that the `scheduler` chooses. All of their state is only an
//! optimization: starting again from nothing is always correct.

mod bulk_cleanup;
mod due_reader;
mod gap_cache;
mod hold;
mod idle;
mod job;
mod jobs;
mod manager;
mod report;
mod retry_queue;
mod scheduler;
mod time_index;

use tokio_util::sync::CancellationToken;

use self::manager::Manager;
pub use self::{hold::expiration_hold, job::Expiration, report::EXPIRATION_HELD};

/// Spawns the manager, which runs until `deactivated` is cancelled.
pub fn start(deps: Expiration, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        Manager::new(deps).run().await;
    }));
}
