//! Rotates passwords in external systems, on request or on schedule. It runs on the active node.
//! The new password is stored before it is sent to the external system, so that the valid password
//! is known after any interruption.

mod attempt;
mod health;

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_backends::{
    DuePasswords, begin_rotation,
    database::{DatabaseCall, DatabaseOperation},
    due_passwords,
    follow_up::{Rotation, RotationTarget},
    record_rotation_error, rotating_backends,
};
use tenure_core::{
    state::{ConnectionKey, ExpirationHolds, Txn},
    types::MountId,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use self::health::OverdueReport;
pub use self::{
    attempt::{rotate, with_status},
    health::RotationMetrics,
};
use super::credentials::{CredentialManager, TxnPlanner, commit};
use crate::{error::Error, limits::PASSWORD_CONNECTIONS_MAX, problems::Problems, state::State};

/// The interval between scans for passwords that are due.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Pause for this many times a scan's duration, so that scanning takes at most 5% of the time.
const PAUSE_FACTOR: u32 = 20;
/// The timeout for one state read or database login check.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of roles whose error one transaction stores.
const ERROR_BATCH: usize = 32;
/// The initial backoff after a scheduled rotation fails. It doubles on each failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Spawns the scheduled rotation loop, which runs until `deactivated` is cancelled.
pub fn start(
    state: State,
    credentials: Arc<CredentialManager>,
    problems: Arc<Problems>,
    deactivated: CancellationToken,
) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        let mut rotator = PasswordRotator {
            report: OverdueReport::new(&credentials.rotations, problems),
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
    report: OverdueReport,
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
            self.report.update(0);
            return Ok(());
        }

        // A mount that cannot be read must not keep the others from being scanned.
        let mounts = self.deps.state.all_mounts(rotating_backends()).await?;
        let mut result = Ok(());
        let (mut overdue, mut first_overdue) = (0, None);
        for mount in mounts {
            match self.scan_mount(mount).await {
                Ok(0) => {}
                Ok(count) => {
                    overdue += count;
                    first_overdue.get_or_insert(mount);
                }
                Err(error) => result = Err(error),
            }
            tokio::task::coop::consume_budget().await;
        }

        // An incomplete scan cannot show that nothing is overdue.
        let is_reported = (result.is_ok() || overdue > 0) && self.report.update(overdue);
        if let Some(mount) = first_overdue.filter(|_| is_reported) {
            let namespace_id = self.deps.state.namespace_label(mount);
            tracing::warn!(namespace_id, "a password rotation is overdue");
        }

        result
    }

    /// Returns the number of overdue static roles.
    async fn scan_mount(&mut self, mount: MountId) -> Result<u32, Error> {
        let mut after = None;
        let mut overdue = 0;
        loop {
            let page = self
                .deps
                .read_state(|context| Ok(due_passwords(context, mount, after)?));
            let page = page.await?;
            overdue += page.overdue;

            for mut due in page.due {
                let connection = due.connection;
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

            if page.next_page.is_none() {
                return Ok(overdue);
            }
            after = page.next_page;
        }
    }
}

impl RotationDeps {
    async fn read_state<T>(
        &self,
        read: impl FnOnce(tenure_core::token::Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let pinned = self.state.pin_local(Instant::now() + STEP_TIMEOUT).await?;
        self.state.read(&pinned, read)
    }

    /// Rotates a connection's due passwords in sequence. No rotation starts unless a login to the
    /// database succeeds.
    async fn rotate_all(self, due: DuePasswords) -> (ConnectionKey, Vec<RotationAttempt>) {
        let login = due.server.map(|server| DatabaseCall {
            server,
            operation: DatabaseOperation::LogIn,
        });
        let targets = due.targets;
        let mut is_changed = vec![false; targets.len()];

        for (index, target) in targets.iter().enumerate() {
            if let Some(login) = &login
                && let Err(error) = self.log_in(login).await
            {
                self.report_blocked(&targets[index..], &error).await;
                break;
            }

            match self.begin(target).await {
                Ok(Some(rotation)) => match rotate(&self.state, &self.credentials, &rotation).await
                {
                    Ok(()) => is_changed[index] = true,
                    Err(error) => self.log_failure(target, &error),
                },
                Ok(None) => is_changed[index] = true,
                Err(error) => self.report_blocked(slice::from_ref(target), &error).await,
            }
        }

        (
            due.connection,
            targets.into_iter().zip(is_changed).collect(),
        )
    }

    async fn log_in(&self, login: &DatabaseCall) -> Result<(), Error> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        let outcome = self.credentials.drivers.call_database(login, deadline);

        attempt::to_result(outcome.await)
    }

    /// Counts, logs and stores the error that kept the rotations of `targets` from starting.
    async fn report_blocked(&self, targets: &[RotationTarget], error: &Error) {
        self.credentials.rotations.count_failure();
        if let Some(first) = targets.first() {
            self.log_failure(first, error);
        }

        for batch in targets.chunks(ERROR_BATCH) {
            let record: TxnPlanner<'_> = &|context, random| {
                Ok(record_rotation_error(
                    context,
                    batch,
                    &error.message,
                    random,
                )?)
            };
            if let Err(error) = commit(&self.state, record).await {
                tracing::debug!(reason = error.reason, "failed to store a rotation's error");
                return;
            }
        }
    }

    fn log_failure(&self, target: &RotationTarget, error: &Error) {
        tracing::warn!(
            reason = error.reason,
            problem = error.message,
            namespace_id = self.state.namespace_label(target.mount),
            "scheduled password rotation failed; will retry"
        );
    }

    /// Commits the start of a rotation. Returns `None` if it is no longer due.
    async fn begin(&self, target: &RotationTarget) -> Result<Option<Rotation>, Error> {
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

        Ok(take_planned())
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
}
