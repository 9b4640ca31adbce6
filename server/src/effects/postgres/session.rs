//! A session with PostgreSQL. A session that is abandoned during a statement is closed, so that
//! PostgreSQL rolls back the unfinished transaction.

use std::error::Error as _;

use tenure_backends::database::Statements;
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout_at},
};
use tokio_postgres::{
    Client, SimpleQueryMessage,
    error::{Severity, SqlState},
};
use zeroize::Zeroizing;

use super::{
    TIMED_OUT, marker,
    script::{self, LockMode},
    statements,
};
use crate::{effects::driver::MarkedUser, limits::DATABASE_STATEMENT_MS_MAX};

/// Advice for TLS failures. Each is matched by a phrase in the error message, because
/// `tokio_postgres` has no error codes for them.
const TLS_HINTS: [(&str, &str); 5] = [
    (
        "server does not support TLS",
        "enable TLS in PostgreSQL, or set sslmode=disable in connection_url",
    ),
    (
        "UnknownIssuer",
        "Tenure verifies the certificate in every sslmode, so put its CA in tls_ca",
    ),
    (
        "CaUsedAsEndEntity",
        "if the server's certificate is self-signed, put it in tls_ca",
    ),
    (
        "not valid for name",
        "connect by a name in its subjectAltName, or set tls_ca and sslmode=verify-ca",
    ),
    (
        "UnsupportedCertVersion",
        "issue an X.509 version 3 certificate, with a subjectAltName",
    ),
];

/// Why a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SessionError {
    /// PostgreSQL rejected the transaction and rolled it back.
    Rejected(String),
    /// The transaction was rolled back because a user of this name already exists.
    UserExists(String),
    /// The transaction was rolled back because it timed out.
    TimedOut(String),
    /// The connection broke or PostgreSQL did not respond in time. The transaction may have
    /// committed, or still may.
    ConnectionLost(String),
}

impl SessionError {
    /// Returns the error message.
    pub fn into_message(self) -> String {
        match self {
            Self::Rejected(problem)
            | Self::UserExists(problem)
            | Self::TimedOut(problem)
            | Self::ConnectionLost(problem) => problem,
        }
    }
}

/// A session that is logged in.
pub(super) struct Session {
    client: Client,
    task: JoinHandle<()>,
    is_busy: bool,
    /// The commit deadline that was last read, by PostgreSQL's clock.
    commit_by: Option<String>,
    /// The number of users that this session has tried to revoke.
    pub revocations_attempted: usize,
}

impl Drop for Session {
    fn drop(&mut self) {
        // Abort the connection task, because `tokio_postgres` would otherwise keep the connection
        // open until the pending statement responds.
        if self.is_busy {
            self.task.abort();
        }
    }
}

impl Session {
    /// Wraps a client and the task that drives its connection.
    pub fn new(client: Client, task: JoinHandle<()>) -> Self {
        Self {
            client,
            task,
            is_busy: false,
            commit_by: None,
            revocations_attempted: 0,
        }
    }

    /// Returns whether the session can run another statement.
    pub fn is_open(&self) -> bool {
        !self.is_busy && !self.client.is_closed()
    }

    /// Runs statements as one transaction. No transaction depends on the session state of an
    /// earlier one, so a pooler may run each on a different connection.
    pub async fn run(&mut self, sql: &str, deadline: Instant) -> Result<(), SessionError> {
        self.run_transaction(sql, &[], deadline).await
    }

    /// Like [`Self::run`]. An error with one of the `user_exists` codes means that the name of a new
    /// user is taken.
    async fn run_transaction(
        &mut self,
        sql: &str,
        user_exists: &[SqlState],
        deadline: Instant,
    ) -> Result<(), SessionError> {
        // PostgreSQL enforces these timeouts even if Tenure no longer waits.
        let begin = format!(
            "BEGIN; SET LOCAL statement_timeout = {DATABASE_STATEMENT_MS_MAX}; \
             SET LOCAL idle_in_transaction_session_timeout = {DATABASE_STATEMENT_MS_MAX};\n"
        );
        // An operator's SET statements must not affect later transactions.
        let commit = "\n;RESET ROLE; RESET search_path; COMMIT";
        let sql = Zeroizing::new([&begin, sql, commit].concat());
        self.is_busy = true;
        let result = timeout_at(deadline, self.client.batch_execute(&sql)).await;
        let result = self.finish_statement(result, user_exists);
        if result.is_err() && self.is_open() {
            self.is_busy = true;
            let rolled_back = timeout_at(deadline, self.client.batch_execute("ROLLBACK")).await;
            self.is_busy = !matches!(rolled_back, Ok(Ok(())));
        }
        result
    }

    /// Runs a query on the system catalogs and returns its rows. NULL becomes an empty string.
    pub async fn query(
        &mut self,
        query: &str,
        deadline: Instant,
    ) -> Result<Vec<Vec<String>>, SessionError> {
        let query = format!(
            "SET LOCAL statement_timeout = {DATABASE_STATEMENT_MS_MAX}; \
             SET LOCAL search_path = pg_catalog, pg_temp; {query}"
        );

        self.is_busy = true;
        let result = timeout_at(deadline, self.client.simple_query(&query)).await;

        let rows = self
            .finish_statement(result, &[])?
            .into_iter()
            .filter_map(|message| {
                let SimpleQueryMessage::Row(row) = message else {
                    return None;
                };
                let value = |index| row.try_get(index).ok().flatten().unwrap_or_default();
                Some(
                    (0..row.len())
                        .map(|index| value(index).to_owned())
                        .collect(),
                )
            });
        Ok(rows.collect())
    }

    /// Returns whether the database accepts writes. A standby does not, nor does a primary that is
    /// being demoted. The same query reads the next commit deadline, which saves a round trip.
    pub async fn is_writable(&mut self, deadline: Instant) -> Result<bool, SessionError> {
        self.read_commit_deadline(deadline).await?;
        Ok(self.commit_by.is_some())
    }

    async fn read_commit_deadline(&mut self, deadline: Instant) -> Result<(), SessionError> {
        let query = statements::commit_deadline_query();
        let rows = self.query(&query, deadline).await?;

        self.commit_by = rows.into_iter().flatten().next();
        Ok(())
    }

    /// Returns the time, by PostgreSQL's clock, after which the next transaction must not commit.
    /// Fails if `is_in_time`, which reports whether statements may still be sent, returns false.
    /// That check must follow the reading of the clock, which every checkout from the pool does.
    fn commit_deadline(
        &mut self,
        is_in_time: &(dyn Fn() -> bool + Sync),
    ) -> Result<String, SessionError> {
        let Some(time) = self.commit_by.take() else {
            return Err(SessionError::Rejected("the server is read-only".to_owned()));
        };

        if is_in_time() {
            Ok(time)
        } else {
            Err(SessionError::Rejected(
                "timed out before the statements could run".to_owned(),
            ))
        }
    }

    /// Creates a user, unless `is_in_time` returns false. Stores `marker`, which identifies the
    /// user's cluster, connection and lease, in its role comment. `is_plain` specifies that the
    /// statements are a [plain creation](super::plain_creation).
    pub async fn run_creation(
        &mut self,
        (user, marker): (&Statements, &str),
        is_plain: bool,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), SessionError> {
        let commit_by = self.commit_deadline(is_in_time)?;

        let mut user_exists = vec![SqlState::from_code(statements::USER_EXISTS_CODE)];
        let lock = if is_plain {
            // Concurrent creations of one name can both pass the check. The failed one's lease must
            // not revoke the other's user.
            user_exists.extend([SqlState::DUPLICATE_OBJECT, SqlState::UNIQUE_VIOLATION]);
            LockMode::PreferShared
        } else {
            LockMode::Exclusive
        };

        let sql = statements::create_user_sql(user, marker, &commit_by, lock);
        self.run_transaction(&sql, &user_exists, deadline).await
    }

    /// Waits for any change to users that is in progress. Then sets a password, if statements are
    /// given and `is_in_time` returns true.
    pub async fn rotate_password(
        &mut self,
        user: Option<&Statements>,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), SessionError> {
        let waited = self.run(&script::advisory_lock_sql(), deadline).await;
        // The advisory lock may be held by an earlier rotation attempt, so report the outcome as
        // unknown.
        waited.map_err(|error| SessionError::ConnectionLost(error.into_message()))?;
        let Some(user) = user else {
            return Ok(());
        };

        // Read the clock again, because the wait may have been long.
        self.read_commit_deadline(deadline).await?;
        let commit_by = self.commit_deadline(is_in_time)?;
        self.run(&statements::set_password_sql(user, &commit_by), deadline)
            .await
    }

    /// Returns a page of the users whose marker starts with `marker`, each with the key of its
    /// lease.
    pub async fn list_marked_users(
        &mut self,
        marker: &str,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<MarkedUser>, SessionError> {
        let rows = self
            .query(&statements::marked_users_query(marker, after), deadline)
            .await?;
        let marked = rows.into_iter().filter_map(|row| {
            let [name, rest] = <[String; 2]>::try_from(row).ok()?;
            marker::decode(name, &rest)
        });
        Ok(marked.collect())
    }

    fn finish_statement<T>(
        &mut self,
        result: Result<Result<T, tokio_postgres::Error>, tokio::time::error::Elapsed>,
        user_exists: &[SqlState],
    ) -> Result<T, SessionError> {
        let Ok(result) = result else {
            return Err(SessionError::ConnectionLost(TIMED_OUT.to_owned()));
        };

        self.is_busy = false;
        result.map_err(|error| {
            let problem = describe_error(&error);
            // A fatal error may arrive after the commit.
            let rejected = error.as_db_error();
            match rejected.filter(|error| error.parsed_severity() == Some(Severity::Error)) {
                None => SessionError::ConnectionLost(problem),
                Some(error) if *error.code() == SqlState::QUERY_CANCELED => {
                    SessionError::TimedOut(problem)
                }
                Some(error) if user_exists.contains(error.code()) => {
                    SessionError::UserExists(statements::USER_EXISTS.to_owned())
                }
                Some(_) => SessionError::Rejected(problem),
            }
        })
    }
}

/// Returns PostgreSQL's error message, or the chain of causes of a connection error.
pub(super) fn describe_error(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        // These details name the missing privilege or the blocking objects. Other details can quote
        // row values.
        let has_safe_detail = [
            SqlState::INSUFFICIENT_PRIVILEGE,
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        ]
        .contains(error.code());
        return match error.detail().filter(|_| has_safe_detail) {
            Some(detail) => format!("{}: {}", error.message(), detail.replace('\n', "; ")),
            None => error.message().to_owned(),
        };
    }

    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }

    if let Some((_, hint)) = TLS_HINTS.iter().find(|(cause, _)| text.contains(cause)) {
        text = format!("{text}; {hint}");
    }
    text
}
