//! Executes calls to PostgreSQL servers, on the active node only. Each configured connection has a
//! small pool of sessions. While a server is unreachable, one caller at a time probes it, and the
//! others fail immediately.

mod address;
mod connect;
mod connection_string;
mod revocation;
mod script;
mod session;
mod statements;
mod tls;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_backends::postgres::{
    EndedUser, PostgresAnswer, PostgresCall, PostgresServer, PostgresWork,
};
use tenure_core::{barrier::NameChain, lease::credential::Made, state::ConnectionKey};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout_at},
};

use self::{
    connect::{HostCursor, LoginError},
    revocation::Incomplete,
    session::{Failed, Session},
};
use super::orphans::Marked;
use crate::limits::{
    DATABASE_CONNECT_MS_MAX, DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN,
    DATABASE_STATEMENT_MS_MAX,
};

const NO_ANSWER: &str = "timed out waiting for a response";

/// This cluster's ID. Restoring a snapshot never copies it to another cluster.
pub type ClusterId = [u8; 16];

/// This node's session pools, one per connection.
#[derive(Default)]
pub struct Databases {
    pools: Mutex<BTreeMap<ConnectionKey, Arc<Pool>>>,
}

/// The sessions of one connection.
struct Pool {
    server: PostgresServer,
    cursor: HostCursor,
    places: Semaphore,
    idle: Mutex<Vec<Session>>,
    away: Mutex<Option<Away>>,
}

/// The backoff state of an unreachable server.
struct Away {
    problem: String,
    /// The earliest time for the next attempt.
    until: Instant,
    wait: Duration,
}

/// A session that is checked out of its pool.
struct InUse<'a> {
    session: Session,
    _place: SemaphorePermit<'a>,
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Databases {
    /// Executes a call.
    pub async fn call(&self, call: &PostgresCall, deadline: Instant) -> PostgresAnswer {
        if matches!(call.work, PostgresWork::Try | PostgresWork::CheckAdmin) {
            return self.verify(call, deadline).await;
        }
        let pool = self.pool(&call.server);
        let mut used = match pool.session(deadline).await {
            Ok(used) => used,
            Err(problem) => return PostgresAnswer::Unreachable(problem),
        };
        let done = match &call.work {
            // Checking out the session has already verified the login.
            PostgresWork::LogIn | PostgresWork::Try | PostgresWork::CheckAdmin => Ok(()),
            PostgresWork::Run(changed) => {
                let text = statements::change(changed);
                used.session.run(&text, deadline).await
            }
        };
        pool.give_back(used.session);
        match done {
            Ok(()) => PostgresAnswer::Done,
            Err(Failed::Broken(problem) | Failed::Late(problem)) => {
                PostgresAnswer::Unreachable(problem)
            }
            Err(refused) => PostgresAnswer::Refused(refused.into_problem()),
        }
    }

    /// Verifies a configuration that is not stored yet, on a session outside the pool.
    async fn verify(&self, call: &PostgresCall, deadline: Instant) -> PostgresAnswer {
        let server = &call.server;
        let opened = timeout_at(deadline, connect::verify(server)).await;
        let session = match opened.unwrap_or_else(|_| Err(NO_ANSWER.to_owned().into())) {
            Ok(session) => session,
            Err(error) => return PostgresAnswer::Unreachable(error.problem),
        };
        self.try_again(&server.connection);
        if call.work != PostgresWork::CheckAdmin {
            return PostgresAnswer::Done;
        }
        let Some(mut session) = session else {
            return PostgresAnswer::Unreachable("the server is read-only".to_owned());
        };
        let check = statements::check_admin(&server.connection);
        match session.run(&check, deadline).await {
            Ok(()) => PostgresAnswer::Done,
            Err(Failed::Refused(problem)) => PostgresAnswer::Refused(problem),
            Err(failed) => PostgresAnswer::Unreachable(failed.into_problem()),
        }
    }

    /// Returns whether the server accepts the configured password, or `None` if that cannot be
    /// determined.
    pub async fn admits(&self, server: &PostgresServer, deadline: Instant) -> Option<bool> {
        let pool = lock(&self.pools).get(&server.connection).cloned();
        let cursor = pool.map(|pool| pool.cursor.clone()).unwrap_or_default();
        match timeout_at(deadline, connect::open(server, &cursor)).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(error)) if error.is_password => Some(false),
            _ => None,
        }
    }

    /// Creates the user for a lease, provided that `is_in_time` holds when the statements are sent.
    /// Also returns whether the user may now exist.
    pub async fn create(
        &self,
        call: &PostgresCall,
        (lease, cluster): (&NameChain, Option<ClusterId>),
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> (PostgresAnswer, Made) {
        let PostgresWork::Run(user) = &call.work else {
            return (PostgresAnswer::Done, Made::No);
        };
        let pool = self.pool(&call.server);
        let mut used = match pool.session(deadline).await {
            Ok(used) => used,
            Err(problem) => return (PostgresAnswer::Unreachable(problem), Made::No),
        };
        let mark = statements::mark(cluster, &call.server.connection, Some(lease));
        let done = (used.session)
            .create((user, &mark), is_in_time, deadline)
            .await;
        pool.give_back(used.session);
        match done {
            Ok(()) => (PostgresAnswer::Done, Made::Yes),
            Err(Failed::Broken(problem)) => (PostgresAnswer::Unreachable(problem), Made::Maybe),
            Err(Failed::Late(problem)) => (PostgresAnswer::Unreachable(problem), Made::Yes),
            // The existing user belongs to someone else.
            Err(Failed::Exists(problem)) => (PostgresAnswer::Refused(problem), Made::No),
            // Statements that end their own transaction may leave a user behind.
            Err(refused) => {
                let problem = statements::without_password(refused.into_problem(), Some(user));
                (PostgresAnswer::Refused(problem), Made::Yes)
            }
        }
    }

    /// Returns a page of the users, sorted after `after`, that carry the marker of this cluster and
    /// connection.
    ///
    /// # Errors
    /// The query fails.
    pub async fn marked(
        &self,
        (server, cluster): (&PostgresServer, Option<ClusterId>),
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<Marked>, String> {
        let pool = self.pool(server);
        let mut used = pool.session(deadline).await?;
        let mark = statements::mark(cluster, &server.connection, None);
        let found = used.session.marked(&mark, after, deadline).await;
        pool.give_back(used.session);
        found.map_err(Failed::into_problem)
    }

    /// Sets a password, provided that `is_in_time` holds when the statements are sent. A call that
    /// only logs in waits for any rotation in progress. Also returns whether this attempt may have
    /// changed the password.
    pub async fn rotate(
        &self,
        call: &PostgresCall,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> (PostgresAnswer, Made) {
        let user = match &call.work {
            PostgresWork::Run(user) => Some(user),
            PostgresWork::LogIn | PostgresWork::Try | PostgresWork::CheckAdmin => None,
        };
        let pool = self.pool(&call.server);
        let mut used = match pool.session(deadline).await {
            Ok(used) => used,
            Err(problem) => return (PostgresAnswer::Unreachable(problem), Made::No),
        };
        let done = used.session.rotate(user, is_in_time, deadline).await;
        pool.give_back(used.session);
        match done {
            Ok(()) => (PostgresAnswer::Done, Made::Yes),
            Err(Failed::Broken(problem)) => (PostgresAnswer::Unreachable(problem), Made::Maybe),
            Err(refused) => {
                let problem = statements::without_password(refused.into_problem(), user);
                (PostgresAnswer::Refused(problem), Made::Yes)
            }
        }
    }

    /// Drops a connection's pool, so that the next call opens new sessions.
    pub fn reset(&self, connection: &ConnectionKey) {
        lock(&self.pools).remove(connection);
    }

    /// Revokes users. Returns one entry per user: `None` if it was revoked, or else the error. If
    /// this takes too long, trailing users get no entry, so that users that cannot be revoked do
    /// not block others indefinitely.
    ///
    /// # Errors
    /// The server is unreachable, or busy with other work.
    pub async fn end(
        &self,
        server: &PostgresServer,
        users: &[EndedUser],
    ) -> Result<Vec<Option<String>>, String> {
        let pool = self.pool(server);
        let enough = Instant::now() + Duration::from_millis(2 * DATABASE_STATEMENT_MS_MAX);
        // One failure rolls back the whole batch, so the users are then revoked one by one.
        let mut committed = None;
        if users.len() > 1 {
            match pool.end(users).await? {
                None => return Ok(vec![None; users.len()]),
                Some(incomplete) => {
                    committed = incomplete.is_committed.then_some(incomplete.problem)
                }
            }
        }
        let mut results = Vec::with_capacity(users.len());
        for user in users {
            let user = EndedUser {
                is_retry: committed.is_some() || user.is_retry,
                ..user.clone()
            };
            match pool.end(&[user]).await {
                Ok(result) => results.push(result.map(|incomplete| incomplete.problem)),
                Err(problem) if results.is_empty() && committed.is_none() => return Err(problem),
                Err(_) => break,
            }
            if Instant::now() >= enough {
                break;
            }
        }
        // Record the failure for users that were not reached, or their retry would miss open sessions.
        if committed.is_some() {
            results.resize(users.len(), committed);
        }
        Ok(results)
    }

    /// Closes sessions that have been idle too long, and drops unused pools.
    pub fn sweep(&self) {
        lock(&self.pools).retain(|_, pool| {
            let mut idle = lock(&pool.idle);
            idle.retain(Session::is_fresh);
            let away = lock(&pool.away);
            let is_away = away
                .as_ref()
                .is_some_and(|away| Instant::now() < away.until);
            !idle.is_empty() || is_away || Arc::strong_count(pool) > 1
        });
    }

    /// Ends a connection's backoff, so that the next caller tries the server immediately.
    pub fn try_again(&self, connection: &ConnectionKey) {
        if let Some(pool) = lock(&self.pools).get(connection)
            && let Some(away) = &mut *lock(&pool.away)
        {
            away.until = Instant::now();
        }
    }

    /// Closes all idle sessions. Called when this node stops being active.
    pub fn close(&self) {
        lock(&self.pools).clear();
    }

    fn pool(&self, server: &PostgresServer) -> Arc<Pool> {
        let mut pools = lock(&self.pools);
        if let Some(pool) = pools.get(&server.connection)
            && pool.server == *server
        {
            return Arc::clone(pool);
        }
        // The connection is new, or its configuration has changed.
        let pool = Arc::new(Pool {
            places: Semaphore::new(usize::try_from(server.connections_max).unwrap_or(1).max(1)),
            server: server.clone(),
            cursor: HostCursor::default(),
            idle: Mutex::default(),
            away: Mutex::default(),
        });
        pools.insert(server.connection, Arc::clone(&pool));
        pool
    }
}

impl Pool {
    /// Revokes users in one transaction, and returns why that is incomplete, if it is. A working
    /// session that breaks during the revocation counts as a failure of these users, not as an
    /// outage.
    async fn end(&self, users: &[EndedUser]) -> Result<Option<Incomplete>, String> {
        // One statement timeout to wait for the lock, and two for the work.
        let most = Duration::from_millis(3 * DATABASE_STATEMENT_MS_MAX);
        let deadline = Instant::now() + most;
        let mut used = self.session(deadline).await?;
        let ended = revocation::revoke(&mut used.session, users, deadline).await;
        self.give_back(used.session);
        ended
    }

    async fn session(&self, deadline: Instant) -> Result<InUse<'_>, String> {
        let place = timeout_at(deadline, self.places.acquire()).await;
        let place =
            place.map_err(|_| "timed out waiting for a free database connection".to_owned())?;
        let place = place.map_err(|_| "the connection pool is closed".to_owned())?;
        let in_use = |session| InUse {
            session,
            _place: place,
        };
        while let Some(mut session) = self.take() {
            // The server may have disappeared or become read-only since the session was last used.
            let soon = Instant::now() + Duration::from_millis(DATABASE_CONNECT_MS_MAX);
            if session.is_writable(deadline.min(soon)).await == Ok(true) {
                return Ok(in_use(session));
            }
            // Each of the other sessions would take as long to time out.
            if Instant::now() >= soon {
                lock(&self.idle).clear();
            }
        }
        let wait = self.may_try()?;
        let opened = timeout_at(deadline, connect::open(&self.server, &self.cursor)).await;
        if opened.is_err() {
            self.cursor.advance();
        }
        match opened.unwrap_or_else(|_| Err(NO_ANSWER.to_owned().into())) {
            Ok(session) => {
                *lock(&self.away) = None;
                Ok(in_use(session))
            }
            Err(LoginError { problem, .. }) => {
                tracing::warn!(problem, "failed to connect to the database");
                *lock(&self.away) = Some(Away {
                    problem: problem.clone(),
                    until: Instant::now() + wait,
                    wait,
                });
                Err(problem)
            }
        }
    }

    /// Fails if the server is in backoff. Otherwise returns the backoff to apply if this attempt
    /// fails.
    fn may_try(&self) -> Result<Duration, String> {
        let mut away = lock(&self.away);
        let Some(away) = &mut *away else {
            return Ok(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        };
        let now = Instant::now();
        if now < away.until {
            return Err(away.problem.clone());
        }
        // Hold off other callers while this one probes the server.
        away.until = now + away.wait;
        Ok((away.wait * 2).min(Duration::from_millis(DATABASE_RETRY_MS_MAX)))
    }

    fn take(&self) -> Option<Session> {
        let mut idle = lock(&self.idle);
        idle.retain(Session::is_fresh);
        idle.pop()
    }

    fn give_back(&self, mut session: Session) {
        if session.is_reusable() {
            session.since = Instant::now();
            lock(&self.idle).push(session);
        }
    }
}
