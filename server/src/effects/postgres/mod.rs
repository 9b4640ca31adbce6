//! Calls to PostgreSQL servers, by the active node alone. Each connection that users have configured has a few sessions;
//! while its server is away, one caller at a time finds out whether it is back, and the others are told at once.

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

const NO_ANSWER: &str = "no answer in time";

/// Id of this cluster, which no snapshot brings into another one.
pub type ClusterId = [u8; 16];

/// The sessions of this node.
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

/// A server that wasn't reached.
struct Away {
    problem: String,
    /// Until then nobody tries.
    until: Instant,
    wait: Duration,
}

/// A session in use.
struct InUse<'a> {
    session: Session,
    _place: SemaphorePermit<'a>,
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Databases {
    /// Makes a call.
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
            // The session has just answered.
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

    /// Whether the server takes this password; `None`: it can't be asked.
    pub async fn admits(&self, server: &PostgresServer, deadline: Instant) -> Option<bool> {
        let pool = lock(&self.pools).get(&server.connection).cloned();
        let cursor = pool.map(|pool| pool.cursor.clone()).unwrap_or_default();
        match timeout_at(deadline, connect::open(server, &cursor)).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(error)) if error.is_password => Some(false),
            _ => None,
        }
    }

    /// Makes a user for a lease, if it is in time when the server is told. Says also whether there is one now.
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
            // It is another one's.
            Err(Failed::Exists(problem)) => (PostgresAnswer::Refused(problem), Made::No),
            // Statements that end their transaction may leave a user behind.
            Err(refused) => {
                let problem = statements::without_password(refused.into_problem(), Some(user));
                (PostgresAnswer::Refused(problem), Made::Yes)
            }
        }
    }

    /// The users behind `after` that this connection of this cluster has made, as far as they bear its mark: a page of them.
    ///
    /// # Errors
    /// The server can't be asked.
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

    /// Changes a password, if it is in time when the server is told; a call that only logs in waits for whoever does.
    /// Says also whether this attempt may have changed it.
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

    /// Forgets the sessions of a connection: the next call opens new ones.
    pub fn reset(&self, connection: &ConnectionKey) {
        lock(&self.pools).remove(connection);
    }

    /// Ends users, and says of each why it isn't gone, if it isn't. Where that takes long it says nothing of the last
    /// ones: whoever can't be ended holds up nobody else for ever.
    ///
    /// # Errors
    /// The server wasn't reached, or was busy with others.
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

    /// Closes what nobody has used for long, and forgets servers without a session.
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

    /// Lets the next caller try a server that was away, whenever that was.
    pub fn try_again(&self, connection: &ConnectionKey) {
        if let Some(pool) = lock(&self.pools).get(connection)
            && let Some(away) = &mut *lock(&pool.away)
        {
            away.until = Instant::now();
        }
    }

    /// Ends all sessions that nobody uses: this node is active no more.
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
        // It is new, or was configured otherwise.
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
    /// Ends users in one transaction, and says why they aren't gone, if they aren't. A session that has just answered and
    /// breaks over them counts as a refusal, too.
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
        let place = place.map_err(|_| "all connections are in use".to_owned())?;
        let place = place.map_err(|_| "the connections are closed".to_owned())?;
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
                tracing::warn!(problem, "a database can't be reached");
                *lock(&self.away) = Some(Away {
                    problem: problem.clone(),
                    until: Instant::now() + wait,
                    wait,
                });
                Err(problem)
            }
        }
    }

    /// Whether the caller may try to reach the server, and how long others wait if that fails.
    fn may_try(&self) -> Result<Duration, String> {
        let mut away = lock(&self.away);
        let Some(away) = &mut *away else {
            return Ok(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        };
        let now = Instant::now();
        if now < away.until {
            return Err(away.problem.clone());
        }
        // One at a time.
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
