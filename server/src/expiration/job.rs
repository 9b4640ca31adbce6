//! The interface between the expiration manager and its jobs.
//!
//! After a snapshot is restored, expiration is "held": expired records are not deleted until an
//! operator resumes it. Work that fails is "deferred": it waits in the retry queue for a backoff.

use std::sync::Arc;

use bytes::Bytes;
use tenure_core::{state::Txn, token::Context, types::UnixMillis};

use super::{bulk_cleanup::BulkCleanups, retry_queue::RetryQueue, time_index::TimeIndexCursors};
use crate::{
    error::Error,
    problems::Problems,
    state::{ExpirationWakeup, State},
    telemetry::ExpirationMetrics,
};

/// One kind of cleanup work, done in bounded steps. A job only plans; the manager commits.
pub(super) trait Job: Send {
    /// Plans the next step over at most `rows` rows. Returns `None` if the job has no work.
    ///
    /// The manager calls this at least four times per second while idle, so finding no work must
    /// be cheap. The step may be rejected, so move cursors past it only in [`Step::on_commit`].
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error>;

    /// Returns the first row of the next step. The manager halves a failing step until it covers
    /// one row. If that step fails too, the row is deferred, and `plan` must skip it while it is in
    /// the retry queue. With `None`, the whole job is deferred.
    fn first_row(
        &self,
        _context: Context<'_>,
        _shared: &Shared,
    ) -> Result<Option<FirstRow>, Error> {
        Ok(None)
    }

    /// Called when deferred work becomes eligible again.
    fn on_retry(&mut self) {}

    /// Returns whether the job currently takes small steps and pauses after each.
    fn is_paced(&self) -> bool {
        false
    }

    /// Returns whether the job has fallen so far behind that ordinary writes must be throttled.
    fn is_overdue(&self) -> bool {
        false
    }
}

/// A job's entry in `JOB_ORDER`.
#[derive(Clone, Copy)]
pub(super) struct JobKind {
    /// The job's unique name, which appears in health problems.
    pub(super) name: &'static str,
    condition: RunCondition,
    /// Creates the job's initial state.
    pub(super) create: fn() -> Box<dyn Job>,
}

impl JobKind {
    pub(super) const fn new<J: Job + Default + 'static>(
        name: &'static str,
        condition: RunCondition,
    ) -> Self {
        Self {
            name,
            condition,
            create: || Box::new(J::default()),
        }
    }

    /// Returns whether the job can run: its condition is met, and it is not deferred as a whole.
    pub(super) fn can_run(self, is_expiration_held: bool, retry_queue: &RetryQueue) -> bool {
        let is_enabled = match self.condition {
            RunCondition::Always => true,
            RunCondition::UnlessExpirationHeld => !is_expiration_held,
            RunCondition::WhileExpirationHeld => is_expiration_held,
        };
        is_enabled && !retry_queue.contains_job(self.name)
    }
}

/// Whether a job runs while expiration is held after a restore.
#[derive(Clone, Copy)]
pub(super) enum RunCondition {
    /// The job runs in either case. Revocation cleanup must continue: a revocation is final, and
    /// only its cleanup revokes credentials in external systems.
    Always,
    /// The job stops while expiration is held, because it deletes by expiry time and a record may
    /// have been renewed since the snapshot.
    UnlessExpirationHeld,
    /// The job runs only while expiration is held, to take over part of a stopped job's work.
    WhileExpirationHeld,
}

/// A planned step: a bounded transaction, and the progress to record once it is committed.
pub(super) struct Step<'job> {
    pub(super) txn: Txn,
    pub(super) on_commit: Box<dyn FnOnce(&mut Shared) + Send + 'job>,
}

impl<'job> Step<'job> {
    pub(super) fn new(txn: Txn, on_commit: impl FnOnce(&mut Shared) + Send + 'job) -> Self {
        Self {
            txn,
            on_commit: Box::new(on_commit),
        }
    }
}

/// The row that a job's next step starts with.
pub(super) struct FirstRow {
    /// The row's storage key.
    pub(super) key: Bytes,
    /// When the row was due, if it is in the time index.
    pub(super) due: Option<UnixMillis>,
}

impl From<Bytes> for FirstRow {
    fn from(key: Bytes) -> Self {
        Self { key, due: None }
    }
}

/// The state that the manager and all jobs share.
pub(super) struct Shared {
    pub(super) deps: Expiration,
    /// Failed work that is waiting for its backoff.
    pub(super) retry_queue: RetryQueue,
    pub(super) time_index: TimeIndexCursors,
    pub(super) bulk: BulkCleanups,
}

/// The expiration manager's dependencies.
#[derive(Clone)]
pub struct Expiration {
    /// The replicated state to clean up.
    pub state: State,
    /// Signals newly applied expiry times and cleanup tasks.
    pub wakeup: Arc<ExpirationWakeup>,
    /// Expiration metrics.
    pub metrics: ExpirationMetrics,
    /// Where the manager reports health problems.
    pub problems: Arc<Problems>,
}
