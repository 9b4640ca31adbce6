//! The expiration manager: what the active node does behind the calls. It clears away tokens,
//! leases and kept answers that have ended, and what revocations left. Refusal never waits
//! for it.
//!
//! It reads only the head of the time index, from a cursor on, in bounded batches, and sleeps
//! until the next row is due: becoming active costs the same with ten leases and with ten
//! million, and its memory doesn't grow with them. Each step is a transaction like any other,
//! and rests on the records as they are then, so that a node that lost power changes nothing
//! and a renewed lease is left alone.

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

/// The longest sleep: cluster time may be corrected forwards meanwhile.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// How long it waits after a step that failed.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long one step may take.
const STEP_WAIT: Duration = Duration::from_secs(5);
const STUCK_AFTER: Duration = Duration::from_millis(CLEANUP_STUCK_MS);

/// Why a step was refused that has too many bytes.
const TOO_LARGE: &str = "TOO_LARGE";

/// The problems that the manager may have.
const STUCK: &str = "expiration_stuck";
const SET_ASIDE: &str = "expiration_set_aside";
const HELD: &str = "expiration_held";

/// What the manager works on.
#[derive(Clone)]
pub struct Expiration {
    /// What has ended lies there.
    pub state: State,
    /// What apply tells.
    pub due: Arc<ExpirationWakeup>,
    /// What it counts.
    pub metrics: ExpirationMetrics,
    /// What is wrong with it.
    pub problems: Arc<Problems>,
}

/// Runs the manager for one activation; it ends with `end`.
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
                    tracing::debug!(reason = error.reason, "a clean-up step is tried again");
                    manager.stands_still(error.reason);
                    sleep(AGAIN_AFTER).await;
                }
            }
        }
    }));
}

/// Since when the manager is held: a restored state may hold leases whose credentials were
/// renewed, or ended, since it was saved. What has expired isn't cleared away until an operator says
/// so; use is refused as ever. What is revoked, old events and kept answers go all the same, and quotas count.
///
/// # Errors
/// The state can't be read.
pub fn hold_of(state: &StateView) -> Result<Option<UnixMillis>, Error> {
    // Only a restore writes one.
    match state.0.restores() {
        0 => Ok(None),
        _ => Ok(read_plain::<ExpirationHolds>(state, &())?),
    }
}

struct Manager<'a> {
    on: &'a Expiration,
    rounds: Rounds,
    /// When a step was committed last, or nothing was left to do.
    progress: Instant,
}

/// What became of a step.
enum Outcome {
    /// It was committed.
    Progress(Kind),
    /// It was refused for this reason: a smaller or another one comes next.
    Refused(&'static str),
    /// There was nothing to do.
    Idle(Sleep),
}

/// Nothing is left to do for now.
struct Sleep {
    /// A row that is written meanwhile and is due before this ends it.
    until: UnixMillis,
    at_most: Duration,
}

impl Manager<'_> {
    /// One bounded step, or how long to sleep.
    async fn step(&mut self) -> Result<Outcome, Error> {
        let deadline = Instant::now() + STEP_WAIT;
        self.rounds.try_again();
        // Before the state is pinned, and kept whatever becomes of this step.
        let told = self.on.due.take();
        if let Some((earliest, _)) = told {
            self.rounds.due.rewind(earliest);
            self.rounds.answers.rewind(earliest);
        }
        let pinned = self.on.state.pin(false, deadline).await?;
        self.on.due.pinned(told, pinned.state.revision());
        let held = hold_of(&pinned.state)?.is_some();
        self.tell_hold(held);
        // After the state is pinned: so they open all that is in it.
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
                    // What can't be read must stop neither the other kinds nor the rest of its own.
                    self.rounds.pass(kind);
                    self.refused(kind, rows, error.reason, &keys, &pinned);
                    return Ok(Outcome::Refused(error.reason));
                }
            }
        }
        let view = View::new(&pinned.state, &keys.barrier);
        Ok(Outcome::Idle(idle(&self.rounds, held, &view, pinned.now)?))
    }

    /// Commits a step about `rows` at most. One that is too large is planned anew, about half of them.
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
                // Somebody was faster: the next look sees what came of it. A smaller step meets fewer.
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

    /// A step can't be carried out: the next one of its kind is about half as many rows. If it was about
    /// one alone, that is set aside.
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
                "{count} of the things that have ended can't be cleared away ({reason}, {kind:?}): they are \
                 refused all the same, and clean-up tries them again later. The log says more."
            ),
        );
    }

    /// Shows how late it was.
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
                "Expiration is held since a restore: what has expired is refused, but not cleared away until \
                 an operator resumes expiration.",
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
                "Nothing that has ended was cleared away for {} s, although there is something to clear away \
                 ({reason}): it is refused all the same, but takes up room.",
                since.as_secs()
            );
            self.on.problems.set(STUCK, text);
        }
    }

    /// Nothing is left to do, but for what is set aside.
    fn is_idle(&mut self) {
        if self.rounds.aside.is_settled() {
            self.on.metrics.set_aside(0);
            self.on.problems.clear(SET_ASIDE);
        }
    }
}

impl Drop for Manager<'_> {
    /// Another node does it from now on.
    fn drop(&mut self) {
        self.on.metrics.set_aside(0);
        for problem in [STUCK, SET_ASIDE, HELD] {
            self.on.problems.clear(problem);
        }
    }
}

/// How long there is nothing to do. What is due wakes nobody while it has no turns: it is held, or
/// set aside as a whole until it is tried again.
fn idle(rounds: &Rounds, held: bool, view: &View<'_>, now: UnixMillis) -> Result<Sleep, ReadError> {
    if !rounds.has_turns(Kind::Expiry, held) {
        return Ok(Sleep {
            until: UnixMillis::new(0),
            at_most: SLEEP_MAX,
        });
    }
    Ok(sleep_until(token::next_due(view, &rounds.due)?, now))
}

/// Until the next row is due, within bounds.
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

    /// Nor does what is written meanwhile: there would be a step for each lease that is granted.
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
        // Nobody can say which row it is that can't be worked off.
        rounds.aside.put(Kind::Expiry, None, None);
        assert_eq!(sleeps(&rounds, false), (0, SLEEP_MAX));
    }
}
