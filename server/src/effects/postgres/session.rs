//! A session with a PostgreSQL server. A session that is abandoned during a statement is closed, so that the server
//! rolls back the unfinished transaction.

use std::{error::Error as _, time::Duration};

use tenure_backends::postgres::Statements;
use tenure_core::barrier::NameChain;
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout_at},
};
use tokio_postgres::{
    Client, SimpleQueryMessage,
    error::{Severity, SqlState},
};
use zeroize::Zeroizing;

use super::{NO_ANSWER, script, statements};
use crate::{
    effects::orphans::Marked,
    limits::{DATABASE_IDLE_MS_MAX, DATABASE_SESSION_ENDED_USERS_MAX, DATABASE_STATEMENT_MS_MAX},
};

/// Why a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    /// The server rejected it and rolled it back.
    Refused(String),
    /// It was rolled back because a user of this name already exists.
    Exists(String),
    /// It was rolled back because it timed out.
    Late(String),
    /// The connection broke or the server did not respond in time. The transaction may have committed, or still may.
    Broken(String),
}

impl Failed {
    /// Returns the error message.
    pub fn into_problem(self) -> String {
        match self {
            Self::Refused(problem)
            | Self::Exists(problem)
            | Self::Late(problem)
            | Self::Broken(problem) => problem,
        }
    }
}

/// A session that is logged in.
pub(super) struct Session {
    client: Client,
    task: JoinHandle<()>,
    is_busy: bool,
    /// How many users it has tried to revoke.
    pub revoked: usize,
    /// When it was last used.
    pub since: Instant,
}

impl Drop for Session {
    fn drop(&mut self) {
        // The library would wait for the response.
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
            revoked: 0,
            since: Instant::now(),
        }
    }

    /// Returns whether the session can run another statement.
    pub fn is_open(&self) -> bool {
        !self.is_busy && !self.client.is_closed()
    }

    /// Returns whether the session may return to the pool.
    pub fn is_reusable(&self) -> bool {
        self.is_open() && self.revoked < DATABASE_SESSION_ENDED_USERS_MAX
    }

    /// Returns whether the session may stay in the pool.
    pub fn is_fresh(&self) -> bool {
        let most = Duration::from_millis(DATABASE_IDLE_MS_MAX);
        self.is_reusable() && self.since.elapsed() < most
    }

    /// Runs statements as one transaction. No transaction depends on the session state of an earlier one, so a
    /// pooler may run each on a different connection.
    pub async fn run(&mut self, text: &str, deadline: Instant) -> Result<(), Failed> {
        let timeout =
            format!("BEGIN; SET LOCAL statement_timeout = {DATABASE_STATEMENT_MS_MAX};\n");
        let text = Zeroizing::new([&timeout, text, "\n;COMMIT"].concat());
        self.is_busy = true;
        let done = timeout_at(deadline, self.client.batch_execute(&text)).await;
        let done = self.finish(done);
        if done.is_err() && self.is_open() {
            self.is_busy = true;
            let rolled_back = timeout_at(deadline, self.client.batch_execute("ROLLBACK")).await;
            self.is_busy = !matches!(rolled_back, Ok(Ok(())));
        }
        done
    }

    /// Runs a query on the system catalogs and returns its rows. NULL becomes an empty string.
    pub async fn query(
        &mut self,
        query: &str,
        deadline: Instant,
    ) -> Result<Vec<Vec<String>>, Failed> {
        let query = format!("SET LOCAL search_path = pg_catalog, pg_temp; {query}");
        self.is_busy = true;
        let done = timeout_at(deadline, self.client.simple_query(&query)).await;
        let rows = self.finish(done)?.into_iter().filter_map(|message| {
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

    /// Returns the only value of a query's result.
    async fn value(&mut self, query: &str, deadline: Instant) -> Result<String, Failed> {
        let rows = self.query(query, deadline).await?;
        let value = rows.into_iter().flatten().next();
        value.ok_or_else(|| Failed::Refused("the server returned no row".to_owned()))
    }

    /// Returns whether the server accepts writes. A standby does not, nor does a primary that is being demoted.
    pub async fn is_writable(&mut self, deadline: Instant) -> Result<bool, Failed> {
        let read_only = self.value("SHOW transaction_read_only", deadline).await?;
        Ok(read_only == "off")
    }

    /// Returns the time, by the server's clock, after which the next transaction must not commit.
    /// Fails if `is_in_time` no longer holds once the server has returned that time.
    async fn commit_deadline(
        &mut self,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<String, Failed> {
        let time = self.value(&statements::deadline(), deadline).await?;
        match is_in_time() {
            true => Ok(time),
            false => Err(Failed::Refused(
                "timed out before the statements could run".to_owned(),
            )),
        }
    }

    /// Creates a user and marks it, unless it is too late.
    pub async fn create(
        &mut self,
        (user, mark): (&Statements, &str),
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), Failed> {
        let commit_by = self.commit_deadline(is_in_time, deadline).await?;
        self.run(&statements::create(user, mark, &commit_by), deadline)
            .await
    }

    /// Waits for any change of users in progress. Then sets a password, if one is given and it is not too late.
    pub async fn rotate(
        &mut self,
        user: Option<&Statements>,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), Failed> {
        let waited = self.run(&script::lock(), deadline).await;
        // The holder of the lock may be an earlier attempt, whose outcome is unknown.
        waited.map_err(|failed| Failed::Broken(failed.into_problem()))?;
        let Some(user) = user else {
            return Ok(());
        };
        let commit_by = self.commit_deadline(is_in_time, deadline).await?;
        self.run(&statements::set_password(user, &commit_by), deadline)
            .await
    }

    /// Returns a page of the users whose mark starts with `mark`, each with the key of its lease.
    pub async fn marked(
        &mut self,
        mark: &str,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<Marked>, Failed> {
        let rows = self
            .query(&statements::marked(mark, after), deadline)
            .await?;
        let marked = rows.into_iter().filter_map(|row| {
            let [name, lease] = <[String; 2]>::try_from(row).ok()?;
            Some((name, NameChain::from_slice(&hex::decode(lease).ok()?)?))
        });
        Ok(marked.collect())
    }

    fn finish<T>(
        &mut self,
        done: Result<Result<T, tokio_postgres::Error>, tokio::time::error::Elapsed>,
    ) -> Result<T, Failed> {
        let Ok(done) = done else {
            return Err(Failed::Broken(NO_ANSWER.to_owned()));
        };
        self.is_busy = false;
        done.map_err(|error| {
            let problem = describe(&error);
            // A fatal error may arrive after the commit.
            let rejected = error.as_db_error();
            match rejected.filter(|error| error.parsed_severity() == Some(Severity::Error)) {
                None => Failed::Broken(problem),
                Some(error) if *error.code() == SqlState::QUERY_CANCELED => Failed::Late(problem),
                Some(error) if error.code().code() == statements::EXISTS => Failed::Exists(problem),
                Some(_) => Failed::Refused(problem),
            }
        })
    }
}

/// Returns the server's message, or the chain of causes of a connection error.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        // These details name the missing privilege or the blocking objects. Other details can quote row values.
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
    text
}
