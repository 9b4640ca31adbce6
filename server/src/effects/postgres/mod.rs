//! Executes calls to PostgreSQL, on the active node only. Each configured connection has a small
//! pool of sessions. While a database is unreachable, one caller at a time probes it, and the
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

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, POSTGRESQL_PLUGIN, Statements,
};
use tenure_core::{barrier::NameChain, lease::credential::CreationOutcome, state::ConnectionKey};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout_at},
};

use self::{
    connect::{HostCursor, LoginError},
    revocation::IncompleteRevocation,
    session::{Session, SessionError},
};
use super::driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser};
use crate::limits::{
    DATABASE_CONNECT_MS_MAX, DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN,
    DATABASE_STATEMENT_MS_MAX,
};

const TIMED_OUT: &str = "timed out waiting for a response";

/// The PostgreSQL driver. Holds this node's session pools, one per connection.
#[derive(Default)]
pub struct PostgresDriver {
    pools: Mutex<BTreeMap<ConnectionKey, Arc<Pool>>>,
}

/// The sessions of one connection.
struct Pool {
    server: DatabaseServer,
    cursor: HostCursor,
    permits: Semaphore,
    idle: Mutex<Vec<Session>>,
    outage: Mutex<Option<Outage>>,
}

/// The backoff state of an unreachable database.
struct Outage {
    problem: String,
    /// The earliest time for the next attempt.
    retry_at: Instant,
    backoff: Duration,
}

/// A session that is checked out of its pool.
struct PooledSession<'a> {
    session: Session,
    _permit: SemaphorePermit<'a>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[tonic::async_trait]
impl DatabaseDriver for PostgresDriver {
    fn plugin_name(&self) -> &'static str {
        POSTGRESQL_PLUGIN
    }

    async fn log_in(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let pool = self.pool(server);
        // Checking out a session verifies the login.
        let pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        pool.release(pooled.session);
        DatabaseOutcome::Done
    }

    async fn test_connection(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        match self.verify(server, deadline).await {
            Ok(_) => DatabaseOutcome::Done,
            Err(problem) => DatabaseOutcome::Unreachable(problem),
        }
    }

    async fn check_admin(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let mut session = match self.verify(server, deadline).await {
            Ok(Some(session)) => session,
            Ok(None) => return DatabaseOutcome::Unreachable("the server is read-only".to_owned()),
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let check = statements::check_admin_sql(&server.connection);
        match session.run(&check, deadline).await {
            Ok(()) => DatabaseOutcome::Done,
            Err(SessionError::Rejected(problem)) => DatabaseOutcome::Refused(problem),
            Err(failed) => DatabaseOutcome::Unreachable(failed.into_message()),
        }
    }

    async fn accepts_password(&self, server: &DatabaseServer, deadline: Instant) -> Option<bool> {
        let pool = lock(&self.pools).get(&server.connection).cloned();
        let cursor = pool.map(|pool| pool.cursor.clone()).unwrap_or_default();
        match timeout_at(deadline, connect::open(server, &cursor)).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(error)) if error.is_wrong_password => Some(false),
            _ => None,
        }
    }

    async fn create_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        (lease, cluster): (&NameChain, Option<ClusterId>),
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, CreationOutcome) {
        let pool = self.pool(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => {
                return (
                    DatabaseOutcome::Unreachable(problem),
                    CreationOutcome::NotCreated,
                );
            }
        };
        let marker = statements::user_marker(cluster, &server.connection, Some(lease));
        let result = (pooled.session)
            .create_user((user, &marker), is_in_time, deadline)
            .await;
        pool.release(pooled.session);
        match result {
            Ok(()) => (DatabaseOutcome::Done, CreationOutcome::Finished),
            Err(SessionError::ConnectionLost(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                CreationOutcome::Interrupted,
            ),
            Err(SessionError::TimedOut(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                CreationOutcome::Finished,
            ),
            // The existing user belongs to someone else.
            Err(SessionError::UserExists(problem)) => (
                DatabaseOutcome::Refused(problem),
                CreationOutcome::NotCreated,
            ),
            // Statements that end their own transaction may leave a user behind.
            Err(error) => {
                let problem = statements::redact_password(error.into_message(), Some(user));
                (DatabaseOutcome::Refused(problem), CreationOutcome::Finished)
            }
        }
    }

    async fn renew_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        let pool = self.pool(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let sql = statements::alter_user_sql(user);
        let result = pooled.session.run(&sql, deadline).await;
        pool.release(pooled.session);
        match result {
            Ok(()) => DatabaseOutcome::Done,
            Err(SessionError::ConnectionLost(problem) | SessionError::TimedOut(problem)) => {
                DatabaseOutcome::Unreachable(problem)
            }
            Err(error) => DatabaseOutcome::Refused(error.into_message()),
        }
    }

    async fn list_users(
        &self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String> {
        let pool = self.pool(server);
        let mut pooled = pool.check_out_session(deadline).await?;
        let marker = statements::user_marker(cluster, &server.connection, None);
        let found = pooled
            .session
            .list_marked_users(&marker, after, deadline)
            .await;
        pool.release(pooled.session);
        found.map_err(SessionError::into_message)
    }

    async fn set_password(
        &self,
        server: &DatabaseServer,
        user: Option<&Statements>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, CreationOutcome) {
        let pool = self.pool(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => {
                return (
                    DatabaseOutcome::Unreachable(problem),
                    CreationOutcome::NotCreated,
                );
            }
        };
        let result = pooled
            .session
            .rotate_password(user, is_in_time, deadline)
            .await;
        pool.release(pooled.session);
        match result {
            Ok(()) => (DatabaseOutcome::Done, CreationOutcome::Finished),
            Err(SessionError::ConnectionLost(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                CreationOutcome::Interrupted,
            ),
            Err(error) => {
                let problem = statements::redact_password(error.into_message(), user);
                (DatabaseOutcome::Refused(problem), CreationOutcome::Finished)
            }
        }
    }

    fn reset(&self, connection: &ConnectionKey) {
        lock(&self.pools).remove(connection);
    }

    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let pool = self.pool(server);
        let stop_at = Instant::now() + Duration::from_millis(2 * DATABASE_STATEMENT_MS_MAX);
        // One failure rolls back the whole batch, so the users are then revoked one by one.
        let mut error_after_commit = None;
        if users.len() > 1 {
            match pool.revoke(users).await? {
                None => return Ok(vec![None; users.len()]),
                Some(incomplete) => {
                    error_after_commit = incomplete.is_committed.then_some(incomplete.problem)
                }
            }
        }
        let mut results = Vec::with_capacity(users.len());
        for user in users {
            let user = DatabaseUserRevocation {
                is_retry: error_after_commit.is_some() || user.is_retry,
                ..user.clone()
            };
            match pool.revoke(&[user]).await {
                Ok(result) => results.push(result.map(|incomplete| incomplete.problem)),
                Err(problem) if results.is_empty() && error_after_commit.is_none() => {
                    return Err(problem);
                }
                Err(_) => break,
            }
            if Instant::now() >= stop_at {
                break;
            }
        }
        // The batch may already have dropped the users that the loop did not reach. Report its
        // error for them, so that their next attempt counts as a retry and checks for sessions that
        // are still open.
        if error_after_commit.is_some() {
            results.resize(users.len(), error_after_commit);
        }
        Ok(results)
    }

    fn sweep(&self) {
        lock(&self.pools).retain(|_, pool| {
            let mut idle = lock(&pool.idle);
            idle.retain(Session::is_fresh);
            let outage = lock(&pool.outage);
            let is_in_backoff = outage
                .as_ref()
                .is_some_and(|outage| Instant::now() < outage.retry_at);
            !idle.is_empty() || is_in_backoff || Arc::strong_count(pool) > 1
        });
    }

    fn retry_now(&self, connection: &ConnectionKey) {
        if let Some(pool) = lock(&self.pools).get(connection)
            && let Some(outage) = &mut *lock(&pool.outage)
        {
            outage.retry_at = Instant::now();
        }
    }

    fn close(&self) {
        lock(&self.pools).clear();
    }
}

impl PostgresDriver {
    /// Verifies a configuration that is not stored yet, on a session outside the pool. Returns the
    /// session, or `None` if the database is read-only.
    async fn verify(
        &self,
        server: &DatabaseServer,
        deadline: Instant,
    ) -> Result<Option<Session>, String> {
        let opened = timeout_at(deadline, connect::verify(server)).await;
        let opened = opened.map_err(|_| TIMED_OUT.to_owned())?;
        let session = opened.map_err(|error| error.problem)?;
        self.retry_now(&server.connection);
        Ok(session)
    }

    fn pool(&self, server: &DatabaseServer) -> Arc<Pool> {
        let mut pools = lock(&self.pools);
        if let Some(pool) = pools.get(&server.connection)
            && pool.server == *server
        {
            return Arc::clone(pool);
        }
        // The connection is new, or its configuration has changed.
        let pool = Arc::new(Pool {
            permits: Semaphore::new(usize::try_from(server.connections_max).unwrap_or(1).max(1)),
            server: server.clone(),
            cursor: HostCursor::default(),
            idle: Mutex::default(),
            outage: Mutex::default(),
        });
        pools.insert(server.connection, Arc::clone(&pool));
        pool
    }
}

impl Pool {
    /// Revokes users in one transaction. Returns `None` on success, or else why the revocation is
    /// incomplete. A working session that breaks during the revocation counts as a failure of these
    /// users, not as an outage.
    async fn revoke(
        &self,
        users: &[DatabaseUserRevocation],
    ) -> Result<Option<IncompleteRevocation>, String> {
        // One statement timeout to wait for the lock, and two for the work.
        let timeout = Duration::from_millis(3 * DATABASE_STATEMENT_MS_MAX);
        let deadline = Instant::now() + timeout;
        let mut pooled = self.check_out_session(deadline).await?;
        let result = revocation::revoke(&mut pooled.session, users, deadline).await;
        self.release(pooled.session);
        result
    }

    async fn check_out_session(&self, deadline: Instant) -> Result<PooledSession<'_>, String> {
        let permit = timeout_at(deadline, self.permits.acquire()).await;
        let permit =
            permit.map_err(|_| "timed out waiting for a free database connection".to_owned())?;
        let permit = permit.map_err(|_| "the connection pool is closed".to_owned())?;
        let check_out = |session| PooledSession {
            session,
            _permit: permit,
        };
        while let Some(mut session) = self.take_idle() {
            // The database may have disappeared or become read-only since the session was last
            // used.
            let check_deadline = Instant::now() + Duration::from_millis(DATABASE_CONNECT_MS_MAX);
            if session.is_writable(deadline.min(check_deadline)).await == Ok(true) {
                return Ok(check_out(session));
            }
            // The check timed out. Drop the other idle sessions, because each would take as long to
            // fail.
            if Instant::now() >= check_deadline {
                lock(&self.idle).clear();
            }
        }
        let backoff = self.check_backoff()?;
        let opened = timeout_at(deadline, connect::open(&self.server, &self.cursor)).await;
        if opened.is_err() {
            self.cursor.advance();
        }
        match opened.unwrap_or_else(|_| Err(TIMED_OUT.to_owned().into())) {
            Ok(session) => {
                *lock(&self.outage) = None;
                Ok(check_out(session))
            }
            Err(LoginError { problem, .. }) => {
                tracing::warn!(problem, "failed to connect to the database");
                *lock(&self.outage) = Some(Outage {
                    problem: problem.clone(),
                    retry_at: Instant::now() + backoff,
                    backoff,
                });
                Err(problem)
            }
        }
    }

    /// Fails if the database is in backoff. Otherwise returns the backoff to apply if this attempt
    /// fails.
    fn check_backoff(&self) -> Result<Duration, String> {
        let mut outage = lock(&self.outage);
        let Some(outage) = &mut *outage else {
            return Ok(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        };
        let now = Instant::now();
        if now < outage.retry_at {
            return Err(outage.problem.clone());
        }
        // Make other callers fail fast while this one probes the database.
        outage.retry_at = now + outage.backoff;
        Ok((outage.backoff * 2).min(Duration::from_millis(DATABASE_RETRY_MS_MAX)))
    }

    fn take_idle(&self) -> Option<Session> {
        let mut idle = lock(&self.idle);
        idle.retain(Session::is_fresh);
        idle.pop()
    }

    fn release(&self, mut session: Session) {
        if session.is_reusable() {
            session.last_used = Instant::now();
            lock(&self.idle).push(session);
        }
    }
}
