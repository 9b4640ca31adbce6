//! Executes calls to PostgreSQL, on the active node only.

pub(super) mod address;
mod connect;
mod defaults;
mod lockout;
mod marker;
mod plain_creation;
mod revocation;
mod scram;
mod script;
mod session;
mod statements;
mod tls;
pub(super) mod transaction_control;

use std::time::Duration;

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, POSTGRESQL_PLUGIN, Statements,
};
use tenure_core::{lease::credential::ChangeOutcome, state::ConnectionKey};
use tokio::time::{Instant, timeout_at};

use self::{
    connect::HostCursor,
    revocation::IncompleteRevocation,
    session::{Session, SessionError},
};
use super::{
    driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser, PasswordUpdate, UserMarker},
    session_pool::{Pool, Poolable, Pools, TIMED_OUT},
};
use crate::limits::{DATABASE_SESSION_DROPPED_USERS_MAX, DATABASE_STATEMENT_MS_MAX};

/// The PostgreSQL driver.
#[derive(Default)]
pub struct PostgresDriver {
    pools: Pools<Session>,
}

#[tonic::async_trait]
impl DatabaseDriver for PostgresDriver {
    fn plugin_name(&self) -> &'static str {
        POSTGRESQL_PLUGIN
    }

    async fn log_in(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let pool = self.pools.get(server);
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

    async fn check_name_is_free(
        &self,
        server: &DatabaseServer,
        name: &str,
        _creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome {
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let query = statements::find_user_query(name);
        let found = pooled.session.query(&query, deadline).await;
        pool.release(pooled.session);
        match found {
            Ok(rows) if rows.is_empty() => DatabaseOutcome::Done,
            Ok(_) => DatabaseOutcome::Refused(statements::USER_EXISTS.to_owned()),
            Err(error) => DatabaseOutcome::Unreachable(error.into_message()),
        }
    }

    async fn accepts_password(&self, server: &DatabaseServer, deadline: Instant) -> Option<bool> {
        let pool = self.pools.find(&server.connection);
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
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => {
                return (
                    DatabaseOutcome::Unreachable(problem),
                    ChangeOutcome::NoEffect,
                );
            }
        };

        let marker = marker::encode(marker, &server.connection);
        let is_plain = plain_creation::is_plain_creation(user);
        let session = &mut pooled.session;
        let mut result = session
            .create_user((user, &marker), is_plain, is_in_time, deadline)
            .await;

        // Only a user with groups can lock the admin out.
        if result.is_ok() && !is_plain {
            let login = (server, pool.cursor.clone());
            result = lockout::check_new_user(session, login, &user.name, deadline).await;
        }
        pool.release(pooled.session);

        match result {
            Ok(()) => (DatabaseOutcome::Done, ChangeOutcome::Finished),
            Err(SessionError::ConnectionLost(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                ChangeOutcome::Interrupted,
            ),
            Err(SessionError::TimedOut(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                ChangeOutcome::Finished,
            ),
            // The existing user belongs to someone else.
            Err(SessionError::UserExists(problem)) => {
                (DatabaseOutcome::Refused(problem), ChangeOutcome::NoEffect)
            }
            // Statements that end their own transaction may leave a user behind.
            Err(error) => {
                let problem = statements::redact_password(error.into_message(), Some(user));
                (DatabaseOutcome::Refused(problem), ChangeOutcome::Finished)
            }
        }
    }

    async fn renew_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let sql = statements::alter_user_sql(&defaults::renewal(user));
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
        let pool = self.pools.get(server);
        let mut pooled = pool.check_out_session(deadline).await?;
        let marker = marker::prefix(cluster, &server.connection);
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
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let user = update.map(defaults::rotation);
        let user = user.as_ref();
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => {
                return (
                    DatabaseOutcome::Unreachable(problem),
                    ChangeOutcome::NoEffect,
                );
            }
        };

        let result = pooled
            .session
            .rotate_password(user, is_in_time, deadline)
            .await;
        pool.release(pooled.session);

        match result {
            Ok(()) => (DatabaseOutcome::Done, ChangeOutcome::Finished),
            Err(SessionError::ConnectionLost(problem)) => (
                DatabaseOutcome::Unreachable(problem),
                ChangeOutcome::Interrupted,
            ),
            Err(error) => {
                let problem = statements::redact_password(error.into_message(), user);
                (DatabaseOutcome::Refused(problem), ChangeOutcome::Finished)
            }
        }
    }

    fn reset(&self, connection: &ConnectionKey) {
        self.pools.remove(connection);
    }

    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let pool = self.pools.get(server);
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
        self.pools.sweep();
    }

    fn retry_now(&self, connection: &ConnectionKey) {
        self.pools.retry_now(connection);
    }

    fn close(&self) {
        self.pools.clear();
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
        let session = timeout_at(deadline, connect::verify(server))
            .await
            .map_err(|_| TIMED_OUT.to_owned())?
            .map_err(|error| error.problem)?;
        self.retry_now(&server.connection);
        Ok(session)
    }
}

impl Pool<Session> {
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
}

#[tonic::async_trait]
impl Poolable for Session {
    type Cursor = HostCursor;

    async fn open(
        server: &DatabaseServer,
        cursor: &HostCursor,
        deadline: Instant,
    ) -> Result<Self, String> {
        let Ok(opened) = timeout_at(deadline, connect::open(server, cursor)).await else {
            cursor.advance();
            return Err(TIMED_OUT.to_owned());
        };
        opened.map_err(|error| error.problem)
    }

    fn is_reusable(&self) -> bool {
        self.is_open() && self.revocations_attempted < DATABASE_SESSION_DROPPED_USERS_MAX
    }

    async fn is_ready(&mut self, deadline: Instant) -> bool {
        self.is_writable(deadline).await == Ok(true)
    }
}
