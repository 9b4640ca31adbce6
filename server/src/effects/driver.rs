//! The interface of a database driver. A driver owns its sessions and its SQL. Leases, the
//! revocation queue and the rotation protocol are the same for every database, and rely on the
//! contracts stated here.

use tenure_backends::database::{
    DatabaseOutcome, DatabaseServer, DatabaseUserRevocation, Statements,
};
use tenure_core::{
    barrier::NameChain,
    lease::credential::{ChangeOutcome, CreationDetails},
    state::ConnectionKey,
    types::UnixMillis,
};
use tokio::time::Instant;
use zeroize::Zeroizing;

/// This cluster's ID. Restoring a snapshot never copies it to another cluster.
pub type ClusterId = [u8; 16];

/// When a user's lease was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IssueStamp {
    /// The revision on which the lease was planned.
    pub revision: u64,
    /// The cluster time.
    pub at: UnixMillis,
}

/// The values for a new user's marker.
#[derive(Clone, Copy)]
pub struct UserMarker<'a> {
    /// The cluster that creates the user.
    pub cluster: Option<ClusterId>,
    /// The key of the user's lease.
    pub lease: &'a NameChain,
    /// When the lease was created.
    pub issued: IssueStamp,
}

/// A database user that carries a marker: a string that `create_user` stores in the database, and
/// that identifies the user's cluster and connection.
pub struct MarkedUser {
    /// The user's name.
    pub name: String,
    /// The key of the user's lease, if the marker includes it.
    pub lease: Option<NameChain>,
    /// When the lease was created, if the marker includes it.
    pub issued: Option<IssueStamp>,
    /// The hosts of the user's marked accounts, in a database whose accounts have hosts.
    pub hosts: Vec<String>,
}

/// A callback that returns whether statements may still be sent to the database. Once it returns
/// false, another node may treat the attempt as abandoned.
pub type IsInTime<'a> = &'a (dyn Fn() -> bool + Sync);

/// The result of creating a credential. It has no `Debug`, because it may hold secrets.
pub enum CreationResult {
    /// The credential was created. Holds any secrets that the external system generated, as a JSON
    /// object.
    Done(Option<Zeroizing<Vec<u8>>>),
    /// The external system rejected the request.
    Rejected(String),
    /// The external system did not respond.
    Unreachable(String),
}

/// An attempt to create a credential.
pub struct Creation {
    /// The result for the caller.
    pub result: CreationResult,
    /// Whether any part of the credential may now exist.
    pub change: ChangeOutcome,
    /// What to store with the credential, whether it is delivered or not.
    pub details: CreationDetails,
}

impl From<(CreationResult, ChangeOutcome)> for Creation {
    fn from((result, change): (CreationResult, ChangeOutcome)) -> Self {
        let details = CreationDetails::default();
        Self {
            result,
            change,
            details,
        }
    }
}

/// The user whose password is rotated, and the statements that set it.
#[derive(Clone, Copy)]
pub enum PasswordUpdate<'a> {
    /// The connection's admin user.
    Admin(&'a Statements),
    /// The user of a static role. The driver must reject the user that it is logged in as, whose
    /// name may appear only in the URL.
    StaticRole(&'a Statements),
}

impl<'a> PasswordUpdate<'a> {
    /// Returns the statements.
    pub fn statements(self) -> &'a Statements {
        let (Self::Admin(statements) | Self::StaticRole(statements)) = self;
        statements
    }
}

/// Executes calls to one type of database, on the active node only. No error message may contain a
/// password.
#[tonic::async_trait]
pub trait DatabaseDriver: Send + Sync {
    /// Returns the `plugin_name` of the connections that this driver serves.
    fn plugin_name(&self) -> &'static str;

    /// Checks that the login of a stored connection succeeds.
    async fn log_in(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome;

    /// Checks that the login of a connection that is not stored yet succeeds. The session is not
    /// pooled.
    async fn test_connection(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome;

    /// Like `test_connection`, and also checks that the connection's admin user can revoke the
    /// users that were created through the connection.
    async fn check_admin(&self, server: &DatabaseServer, deadline: Instant) -> DatabaseOutcome;

    /// Like `log_in`, and also checks that no user has the name. `creation` holds the statements
    /// that will create the user. This runs before the lease is committed.
    async fn check_name_is_free(
        &self,
        server: &DatabaseServer,
        name: &str,
        creation: &[String],
        deadline: Instant,
    ) -> DatabaseOutcome;

    /// Creates the user for a lease, provided that `is_in_time` returns true when the statements
    /// are sent. If the database can, stores a marker with the user that identifies the cluster and
    /// the connection, and the rest of `marker` if there is room. Also returns whether the user may
    /// now exist.
    async fn create_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome);

    /// Extends a user's validity.
    async fn renew_user(
        &self,
        server: &DatabaseServer,
        user: &Statements,
        deadline: Instant,
    ) -> DatabaseOutcome;

    /// Drops users and terminates their sessions. Returns one entry per user: `None` if it was
    /// revoked, or else the error. If this takes too long, trailing users get no entry, so that
    /// users that cannot be revoked do not block others indefinitely.
    ///
    /// # Errors
    /// The database is unreachable, or busy with other work.
    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String>;

    /// Sets a password, provided that `is_in_time` returns true when the statements are sent.
    /// Without an update, only waits for any rotation in progress. Also returns whether this
    /// attempt may have changed the password.
    async fn set_password(
        &self,
        server: &DatabaseServer,
        update: Option<PasswordUpdate<'_>>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (DatabaseOutcome, ChangeOutcome);

    /// Returns whether the database accepts the configured password, or `None` if that cannot be
    /// determined.
    async fn accepts_password(&self, server: &DatabaseServer, deadline: Instant) -> Option<bool>;

    /// Returns a page of the users, sorted after `after`, that carry the marker of this cluster and
    /// connection.
    ///
    /// # Errors
    /// The query fails.
    async fn list_users(
        &self,
        server: &DatabaseServer,
        cluster: Option<ClusterId>,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, String>;

    /// Drops a connection's pool, so that the next call opens new sessions.
    fn reset(&self, connection: &ConnectionKey);

    /// Ends a connection's backoff, so that the next caller tries the database immediately.
    fn retry_now(&self, connection: &ConnectionKey);

    /// Closes sessions that have been idle too long, and drops unused pools.
    fn sweep(&self);

    /// Closes all idle sessions. Called when this node stops being active.
    fn close(&self);
}
