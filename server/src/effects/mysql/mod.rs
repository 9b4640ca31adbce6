//! Executes calls to MySQL and MariaDB, on the active node only.

mod accounts;
mod connect;
mod creation;
pub(super) mod dsn;
#[doc(hidden)]
pub mod fuzz;
mod marker;
mod revocation;
mod rotation;
mod script;
mod session;

use std::{collections::BTreeMap, time::Duration};

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, MYSQL_PLUGIN, Statements,
};
use tenure_core::{lease::credential::ChangeOutcome, state::ConnectionKey};
use tokio::time::Instant;

use self::{
    accounts::CreatedHosts,
    connect::LoginCache,
    session::{IfLocked, Session, SessionError, code},
};
use super::{
    driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser, PasswordUpdate, UserMarker},
    session_pool::{Pool, Poolable, PooledSession, Pools},
};
use crate::limits::DATABASE_STATEMENT_MS_MAX;

const TOO_LATE: &str = "timed out before the statements could run";

/// The driver for MySQL and MariaDB.
#[derive(Default)]
pub struct MysqlDriver {
    pools: Pools<Session>,
}

fn outcome(result: Result<(), SessionError>) -> DatabaseOutcome {
    result.map_or_else(DatabaseOutcome::from, |()| DatabaseOutcome::Done)
}

/// Releases a session's lock, and returns the session to its pool.
async fn check_in(pool: &Pool<Session>, mut pooled: PooledSession<'_, Session>, deadline: Instant) {
    pooled.session.unlock(deadline).await;
    pool.release(pooled.session);
}

#[tonic::async_trait]
impl DatabaseDriver for MysqlDriver {
    fn plugin_name(&self) -> &'static str {
        MYSQL_PLUGIN
    }

    async fn log_in(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let pool = self.pools.get(server);
        let pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        check_in(&pool, pooled, deadline).await;
        DatabaseOutcome::Done
    }

    async fn test_connection(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        if let Err(problem) = Session::open(server, &LoginCache::default(), deadline).await {
            return DatabaseOutcome::Unreachable(problem);
        }
        self.retry_now(&server.connection);
        DatabaseOutcome::Done
    }

    async fn check_admin(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let mut session = match Session::open(server, &LoginCache::default(), deadline).await {
            Ok(session) => session,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        match accounts::exists(&mut session, "tenure", "check.invalid", deadline).await {
            Err(error) if error.is_one_of(&code::ACCESS_DENIED) => DatabaseOutcome::Refused(
                "the admin needs the CREATE USER privilege to revoke the existing users".to_owned(),
            ),
            result => outcome(result.map(drop)),
        }
    }

    async fn check_name_is_free(
        &self,
        server: &DatabaseServer,
        name: &str,
        creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome {
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let hosts = CreatedHosts::from_statements(creation, &pooled.session);
        let result =
            creation::check_name_is_free(&mut pooled.session, name, &hosts, deadline).await;
        check_in(&pool, pooled, deadline).await;
        outcome(result)
    }

    async fn create_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        UserMarker { cluster, .. }: UserMarker<'_>,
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
        let session = &mut pooled.session;
        let result = creation::create(session, (server, user), cluster, is_in_time, deadline).await;
        check_in(&pool, pooled, deadline).await;
        result
    }

    async fn renew_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        // An account has no expiry time to extend.
        if user.templates.is_empty() {
            return DatabaseOutcome::Done;
        }
        let pool = self.pools.get(server);
        let mut pooled = match pool.check_out_session(deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        let session = &mut pooled.session;
        let mut result = session
            .lock_user((server, &user.name), IfLocked::Fail, deadline)
            .await;
        if result.is_ok() {
            result = script::run_all(session, user, deadline).await;
        }
        check_in(&pool, pooled, deadline).await;
        outcome(result)
    }

    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let pool = self.pools.get(server);
        let statement_timeout = Duration::from_millis(DATABASE_STATEMENT_MS_MAX);
        let stop_at = Instant::now() + 2 * statement_timeout;

        let mut results = Vec::with_capacity(users.len());
        for user in users {
            // One statement timeout to wait for the lock, and two for the work.
            let deadline = Instant::now() + 3 * statement_timeout;
            let mut pooled = match pool.check_out_session(deadline).await {
                Ok(pooled) => pooled,
                Err(problem) if results.is_empty() => return Err(problem),
                Err(_) => break,
            };

            let result = revocation::revoke(&mut pooled.session, server, user, deadline).await;
            match result {
                Ok(()) => check_in(&pool, pooled, deadline).await,
                // Close the session. The failure may be a missing privilege, and if an operator
                // grants it, only new sessions get it.
                Err(_) => drop(pooled),
            }
            results.push(result.err().map(SessionError::into_message));

            if Instant::now() >= stop_at {
                break;
            }
        }

        Ok(results)
    }

    async fn set_password(
        &self,
        server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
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
        let session = &mut pooled.session;
        let result = rotation::set_password(session, (server, update), is_in_time, deadline).await;
        check_in(&pool, pooled, deadline).await;
        result
    }

    async fn accepts_password(&self, server: &DatabaseServer, deadline: Instant) -> Option<bool> {
        match connect::open(server, &LoginCache::default(), deadline).await {
            Ok(_) => Some(true),
            Err(error) => error.is_one_of(&code::WRONG_PASSWORD).then_some(false),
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
        let accounts = marker::list(&mut pooled.session, (cluster, &server.connection), deadline);
        // After a failure the session is closed, as in `drop_users`.
        let accounts = accounts.await.map_err(SessionError::into_message)?;
        check_in(&pool, pooled, deadline).await;

        let mut users = BTreeMap::<_, Vec<_>>::new();
        for (name, host) in accounts
            .into_iter()
            .filter(|(name, _)| name.as_str() > after)
        {
            users.entry(name).or_default().push(host);
        }
        let users = users.into_iter().map(|(name, hosts)| MarkedUser {
            name,
            lease: None,
            issued: None,
            hosts,
        });
        Ok(users.collect())
    }

    fn reset(&self, connection: &ConnectionKey) {
        self.pools.remove(connection);
    }

    fn retry_now(&self, connection: &ConnectionKey) {
        self.pools.retry_now(connection);
    }

    fn sweep(&self) {
        self.pools.sweep();
    }

    fn close(&self) {
        self.pools.clear();
    }
}
