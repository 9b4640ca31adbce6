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

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, POSTGRESQL_PLUGIN, Statements,
};
use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::{Instant, timeout_at};

use self::{
    connect::HostCursor,
    session::{Session, SessionError},
};
use super::{
    driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser, PasswordUpdate, UserMarker},
    pooled_driver::{DatabaseSession, IncompleteRevocation, PooledDriver},
    session_pool::{Poolable, TIMED_OUT},
};
use crate::limits::DATABASE_SESSION_DROPPED_USERS_MAX;

/// Returns the PostgreSQL driver.
pub(super) fn driver() -> Box<dyn DatabaseDriver> {
    PooledDriver::<Session>::boxed()
}

#[tonic::async_trait]
impl DatabaseSession for Session {
    const PLUGIN_NAME: &'static str = POSTGRESQL_PLUGIN;
    const HAS_EXPIRY_TIME: bool = true;
    const DROPS_IN_BATCHES: bool = true;

    async fn verify(server: &DatabaseServer, deadline: Instant) -> Result<Option<Self>, String> {
        timeout_at(deadline, connect::verify(server))
            .await
            .map_err(|_| TIMED_OUT.to_owned())?
            .map_err(|error| error.problem)
    }

    async fn accepts_password(
        server: &DatabaseServer,
        cursor: Option<&HostCursor>,
        deadline: Instant,
    ) -> Option<bool> {
        let cursor = cursor.cloned().unwrap_or_default();
        match timeout_at(deadline, connect::open(server, &cursor)).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(error)) if error.is_wrong_password => Some(false),
            _ => None,
        }
    }

    async fn check_admin(&mut self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome {
        let check = statements::check_admin_sql(&server.connection);
        match self.run(&check, deadline).await {
            Ok(()) => DatabaseOutcome::Done,
            Err(SessionError::Rejected(problem)) => DatabaseOutcome::Refused(problem),
            Err(failed) => DatabaseOutcome::Unreachable(failed.into_message()),
        }
    }

    async fn check_name_is_free(
        &mut self,
        name: &str,
        _creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome {
        let query = statements::find_user_query(name);
        match self.query(&query, deadline).await {
            Ok(rows) if rows.is_empty() => DatabaseOutcome::Done,
            Ok(_) => DatabaseOutcome::Refused(statements::USER_EXISTS.to_owned()),
            Err(error) => DatabaseOutcome::Unreachable(error.into_message()),
        }
    }

    async fn create_user(
        &mut self,
        (server, cursor): (&DatabaseServer, &HostCursor),
        user: &Statements,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let marker = marker::encode(marker, &server.connection);
        let is_plain = plain_creation::is_plain_creation(user);
        let mut result = self
            .run_creation((user, &marker), is_plain, is_in_time, deadline)
            .await;

        // Only a user with groups can lock the admin out.
        if result.is_ok() && !is_plain {
            let login = (server, cursor.clone());
            result = lockout::check_new_user(self, login, &user.name, deadline).await;
        }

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
        &mut self,
        _server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        let sql = statements::alter_user_sql(&defaults::renewal(user));
        match self.run(&sql, deadline).await {
            Ok(()) => DatabaseOutcome::Done,
            Err(SessionError::ConnectionLost(problem) | SessionError::TimedOut(problem)) => {
                DatabaseOutcome::Unreachable(problem)
            }
            Err(error) => DatabaseOutcome::Refused(error.into_message()),
        }
    }

    async fn list_users(
        &mut self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String> {
        let marker = marker::prefix(cluster, &server.connection);
        let found = self.list_marked_users(&marker, after, deadline).await;
        found.map_err(SessionError::into_message)
    }

    async fn set_password(
        &mut self,
        _server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        let user = update.map(defaults::rotation);
        let user = user.as_ref();

        match self.rotate_password(user, is_in_time, deadline).await {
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

    async fn drop_users(
        &mut self,
        _server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
        deadline: Instant,
    ) -> Result<Option<IncompleteRevocation>, String> {
        revocation::revoke(self, users, deadline).await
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
