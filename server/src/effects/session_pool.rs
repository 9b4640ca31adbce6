//! The session pools of a database driver. Each configured connection has a small pool. While a
//! database is unreachable, one caller at a time probes it, and the others fail immediately.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_backends::database::DatabaseServer;
use tenure_core::state::ConnectionKey;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};

use crate::limits::{
    DATABASE_CONNECT_MS_MAX, DATABASE_IDLE_MS_MAX, DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN,
};

/// The error for a database that does not respond by the deadline.
pub(super) const TIMED_OUT: &str = "timed out waiting for a response";

/// A database session that can be pooled.
#[tonic::async_trait]
pub(super) trait Poolable: Sized + Send {
    /// State shared by a pool's logins, which records the address to try first.
    type Cursor: Default + Send + Sync;

    /// Logs in to a server that accepts writes.
    async fn open(
        server: &DatabaseServer,
        cursor: &Self::Cursor,
        deadline: Instant,
    ) -> Result<Self, String>;

    /// Releases the locks that the last operation left.
    async fn release_locks(&mut self, _deadline: Instant) {}

    /// Returns whether the session may return to the pool.
    fn is_reusable(&self) -> bool;

    /// Returns whether the server still responds and accepts writes.
    async fn is_ready(&mut self, deadline: Instant) -> bool;
}

/// This node's pools, one per connection.
pub(super) struct Pools<S: Poolable>(Mutex<BTreeMap<ConnectionKey, Arc<Pool<S>>>>);

/// The sessions of one connection.
pub(super) struct Pool<S: Poolable> {
    server: DatabaseServer,
    pub cursor: S::Cursor,
    permits: Arc<Semaphore>,
    /// Each session with the time at which it was released.
    idle: Mutex<Vec<(S, Instant)>>,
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
pub(super) struct PooledSession<S: Poolable> {
    pub session: S,
    pub pool: Arc<Pool<S>>,
    _permit: OwnedSemaphorePermit,
}

impl<S: Poolable> PooledSession<S> {
    /// Returns the session to its pool, or closes it if it is not reusable.
    pub async fn check_in(mut self, deadline: Instant) {
        self.session.release_locks(deadline).await;
        if self.session.is_reusable() {
            lock(&self.pool.idle).push((self.session, Instant::now()));
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<S: Poolable> Default for Pools<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: Poolable> Pools<S> {
    /// Returns an idle session that still works, or else opens one.
    pub async fn check_out(
        &self,
        server: &DatabaseServer,
        deadline: Instant,
    ) -> Result<PooledSession<S>, String> {
        let pool = self.get(server);
        let permit = timeout_at(deadline, Arc::clone(&pool.permits).acquire_owned())
            .await
            .map_err(|_| "timed out waiting for a free database connection".to_owned())?
            .map_err(|_| "the connection pool is closed".to_owned())?;

        let session = pool.find_or_open_session(deadline).await?;
        Ok(PooledSession {
            session,
            pool,
            _permit: permit,
        })
    }

    /// Returns a connection's pool. Creates one if the connection is new or its configuration has
    /// changed.
    fn get(&self, server: &DatabaseServer) -> Arc<Pool<S>> {
        let mut pools = lock(&self.0);
        if let Some(pool) = pools.get(&server.connection)
            && pool.server == *server
        {
            return Arc::clone(pool);
        }

        let sessions_max = usize::try_from(server.connections_max).unwrap_or(1).max(1);
        let pool = Arc::new(Pool {
            permits: Arc::new(Semaphore::new(sessions_max)),
            server: server.clone(),
            cursor: S::Cursor::default(),
            idle: Mutex::default(),
            outage: Mutex::default(),
        });
        pools.insert(server.connection, Arc::clone(&pool));
        pool
    }

    /// Returns a connection's pool, if it has one.
    pub fn find(&self, connection: &ConnectionKey) -> Option<Arc<Pool<S>>> {
        lock(&self.0).get(connection).cloned()
    }

    /// Drops a connection's pool.
    pub fn remove(&self, connection: &ConnectionKey) {
        lock(&self.0).remove(connection);
    }

    /// Drops all pools.
    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Ends a connection's backoff.
    pub fn retry_now(&self, connection: &ConnectionKey) {
        if let Some(pool) = self.find(connection)
            && let Some(outage) = &mut *lock(&pool.outage)
        {
            outage.retry_at = Instant::now();
        }
    }

    /// Closes sessions that have been idle too long, and drops unused pools.
    pub fn sweep(&self) {
        lock(&self.0).retain(|_, pool| {
            let has_sessions = !pool.fresh_sessions().is_empty();
            let outage = lock(&pool.outage);
            let is_in_backoff = outage
                .as_ref()
                .is_some_and(|outage| Instant::now() < outage.retry_at);
            has_sessions || is_in_backoff || Arc::strong_count(pool) > 1
        });
    }
}

impl<S: Poolable> Pool<S> {
    async fn find_or_open_session(&self, deadline: Instant) -> Result<S, String> {
        while let Some(mut session) = self.take_idle() {
            // The database may have disappeared or become read-only since the session was last
            // used.
            let check_deadline = Instant::now() + Duration::from_millis(DATABASE_CONNECT_MS_MAX);
            if session.is_ready(deadline.min(check_deadline)).await {
                return Ok(session);
            }
            // The check timed out. Drop the other idle sessions, because each would take as long to
            // fail.
            if Instant::now() >= check_deadline {
                lock(&self.idle).clear();
            }
        }

        let backoff = self.check_backoff()?;
        match S::open(&self.server, &self.cursor, deadline).await {
            Ok(session) => {
                *lock(&self.outage) = None;
                Ok(session)
            }
            Err(problem) => {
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

    fn take_idle(&self) -> Option<S> {
        self.fresh_sessions().pop().map(|(session, _)| session)
    }

    /// Closes the sessions that have been idle too long, and returns the others.
    fn fresh_sessions(&self) -> MutexGuard<'_, Vec<(S, Instant)>> {
        let idle_timeout = Duration::from_millis(DATABASE_IDLE_MS_MAX);
        let mut idle = lock(&self.idle);
        idle.retain(|(session, since)| session.is_reusable() && since.elapsed() < idle_timeout);
        idle
    }
}
