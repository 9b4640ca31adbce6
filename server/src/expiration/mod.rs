//! The expiration manager, a background task on the active node. It deletes expired tokens, leases
//! and idempotency records, and cleans up after revocations. Validity is checked on every use, so
//! rejecting an expired credential never depends on this task.
//!
//! It reads only the head of the time index, from a cursor, in bounded batches, and sleeps until
//! the next row is due. Activation time and memory use are therefore independent of the number of
//! leases. Each step is an ordinary transaction that depends on the records it read, so a deposed
//! leader changes nothing and a renewed lease is left alone.

mod retry_queue;
mod scheduler;
mod steps;

use std::{sync::Arc, time::Duration};

use tenure_core::{
    state::{ExpirationHolds, ReadError, Store, View, read_plain},
    token,
    types::UnixMillis,
};
use tenure_raft::batch::SubmitError;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::{
    scheduler::{JobKind, JobProgress, Scheduler},
    steps::{Step, is_idempotency_record},
};
use crate::{
    error::Error,
    limits::{CLEANUP_STEP_BYTES_MAX, CLEANUP_STUCK_MS},
    pace,
    problems::Problems,
    state::{ExpirationWakeup, Pinned, State, StateView, Unsealed, transaction},
    telemetry::ExpirationMetrics,
};

/// The longest sleep. It is short because cluster time can jump forward.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// The delay after a failed step.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The timeout for one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long cleanup can make no progress before a problem is reported.
const STUCK_AFTER: Duration = Duration::from_millis(CLEANUP_STUCK_MS);

/// The reason for rejecting a step whose transaction is too large.
const TOO_LARGE: &str = "TOO_LARGE";

/// Names of the health problems that the manager reports.
const STUCK: &str = "expiration_stuck";
const SET_ASIDE: &str = "expiration_set_aside";
const HELD: &str = "expiration_held";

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

/// Spawns the manager, which runs until `deactivated` is cancelled.
pub fn start(deps: Expiration, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        let mut manager = Manager {
            deps: &deps,
            scheduler: Scheduler::default(),
            last_progress: Instant::now(),
        };
        loop {
            let started = Instant::now();
            match manager.step().await {
                Ok(StepOutcome::Progress(kind)) => {
                    manager.record_progress();
                    if manager.scheduler.paces(kind) {
                        pace::pause(started.elapsed()).await;
                    }
                }
                Ok(StepOutcome::Rejected(reason)) => manager.report_if_stuck(reason),
                Ok(StepOutcome::Idle(sleep)) => {
                    manager.record_progress();
                    manager.on_idle();
                    deps.wakeup.wait(sleep.until, sleep.timeout).await;
                }
                Err(error) => {
                    tracing::debug!(reason = error.reason, "cleanup step failed; retrying");
                    manager.report_if_stuck(error.reason);
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }));
}

/// Returns the time since which expiration has been held, or `None` if it is not held.
///
/// A restore holds expiration, because leases in the snapshot may have been renewed or revoked
/// since it was taken. Expired records are still rejected on use, but are not deleted until an
/// operator resumes expiration. Revocation cleanup, deletion of old events and idempotency records,
/// and quota counting continue.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn expiration_hold(state: &StateView) -> Result<Option<UnixMillis>, Error> {
    // Only a restore writes a hold.
    match state.0.restores() {
        0 => Ok(None),
        _ => Ok(read_plain::<ExpirationHolds>(state, &())?),
    }
}

struct Manager<'a> {
    deps: &'a Expiration,
    scheduler: Scheduler,
    /// When the manager last committed a step or was idle.
    last_progress: Instant,
}

/// The result of one step.
enum StepOutcome {
    /// A step of this job was committed.
    Progress(JobKind),
    /// The step was rejected for this reason. A smaller step or another job runs next.
    Rejected(&'static str),
    /// No job has work.
    Idle(IdleWait),
}

/// How long an idle manager sleeps.
struct IdleWait {
    /// A newly written row that is due before this time ends the sleep early.
    until: UnixMillis,
    timeout: Duration,
}

impl Manager<'_> {
    /// Runs one bounded step of the next job that has work, or returns how long to sleep.
    async fn step(&mut self) -> Result<StepOutcome, Error> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        self.scheduler.retry_deferred();
        // Take the wakeup before pinning the state, and rewind the cursors even if this step fails.
        let wakeup = self.deps.wakeup.take();
        if let Some((earliest, _)) = wakeup {
            self.scheduler.due.rewind(earliest);
            self.scheduler.responses.rewind(earliest);
        }
        let pinned = self.deps.state.pin(false, deadline).await?;
        self.deps
            .wakeup
            .confirm_pinned(wakeup, pinned.state.revision());
        let held = expiration_hold(&pinned.state)?.is_some();
        self.report_hold(held);
        // Fetch the keys after pinning, so that they can decrypt everything in the pinned state.
        let keys = self.deps.state.keys.get().ok_or_else(Error::sealed)?;
        for kind in self.scheduler.order() {
            if !self.scheduler.can_run(kind, held) {
                continue;
            }
            let rows = self.scheduler.rows_max(kind);
            match self.plan(kind, rows, &keys, &pinned) {
                Ok(None) => {}
                Ok(Some(step)) => {
                    self.scheduler.advance_past(kind);
                    return self
                        .commit(kind, rows, step, (&*keys, &pinned), deadline)
                        .await;
                }
                Err(error) => {
                    // An unreadable record must block neither the other jobs nor the rest of this
                    // one.
                    self.scheduler.advance_past(kind);
                    self.shrink_or_defer(kind, rows, error.reason, &keys, &pinned);
                    return Ok(StepOutcome::Rejected(error.reason));
                }
            }
        }
        let view = View::new(&pinned.state, &keys.barrier);
        Ok(StepOutcome::Idle(idle_wait(
            &self.scheduler,
            held,
            &view,
            pinned.now,
        )?))
    }

    /// Commits a step that covers at most `rows` rows. If the step is too large, the next one
    /// covers half as many.
    async fn commit(
        &mut self,
        kind: JobKind,
        rows: usize,
        Step {
            reads,
            txn,
            progress: done,
        }: Step,
        (keys, pinned): (&Unsealed, &Pinned),
        deadline: Instant,
    ) -> Result<StepOutcome, Error> {
        let mut bytes = 0;
        if !txn.is_empty() {
            let txn = transaction(reads, txn, &keys.barrier)?;
            bytes = txn.size_bytes();
            if bytes > CLEANUP_STEP_BYTES_MAX && self.scheduler.shrink(kind, rows) {
                return Ok(StepOutcome::Rejected(TOO_LARGE));
            }
            match self.deps.state.node.submit(txn, deadline).await {
                Ok(_) => {}
                // The next step sees the conflicting write. A smaller step is less likely to
                // conflict.
                Err(SubmitError::Conflict) => {
                    self.scheduler.shrink(kind, rows);
                    return Ok(StepOutcome::Rejected("CONFLICT"));
                }
                Err(SubmitError::TooLarge { .. }) => {
                    self.shrink_or_defer(kind, rows, TOO_LARGE, keys, pinned);
                    return Ok(StepOutcome::Rejected(TOO_LARGE));
                }
                Err(error) => return Err(error.into()),
            }
        }
        if bytes <= CLEANUP_STEP_BYTES_MAX / 2 {
            self.scheduler.grow(kind, rows);
        }
        self.record_lag(&done);
        self.scheduler.record(done);
        Ok(StepOutcome::Progress(kind))
    }

    /// Halves the job's batch size after a failed step. If the step covered only one row, moves
    /// that row to the retry queue.
    fn shrink_or_defer(
        &mut self,
        kind: JobKind,
        rows: usize,
        reason: &'static str,
        keys: &Unsealed,
        pinned: &Pinned,
    ) {
        if self.scheduler.shrink(kind, rows) {
            return;
        }
        let (row, at) = self.first_row(kind, keys, pinned).unwrap_or_default();
        self.scheduler.retry_queue.defer(kind, row, at);
        let count = self.scheduler.retry_queue.len();
        self.deps.metrics.set_retry_queue_len(count);
        self.deps.problems.set(
            SET_ASIDE,
            format!(
                "Failed to clean up {count} expired or revoked items ({reason}, {kind:?}). \
                 They remain invalid, and cleanup will be retried. See the log for details."
            ),
        );
    }

    /// Records how long after its expiry time each row was deleted.
    fn record_lag(&self, done: &JobProgress) {
        let (JobProgress::Expired(rows) | JobProgress::ExpiredResponses(rows)) = done else {
            return;
        };
        let includes_all_kinds = matches!(done, JobProgress::Expired(_));
        let now = self.deps.state.node.cluster_time_ms();
        for row in rows {
            if includes_all_kinds || is_idempotency_record(row) {
                let late = Duration::from_millis(now.saturating_sub(row.at.get()));
                self.deps.metrics.record_deletion(&row.kind, late);
            }
        }
    }

    fn report_hold(&self, held: bool) {
        let problems = &self.deps.problems;
        match held {
            false => problems.clear(HELD),
            true => problems.set(
                HELD,
                "Expiration is held after a restore. Expired tokens and leases are \
                 rejected, but are not deleted until an operator resumes expiration.",
            ),
        }
    }

    fn record_progress(&mut self) {
        self.last_progress = Instant::now();
        self.deps.problems.clear(STUCK);
    }

    fn report_if_stuck(&self, reason: &'static str) {
        let since = self.last_progress.elapsed();
        if since >= STUCK_AFTER {
            let message = format!(
                "Cleanup has pending work but has made no progress for {} s ({reason}). \
                 Expired and revoked records remain invalid, but still use storage.",
                since.as_secs()
            );
            self.deps.problems.set(STUCK, message);
        }
    }

    /// Clears the retry problem if the retry queue is empty. Called when no job has work.
    fn on_idle(&mut self) {
        if self.scheduler.retry_queue.reset_if_empty() {
            self.deps.metrics.set_retry_queue_len(0);
            self.deps.problems.clear(SET_ASIDE);
        }
    }
}

impl Drop for Manager<'_> {
    /// Clears this node's problems and retry gauge, because the next active node takes over.
    fn drop(&mut self) {
        self.deps.metrics.set_retry_queue_len(0);
        for problem in [STUCK, SET_ASIDE, HELD] {
            self.deps.problems.clear(problem);
        }
    }
}

/// Returns how long to sleep. Due rows do not wake the manager while the expiry job cannot run,
/// either because it is held or because the whole job is in the retry queue.
fn idle_wait(
    scheduler: &Scheduler,
    held: bool,
    view: &View<'_>,
    now: UnixMillis,
) -> Result<IdleWait, ReadError> {
    if !scheduler.can_run(JobKind::Expiry, held) {
        return Ok(IdleWait {
            until: UnixMillis::new(0),
            timeout: SLEEP_MAX,
        });
    }
    Ok(sleep_until(token::next_due(view, &scheduler.due)?, now))
}

/// Sleeps until the next row is due, for between 1 ms and `SLEEP_MAX`.
fn sleep_until(next: Option<UnixMillis>, now: UnixMillis) -> IdleWait {
    let until = next.unwrap_or(UnixMillis::new(u64::MAX));
    let remaining = Duration::from_millis(until.get().saturating_sub(now.get()));
    IdleWait {
        until,
        timeout: remaining.clamp(Duration::from_millis(1), SLEEP_MAX),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring, TokenHash},
        state::{Due, DueKind, TimeIndex, Txn},
        testing::{MemoryStore, TestRandom},
    };

    use super::*;

    #[test]
    fn sleep_ends_when_next_row_is_due() {
        let at = |ms| Some(UnixMillis::new(ms));
        let now = UnixMillis::new(1_000);
        let ms = |next| sleep_until(next, now).timeout.as_millis();
        assert_eq!((ms(at(1_040)), ms(at(1_000)), ms(at(5))), (40, 1, 1));
        assert_eq!((ms(at(9_000)), ms(None)), (250, 250));
    }

    /// Newly written rows must not wake it either, or each new lease would trigger a step.
    #[test]
    fn due_rows_do_not_wake_manager_while_expiry_cannot_run() {
        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let (mut store, mut txn) = (MemoryStore::default(), Txn::default());
        let due = Due {
            at: UnixMillis::new(900),
            kind: DueKind::Token(TokenHash::from_slice(&[1; 32]).unwrap()),
        };
        txn.insert_plain::<TimeIndex>(&due, &()).unwrap();
        store.commit(txn.into_ops());
        let view = View::new(&store, &barrier);
        let sleeps = |scheduler: &Scheduler, held| {
            let sleep = idle_wait(scheduler, held, &view, UnixMillis::new(1_000)).unwrap();
            (sleep.until.get(), sleep.timeout)
        };
        let mut scheduler = Scheduler::default();
        assert_eq!(sleeps(&scheduler, false), (900, Duration::from_millis(1)));
        assert_eq!(sleeps(&scheduler, true), (0, SLEEP_MAX));
        // The failing row is unknown, so the whole job is deferred.
        scheduler.retry_queue.defer(JobKind::Expiry, None, None);
        assert_eq!(sleeps(&scheduler, false), (0, SLEEP_MAX));
    }
}
