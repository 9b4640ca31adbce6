//! Revokes credentials in external systems, on the active node. The revocation queue is ordered and
//! stored on disk, so an outage uses no memory and the next active node continues where this one
//! stopped. Each connection (a configured database or AWS account) with pending revocations has its
//! own task, so that one cannot block another.

use std::{sync::Arc, time::Duration};

use tenure_backends::{
    CredentialRevocation, credential_revocation, hooks::LocalRevokeHook, revoke_local_credentials,
};
use tenure_core::{
    lease::credential::{self, RevocationResult},
    mount,
    state::{ConnectionKey, Credentials as Records, QueuedCredential, RevocationStage, View},
    token::Context,
    types::{MountId, UnixMillis},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{COMMIT_TIMEOUT, CredentialManager, Outages, SWEEP_INTERVAL, TxnPlanner, commit};
use crate::{
    error::Error,
    limits::{CREDENTIAL_CONNECTIONS_MAX, CREDENTIAL_REVOCATION_BATCH, DATABASE_RETRY_MS_MIN},
    pace,
    state::State,
};

/// The longest sleep. It is short because cluster time can jump forward.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// The delays after which the queue is checked again following a wakeup.
const RECHECK_DELAYS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(50)];

/// Spawns the revocation worker, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<CredentialManager>, deactivated: CancellationToken) {
    tokio::spawn(async move {
        let mut worker = RevocationWorker {
            deps: RevocationDeps {
                state,
                credentials: Arc::clone(&credentials),
            },
            tasks: JoinSet::new(),
            busy_connections: Vec::new(),
        };
        deactivated.run_until_cancelled(worker.run()).await;
        drop(worker);
        credentials.outages().clear();
        for driver in credentials.drivers.databases() {
            driver.close();
        }
    });
}

#[derive(Clone)]
struct RevocationDeps {
    state: State,
    credentials: Arc<CredentialManager>,
}

struct RevocationWorker {
    deps: RevocationDeps,
    /// One task per busy connection. Each returns its connection, and is aborted when the worker is
    /// dropped.
    tasks: JoinSet<ConnectionKey>,
    busy_connections: Vec<ConnectionKey>,
}

impl RevocationWorker {
    async fn run(&mut self) {
        // The Raft state machine sends its wakeup just before the new rows become readable, so the
        // queue is checked again shortly after each wakeup.
        let mut rechecks: [Option<Duration>; 2] = [None; 2];
        let mut last_sweep = Instant::now();

        loop {
            if last_sweep.elapsed() >= SWEEP_INTERVAL {
                last_sweep = Instant::now();
                self.deps.credentials.sweep();
            }

            let next_due_in = match self.start_due_revocations().await {
                Ok(next_due_in) => next_due_in,
                Err(error) => {
                    tracing::debug!(
                        reason = error.reason,
                        "failed to scan the revocation queue; retrying"
                    );
                    Some(Duration::from_millis(DATABASE_RETRY_MS_MIN))
                }
            };

            let recheck = rechecks.iter_mut().find_map(Option::take);
            let wait = next_due_in.map_or(SLEEP_MAX, |next_due_in| next_due_in.min(SLEEP_MAX));
            let wait = recheck.map_or(wait, |recheck| recheck.min(wait));
            tokio::select! {
                () = self.deps.credentials.wake.notified() => rechecks = RECHECK_DELAYS.map(Some),
                Some(joined) = self.tasks.join_next() => {
                    match joined {
                        Ok(connection) => self.busy_connections.retain(|busy| *busy != connection),
                        // A task panicked. The error does not identify its connection, so stop all
                        // tasks.
                        Err(_) => self.stop_all().await,
                    }
                }
                () = sleep(wait) => {}
            }
        }
    }

    async fn stop_all(&mut self) {
        self.tasks.shutdown().await;
        self.busy_connections.clear();
    }

    /// Starts a task for each connection with revocations due. Returns the time until more are due,
    /// if known.
    async fn start_due_revocations(&mut self) -> Result<Option<Duration>, Error> {
        let (due, next_due_in, drained) = {
            let deps = &self.deps;
            let pinned = deps
                .state
                .pin_local(Instant::now() + COMMIT_TIMEOUT)
                .await?;

            deps.state.read(&pinned, |root| {
                let drained = mount::drained_mounts(root)?;
                let (due, next_due_in) = due_connections(
                    root.view,
                    root.now,
                    &self.busy_connections,
                    &deps.credentials.outages(),
                )?;
                Ok((due, next_due_in, drained))
            })?
        };

        for connection in due {
            self.busy_connections.push(connection);
            self.tasks.spawn(self.deps.clone().revoke_all(connection));
        }

        // A mount that cannot be deleted must not block those of other namespaces.
        let mut result = Ok(());
        for id in drained {
            result = result.and(self.deps.finish_unmount(id).await);
        }

        result.map(|()| next_due_in)
    }
}

/// Returns the connections that have revocations due and no running task, up to the number of free
/// task slots. There are `CREDENTIAL_CONNECTIONS_MAX` slots, and each running task takes one. Also
/// returns the time until more revocations are due, if known.
fn due_connections(
    view: &View<'_>,
    now: UnixMillis,
    busy_connections: &[ConnectionKey],
    outages: &Outages,
) -> Result<(Vec<ConnectionKey>, Option<Duration>), Error> {
    let mut due = Vec::new();
    let mut next_due_in = None::<Duration>;
    let mut previous_connection = None;
    let mut retries = Vec::new();

    while busy_connections.len() + due.len() < CREDENTIAL_CONNECTIONS_MAX {
        let Some(connection) = credential::next_connection(view, previous_connection.as_ref())?
        else {
            break;
        };
        previous_connection = Some(connection);
        if busy_connections.contains(&connection) {
            continue;
        }

        let (rows, next_due_at) = credential::next_due(view, &connection, now, (None, 1))?;
        let wait = match (rows.is_empty(), outages.get(&connection)) {
            (false, None) => {
                due.push(connection);
                continue;
            }
            (false, Some(outages)) => {
                let wait = outages.retry_at.saturating_duration_since(Instant::now());
                if wait.is_zero() {
                    retries.push((outages.retry_at, connection));
                    continue;
                }
                Some(wait)
            }
            (true, _) => next_due_at.map(|next_due_at| {
                Duration::from_millis(next_due_at.get().saturating_sub(now.get()))
            }),
        };
        next_due_in = [next_due_in, wait].into_iter().flatten().min();
    }

    let busy_retries = busy_connections
        .iter()
        .filter(|connection| outages.contains_key(connection))
        .count();
    schedule_retries(&mut due, retries, (busy_connections.len(), busy_retries));
    Ok((due, next_due_in))
}

/// Gives task slots to connections that were unreachable on their last attempt, longest waiting
/// first. They get at most half of the slots, because each may occupy one until it times out, and
/// healthy connections must still find a slot.
fn schedule_retries(
    due: &mut Vec<ConnectionKey>,
    mut retries: Vec<(Instant, ConnectionKey)>,
    (busy_count, busy_retries): (usize, usize),
) {
    let free = CREDENTIAL_CONNECTIONS_MAX.saturating_sub(busy_count + due.len());
    let retry_slots = (CREDENTIAL_CONNECTIONS_MAX / 2).saturating_sub(busy_retries);
    retries.sort_unstable();
    due.extend(
        retries
            .into_iter()
            .map(|(_, connection)| connection)
            .take(free.min(retry_slots)),
    );
}

/// A batch of revocations for one connection.
#[derive(Default)]
struct RevocationBatch {
    /// Results that are already known: the credential no longer exists, or cannot be revoked.
    results: Vec<(QueuedCredential, RevocationResult)>,
    to_revoke: Vec<CredentialRevocation>,
    queued: Vec<QueuedCredential>,
    /// The credentials that their backend revokes in its own records.
    local: Vec<(QueuedCredential, LocalRevokeHook)>,
    /// Whether to pause after this batch, to leave capacity for client requests.
    pause_after: bool,
}

impl RevocationBatch {
    /// Records the external system's results, which may cover only the start of the batch. Returns
    /// the first unprocessed credential. The next batch must start there, or that credential would
    /// have to wait for all later ones.
    fn record_results(
        &mut self,
        errors: Vec<Option<String>>,
        started_at: UnixMillis,
    ) -> Option<QueuedCredential> {
        let first_unprocessed = self.queued.get(errors.len()).cloned();
        let errors = errors.into_iter().map(|problem| match problem {
            None => RevocationResult::Revoked(started_at),
            Some(problem) => RevocationResult::Failed(problem),
        });
        self.results.extend(self.queued.drain(..).zip(errors));
        first_unprocessed
    }
}

impl RevocationDeps {
    /// Deletes a closing mount whose credentials have all been revoked.
    async fn finish_unmount(&self, id: MountId) -> Result<(), Error> {
        let finish: TxnPlanner<'_> = &|context, random| {
            let planned = mount::with_mount(context, id, |context, _| {
                mount::finish_unmounts(context, random)
            })?;
            Ok(planned.transpose()?.unwrap_or_default())
        };

        if commit(&self.state, finish).await? {
            self.credentials.progress.send_replace(());
        }

        Ok(())
    }

    /// Revokes a connection's credentials until none is due or the external system is unreachable.
    async fn revoke_all(self, connection: ConnectionKey) -> ConnectionKey {
        let mut scan_cursor = None;
        loop {
            match self.revoke_batch(&connection, &mut scan_cursor).await {
                Ok(true) => {}
                Ok(false) => return connection,
                Err(problem) => {
                    self.credentials.record_outage(connection, problem);
                    self.credentials.progress.send_replace(());
                    return connection;
                }
            }
        }
    }

    /// Revokes one batch, explicit revocations first, starting the scan at `scan_cursor`. Returns
    /// `false` if nothing was due.
    async fn revoke_batch(
        &self,
        connection: &ConnectionKey,
        scan_cursor: &mut Option<QueuedCredential>,
    ) -> Result<bool, String> {
        let started = Instant::now();
        let batch = self
            .read_batch(connection, scan_cursor)
            .await
            .map_err(|error| error.message)?;
        let Some(mut batch) = batch else {
            return Ok(false);
        };

        if !batch.to_revoke.is_empty() {
            let started_at = UnixMillis::new(self.state.node.cluster_time_ms());
            let errors = self.credentials.drivers.revoke(&batch.to_revoke).await?;
            if let Some(first_unprocessed) = batch.record_results(errors, started_at) {
                *scan_cursor = Some(first_unprocessed);
            }
        }

        for (_, result) in &batch.results {
            if let RevocationResult::Failed(problem) = result {
                tracing::warn!(
                    problem,
                    namespace_id = self.state.namespace_label(connection.mount),
                    "the external system rejected a credential revocation; will retry"
                );
            }
        }

        let results = batch.results;
        let local = batch.local;
        let record_results: TxnPlanner<'_> = &|context, random| {
            let mut txn = credential::record_results(context, &results, random)?;
            txn.append(revoke_local_credentials(context, &local, random)?);
            Ok(txn)
        };
        let committed = commit(&self.state, record_results);
        committed.await.map_err(|error| error.message)?;

        self.credentials.outages().remove(connection);
        self.credentials.progress.send_replace(());
        if batch.pause_after {
            pace::pause(started.elapsed()).await;
        }
        Ok(true)
    }

    async fn read_batch(
        &self,
        connection: &ConnectionKey,
        scan_cursor: &mut Option<QueuedCredential>,
    ) -> Result<Option<RevocationBatch>, Error> {
        let pinned = self
            .state
            .pin_local(Instant::now() + COMMIT_TIMEOUT)
            .await?;
        self.state
            .read(&pinned, |root| next_batch(root, connection, scan_cursor))
    }
}

fn next_batch(
    context: Context<'_>,
    connection: &ConnectionKey,
    scan_cursor: &mut Option<QueuedCredential>,
) -> Result<Option<RevocationBatch>, Error> {
    let Context { view, now, .. } = context;
    let range = (scan_cursor.as_ref(), CREDENTIAL_REVOCATION_BATCH);
    let (rows, _) = credential::next_due(view, connection, now, range)?;
    *scan_cursor = rows.last().cloned();
    if rows.is_empty() {
        return Ok(None);
    }

    let mut batch = RevocationBatch {
        pause_after: should_pause_after(&rows, now),
        ..RevocationBatch::default()
    };
    for queued in rows {
        let Some(row) = view.peek_row::<Records>(&queued.lease)? else {
            batch.results.push((queued, RevocationResult::Revoked(now)));
            continue;
        };

        match credential_revocation(context, &row.value) {
            Ok(CredentialRevocation::Local(hook)) => batch.local.push((queued, hook)),
            Ok(target) => {
                batch.to_revoke.push(target);
                batch.queued.push(queued);
            }
            Err(error) => {
                let problem = RevocationResult::Failed(error.to_string());
                batch.results.push((queued, problem));
            }
        }
    }

    Ok(Some(batch))
}

/// Returns whether to pause after this batch: it is full, none of it is overdue, and none of it is
/// an explicit revocation, for which a caller may be waiting.
fn should_pause_after(rows: &[QueuedCredential], now: UnixMillis) -> bool {
    let can_wait = |row: &QueuedCredential| {
        row.stage != RevocationStage::Revoked && pace::can_pause(row.at, now)
    };
    rows.len() >= CREDENTIAL_REVOCATION_BATCH && rows.iter().all(can_wait)
}

#[cfg(test)]
mod tests {
    use tenure_core::barrier::{NameChain, NameHash};

    use super::*;

    fn queued(at: u64) -> QueuedCredential {
        QueuedCredential {
            connection: ConnectionKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                name: NameHash::ROOT,
            },
            stage: RevocationStage::Revoked,
            at: UnixMillis::new(at),
            lease: NameChain::from_slice(&[]).unwrap(),
        }
    }

    #[test]
    fn only_full_batches_of_recently_expired_credentials_are_paced() {
        let (full_batch, overdue_ms) =
            (CREDENTIAL_REVOCATION_BATCH, crate::limits::PACE_LATE_MS_MAX);
        for (stage, count, now, expected) in [
            (RevocationStage::Expired, full_batch, 1, true),
            (RevocationStage::Expired, full_batch - 1, 1, false),
            (RevocationStage::Expired, full_batch, overdue_ms, false),
            (RevocationStage::Revoked, full_batch, 1, false),
        ] {
            let rows = vec![QueuedCredential { stage, ..queued(0) }; count];
            assert_eq!(
                should_pause_after(&rows, UnixMillis::new(now)),
                expected,
                "{stage:?} {count} {now}"
            );
        }
    }

    #[test]
    fn next_batch_starts_at_first_unprocessed_credential() {
        let started_at = UnixMillis::new(9);
        for (processed, first_unprocessed) in
            [(1, Some(queued(2))), (2, Some(queued(3))), (3, None)]
        {
            let mut batch = RevocationBatch {
                queued: [1, 2, 3].map(queued).to_vec(),
                ..RevocationBatch::default()
            };
            assert_eq!(
                batch.record_results(vec![None; processed], started_at),
                first_unprocessed
            );
            let results = [1, 2, 3].map(|at| (queued(at), RevocationResult::Revoked(started_at)));
            assert_eq!(batch.results, results[..processed]);
        }
    }

    #[test]
    fn unreachable_connections_use_at_most_half_of_the_slots() {
        let connection = |number: u8| ConnectionKey {
            mount: MountId::from_slice(&[number; 16]).unwrap(),
            name: NameHash::ROOT,
        };
        let now = Instant::now();
        let retries: Vec<_> = (0..200)
            .map(|number| {
                (
                    now + Duration::from_secs(200 - u64::from(number)),
                    connection(number),
                )
            })
            .collect();
        let mut due = vec![connection(250)];
        schedule_retries(&mut due, retries.clone(), (0, 0));
        let half = CREDENTIAL_CONNECTIONS_MAX / 2;
        // The connection that has waited longest comes first.
        assert_eq!((due.len(), due[1]), (1 + half, connection(199)));
        for (busy_counts, slots) in [
            ((half, half), 0),
            ((half, half - 1), 1),
            ((2 * half - 1, 0), 1),
        ] {
            let mut due = Vec::new();
            schedule_retries(&mut due, retries.clone(), busy_counts);
            assert_eq!(due.len(), slots, "{busy_counts:?}");
        }
    }
}
