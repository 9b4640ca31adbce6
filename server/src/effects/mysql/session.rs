//! A session with MySQL or MariaDB.
//!
//! Account statements are not transactional, and closing a session does not stop the statement that
//! it is running. Each change to a user therefore holds a named lock, which the server releases
//! only when the session has ended. The next holder of the lock sees the final outcome.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use mysql_async::{Conn, Error, Opts, Row, Value, prelude::Queryable};
use tenure_backends::database::{DatabaseOutcome, DatabaseServer};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout, timeout_at},
};

use super::connect::{self, LoginCache};
use crate::{
    effects::session_pool::{Poolable, TIMED_OUT},
    limits::{DATABASE_CONNECT_MS_MAX, DATABASE_IDLE_MS_MAX, DATABASE_STATEMENT_MS_MAX},
};

/// The server's error codes.
pub(super) mod code {
    /// MariaDB returns the second code if the account can also authenticate without a password.
    pub const WRONG_PASSWORD: [u16; 2] = [1045, 1698];
    pub const SYNTAX_ERROR: u16 = 1064;
    pub const NO_SUCH_COLUMN_OR_FUNCTION: [u16; 2] = [1054, 1305];
    pub const NO_SUCH_SESSION: u16 = 1094;
    pub const KILL_DENIED: u16 = 1095;
    /// The account of an account statement is missing, or already exists.
    pub const ACCOUNT_OPERATION_FAILED: u16 = 1396;
    pub const NAME_TOO_LONG: u16 = 1470;
    /// A privilege is missing: on a database, a table, a column, the server or a routine.
    pub const ACCESS_DENIED: [u16; 5] = [1044, 1142, 1143, 1227, 1370];
    /// The account, grant or role that a statement removes does not exist.
    pub const NOTHING_TO_REMOVE: [u16; 8] = [1133, 1141, 1147, 1269, 1396, 1403, 1962, 3523];
    /// The database, table, column, index, routine, trigger, event, user, sequence or view does not
    /// exist.
    pub const NO_SUCH_OBJECT: [u16; 11] = [
        1008, 1049, 1051, 1146, 1091, 1305, 1360, 1539, 3162, 4091, 4092,
    ];
    /// A stored procedure has raised an error with `SIGNAL`.
    pub const SIGNALLED: [u16; 2] = [1643, 1644];
    /// The statement was interrupted by a shutdown, a kill or a timeout, and may have taken effect.
    pub const INTERRUPTED: [u16; 5] = [1053, 1317, 1927, 1969, 4031];
}

/// How long to wait for a user's lock, in seconds.
const LOCK_WAIT_SECONDS: u64 = DATABASE_STATEMENT_MS_MAX / 2_000;

/// Why an operation failed.
#[derive(Debug)]
pub(super) enum SessionError {
    /// The server rejected a statement with this code, or Tenure did so without one. Earlier
    /// statements stay in effect.
    Rejected(Option<u16>, String),
    /// The connection broke or the server did not respond in time. The last statement may have
    /// taken effect, or still may.
    ConnectionLost(String),
}

impl SessionError {
    /// Returns the server's error code, if it rejected the statement.
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Rejected(code, _) => *code,
            Self::ConnectionLost(_) => None,
        }
    }

    pub fn is_one_of(&self, codes: &[u16]) -> bool {
        self.code().is_some_and(|code| codes.contains(&code))
    }

    pub fn into_message(self) -> String {
        let (Self::Rejected(_, problem) | Self::ConnectionLost(problem)) = self;
        problem
    }

    pub fn map_message(self, change: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Rejected(code, problem) => Self::Rejected(code, change(problem)),
            Self::ConnectionLost(problem) => Self::ConnectionLost(change(problem)),
        }
    }
}

impl From<String> for SessionError {
    fn from(problem: String) -> Self {
        Self::Rejected(None, problem)
    }
}

impl From<Error> for SessionError {
    fn from(error: Error) -> Self {
        match error {
            Error::Server(error) if code::INTERRUPTED.contains(&error.code) => {
                Self::ConnectionLost(error.message)
            }
            Error::Server(error) => Self::Rejected(Some(error.code), error.message),
            Error::Driver(error) => Self::ConnectionLost(error.to_string()),
            error => Self::ConnectionLost(error.to_string().replace("Input/output error: ", "")),
        }
    }
}

impl From<SessionError> for DatabaseOutcome {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Rejected(_, problem) => Self::Refused(problem),
            SessionError::ConnectionLost(problem) => Self::Unreachable(problem),
        }
    }
}

/// What to do if another session keeps holding a user's lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfLocked {
    Fail,
    /// Kill that session. It may belong to a node that is gone.
    KillHolder,
}

/// A session that is logged in.
pub(super) struct Session {
    /// Taken only when the session is dropped.
    connection: Option<Conn>,
    /// The options that the session was opened with.
    pub options: Opts,
    /// Whether a statement was abandoned, or the connection broke.
    is_broken: bool,
    /// The name of the lock that the session may hold.
    lock: Option<String>,
    /// Whether an operator's statements have run. They can change the session's state in any way.
    pub has_custom_state: bool,
    /// Whether an operation failed, perhaps for a missing privilege. If an operator grants it, only
    /// new sessions get it.
    pub may_lack_privileges: bool,
    /// Whether a backslash starts an escape sequence in a string, which depends on `sql_mode`.
    pub has_backslash_escapes: bool,
    /// Whether the server is MariaDB rather than MySQL.
    pub is_mariadb: bool,
}

impl Drop for Session {
    /// Sends `COM_QUIT`. `mysql_async` only closes the socket of a dropped connection, which the
    /// server counts and logs as an aborted one.
    fn drop(&mut self) {
        let connection = self.connection.take().filter(|_| !self.is_broken);
        if let (Some(connection), Ok(runtime)) = (connection, Handle::try_current()) {
            let time_limit = Duration::from_millis(DATABASE_CONNECT_MS_MAX);
            runtime.spawn(async move { drop(timeout(time_limit, connection.disconnect()).await) });
        }
    }
}

impl Session {
    pub fn new(connection: Conn) -> Self {
        Self {
            options: connection.opts().clone(),
            connection: Some(connection),
            is_broken: false,
            lock: None,
            has_custom_state: false,
            may_lack_privileges: false,
            has_backslash_escapes: true,
            is_mariadb: false,
        }
    }

    /// Runs one statement and returns its rows. NULL becomes an empty string.
    pub async fn run(
        &mut self,
        sql: &str,
        deadline: Instant,
    ) -> Result<Vec<Vec<String>>, SessionError> {
        let is_usable = !self.is_broken && Instant::now() < deadline;
        let Some(connection) = self.connection.as_mut().filter(|_| is_usable) else {
            return Err(SessionError::ConnectionLost(TIMED_OUT.to_owned()));
        };
        self.is_broken = true;
        let result = timeout_at(deadline, connection.query::<Row, _>(sql))
            .await
            .map_err(|_| SessionError::ConnectionLost(TIMED_OUT.to_owned()))?
            .map_err(SessionError::from);
        self.is_broken = matches!(result, Err(SessionError::ConnectionLost(_)));
        let text = |row: &Row, index| match row.as_ref(index) {
            Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            _ => String::new(),
        };
        let texts = |row: Row| (0..row.len()).map(|index| text(&row, index)).collect();
        Ok(result?.into_iter().map(texts).collect())
    }

    /// Runs a query and returns the first value of its result, or an empty string.
    pub async fn value(&mut self, sql: &str, deadline: Instant) -> Result<String, SessionError> {
        let rows = self.run(sql, deadline).await?;
        Ok(rows.into_iter().flatten().next().unwrap_or_default())
    }

    /// Sets the variables of a new session. The timeouts make the server give up on a blocked
    /// statement, and on a session whose node is gone. Without autocommit, a pooled session would
    /// keep reading an old snapshot of the accounts, and a revocation would miss newer ones.
    pub async fn configure(
        &mut self,
        variables: &[String],
        deadline: Instant,
    ) -> Result<(), SessionError> {
        // The pool closes an idle session within twice its limit, before the server would abort it.
        let required = format!(
            "autocommit = 1, lock_wait_timeout = {LOCK_WAIT_SECONDS}, wait_timeout = {}",
            3 * DATABASE_IDLE_MS_MAX / 1_000
        );
        let sql = format!("SET {}", [variables, &[required]].concat().join(", "));
        self.run(&sql, deadline).await.map(drop)
    }

    /// Fails if the server is read-only. Also learns its type, and how the session parses strings.
    pub async fn check_writable(&mut self, deadline: Instant) -> Result<(), SessionError> {
        // An Aurora reader sets only `innodb_read_only`.
        let query = "SHOW VARIABLES \
             WHERE Variable_name IN ('read_only', 'innodb_read_only', 'sql_mode', 'version')";
        for row in self.run(query, deadline).await? {
            match row.as_slice() {
                [name, mode] if name == "sql_mode" => {
                    self.has_backslash_escapes = !mode.contains("NO_BACKSLASH_ESCAPES");
                }
                [name, version] if name == "version" => {
                    self.is_mariadb = version.contains("MariaDB")
                }
                [_, value] if value == "OFF" => {}
                _ => return Err("the server is read-only".to_owned().into()),
            }
        }
        Ok(())
    }

    /// Takes the lock that serializes changes to a user.
    pub async fn lock_user(
        &mut self,
        (server, user): (&DatabaseServer, &str),
        if_locked: IfLocked,
        deadline: Instant,
    ) -> Result<(), SessionError> {
        // The lock's name includes the keyed hash of the connection's name, so that database users
        // cannot compute it and take the lock themselves.
        let key: &[u8] = server.connection.name.as_bytes();
        let hash = hex::encode(digest(&SHA256, &[key, user.as_bytes()].concat()));
        let name = format!("tenure:{hash:.40}");
        let get_lock = format!("SELECT GET_LOCK('{name}', {LOCK_WAIT_SECONDS})");
        let find_holder = format!("SELECT IS_USED_LOCK('{name}')");

        self.lock = Some(name);
        let mut is_locked = self.value(&get_lock, deadline).await? == "1";
        if !is_locked && if_locked == IfLocked::KillHolder {
            if let Ok(holder) = self.value(&find_holder, deadline).await?.parse() {
                self.kill(holder, deadline).await?;
            }
            is_locked = self.value(&get_lock, deadline).await? == "1";
        }

        if is_locked {
            Ok(())
        } else {
            Err(SessionError::ConnectionLost(
                "timed out waiting for an earlier change to the user".to_owned(),
            ))
        }
    }

    /// Tells the server to close another session. Amazon RDS and Azure withhold the privilege for
    /// `KILL`, and offer stored procedures instead.
    pub async fn kill(&mut self, id: u64, deadline: Instant) -> Result<(), SessionError> {
        let denied = match self.run(&format!("KILL CONNECTION {id}"), deadline).await {
            Err(error) if error.code() == Some(code::KILL_DENIED) => error,
            Err(error) if error.code() != Some(code::NO_SUCH_SESSION) => return Err(error),
            _ => return Ok(()),
        };
        for procedure in ["rds_kill", "az_kill"] {
            let call = format!("CALL mysql.{procedure}({id})");
            match self.run(&call, deadline).await {
                Err(error) if error.code() != Some(code::NO_SUCH_SESSION) => {}
                _ => return Ok(()),
            }
        }
        Err(denied)
    }
}

#[tonic::async_trait]
impl Poolable for Session {
    type Cursor = LoginCache;

    async fn open(
        server: &DatabaseServer,
        cache: &LoginCache,
        deadline: Instant,
    ) -> Result<Self, String> {
        connect::open(server, cache, deadline)
            .await
            .map_err(SessionError::into_message)
    }

    /// If this fails, closing the session releases the lock.
    async fn release_locks(&mut self, deadline: Instant) {
        let Some(name) = &self.lock else { return };
        let release = format!("DO RELEASE_LOCK('{name}')");
        if self.run(&release, deadline).await.is_ok() {
            self.lock = None;
        }
    }

    fn is_reusable(&self) -> bool {
        !self.is_broken
            && !self.has_custom_state
            && !self.may_lack_privileges
            && self.lock.is_none()
    }

    async fn is_ready(&mut self, deadline: Instant) -> bool {
        self.check_writable(deadline).await.is_ok()
    }
}
