//! The steps that all database drivers share: checking sessions out and in, reporting an
//! unreachable database, and dividing revocations. A type of database implements
//! [`DatabaseSession`].

use std::time::Duration;

use tenure_backends::database::{
    DatabaseOutcome::{self, Unreachable},
    DatabaseServer, DatabaseUserRevocation, Statements,
};
use tenure_core::{lease::credential::ChangeOutcome, state::ConnectionKey};
use tokio::time::Instant;

use super::{
    driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser, PasswordUpdate, UserMarker},
    session_pool::{Poolable, Pools},
};
use crate::limits::DATABASE_STATEMENT_MS_MAX;

const STATEMENT_TIMEOUT: Duration = Duration::from_millis(DATABASE_STATEMENT_MS_MAX);

/// Why some users are not revoked.
pub(super) struct IncompleteRevocation {
    pub problem: String,
    /// Whether the users of a batch may have been dropped, so that only their sessions remain.
    pub is_committed: bool,
}

/// The operations on one session. Each has the contract of its namesake in [`DatabaseDriver`], and
/// maps the database's errors to outcomes.
#[tonic::async_trait]
pub(super) trait DatabaseSession: Poolable + 'static {
    const PLUGIN_NAME: &'static str;
    /// Whether a user has an expiry time, which a renewal extends even if it has no statements.
    const HAS_EXPIRY_TIME: bool;
    /// Whether [`Self::drop_users`] accepts several users, which it drops in one transaction.
    const DROPS_IN_BATCHES: bool;

    /// Logs in outside the pool. May return `None` if the database is read-only.
    async fn verify(server: &DatabaseServer, deadline: Instant) -> Result<Option<Self>, String>;

    /// `cursor` belongs to the connection's pool, if it has one.
    async fn accepts_password(
        server: &DatabaseServer,
        cursor: Option<&Self::Cursor>,
        deadline: Instant,
    ) -> Option<bool>;

    async fn check_admin(&mut self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome;

    async fn check_name_is_free(
        &mut self,
        name: &str,
        creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome;

    async fn create_user(
        &mut self,
        login: (&DatabaseServer, &Self::Cursor),
        user: &Statements,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome);

    async fn renew_user(
        &mut self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome;

    /// Returns `None` if all users are revoked. If the session breaks, that is a failure of these
    /// users, not an outage.
    ///
    /// # Errors
    /// The database is busy with other work.
    async fn drop_users(
        &mut self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
        deadline: Instant,
    ) -> Result<Option<IncompleteRevocation>, String>;

    async fn set_password(
        &mut self,
        server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome);

    async fn list_users(
        &mut self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String>;
}

/// The driver of the database that has sessions of type `S`.
pub(super) struct PooledDriver<S: DatabaseSession> {
    pools: Pools<S>,
}

impl<S: DatabaseSession> PooledDriver<S> {
    pub fn boxed() -> Box<dyn DatabaseDriver> {
        let pools = Pools::default();
        Box::new(Self { pools })
    }

    /// Logs in outside the pool. A success ends the connection's backoff.
    async fn verify(
        &self,
        server: &DatabaseServer,
        deadline: Instant,
    ) -> Result<Option<S>, String> {
        let session = S::verify(server, deadline).await?;
        self.pools.retry_now(&server.connection);
        Ok(session)
    }

    /// Drops users on one session.
    async fn drop_together(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Option<IncompleteRevocation>, String> {
        // One statement timeout to wait for the lock, and two for the work.
        let deadline = Instant::now() + 3 * STATEMENT_TIMEOUT;

        let mut pooled = self.pools.check_out(server, deadline).await?;
        let result = pooled.session.drop_users(server, users, deadline).await;
        pooled.check_in(deadline).await;
        result
    }
}

#[tonic::async_trait]
impl<S: DatabaseSession> DatabaseDriver for PooledDriver<S> {
    fn plugin_name(&self) -> &'static str {
        S::PLUGIN_NAME
    }

    async fn log_in(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        match self.pools.check_out(server, deadline).await {
            Ok(pooled) => pooled.check_in(deadline).await,
            Err(problem) => return Unreachable(problem),
        }
        DatabaseOutcome::Done
    }

    async fn test_connection(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let verified = self.verify(server, deadline).await;
        verified.map_or_else(Unreachable, |_| DatabaseOutcome::Done)
    }

    async fn check_admin(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        match self.verify(server, deadline).await {
            Ok(Some(mut session)) => session.check_admin(server, deadline).await,
            Ok(None) => Unreachable("the server is read-only".to_owned()),
            Err(problem) => Unreachable(problem),
        }
    }

    async fn check_name_is_free(
        &self,
        server: &DatabaseServer,
        name: &str,
        creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome {
        let mut pooled = match self.pools.check_out(server, deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return Unreachable(problem),
        };

        let outcome = pooled
            .session
            .check_name_is_free(name, creation, deadline)
            .await;
        pooled.check_in(deadline).await;
        outcome
    }

    async fn create_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let mut pooled = match self.pools.check_out(server, deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return (Unreachable(problem), ChangeOutcome::NoEffect),
        };

        let login = (server, &pooled.pool.cursor);
        let outcome = pooled
            .session
            .create_user(login, user, marker, is_in_time, deadline)
            .await;
        pooled.check_in(deadline).await;
        outcome
    }

    async fn renew_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        if !S::HAS_EXPIRY_TIME && user.templates.is_empty() {
            return DatabaseOutcome::Done;
        }

        let mut pooled = match self.pools.check_out(server, deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return Unreachable(problem),
        };

        let outcome = pooled.session.renew_user(server, user, deadline).await;
        pooled.check_in(deadline).await;
        outcome
    }

    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let stop_at = Instant::now() + 2 * STATEMENT_TIMEOUT;

        // One failure rolls back the whole batch, so the users are then revoked one by one.
        let mut error_after_commit = None;
        if S::DROPS_IN_BATCHES && users.len() > 1 {
            let Some(incomplete) = self.drop_together(server, users).await? else {
                return Ok(vec![None; users.len()]);
            };
            error_after_commit = incomplete.is_committed.then_some(incomplete.problem);
        }

        let mut results = Vec::with_capacity(users.len());
        for user in users {
            let user = DatabaseUserRevocation {
                is_retry: error_after_commit.is_some() || user.is_retry,
                ..user.clone()
            };
            match self.drop_together(server, &[user]).await {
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

    async fn set_password(
        &self,
        server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let mut pooled = match self.pools.check_out(server, deadline).await {
            Ok(pooled) => pooled,
            Err(problem) => return (Unreachable(problem), ChangeOutcome::NoEffect),
        };

        let outcome = pooled
            .session
            .set_password(server, update, is_in_time, deadline)
            .await;
        pooled.check_in(deadline).await;
        outcome
    }

    async fn accepts_password(&self, server: &DatabaseServer, deadline: Instant) -> Option<bool> {
        let pool = self.pools.find(&server.connection);
        S::accepts_password(server, pool.as_ref().map(|pool| &pool.cursor), deadline).await
    }

    async fn list_users(
        &self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String> {
        let mut pooled = self.pools.check_out(server, deadline).await?;
        let users = pooled
            .session
            .list_users(server, cluster, after, deadline)
            .await;
        pooled.check_in(deadline).await;
        users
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
