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
    DuePasswords, begin_rotation,
    database::{DatabaseCall, DatabaseOperation, DatabaseOutcome},
    due_passwords, finish_rotation,
    follow_up::{Rotation, RotationOutcome, RotationTarget},
    rotating_backends,
};
use tenure_core::{
    lease::credential::ChangeOutcome,
    state::{ConnectionKey, ExpirationHolds, Txn, View},
    types::{MountId, limits::CREDENTIAL_ISSUE_MS_MAX},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::{
    credentials::{CredentialManager, TxnPlanner, commit},
    driver::PasswordUpdate,
};
use crate::{
    error::Error,
    limits::{DATABASE_ISSUE_BEGIN_MS_MAX, DATABASE_STATEMENT_MS_MAX, PASSWORD_CONNECTIONS_MAX},
    reason,
    state::State,
};

/// The interval between scans for passwords that are due.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Pause for this many times a scan's duration, so that scanning takes at most 5% of the time.
const PAUSE_FACTOR: u32 = 20;
/// The timeout for one state read or database login check.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The time reserved for the commit that records an attempt's outcome.
const FINAL_COMMIT_MS: u64 = 2_000;
/// The initial backoff after a scheduled rotation fails. It doubles on each failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Spawns the scheduled rotation loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<CredentialManager>, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        let mut rotator = PasswordRotator {
            deps: RotationDeps { state, credentials },
            tasks: JoinSet::new(),
            busy_connections: BTreeSet::new(),
            backoffs: RotationBackoffs::default(),
        };
        loop {
            let started = Instant::now();
            if let Err(error) = rotator.start_due_rotations().await {
                tracing::debug!(
                    reason = error.reason,
                    "scan for due password rotations failed; retrying"
                );
            }
            sleep(SCAN_INTERVAL.max(started.elapsed() * PAUSE_FACTOR)).await;
        }
    }));
}

#[derive(Clone)]
struct RotationDeps {
    state: State,
    credentials: Arc<CredentialManager>,
}

struct PasswordRotator {
    deps: RotationDeps,
    /// One task per busy connection. Each returns its connection and its results, and is aborted
    /// when the rotator is dropped.
    tasks: JoinSet<(ConnectionKey, Vec<RotationAttempt>)>,
    busy_connections: BTreeSet<ConnectionKey>,
    backoffs: RotationBackoffs,
}

/// A password that was due, and whether it was rotated.
type RotationAttempt = (RotationTarget, bool);

/// The retry time and current backoff of each password whose rotation failed. Only a limited number
/// of rotation tasks run at once, and backing off leaves them to other passwords.
#[derive(Default)]
struct RotationBackoffs(BTreeMap<RotationTarget, (Instant, Duration)>);

impl RotationBackoffs {
    fn record(&mut self, attempts: Vec<RotationAttempt>, now: Instant) {
        for (target, is_changed) in attempts {
            let previous = self.0.remove(&target);
            if !is_changed {
                let backoff =
                    previous.map_or(BACKOFF_MIN, |(_, backoff)| (backoff * 2).min(BACKOFF_MAX));
                self.0.insert(target, (now + backoff, backoff));
            }
        }
        // Forget entries whose retry time passed long ago. A password that is still due would have
        // been retried by now, which updates its entry. So the role of such an old entry must have
        // been deleted, or rotated by a request.
        self.0
            .retain(|_, (retry_at, _)| now < *retry_at + 10 * BACKOFF_MAX);
    }

    fn can_retry(&self, target: &RotationTarget, now: Instant) -> bool {
        self.0
            .get(target)
            .is_none_or(|(retry_at, _)| *retry_at <= now)
    }
}

impl PasswordRotator {
    /// Starts a task for each connection that has passwords due.
    async fn start_due_rotations(&mut self) -> Result<(), Error> {
        while let Some(joined) = self.tasks.try_join_next() {
            match joined {
                Ok((connection, attempts)) => {
                    self.busy_connections.remove(&connection);
                    self.backoffs.record(attempts, Instant::now());
                }
                // A task panicked. The error does not identify its connection, so stop all tasks
                // and mark every connection as idle.
                Err(_) => {
                    self.tasks.shutdown().await;
                    self.busy_connections.clear();
                }
            }
        }

        // After a restore, the cluster that the snapshot came from may still be using these
        // passwords. Do not rotate them until an operator resumes lease expiration, which the
        // restore paused.
        let hold = self
            .deps
            .read_state(|context| Ok(context.view.peek_revision::<ExpirationHolds>(&())?));
        if hold.await?.is_some() {
            return Ok(());
        }

        // A mount that cannot be read must not keep the others from being scanned.
        let mounts = self.deps.state.all_mounts(rotating_backends()).await?;
        let mut result = Ok(());
        for mount in mounts {
            result = result.and(self.scan_mount(mount).await);
            tokio::task::coop::consume_budget().await;
        }

        result
    }

    async fn scan_mount(&mut self, mount: MountId) -> Result<(), Error> {
        let mut after = None;
        loop {
            let page = self
                .deps
                .read_state(|context| Ok(due_passwords(context, mount, after)?));
            let (due, next_page) = page.await?;
            for mut due in due {
                let connection = due.server.connection;
                let now = Instant::now();
                due.targets
                    .retain(|target| self.backoffs.can_retry(target, now));
                if due.targets.is_empty() {
                    continue;
                }

                if self.busy_connections.len() < PASSWORD_CONNECTIONS_MAX
                    && self.busy_connections.insert(connection)
                {
                    self.tasks.spawn(self.deps.clone().rotate_all(due));
                }
            }

            if next_page.is_none() {
                return Ok(());
            }
            after = next_page;
        }
    }
}

impl RotationDeps {
    async fn read_state<T>(
        &self,
        read: impl FnOnce(tenure_core::token::Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let pinned = self.state.pin_local(Instant::now() + STEP_TIMEOUT).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::root(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load_full();
        read(pinned.context(&view, &keys, &ttl, &(), None))
    }

    /// Rotates a connection's due passwords in sequence. No rotation starts unless a login to the
    /// database succeeds.
    async fn rotate_all(self, due: DuePasswords) -> (ConnectionKey, Vec<RotationAttempt>) {
        let connection = due.server.connection;
        let call = DatabaseCall {
            server: due.server,
            operation: DatabaseOperation::LogIn,
        };
        let drivers = &self.credentials.drivers;
        let mut attempts: Vec<RotationAttempt> = due
            .targets
            .into_iter()
            .map(|target| (target, false))
            .collect();

        for (target, is_changed) in &mut attempts {
            let login = drivers
                .call_database(&call, Instant::now() + STEP_TIMEOUT)
                .await;
            if login != DatabaseOutcome::Done {
                break;
            }

            let changed = self.rotate_due(target).await;
            *is_changed = changed.is_ok();
            if let Err(error) = changed {
                tracing::warn!(
                    reason = error.reason,
                    problem = error.message,
                    namespace_id = self.state.namespace_label(connection.mount),
                    "scheduled password rotation failed; will retry"
                );
            }
        }

        (connection, attempts)
    }

    async fn rotate_due(&self, target: &RotationTarget) -> Result<(), Error> {
        // The planner runs again after a commit conflict, so only the rotation from its last run
        // counts.
        let planned = Mutex::new(None);
        let take_planned = || {
            planned
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .take()
        };

        let begin: TxnPlanner<'_> = &|context, random| {
            drop(take_planned());
            let Some((txn, rotation)) = begin_rotation(context, target, random)? else {
                return Ok(Txn::default());
            };
            *planned.lock().unwrap_or_else(PoisonError::into_inner) = Some(rotation);
            Ok(txn)
        };
        commit(&self.state, begin).await?;

        match take_planned() {
            Some(rotation) => rotate(&self.state, &self.credentials, &rotation).await,
            None => Ok(()),
        }
    }
}

/// Sets the new password in the external system, and commits which password is now in effect.
///
/// # Errors
/// The new password is not in effect, or the outcome is unknown.
pub async fn rotate(
    state: &State,
    credentials: &CredentialManager,
    rotation: &Rotation,
) -> Result<(), Error> {
    let node = &state.node;
    let server = &rotation.call.server;
    let driver = credentials
        .drivers
        .database(server)
        .map_err(Error::internal)?;

    // A rotation attempt has the same time limits as issuing a credential: one for starting the
    // statements, and one for the whole attempt.
    let start_deadline_ms = rotation.started_at.get() + DATABASE_ISSUE_BEGIN_MS_MAX;
    // Send the statements only while this node is active and the start deadline has not passed.
    // Otherwise another node may have resumed the rotation.
    let may_start = || node.is_active() && node.cluster_time_ms() <= start_deadline_ms;

    // The attempt, including the verification logins, must finish before another attempt may start.
    let attempt_deadline = rotation
        .started_at
        .get()
        .saturating_add(CREDENTIAL_ISSUE_MS_MAX - FINAL_COMMIT_MS);
    let attempt_deadline = Instant::now()
        + Duration::from_millis(attempt_deadline.saturating_sub(node.cluster_time_ms()));
    let statement_deadline =
        Instant::now() + Duration::from_millis(DATABASE_STATEMENT_MS_MAX + 2_000);

    // There are no statements if the operation is `LogIn`. Such an attempt sets no password, and
    // only determines the outcome of an earlier attempt.
    let statements = rotation.call.operation.statements();
    let to_update = if rotation.target.is_root {
        PasswordUpdate::Admin
    } else {
        PasswordUpdate::StaticRole
    };
    let update = statements.map(to_update);
    let (result, statement_outcome) = driver
        .set_password(server, update, &may_start, statement_deadline)
        .await;
    let is_done = matches!(
        result,
        DatabaseOutcome::Done | DatabaseOutcome::PartlyDone(_)
    );
    let is_partly_done = is_done && result != DatabaseOutcome::Done;

    // `probes` is set if only logging in with the old and the new password can show which one is in
    // effect.
    let outcome = match (&rotation.probes, statement_outcome) {
        (_, ChangeOutcome::NoEffect) => RotationOutcome::NotApplied,
        (_, ChangeOutcome::Interrupted) => RotationOutcome::Pending,
        (None, ChangeOutcome::Finished) if is_done => RotationOutcome::Changed,
        (None, ChangeOutcome::Finished) => RotationOutcome::NotApplied,
        (Some(probes), ChangeOutcome::Finished) => {
            let accepts_new = driver.accepts_password(&probes.new, attempt_deadline).await;
            let accepts_old = driver.accepts_password(&probes.old, attempt_deadline).await;
            let was_set = is_done && rotation.call.operation != DatabaseOperation::LogIn;
            verified_outcome(was_set, accepts_old, accepts_new)
        }
    };

    record_outcome(state, rotation, outcome, is_partly_done).await?;
    to_caller_result(rotation, result, outcome)
}

/// Commits an attempt's outcome, together with the idempotency record of its request.
async fn record_outcome(
    state: &State,
    rotation: &Rotation,
    outcome: RotationOutcome,
    is_partly_done: bool,
) -> Result<(), Error> {
    let is_recorded = AtomicBool::new(false);
    let finish: TxnPlanner<'_> = &|context, random| {
        let attempt = (&rotation.target, rotation.started_at);
        let recorded = finish_rotation(context, attempt, outcome, random)?;
        let is_changed = outcome == RotationOutcome::Changed && recorded.is_some();
        is_recorded.store(recorded.is_some(), Ordering::Relaxed);
        let mut txn = recorded.unwrap_or_default();

        match &rotation.request {
            Some(request) if is_changed && !is_partly_done => {
                let result = request.response.clone();
                request.finish(context.view, &mut txn, result, context.now, random)?;
            }
            Some(request) => request.abandon(context.view, &mut txn)?,
            None => {}
        }
        Ok(txn)
    };

    commit(state, finish).await.map_err(Error::after_commit)?;
    if !is_recorded.load(Ordering::Relaxed) {
        return Err(Error::new(
            Code::FailedPrecondition,
            "ROTATION_PENDING",
            "password rotation timed out, and it is not yet known which password is in \
             effect; try again later",
        ));
    }

    Ok(())
}

/// Converts the database's response and the recorded outcome into the result for the caller.
fn to_caller_result(
    rotation: &Rotation,
    result: DatabaseOutcome,
    outcome: RotationOutcome,
) -> Result<(), Error> {
    let rejected = |problem: &str| {
        let message = format!("the external system rejected the request: {problem}");
        Err(Error::new(
            Code::FailedPrecondition,
            "SYSTEM_REFUSED",
            message,
        ))
    };
    match result {
        DatabaseOutcome::PartlyDone(problem) => rejected(&format!(
            "{problem}; an earlier statement has changed the password, and Tenure has stored it"
        )),
        _ if outcome == RotationOutcome::Changed => Ok(()),
        DatabaseOutcome::Done if rotation.call.operation == DatabaseOperation::LogIn => Ok(()),
        DatabaseOutcome::Done => rejected("failed to log in with the new password"),
        DatabaseOutcome::Refused(problem) => rejected(&problem),
        DatabaseOutcome::Unreachable(problem) => {
            let message = format!("failed to reach the external system: {problem}");
            Err(Error::new(
                Code::Unavailable,
                reason::SYSTEM_UNREACHABLE,
                message,
            ))
        }
    }
}

/// Determines which password is in effect, from whether the database accepts the old and the new
/// one, and whether this attempt set the new one. A database that requires no password accepts
/// both.
fn verified_outcome(
    was_set: bool,
    accepts_old: Option<bool>,
    accepts_new: Option<bool>,
) -> RotationOutcome {
    match (accepts_old, accepts_new) {
        (_, Some(true)) if was_set => RotationOutcome::Changed,
        // The new password was set but could not be verified: a connection pooler may use its own
        // password list, and a replica may lag.
        _ if was_set => RotationOutcome::Unverified,
        (Some(false), Some(true)) => RotationOutcome::Changed,
        (Some(true), Some(false)) => RotationOutcome::Unchanged,
        _ => RotationOutcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::random::Random;

    use super::*;

    /// The backoff doubles on each failure, up to one minute.
    #[test]
    fn failed_rotation_backs_off_exponentially() {
        let random: &mut dyn Random = &mut crate::random::SystemRandom;
        let mount = MountId::issue(random);
        let target = |name: &str| RotationTarget {
            mount,
            is_root: false,
            name: name.to_owned(),
        };
        let (mut backoffs, mut now) = (RotationBackoffs::default(), Instant::now());
        for backoff in [1, 2, 4, 8, 16, 32, 60, 60] {
            backoffs.record(vec![(target("a"), false), (target("b"), true)], now);
            assert!(
                backoffs.can_retry(&target("b"), now) && !backoffs.can_retry(&target("a"), now)
            );
            now += Duration::from_secs(backoff);
            assert!(backoffs.can_retry(&target("a"), now), "{backoff}");
        }
        backoffs.record(vec![(target("a"), true)], now);
        assert!(backoffs.can_retry(&target("a"), now) && backoffs.0.is_empty());
    }

    /// A password that the database reported as set is kept even if only the old one can log in.
    #[test]
    fn no_password_is_discarded_until_the_other_is_verified() {
        let (yes, no) = (Some(true), Some(false));
        for (was_set, accepts_old, accepts_new, expected) in [
            (true, no, yes, RotationOutcome::Changed),
            (true, yes, no, RotationOutcome::Unverified),
            (true, no, None, RotationOutcome::Unverified),
            (true, no, no, RotationOutcome::Unverified),
            (true, yes, yes, RotationOutcome::Changed),
            (false, yes, no, RotationOutcome::Unchanged),
            (false, yes, yes, RotationOutcome::Unknown),
            (false, no, yes, RotationOutcome::Changed),
            (false, yes, None, RotationOutcome::Unknown),
        ] {
            assert_eq!(
                verified_outcome(was_set, accepts_old, accepts_new),
                expected,
                "{was_set} {accepts_old:?} {accepts_new:?}"
            );
        }
    }
}
