//! Creates and revokes credentials in external systems, and tracks which systems are unreachable.
//! `queue` processes the revocation queue.

mod queue;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_backends::{
    EndedCredential, follow_up::Making, note::Note, postgres::PostgresAnswer, question::Answer,
};
use tenure_core::{
    barrier::NameChain,
    lease::credential::Made,
    quota,
    random::Random,
    state::{ConnectionKey, Txn},
    token::Context,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use zeroize::Zeroizing;

pub use self::queue::start;
use super::{
    aws::Aws,
    postgres::{ClusterId, Databases},
};
use crate::{
    error::Error,
    limits::{DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN},
    random::SystemRandom,
    state::State,
};

/// The interval at which idle connections and stale outages are dropped.
const SWEEP_EVERY: Duration = Duration::from_secs(60);
/// The timeout for one commit.
const COMMIT_WAIT: Duration = Duration::from_secs(10);

/// State shared by the tasks that create credentials, revoke them, or wait for their revocation.
#[derive(Default)]
pub struct Credentials {
    /// Connections to databases.
    pub databases: Databases,
    /// The AWS client.
    pub aws: Aws,
    /// Wakes the revocation worker.
    wake: Notify,
    /// Signals that a revocation succeeded or failed.
    progress: watch::Sender<()>,
    /// The connections whose last attempt failed to reach the external system.
    away: Mutex<Aways>,
}

type Aways = BTreeMap<ConnectionKey, Away>;

/// The backoff state of an unreachable external system.
struct Away {
    at: Instant,
    problem: String,
    /// The earliest time for the next attempt.
    until: Instant,
    wait: Duration,
}

/// The result of creating a credential. It has no `Debug`, because it may hold secrets.
pub enum MadeCredential {
    /// The credential was created. Holds any secrets that the external system generated, as a JSON
    /// object.
    Done(Option<Zeroizing<Vec<u8>>>),
    /// The external system rejected the request.
    Refused(String),
    /// The external system did not respond.
    Unreachable(String),
}

impl Credentials {
    /// Creates a credential, provided that `is_in_time` holds when the request is sent. Also
    /// returns whether the credential now exists.
    pub async fn make(
        &self,
        (making, lease, cluster): (&Making, &NameChain, Option<ClusterId>),
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> (MadeCredential, Made) {
        match making {
            Making::Aws(making) => self.aws.make(making, is_in_time, deadline).await,
            Making::Postgres(call) => {
                let (answer, made) = self
                    .databases
                    .create(call, (lease, cluster), is_in_time, deadline)
                    .await;
                let answer = match answer {
                    PostgresAnswer::Done => MadeCredential::Done(None),
                    PostgresAnswer::Refused(problem) => MadeCredential::Refused(problem),
                    PostgresAnswer::Unreachable(problem) => MadeCredential::Unreachable(problem),
                };
                (answer, made)
            }
        }
    }

    /// Revokes credentials of one connection. Returns one entry per credential: `None` if it was
    /// revoked, or else the error. Trailing credentials that were not processed have no entry.
    async fn end(&self, ended: &[EndedCredential]) -> Result<Vec<Option<String>>, String> {
        let (mut servers, mut users, mut aws_users) = (Vec::new(), Vec::new(), Vec::new());
        for credential in ended {
            match credential {
                EndedCredential::Postgres(server, user) => {
                    servers.push(server);
                    users.push(user.clone());
                }
                EndedCredential::Aws(user) => aws_users.push(user.clone()),
            }
        }
        match servers.last() {
            Some(server) => self.databases.end(server, &users).await,
            None => self.aws.end(&aws_users).await,
        }
    }

    /// Wakes the revocation worker. Apply calls this just before a newly queued revocation becomes
    /// readable.
    pub fn ended(&self) {
        self.wake.notify_one();
    }

    /// Subscribes to revocation progress.
    pub fn progress(&self) -> watch::Receiver<()> {
        self.progress.subscribe()
    }

    /// Retries these connections immediately, because a caller is waiting for their revocations.
    pub fn hurry(&self, connections: &[ConnectionKey]) {
        for connection in connections {
            self.databases.try_again(connection);
            if let Some(away) = self.away().get_mut(connection) {
                away.until = Instant::now();
            }
        }
        self.wake.notify_one();
    }

    /// Returns the error if one of these connections was found unreachable at or after `since`.
    pub fn away_since(&self, connections: &[ConnectionKey], since: Instant) -> Option<String> {
        let away = self.away();
        let mut away = connections.iter().filter_map(|one| away.get(one));
        let found = away.find(|away| away.at >= since);
        found.map(|away| away.problem.clone())
    }

    /// Records an outage. The connection backs off exponentially, which frees its slot for others.
    fn not_reached(&self, connection: ConnectionKey, problem: String) {
        let (mut away, at) = (self.away(), Instant::now());
        let most = Duration::from_millis(DATABASE_RETRY_MS_MAX);
        let known = away
            .get(&connection)
            .map(|known| (known.wait * 2).min(most));
        let wait = known.unwrap_or(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        away.insert(
            connection,
            Away {
                at,
                problem,
                until: at + wait,
                wait,
            },
        );
    }

    /// Drops idle connections and stale outages.
    fn sweep(&self) {
        self.databases.sweep();
        // A connection with pending revocations would have been retried by now.
        self.away()
            .retain(|_, away| away.until.elapsed() < SWEEP_EVERY);
    }

    fn away(&self) -> MutexGuard<'_, Aways> {
        self.away.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A function that plans a transaction from the current state.
pub type Rule<'a> = &'a (dyn Fn(Context<'_>, &mut dyn Random) -> Result<Txn, Error> + Sync);

/// Commits the transaction that `rule` plans. Returns `false` if it was empty.
///
/// # Errors
/// The state cannot be read or written in time.
pub async fn commit(state: &State, rule: Rule<'_>) -> Result<bool, Error> {
    let bounds = state.ttl.load_full();
    let committed = state.commit(Instant::now() + COMMIT_WAIT, |pinned, view, keys| {
        let context = pinned.context(view, keys, &bounds, &(), None);
        let mut txn = rule(context, &mut SystemRandom)?;
        quota::settle(view, &mut txn, &mut SystemRandom)?;
        Ok(Some(txn).filter(|txn| !txn.is_empty()))
    });
    committed.await
}

/// Commits the intent record that a backend needs before it continues.
///
/// # Errors
/// The state cannot be written in time, or the mount no longer exists.
pub async fn write_note(state: &State, note: &Note) -> Result<Answer, Error> {
    commit(state, &|context, random| Ok(note.plan(context, random)?)).await?;
    Ok(note.written())
}
