//! Revokes credentials in external systems, on the active node. The revocation queue is ordered and
//! stored on disk, so an outage uses no memory and the next active node continues where this one
//! stopped. Each connection with pending revocations has its own task, so that one cannot block
//! another.

use std::{sync::Arc, time::Duration};

use tenure_backends::{EndedCredential, end_of};
use tenure_core::{
    lease::credential::{self, EndResult},
    mount,
    state::{ConnectionKey, Credentials as Records, QueuedCredential, Stage, View},
    types::UnixMillis,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{Aways, COMMIT_WAIT, Credentials, Rule, SWEEP_EVERY, commit};
use crate::{
    error::Error,
    limits::{CREDENTIAL_CONNECTIONS_MAX, CREDENTIALS_ENDED_AT_ONCE, DATABASE_RETRY_MS_MIN},
    pace,
    state::State,
};

/// The longest sleep. It is short because cluster time can jump forward.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// The delays after which the queue is checked again following a wakeup.
const LOOKS_AGAIN: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(50)];

/// Spawns the revocation worker, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<Credentials>, end: CancellationToken) {
    tokio::spawn(async move {
        let mut ender = Ender {
            on: On {
                state,
                credentials: Arc::clone(&credentials),
            },
            tasks: JoinSet::new(),
            busy: Vec::new(),
        };
        end.run_until_cancelled(ender.run()).await;
        drop(ender);
        credentials.away().clear();
        credentials.databases.close();
    });
}

#[derive(Clone)]
struct On {
    state: State,
    credentials: Arc<Credentials>,
}

struct Ender {
    on: On,
    /// One task per busy connection. Each returns its connection, and is aborted when this is
    /// dropped.
    tasks: JoinSet<ConnectionKey>,
    busy: Vec<ConnectionKey>,
}

impl Ender {
    async fn run(&mut self) {
        // Apply sends its wakeup just before the new rows become readable.
        let mut soon: [Option<Duration>; 2] = [None; 2];
        let mut swept = Instant::now();
        loop {
            if swept.elapsed() >= SWEEP_EVERY {
                swept = Instant::now();
                self.on.credentials.sweep();
            }
            let next = match self.start_due().await {
                Ok(next) => next,
                Err(error) => {
                    tracing::debug!(
                        reason = error.reason,
                        "failed to scan the revocation queue; retrying"
                    );
                    Some(Duration::from_millis(DATABASE_RETRY_MS_MIN))
                }
            };
            let again = soon.iter_mut().find_map(Option::take);
            let wait = next.map_or(SLEEP_MAX, |next| next.min(SLEEP_MAX));
            let wait = again.map_or(wait, |again| again.min(wait));
            tokio::select! {
                () = self.on.credentials.wake.notified() => soon = LOOKS_AGAIN.map(Some),
                Some(ended) = self.tasks.join_next() => {
                    match ended {
                        Ok(connection) => self.busy.retain(|busy| *busy != connection),
                        // The failed task's connection is unknown, so stop them all.
                        Err(_) => self.stop_all().await,
                    }
                }
                () = sleep(wait) => {}
            }
        }
    }

    async fn stop_all(&mut self) {
        self.tasks.shutdown().await;
        self.busy.clear();
    }

    /// Starts a task for each connection with revocations due. Returns the time until more are due,
    /// if known.
    async fn start_due(&mut self) -> Result<Option<Duration>, Error> {
        let (due, next, closing) = {
            let on = &self.on;
            let pinned = on.state.pin(false, Instant::now() + COMMIT_WAIT).await?;
            let keys = on.state.keys.get().ok_or_else(Error::sealed)?;
            let view = View::new(&pinned.state, &keys.barrier);
            let closing = keys.cache.mounts.of(&view)?;
            let mut closing = closing.iter().flat_map(|mounts| mounts.iter());
            let closing = closing.any(|mount| mount.closing);
            let (due, next) = due(&view, pinned.now, &self.busy, &on.credentials.away())?;
            (due, next, closing)
        };
        for connection in due {
            self.busy.push(connection);
            self.tasks.spawn(self.on.clone().end_all(connection));
        }
        let finish: Rule<'_> = &|context, random| Ok(mount::finish(context, random)?);
        if closing && commit(&self.on.state, finish).await? {
            self.on.credentials.progress.send_replace(());
        }
        Ok(next)
    }
}

/// Returns the idle connections that have revocations due, up to the number of free slots, and the
/// time until more are due, if known.
fn due(
    view: &View<'_>,
    now: UnixMillis,
    busy: &[ConnectionKey],
    away: &Aways,
) -> Result<(Vec<ConnectionKey>, Option<Duration>), Error> {
    let (mut due, mut next, mut last) = (Vec::new(), None::<Duration>, None);
    let mut again = Vec::new();
    while busy.len() + due.len() < CREDENTIAL_CONNECTIONS_MAX {
        let Some(connection) = credential::next_connection(view, last.as_ref())? else {
            break;
        };
        last = Some(connection);
        if busy.contains(&connection) {
            continue;
        }
        let (rows, later) = credential::next_ended(view, &connection, now, (None, 1))?;
        let wait = match (rows.is_empty(), away.get(&connection)) {
            (false, None) => {
                due.push(connection);
                continue;
            }
            (false, Some(away)) => {
                let wait = away.until.saturating_duration_since(Instant::now());
                if wait.is_zero() {
                    again.push((away.until, connection));
                    continue;
                }
                Some(wait)
            }
            (true, _) => {
                later.map(|later| Duration::from_millis(later.get().saturating_sub(now.get())))
            }
        };
        next = [next, wait].into_iter().flatten().min();
    }
    let busy_again = busy.iter().filter(|busy| away.contains_key(busy)).count();
    place_again(&mut due, again, (busy.len(), busy_again));
    Ok((due, next))
}

/// Gives slots to connections that were unreachable on their last attempt, longest waiting first.
/// They get at most half of the slots, because each may hold one until it times out, and healthy
/// connections must still find a slot.
fn place_again(
    due: &mut Vec<ConnectionKey>,
    mut again: Vec<(Instant, ConnectionKey)>,
    (busy, busy_again): (usize, usize),
) {
    let free = CREDENTIAL_CONNECTIONS_MAX.saturating_sub(busy + due.len());
    let room = (CREDENTIAL_CONNECTIONS_MAX / 2).saturating_sub(busy_again);
    again.sort_unstable();
    due.extend(again.into_iter().map(|(_, one)| one).take(free.min(room)));
}

/// A batch of revocations for one connection.
#[derive(Default)]
struct Step {
    /// Results that are already known: the credential no longer exists, or cannot be revoked.
    results: Vec<(QueuedCredential, EndResult)>,
    ended: Vec<EndedCredential>,
    queued: Vec<QueuedCredential>,
    is_paced: bool,
}

impl Step {
    /// Records the external system's results, which may cover only the start of the batch. Returns
    /// the first unprocessed credential. The next batch must start there, or it would wait for all
    /// later ones.
    fn answered(
        &mut self,
        ended: Vec<Option<String>>,
        began: UnixMillis,
    ) -> Option<QueuedCredential> {
        let left_out = self.queued.get(ended.len()).cloned();
        let ended = ended.into_iter().map(|problem| match problem {
            None => EndResult::Gone(began),
            Some(problem) => EndResult::Refused(problem),
        });
        self.results.extend(self.queued.drain(..).zip(ended));
        left_out
    }
}

impl On {
    /// Revokes a connection's credentials until none is due or the external system is unreachable.
    async fn end_all(self, connection: ConnectionKey) -> ConnectionKey {
        let mut last = None;
        loop {
            match self.end_some(&connection, &mut last).await {
                Ok(true) => {}
                Ok(false) => return connection,
                Err(problem) => {
                    self.credentials.not_reached(connection, problem);
                    self.credentials.progress.send_replace(());
                    return connection;
                }
            }
        }
    }

    /// Revokes one batch, explicit revocations first, starting the scan at `last`. Returns `false`
    /// if nothing was due.
    async fn end_some(
        &self,
        connection: &ConnectionKey,
        last: &mut Option<QueuedCredential>,
    ) -> Result<bool, String> {
        let started = Instant::now();
        let step = self.plan(connection, last).await;
        let step = step.map_err(|error| error.message)?;
        let Some(mut step) = step else {
            return Ok(false);
        };
        if !step.ended.is_empty() {
            let began = UnixMillis::new(self.state.node.cluster_time_ms());
            let ended = self.credentials.end(&step.ended).await?;
            if let Some(left_out) = step.answered(ended, began) {
                *last = Some(left_out);
            }
        }
        for (_, result) in &step.results {
            if let EndResult::Refused(problem) = result {
                tracing::warn!(
                    problem,
                    "the external system rejected a credential revocation; will retry"
                );
            }
        }
        let results = step.results;
        let settle: Rule<'_> =
            &|context, random| Ok(credential::settle(context, &results, random)?);
        let settled = commit(&self.state, settle);
        settled.await.map_err(|error| error.message)?;
        self.credentials.away().remove(connection);
        self.credentials.progress.send_replace(());
        if step.is_paced {
            pace::rest(started.elapsed()).await;
        }
        Ok(true)
    }

    async fn plan(
        &self,
        connection: &ConnectionKey,
        last: &mut Option<QueuedCredential>,
    ) -> Result<Option<Step>, Error> {
        let pinned = self.state.pin(false, Instant::now() + COMMIT_WAIT).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load_full();
        let context = pinned.context(&view, &keys, &bounds, &(), None);
        let wanted = (last.as_ref(), CREDENTIALS_ENDED_AT_ONCE);
        let (rows, _) = credential::next_ended(&view, connection, pinned.now, wanted)?;
        *last = rows.last().cloned();
        if rows.is_empty() {
            return Ok(None);
        }
        let mut step = Step {
            is_paced: is_paced(&rows, pinned.now),
            ..Step::default()
        };
        for queued in rows {
            let Some(row) = view.glance::<Records>(&queued.lease)? else {
                step.results.push((queued, EndResult::Gone(pinned.now)));
                continue;
            };
            match end_of(context, &row.value) {
                Ok(ended) => {
                    step.ended.push(ended);
                    step.queued.push(queued);
                }
                Err(refusal) => {
                    let problem = EndResult::Refused(refusal.to_string());
                    step.results.push((queued, problem));
                }
            }
        }
        Ok(Some(step))
    }
}

/// Returns whether to pause after this batch: it is full, none of it is overdue, and no caller is
/// waiting for it.
fn is_paced(rows: &[QueuedCredential], now: UnixMillis) -> bool {
    let can_wait =
        |row: &QueuedCredential| row.stage != Stage::Revoked && pace::has_time(row.at, now);
    rows.len() >= CREDENTIALS_ENDED_AT_ONCE && rows.iter().all(can_wait)
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::{NameChain, NameHash},
        types::MountId,
    };

    use super::*;

    fn queued(at: u64) -> QueuedCredential {
        QueuedCredential {
            connection: ConnectionKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                name: NameHash::ROOT,
            },
            stage: Stage::Revoked,
            at: UnixMillis::new(at),
            lease: NameChain::from_slice(&[]).unwrap(),
        }
    }

    #[test]
    fn only_many_that_have_just_expired_are_paced() {
        let (many, late) = (CREDENTIALS_ENDED_AT_ONCE, crate::limits::PACE_LATE_MS_MAX);
        for (stage, count, now, wanted) in [
            (Stage::Expired, many, 1, true),
            (Stage::Expired, many - 1, 1, false),
            (Stage::Expired, many, late, false),
            (Stage::Revoked, many, 1, false),
        ] {
            let rows = vec![QueuedCredential { stage, ..queued(0) }; count];
            assert_eq!(
                is_paced(&rows, UnixMillis::new(now)),
                wanted,
                "{stage:?} {count} {now}"
            );
        }
    }

    #[test]
    fn what_a_system_had_no_time_for_is_next() {
        let began = UnixMillis::new(9);
        for (ended, left_out) in [(1, Some(queued(2))), (2, Some(queued(3))), (3, None)] {
            let mut step = Step {
                queued: [1, 2, 3].map(queued).to_vec(),
                ..Step::default()
            };
            assert_eq!(step.answered(vec![None; ended], began), left_out);
            let results = [1, 2, 3].map(|at| (queued(at), EndResult::Gone(began)));
            assert_eq!(step.results, results[..ended]);
        }
    }

    #[test]
    fn systems_that_are_away_leave_places_to_others() {
        let connection = |number: u8| ConnectionKey {
            mount: MountId::from_slice(&[number; 16]).unwrap(),
            name: NameHash::ROOT,
        };
        let now = Instant::now();
        let again: Vec<_> = (0..200)
            .map(|number| {
                (
                    now + Duration::from_secs(200 - u64::from(number)),
                    connection(number),
                )
            })
            .collect();
        let mut due = vec![connection(250)];
        place_again(&mut due, again.clone(), (0, 0));
        let half = CREDENTIAL_CONNECTIONS_MAX / 2;
        // The connection that has waited longest comes first.
        assert_eq!((due.len(), due[1]), (1 + half, connection(199)));
        for (busy, places) in [
            ((half, half), 0),
            ((half, half - 1), 1),
            ((2 * half - 1, 0), 1),
        ] {
            let mut due = Vec::new();
            place_again(&mut due, again.clone(), busy);
            assert_eq!(due.len(), places, "{busy:?}");
        }
    }
}
