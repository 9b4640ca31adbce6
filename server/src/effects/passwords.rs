//! Rotates passwords in external systems, on request or on schedule. It runs on the active node.
//! The new password is stored before it is sent to the external system, so that the valid password
//! is known after any interruption.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tenure_backends::{
    DuePasswords, begin_rotation, due_passwords, finish_rotation,
    follow_up::{PasswordOf, Rotation, RotationOutcome},
    mounts_with_passwords,
    postgres::{PostgresAnswer, PostgresCall, PostgresWork},
};
use tenure_core::{
    lease::credential::Made,
    state::{ConnectionKey, ExpirationHolds, Txn, View},
    types::limits::CREDENTIAL_ISSUE_MS_MAX,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::credentials::{Credentials, Rule, commit};
use crate::{
    error::Error,
    limits::{DATABASE_ISSUE_BEGIN_MS_MAX, DATABASE_STATEMENT_MS_MAX, PASSWORD_CONNECTIONS_MAX},
    state::State,
};

/// The interval between scans for passwords that are due.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Pause for this many times a scan's duration, so that scanning takes at most 5% of the time.
const REST: u32 = 20;
/// The timeout for one step.
const STEP_WAIT: Duration = Duration::from_secs(10);
/// The time reserved for the commit that records an attempt's outcome.
const NOTE_MS: u64 = 2_000;
/// The initial backoff after a scheduled rotation fails. It doubles on each failure.
const FAILED_WAIT_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff.
const FAILED_WAIT_MAX: Duration = Duration::from_secs(60);

/// Spawns the scheduled rotation loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<Credentials>, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        let mut changer = Changer {
            on: On { state, credentials },
            tasks: JoinSet::new(),
            busy: BTreeSet::new(),
            waits: Waits::default(),
        };
        loop {
            let began = Instant::now();
            if let Err(error) = changer.look().await {
                tracing::debug!(
                    reason = error.reason,
                    "scan for due password rotations failed; retrying"
                );
            }
            sleep(LOOK_EVERY.max(began.elapsed() * REST)).await;
        }
    }));
}

#[derive(Clone)]
struct On {
    state: State,
    credentials: Arc<Credentials>,
}

struct Changer {
    on: On,
    /// One task per busy connection. Each returns its connection and its results, and is aborted
    /// when this is dropped.
    tasks: JoinSet<(ConnectionKey, Vec<Tried>)>,
    busy: BTreeSet<ConnectionKey>,
    waits: Waits,
}

/// A password that was due, and whether it was rotated.
type Tried = (PasswordOf, bool);

/// The retry time and current backoff of each password whose rotation failed. Backing off frees its
/// slot for others.
#[derive(Default)]
struct Waits(BTreeMap<PasswordOf, (Instant, Duration)>);

impl Waits {
    fn note(&mut self, tried: Vec<Tried>, now: Instant) {
        for (of, is_changed) in tried {
            let known = self.0.remove(&of);
            if !is_changed {
                let wait =
                    known.map_or(FAILED_WAIT_MIN, |(_, wait)| (wait * 2).min(FAILED_WAIT_MAX));
                self.0.insert(of, (now + wait, wait));
            }
        }
        // A password that is still due would have been retried by now.
        self.0
            .retain(|_, (until, _)| now < *until + 10 * FAILED_WAIT_MAX);
    }

    fn is_over(&self, of: &PasswordOf, now: Instant) -> bool {
        self.0.get(of).is_none_or(|(until, _)| *until <= now)
    }
}

impl Changer {
    /// Starts a task for each connection that has passwords due.
    async fn look(&mut self) -> Result<(), Error> {
        while let Some(ended) = self.tasks.try_join_next() {
            match ended {
                Ok((connection, tried)) => {
                    self.busy.remove(&connection);
                    self.waits.note(tried, Instant::now());
                }
                // The failed task's connection is unknown, so stop them all.
                Err(_) => {
                    self.tasks.shutdown().await;
                    self.busy.clear();
                }
            }
        }
        // After a restore, another cluster may be using these passwords. Do not rotate them until
        // an operator resumes expiration.
        let mounts = self.on.look(|context| {
            let is_held = context.view.glance::<ExpirationHolds>(&())?.is_some();
            match is_held {
                true => Ok(Vec::new()),
                false => Ok(mounts_with_passwords(context)?),
            }
        });
        for mount in mounts.await? {
            let mut after = None;
            loop {
                let page = self
                    .on
                    .look(|context| Ok(due_passwords(context, mount, after)?));
                let (due, next) = page.await?;
                for mut due in due {
                    let (connection, now) = (due.server.connection, Instant::now());
                    due.of.retain(|of| self.waits.is_over(of, now));
                    if due.of.is_empty() {
                        continue;
                    }
                    if self.busy.len() < PASSWORD_CONNECTIONS_MAX && self.busy.insert(connection) {
                        self.tasks.spawn(self.on.clone().change_all(due));
                    }
                }
                if next.is_none() {
                    break;
                }
                after = next;
            }
        }
        Ok(())
    }
}

impl On {
    async fn look<T>(
        &self,
        rule: impl FnOnce(tenure_core::token::Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let pinned = self.state.pin(false, Instant::now() + STEP_WAIT).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load_full();
        rule(pinned.context(&view, &keys, &bounds, &(), None))
    }

    /// Rotates a connection's due passwords in sequence. No rotation starts unless a login to the
    /// database succeeds.
    async fn change_all(self, due: DuePasswords) -> (ConnectionKey, Vec<Tried>) {
        let connection = due.server.connection;
        let call = PostgresCall {
            server: due.server,
            work: PostgresWork::LogIn,
        };
        let databases = &self.credentials.databases;
        let mut tried: Vec<Tried> = due.of.into_iter().map(|of| (of, false)).collect();
        for (of, is_changed) in &mut tried {
            let reached = databases.call(&call, Instant::now() + STEP_WAIT).await;
            if reached != PostgresAnswer::Done {
                break;
            }
            let changed = self.change_due(of).await;
            *is_changed = changed.is_ok();
            if let Err(error) = changed {
                tracing::warn!(
                    reason = error.reason,
                    problem = error.message,
                    "scheduled password rotation failed; will retry"
                );
            }
        }
        (connection, tried)
    }

    async fn change_due(&self, of: &PasswordOf) -> Result<(), Error> {
        let begun = Mutex::new(None);
        let take = || begun.lock().unwrap_or_else(PoisonError::into_inner).take();
        let begin: Rule<'_> = &|context, random| {
            drop(take());
            let Some((txn, rotation)) = begin_rotation(context, of, random)? else {
                return Ok(Txn::default());
            };
            *begun.lock().unwrap_or_else(PoisonError::into_inner) = Some(rotation);
            Ok(txn)
        };
        commit(&self.state, begin).await?;
        match take() {
            Some(rotation) => change(&self.state, &self.credentials, &rotation).await,
            None => Ok(()),
        }
    }
}

/// Sets the new password in the external system, and commits which password is now in effect.
///
/// # Errors
/// The new password is not in effect, or the outcome is unknown.
pub async fn change(
    state: &State,
    credentials: &Credentials,
    rotation: &Rotation,
) -> Result<(), Error> {
    let (node, databases) = (&state.node, &credentials.databases);
    let latest = rotation.began.get() + DATABASE_ISSUE_BEGIN_MS_MAX;
    // If this node stops being active, the next active node can resume the rotation.
    let is_in_time = || node.is_active() && node.cluster_time_ms() <= latest;
    // The attempt, including the verification logins, must finish before another attempt may start.
    let end = (rotation.began.get()).saturating_add(CREDENTIAL_ISSUE_MS_MAX - NOTE_MS);
    let end = Instant::now() + Duration::from_millis(end.saturating_sub(node.cluster_time_ms()));
    let deadline = Instant::now() + Duration::from_millis(DATABASE_STATEMENT_MS_MAX + 2_000);
    let (answer, made) = databases
        .rotate(&rotation.call, &is_in_time, deadline)
        .await;
    let outcome = match (&rotation.proofs, made) {
        (_, Made::No) => RotationOutcome::Untouched,
        (_, Made::Maybe) => RotationOutcome::Pending,
        (None, Made::Yes) if answer == PostgresAnswer::Done => RotationOutcome::Changed,
        (None, Made::Yes) => RotationOutcome::Untouched,
        (Some(proofs), Made::Yes) => {
            let next = databases.admits(&proofs.next, end).await;
            let old = databases.admits(&proofs.old, end).await;
            let is_set =
                answer == PostgresAnswer::Done && rotation.call.work != PostgresWork::LogIn;
            proven(is_set, old, next)
        }
    };
    let is_noted = AtomicBool::new(false);
    let finish: Rule<'_> = &|context, random| {
        let attempt = (&rotation.of, rotation.began);
        let noted = finish_rotation(context, attempt, outcome, random)?;
        let is_changed = outcome == RotationOutcome::Changed && noted.is_some();
        is_noted.store(noted.is_some(), Ordering::Relaxed);
        let mut txn = noted.unwrap_or_default();
        match &rotation.request {
            Some(request) if is_changed => {
                let answer = request.answer.clone();
                request.finish(context.view, &mut txn, answer, context.now, random)?;
            }
            Some(request) => request.forget(context.view, &mut txn)?,
            None => {}
        }
        Ok(txn)
    };
    commit(state, finish)
        .await
        .map_err(Error::behind_a_commit)?;
    if !is_noted.load(Ordering::Relaxed) {
        return Err(Error::new(
            Code::FailedPrecondition,
            "ROTATION_PENDING",
            "password rotation timed out, and it is not yet known which password is in \
             effect; try again later",
        ));
    }
    let refused = |problem: &str| {
        let message = format!("the external system rejected the request: {problem}");
        Err(Error::new(
            Code::FailedPrecondition,
            "SYSTEM_REFUSED",
            message,
        ))
    };
    match answer {
        _ if outcome == RotationOutcome::Changed => Ok(()),
        PostgresAnswer::Done if rotation.call.work == PostgresWork::LogIn => Ok(()),
        PostgresAnswer::Done => refused("failed to log in with the new password"),
        PostgresAnswer::Refused(problem) => refused(&problem),
        PostgresAnswer::Unreachable(problem) => {
            let message = format!("failed to reach the external system: {problem}");
            Err(Error::new(Code::Unavailable, "SYSTEM_UNREACHABLE", message))
        }
    }
}

/// Determines which password is in effect, from whether the old and the new one can log in, and
/// whether this attempt set the new one. A server that requires no password accepts both.
fn proven(is_set: bool, old: Option<bool>, next: Option<bool>) -> RotationOutcome {
    match (old, next) {
        (_, Some(true)) if is_set => RotationOutcome::Changed,
        // A connection pooler may use its own password list, and a replica may lag.
        _ if is_set => RotationOutcome::Unproven,
        (Some(false), Some(true)) => RotationOutcome::Changed,
        (Some(true), Some(false)) => RotationOutcome::Unchanged,
        _ => RotationOutcome::Doubtful,
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{random::Random, types::MountId};

    use super::*;

    /// The backoff doubles on each failure, up to one minute.
    #[test]
    fn what_fails_leaves_its_place_to_others() {
        let random: &mut dyn Random = &mut crate::random::SystemRandom;
        let mount = MountId::issue(random);
        let of = |name: &str| PasswordOf {
            mount,
            is_root: false,
            name: name.to_owned(),
        };
        let (mut waits, mut now) = (Waits::default(), Instant::now());
        for wait in [1, 2, 4, 8, 16, 32, 60, 60] {
            waits.note(vec![(of("a"), false), (of("b"), true)], now);
            assert!(waits.is_over(&of("b"), now) && !waits.is_over(&of("a"), now));
            now += Duration::from_secs(wait);
            assert!(waits.is_over(&of("a"), now), "{wait}");
        }
        waits.note(vec![(of("a"), true)], now);
        assert!(waits.is_over(&of("a"), now) && waits.0.is_empty());
    }

    /// A password that the server has set is kept even if only the old one can log in.
    #[test]
    fn no_password_is_given_up_before_another_is_proven() {
        let (yes, no) = (Some(true), Some(false));
        for (is_set, old, next, wanted) in [
            (true, no, yes, RotationOutcome::Changed),
            (true, yes, no, RotationOutcome::Unproven),
            (true, no, None, RotationOutcome::Unproven),
            (true, no, no, RotationOutcome::Unproven),
            (true, yes, yes, RotationOutcome::Changed),
            (false, yes, no, RotationOutcome::Unchanged),
            (false, yes, yes, RotationOutcome::Doubtful),
            (false, no, yes, RotationOutcome::Changed),
            (false, yes, None, RotationOutcome::Doubtful),
        ] {
            assert_eq!(
                proven(is_set, old, next),
                wanted,
                "{is_set} {old:?} {next:?}"
            );
        }
    }
}
