//! The expiration manager, a background task on the active node. It deletes expired tokens, leases
//! and idempotency records, and cleans up after revocations. Validity is checked on every use, so
//! rejecting an expired credential never depends on this task.
//!
//! It reads only the head of the time index, from a cursor, in bounded batches, and sleeps until
//! the next row is due. Activation time and memory use are therefore independent of the number of
//! leases. Each step is an ordinary transaction that depends on the records it read, so a deposed
//! leader changes nothing and a renewed lease is left alone.

mod aside;
mod rounds;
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
    rounds::{Done, Kind, Rounds},
    steps::{Step, is_answer},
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
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The timeout for one step.
const STEP_WAIT: Duration = Duration::from_secs(5);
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
    pub due: Arc<ExpirationWakeup>,
    /// Expiration metrics.
    pub metrics: ExpirationMetrics,
    /// Where the manager reports health problems.
    pub problems: Arc<Problems>,
}

/// Spawns the manager, which runs until `deactivated` is cancelled.
pub fn start(on: Expiration, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        let mut manager = Manager {
            on: &on,
            rounds: Rounds::default(),
            progress: Instant::now(),
        };
        loop {
            let began = Instant::now();
            match manager.step().await {
                Ok(Outcome::Progress(kind)) => {
                    manager.goes_on();
                    if manager.rounds.paces(kind) {
                        pace::rest(began.elapsed()).await;
                    }
                }
                Ok(Outcome::Refused(reason)) => manager.stands_still(reason),
                Ok(Outcome::Idle(sleep)) => {
                    manager.goes_on();
                    manager.is_idle();
                    on.due.wait(sleep.until, sleep.at_most).await;
                }
                Err(error) => {
                    tracing::debug!(reason = error.reason, "cleanup step failed; retrying");
                    manager.stands_still(error.reason);
                    sleep(AGAIN_AFTER).await;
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
pub fn hold_of(state: &StateView) -> Result<Option<UnixMillis>, Error> {
    // Only a restore writes a hold.
    match state.0.restores() {
        0 => Ok(None),
        _ => Ok(read_plain::<ExpirationHolds>(state, &())?),
    }
}

struct Manager<'a> {
    on: &'a Expiration,
    rounds: Rounds,
    /// When the manager last committed a step or was idle.
    progress: Instant,
}

/// The result of one step.
enum Outcome {
    /// A step of this job was committed.
    Progress(Kind),
    /// The step was rejected for this reason. A smaller step or another job runs next.
    Refused(&'static str),
    /// No job has work.
    Idle(Sleep),
}

/// How long an idle manager sleeps.
struct Sleep {
    /// A newly written row that is due before this time ends the sleep early.
    until: UnixMillis,
    at_most: Duration,
}

impl Manager<'_> {
    /// Runs one bounded step of the next job that has work, or returns how long to sleep.
    async fn step(&mut self) -> Result<Outcome, Error> {
        let deadline = Instant::now() + STEP_WAIT;
        self.rounds.try_again();
        // Take the wakeup before pinning the state, and rewind the cursors even if this step fails.
        let told = self.on.due.take();
        if let Some((earliest, _)) = told {
            self.rounds.due.rewind(earliest);
            self.rounds.answers.rewind(earliest);
        }
        let pinned = self.on.state.pin(false, deadline).await?;
        self.on.due.pinned(told, pinned.state.revision());
        let held = hold_of(&pinned.state)?.is_some();
        self.tell_hold(held);
        // Fetch the keys after pinning, so that they can decrypt everything in the pinned state.
        let keys = self.on.state.keys.get().ok_or_else(Error::sealed)?;
        for kind in self.rounds.order() {
            if !self.rounds.has_turns(kind, held) {
                continue;
            }
            let rows = self.rounds.rows_max(kind);
            match self.plan(kind, rows, &keys, &pinned) {
                Ok(None) => {}
                Ok(Some(step)) => {
                    self.rounds.pass(kind);
                    return self
                        .commit(kind, rows, step, (&*keys, &pinned), deadline)
                        .await;
                }
                Err(error) => {
                    // An unreadable record must block neither the other jobs nor the rest of this
                    // one.
                    self.rounds.pass(kind);
                    self.refused(kind, rows, error.reason, &keys, &pinned);
                    return Ok(Outcome::Refused(error.reason));
                }
            }
        }
        let view = View::new(&pinned.state, &keys.barrier);
        Ok(Outcome::Idle(idle(&self.rounds, held, &view, pinned.now)?))
    }

    /// Commits a step that covers at most `rows` rows. If the step is too large, the next one
    /// covers half as many.
    async fn commit(
        &mut self,
        kind: Kind,
        rows: usize,
        Step { reads, txn, done }: Step,
        (keys, pinned): (&Unsealed, &Pinned),
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        let mut bytes = 0;
        if !txn.is_empty() {
            let txn = transaction(reads, txn, &keys.barrier)?;
            bytes = txn.size_bytes();
            if bytes > CLEANUP_STEP_BYTES_MAX && self.rounds.shrink(kind, rows) {
                return Ok(Outcome::Refused(TOO_LARGE));
            }
            match self.on.state.node.submit(txn, deadline).await {
                Ok(_) => {}
                // The next step sees the conflicting write. A smaller step is less likely to
                // conflict.
                Err(SubmitError::Conflict) => {
                    self.rounds.shrink(kind, rows);
                    return Ok(Outcome::Refused("CONFLICT"));
                }
                Err(SubmitError::TooLarge { .. }) => {
                    self.refused(kind, rows, TOO_LARGE, keys, pinned);
                    return Ok(Outcome::Refused(TOO_LARGE));
                }
                Err(error) => return Err(error.into()),
            }
        }
        if bytes <= CLEANUP_STEP_BYTES_MAX / 2 {
            self.rounds.grow(kind, rows);
        }
        self.tell(&done);
        self.rounds.settle(done);
        Ok(Outcome::Progress(kind))
    }

    /// Halves the job's batch size after a failed step. If the step covered only one row, moves
    /// that row to the retry queue.
    fn refused(
        &mut self,
        kind: Kind,
        rows: usize,
        reason: &'static str,
        keys: &Unsealed,
        pinned: &Pinned,
    ) {
        if self.rounds.shrink(kind, rows) {
            return;
        }
        let (row, at) = self.first_of(kind, keys, pinned).unwrap_or_default();
        self.rounds.aside.put(kind, row, at);
        let count = self.rounds.aside.len();
        self.on.metrics.set_aside(count);
        self.on.problems.set(
            SET_ASIDE,
            format!(
                "Failed to clean up {count} expired or revoked items ({reason}, {kind:?}). \
                 They remain invalid, and cleanup will be retried. See the log for details."
            ),
        );
    }

    /// Records how long after its expiry time each row was deleted.
    fn tell(&self, done: &Done) {
        let (Done::Expired(rows) | Done::Answered(rows)) = done else {
            return;
        };
        let all = matches!(done, Done::Expired(_));
        let now = self.on.state.node.cluster_time_ms();
        for row in rows {
            if all || is_answer(row) {
                let late = Duration::from_millis(now.saturating_sub(row.at.get()));
                self.on.metrics.cleared(&row.kind, late);
            }
        }
    }

    fn tell_hold(&self, held: bool) {
        let problems = &self.on.problems;
        match held {
            false => problems.clear(HELD),
            true => problems.set(
                HELD,
                "Expiration is held after a restore. Expired tokens and leases are \
                 rejected, but are not deleted until an operator resumes expiration.",
            ),
        }
    }

    fn goes_on(&mut self) {
        self.progress = Instant::now();
        self.on.problems.clear(STUCK);
    }

    fn stands_still(&self, reason: &'static str) {
        let since = self.progress.elapsed();
        if since >= STUCK_AFTER {
            let text = format!(
                "Cleanup has pending work but has made no progress for {} s ({reason}). \
                 Expired and revoked records remain invalid, but still use storage.",
                since.as_secs()
            );
            self.on.problems.set(STUCK, text);
        }
    }

    /// Clears the retry problem if the retry queue is empty. Called when no job has work.
    fn is_idle(&mut self) {
        if self.rounds.aside.is_settled() {
            self.on.metrics.set_aside(0);
            self.on.problems.clear(SET_ASIDE);
        }
    }
}

impl Drop for Manager<'_> {
    /// Clears this node's problems and retry gauge, because the next active node takes over.
    fn drop(&mut self) {
        self.on.metrics.set_aside(0);
        for problem in [STUCK, SET_ASIDE, HELD] {
            self.on.problems.clear(problem);
        }
    }
}

/// Returns how long to sleep. Due rows do not wake the manager while the expiry job cannot run,
/// either because it is held or because the whole job is in the retry queue.
fn idle(rounds: &Rounds, held: bool, view: &View<'_>, now: UnixMillis) -> Result<Sleep, ReadError> {
    if !rounds.has_turns(Kind::Expiry, held) {
        return Ok(Sleep {
            until: UnixMillis::new(0),
            at_most: SLEEP_MAX,
        });
    }
    Ok(sleep_until(token::next_due(view, &rounds.due)?, now))
}

/// Sleeps until the next row is due, for between 1 ms and `SLEEP_MAX`.
fn sleep_until(next: Option<UnixMillis>, now: UnixMillis) -> Sleep {
    let until = next.unwrap_or(UnixMillis::new(u64::MAX));
    let left = Duration::from_millis(until.get().saturating_sub(now.get()));
    Sleep {
        until,
        at_most: left.clamp(Duration::from_millis(1), SLEEP_MAX),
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
    fn a_sleep_ends_when_the_next_row_is_due() {
        let at = |ms| Some(UnixMillis::new(ms));
        let now = UnixMillis::new(1_000);
        let ms = |next| sleep_until(next, now).at_most.as_millis();
        assert_eq!((ms(at(1_040)), ms(at(1_000)), ms(at(5))), (40, 1, 1));
        assert_eq!((ms(at(9_000)), ms(None)), (250, 250));
    }

    /// Newly written rows must not wake it either, or each new lease would trigger a step.
    #[test]
    fn what_is_due_wakes_nobody_while_it_has_no_turns() {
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
        let sleeps = |rounds: &Rounds, held| {
            let sleep = idle(rounds, held, &view, UnixMillis::new(1_000)).unwrap();
            (sleep.until.get(), sleep.at_most)
        };
        let mut rounds = Rounds::default();
        assert_eq!(sleeps(&rounds, false), (900, Duration::from_millis(1)));
        assert_eq!(sleeps(&rounds, true), (0, SLEEP_MAX));
        // The failing row is unknown, so the whole job is deferred.
        rounds.aside.put(Kind::Expiry, None, None);
        assert_eq!(sleeps(&rounds, false), (0, SLEEP_MAX));
    }
}
