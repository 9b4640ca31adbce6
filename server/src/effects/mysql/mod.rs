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

use std::collections::BTreeMap;

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, MYSQL_PLUGIN, Statements,
};
use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::Instant;

use self::{
    accounts::CreatedHosts,
    connect::LoginCache,
    session::{IfLocked, Session, SessionError, code},
};
use super::{
    driver::{ClusterId, DatabaseDriver, IsInTime, MarkedUser, PasswordUpdate, UserMarker},
    pooled_driver::{DatabaseSession, IncompleteRevocation, PooledDriver},
    session_pool::Poolable,
};

const TOO_LATE: &str = "timed out before the statements could run";

/// Returns the driver for MySQL and MariaDB.
pub(super) fn driver() -> Box<dyn DatabaseDriver> {
    PooledDriver::<Session>::boxed()
}

fn outcome(result: Result<(), SessionError>) -> DatabaseOutcome {
    result.map_or_else(DatabaseOutcome::from, |()| DatabaseOutcome::Done)
}

#[tonic::async_trait]
impl DatabaseSession for Session {
    const PLUGIN_NAME: &'static str = MYSQL_PLUGIN;
    const HAS_EXPIRY_TIME: bool = false;
    const DROPS_IN_BATCHES: bool = false;

    async fn verify(server: &DatabaseServer, deadline: Instant) -> Result<Option<Self>, String> {
        Self::open(server, &LoginCache::default(), deadline)
            .await
            .map(Some)
    }

    async fn accepts_password(
        server: &DatabaseServer,
        _cache: Option<&LoginCache>,
        deadline: Instant,
    ) -> Option<bool> {
        match connect::open(server, &LoginCache::default(), deadline).await {
            Ok(_) => Some(true),
            Err(error) => error.is_one_of(&code::WRONG_PASSWORD).then_some(false),
        }
    }

    async fn check_admin(
        &mut self,
        _server: &DatabaseServer,
        deadline: Instant,
    ) -> DatabaseOutcome {
        match accounts::exists(self, "tenure", "check.invalid", deadline).await {
            Err(error) if error.is_one_of(&code::ACCESS_DENIED) => DatabaseOutcome::Refused(
                "the admin needs the CREATE USER privilege to revoke the existing users".to_owned(),
            ),
            result => outcome(result.map(drop)),
        }
    }

    async fn check_name_is_free(
        &mut self,
        name: &str,
        creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome {
        let hosts = CreatedHosts::from_statements(creation, self);
        outcome(creation::check_name_is_free(self, name, &hosts, deadline).await)
    }

    async fn create_user(
        &mut self,
        (server, _): (&DatabaseServer, &LoginCache),
        user: &Statements,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        creation::create(self, (server, user), marker.cluster, is_in_time, deadline).await
    }

    async fn renew_user(
        &mut self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome {
        match self
            .lock_user((server, &user.name), IfLocked::Fail, deadline)
            .await
        {
            Ok(()) => outcome(script::run_all(self, user, deadline).await),
            Err(error) => error.into(),
        }
    }

    async fn drop_users(
        &mut self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
        deadline: Instant,
    ) -> Result<Option<IncompleteRevocation>, String> {
        for user in users {
            if let Err(error) = revocation::revoke(self, server, user, deadline).await {
                self.may_lack_privileges = true;
                return Ok(Some(IncompleteRevocation {
                    problem: error.into_message(),
                    is_committed: false,
                }));
            }
        }

        Ok(None)
    }

    async fn set_password(
        &mut self,
        server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome) {
        rotation::set_password(self, (server, update), is_in_time, deadline).await
    }

    async fn list_users(
        &mut self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String> {
        let accounts = marker::list(self, (cluster, &server.connection), deadline).await;
        self.may_lack_privileges = accounts.is_err();
        let accounts = accounts.map_err(SessionError::into_message)?;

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
}
