//! Describes calls to database servers. Statements are user-supplied templates with placeholders
//! for the name, password and expiry time, which the driver fills in when it executes the call.

use tenure_core::{
    request_error::RequestError,
    state::ConnectionKey,
    types::{Secret, Ttl},
};

use super::{
    errors::{external_rejection, external_unreachable},
    node_access::NodeAccess,
};

/// The `plugin_name` of PostgreSQL connections.
pub const POSTGRESQL_PLUGIN: &str = "postgresql-database-plugin";
/// The `plugin_name` of MySQL and MariaDB connections.
pub const MYSQL_PLUGIN: &str = "mysql-database-plugin";

/// A call to a database server. Does not implement `Debug` because it holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseCall {
    /// The server and its login credentials.
    pub server: DatabaseServer,
    /// The operation to perform.
    pub operation: DatabaseOperation,
}

/// The connection settings of a database server.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseServer {
    /// The `plugin_name` that selects the driver.
    pub plugin: &'static str,
    /// Identifies the connection pool.
    pub connection: ConnectionKey,
    /// Required for a URL that refers to the node's sockets or files, or has no host.
    pub node: Option<NodeAccess>,
    /// The connection URL, with placeholders for the user name and password.
    pub url: String,
    /// The name to log in with.
    pub username: String,
    /// The password to log in with.
    pub password: Secret<String>,
    /// The password to try if the first is rejected. It is set during a rotation, and may already
    /// be in effect.
    pub next_password: Option<Secret<String>>,
    /// PEM-encoded CA certificates. If empty, the system trust store is used.
    pub ca_certificates: String,
    /// The PEM-encoded client certificate and key, or empty.
    pub certificate: Secret<String>,
    /// The name that the server's certificate must have. If empty, it is the host in the URL.
    pub tls_server_name: String,
    /// Maximum number of open connections.
    pub connections_max: u32,
}

/// An operation on a database server.
#[derive(Clone, PartialEq, Eq)]
pub enum DatabaseOperation {
    /// Only checks that the login succeeds.
    LogIn,
    /// Like `LogIn`, for a connection that is not in use yet. The session is not pooled.
    TestConnection,
    /// Like `TestConnection`, and also checks that the connection's admin user can revoke the users
    /// that the connection has created.
    CheckAdmin,
    /// Like `LogIn`, and also checks that no user has the name that a new user will get.
    CheckNameIsFree {
        /// The new user's name.
        name: String,
        /// The statements that will create the user, with placeholders.
        creation: Vec<String>,
    },
    /// Executes statements.
    Run(Statements),
}

impl DatabaseOperation {
    /// Returns the statements to execute, or `None` if the operation only logs in.
    pub fn statements(&self) -> Option<&Statements> {
        match self {
            Self::Run(statements) => Some(statements),
            _ => None,
        }
    }
}

/// SQL statements for one user.
#[derive(Clone, PartialEq, Eq)]
pub struct Statements {
    /// The statements, with placeholders. If there are none, the driver's default applies.
    pub templates: Vec<String>,
    /// The user's name.
    pub name: String,
    /// The password to set.
    pub password: Option<Secret<String>>,
    /// Whether to send the password in plaintext instead of as a hash.
    pub sends_plaintext_password: bool,
    /// How long from now the user may log in.
    pub ttl: Option<Ttl>,
}

/// A database user to revoke.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseUserRevocation {
    /// The user's name.
    pub name: String,
    /// The user's revocation statements, with placeholders. If there are none, the user's objects
    /// are reassigned and the user is dropped.
    pub templates: Vec<String>,
    /// The statements that created the user, if the database has no transactional DDL.
    pub creation: Vec<String>,
    /// The hosts of the accounts to revoke, for a user whose creation statements were lost with its
    /// lease. Otherwise empty.
    pub hosts: Vec<String>,
    /// The path that issued the user. The objects of users from the same path are reassigned to the
    /// same owner.
    pub issuing_path: String,
    /// Whether an earlier attempt to revoke the user failed.
    pub is_retry: bool,
    /// Further accounts to revoke, if they exist. The user's original revocation statements named
    /// them, and no longer run.
    pub companions: Vec<DatabaseUserRevocation>,
}

impl DatabaseCall {
    /// Returns whether executing this call makes `other` unnecessary: the calls are equal, or
    /// differ only in that this one grants a longer TTL.
    pub fn covers(&self, other: &Self) -> bool {
        match (&self.operation, &other.operation) {
            (DatabaseOperation::Run(done), DatabaseOperation::Run(wanted)) => {
                let is_same = |one: &Statements, other: &Statements| {
                    (
                        &one.templates,
                        &one.name,
                        &one.password,
                        one.sends_plaintext_password,
                    ) == (
                        &other.templates,
                        &other.name,
                        &other.password,
                        other.sends_plaintext_password,
                    )
                };
                self.server == other.server && is_same(done, wanted) && done.ttl >= wanted.ttl
            }
            _ => self == other,
        }
    }
}

/// The result of a database call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseOutcome {
    /// The call succeeded.
    Done,
    /// The server rejected the call for the given reason.
    Refused(String),
    /// A password was set, and then a later statement failed for the given reason.
    PartlyDone(String),
    /// The server was unreachable or the connection failed, for the given reason.
    Unreachable(String),
}

impl DatabaseOutcome {
    /// Converts a failure into the error for the caller.
    pub(crate) fn check(&self) -> Result<(), RequestError> {
        match self {
            Self::Done => Ok(()),
            Self::Refused(problem) | Self::PartlyDone(problem) => Err(external_rejection(problem)),
            Self::Unreachable(problem) => Err(external_unreachable(problem)),
        }
    }
}
