//! Revokes database users: disables their logins, terminates their sessions, and then drops them or
//! runs their revocation statements. The first two steps never wait for a lock that a user could
//! hold indefinitely.
//!
//! "The admin" is the PostgreSQL user that Tenure logs in as. "The advisory lock" is the PostgreSQL
//! lock that serializes all of Tenure's changes to roles.

use std::time::Duration;

use postgres_protocol::escape::escape_identifier;
use tenure_backends::database::DatabaseUserRevocation;
use tokio::time::{Instant, sleep};

use super::{
    script::{self, array, array_variable, do_block, variable},
    session::{Session, SessionError},
    statements::fill_user_name,
    transaction_control::without_commit,
};
use crate::effects::pooled_driver::IncompleteRevocation;
use crate::limits::{
    DATABASE_DISABLE_LOGIN_MS_MAX, DATABASE_SESSION_EXIT_MS_MAX, DATABASE_SESSION_EXIT_POLL_MS,
    DATABASE_STATEMENT_MS_MAX, DATABASE_TABLE_WAIT_MS_MAX,
};

/// Appears in the error that PostgreSQL returns when `sql/join.sql` prevents a commit. That script
/// temporarily makes the admin a member of the user's role, which must never be committed.
const COMMIT_GUARD: &str = "tenure_commit_guard";
/// How long a revocation waits for logins that are in progress.
const LOGIN_WAIT_MS: u64 = 1_000;
/// How many process IDs an error lists.
const LISTED_SESSIONS_MAX: usize = 8;

/// Revokes users together. Returns `None` if all of them are revoked.
///
/// # Errors
/// The advisory lock is not available in time, which is not the fault of these users.
pub(super) async fn revoke(
    session: &mut Session,
    users: &[DatabaseUserRevocation],
    deadline: Instant,
) -> Result<Option<IncompleteRevocation>, String> {
    let mut revocation = Revocation {
        session,
        users,
        deadline,
        is_committed: false,
    };

    // This runs without the advisory lock, so that no holder of the lock can extend a user's
    // access.
    if let Err(error) = revocation.lock_out().await
        && !revocation.session.is_open()
    {
        return Ok(Some(revocation.describe_failure(error).await));
    }

    let waited = revocation.run(&script::advisory_lock_sql()).await;
    waited.map_err(SessionError::into_message)?;

    revocation.session.revocations_attempted += users.len();
    match revocation.remove_users().await {
        Ok(()) => Ok(None),
        Err(error) => Ok(Some(revocation.describe_failure(error).await)),
    }
}

struct Revocation<'a> {
    session: &'a mut Session,
    users: &'a [DatabaseUserRevocation],
    deadline: Instant,
    is_committed: bool,
}

impl Revocation<'_> {
    async fn run(&mut self, sql: &str) -> Result<(), SessionError> {
        self.session.run(sql, self.deadline).await
    }

    /// Returns the first column of a query's result.
    async fn query_column(&mut self, query: &str) -> Result<Vec<String>, SessionError> {
        let values = self
            .session
            .query(query, self.deadline)
            .await?
            .into_iter()
            .filter_map(|row| row.into_iter().next());
        Ok(values.collect())
    }

    /// Returns a column of `pg_roles` for the users that exist.
    async fn role_column(&mut self, column: &str) -> Result<Vec<String>, SessionError> {
        let names = array("name", names(self.users));
        let query = format!("SELECT {column} FROM pg_roles WHERE rolname = ANY ({names})");
        self.query_column(&query).await
    }

    /// Commits NOLOGIN, and then signals the sessions that logged in before the commit.
    async fn lock_out(&mut self) -> Result<(), SessionError> {
        self.run(&disable_login_sql(self.users)).await?;
        let names = array("name", names(self.users));
        let pids = self
            .session_pids(&format!("usename = ANY ({names})"))
            .await?;
        if pids.is_empty() {
            Ok(())
        } else {
            self.run(&terminate_sessions_sql(&pids)).await
        }
    }

    async fn remove_users(&mut self) -> Result<(), SessionError> {
        // Disable the logins again: a creation or renewal that held the advisory lock may have
        // enabled one since `lock_out` ran.
        let cleanup = do_block(
            &[script::marker_pattern_variable()],
            include_str!("sql/leave_revoked_users.sql"),
        );
        self.run(
            &[
                script::advisory_lock_sql(),
                disable_login_sql(self.users),
                cleanup,
            ]
            .concat(),
        )
        .await?;
        self.run(&finish_logins_sql(self.users)).await?;

        // Sessions are found by OID, because they lose their user name when the user is dropped.
        let oids = self.role_column("oid").await?;
        if oids.len() < self.users.len() {
            return self.check_missing().await;
        }

        let user_condition = format!("usesysid = ANY ({})", array("oid", &oids));
        // If the admin may not terminate the sessions, continue if every user has revocation
        // statements: they may call a function that has the necessary privileges.
        let has_statements = self.users.iter().all(|user| !user.templates.is_empty());
        match self
            .close_sessions(&user_condition, Wait::IfSignalled)
            .await
        {
            Err(SessionError::Rejected(_)) if has_statements => {}
            closed => closed?,
        }

        let removed = self.run(&remove_users_sql(self.users)).await;
        // A connection can break after the commit.
        self.is_committed = matches!(removed, Ok(()) | Err(SessionError::ConnectionLost(_)));
        removed?;

        self.close_sessions(&user_condition, Wait::Always).await
    }

    /// Handles users that do not exist in `pg_roles`. Succeeds only for a single user that was
    /// never created, or that is gone with all its sessions.
    async fn check_missing(&mut self) -> Result<(), SessionError> {
        let [user] = self.users else {
            return Err(SessionError::Rejected("a user does not exist".to_owned()));
        };

        let name = array("text", [&user.name]);
        let query = format!(
            "SELECT rolname FROM pg_roles WHERE lower(rolname::text) = lower(({name})[1]) LIMIT 1"
        );
        if let Some(other) = self.query_column(&query).await?.pop() {
            return Err(SessionError::Rejected(format!(
                "user {:?} does not exist, but {other:?} does: put {{{{name}}}} in double quotes in \
                 creation_statements, and drop that user by hand",
                user.name
            )));
        }

        if !user.is_retry {
            return Ok(());
        }

        // The earlier, failed attempt may have dropped the user and left its sessions. They are
        // indistinguishable from the sessions of other dropped users, so they are reported but not
        // terminated.
        let pids = self
            .session_pids("usesysid IS NOT NULL AND usename IS NULL")
            .await?;
        if pids.is_empty() {
            Ok(())
        } else {
            Err(sessions_remain_error(&pids, "their user was dropped"))
        }
    }

    /// Returns the process IDs of the sessions that match a condition on `pg_stat_activity`.
    async fn session_pids(&mut self, condition: &str) -> Result<Vec<String>, SessionError> {
        let query = format!("SELECT pid FROM pg_stat_activity WHERE {condition} ORDER BY pid");
        self.query_column(&query).await
    }

    /// Terminates the sessions that match a condition, and waits until they have exited.
    async fn close_sessions(&mut self, condition: &str, wait: Wait) -> Result<(), SessionError> {
        let give_up_at = Instant::now() + Duration::from_millis(DATABASE_SESSION_EXIT_MS_MAX);
        let mut denied = None;

        loop {
            let pids = self.session_pids(condition).await?;
            if pids.is_empty() {
                return Ok(());
            }
            if Instant::now() >= give_up_at || (denied.is_some() && wait == Wait::IfSignalled) {
                let reason = denied.as_deref().unwrap_or("they did not exit in time");
                return Err(sessions_remain_error(&pids, reason));
            }

            if denied.is_none() {
                match self.run(&terminate_sessions_sql(&pids)).await {
                    Err(SessionError::Rejected(reason)) => denied = Some(reason),
                    signalled => signalled?,
                }
            }
            sleep(Duration::from_millis(DATABASE_SESSION_EXIT_POLL_MS)).await;
        }
    }

    /// Describes a failure, and notes if the user can still log in.
    async fn describe_failure(&mut self, error: SessionError) -> IncompleteRevocation {
        let mut problem = error.into_message();
        if problem.contains(COMMIT_GUARD) {
            problem = "revocation_statements must not commit their transaction".to_owned();
        }
        if self.session.is_open()
            && let Ok(logins) = self.role_column("rolcanlogin").await
            && logins.iter().any(|login| login == "t")
        {
            problem = format!("the user can still log in: {problem}");
        }
        IncompleteRevocation {
            problem,
            is_committed: self.is_committed,
        }
    }
}

/// When to wait for sessions to exit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// Only if the admin was allowed to signal them.
    IfSignalled,
    /// In any case, because revocation statements may have signalled them.
    Always,
}

fn sessions_remain_error(pids: &[String], reason: &str) -> SessionError {
    let listed = pids.get(..LISTED_SESSIONS_MAX).unwrap_or(pids).join(", ");
    SessionError::Rejected(format!(
        "sessions are still open (process IDs {listed}) and need pg_terminate_backend: {reason}"
    ))
}

fn names<'a>(
    users: impl IntoIterator<Item = &'a DatabaseUserRevocation>,
) -> impl Iterator<Item = &'a str> {
    users.into_iter().map(|user| user.name.as_str())
}

fn disable_login_sql(users: &[DatabaseUserRevocation]) -> String {
    let variables = [
        array_variable("names", "name", names(users)),
        script::lock_limit_variables(DATABASE_DISABLE_LOGIN_MS_MAX),
    ];
    do_block(&variables, include_str!("sql/disable_login.sql"))
}

fn finish_logins_sql(users: &[DatabaseUserRevocation]) -> String {
    let variables = [
        array_variable("names", "name", names(users)),
        variable("wait_max", "interval", format!("{LOGIN_WAIT_MS} ms")),
    ];
    do_block(&variables, include_str!("sql/finish_logins.sql"))
}

/// Returns a statement that signals sessions to exit, and fails if the admin may not signal all of
/// them.
fn terminate_sessions_sql(pids: &[String]) -> String {
    let script = format!(
        "DECLARE failure text; BEGIN SET LOCAL lock_timeout = {DATABASE_TABLE_WAIT_MS_MAX};
-- include terminate.sql
IF failure IS NOT NULL THEN RAISE EXCEPTION '%', failure; END IF; END;"
    );
    do_block(&[array_variable("pids", "int4", pids)], &script)
}

/// Returns the transaction that drops users or runs their revocation statements. It holds the
/// advisory lock, so it has one time limit as a whole and does not wait long for a table lock.
fn remove_users_sql(users: &[DatabaseUserRevocation]) -> String {
    let mut steps = vec![do_block(
        &[array_variable("names", "name", names(users))],
        "DECLARE target name; BEGIN FOREACH target IN ARRAY names LOOP\n-- include join.sql\nEND LOOP; END;",
    )];

    let (default_users, custom_users): (Vec<_>, Vec<_>) =
        users.iter().partition(|user| user.templates.is_empty());
    if !default_users.is_empty() {
        let variables = [
            array_variable("names", "name", names(default_users.iter().copied())),
            array_variable(
                "sources",
                "text",
                default_users.iter().map(|user| &user.issuing_path),
            ),
        ];
        let identifiers: Vec<_> = names(default_users).map(escape_identifier).collect();
        let identifiers = identifiers.join(", ");
        steps.extend([
            do_block(&variables, include_str!("sql/reassign.sql")),
            format!("DROP OWNED BY {identifiers};\n"),
            format!("DROP ROLE {identifiers};\n"),
        ]);
    }

    for user in custom_users {
        for statement in &user.templates {
            let statement = fill_user_name(&without_commit(statement), &user.name);
            // The line break ends a trailing comment.
            steps.push(format!("{statement}\n;\n"));
        }
        let check = do_block(
            &[variable("username", "name", &user.name)],
            "IF EXISTS (SELECT FROM pg_roles WHERE rolname = username AND rolcanlogin) THEN
RAISE EXCEPTION 'revocation_statements must drop the user or set NOLOGIN'; END IF;",
        );
        steps.push(format!("RESET ROLE;\n{check}"));
    }

    steps.push(do_block(&[], include_str!("sql/leave.sql")));

    // Limits the next statement to the rest of the transaction's time.
    let limit_statement_sql = do_block(
        &[],
        &format!(
            "PERFORM set_config('statement_timeout', greatest(1, {DATABASE_STATEMENT_MS_MAX} - 1000 * \
             extract(epoch FROM clock_timestamp() - statement_timestamp()))::int::text, true);"
        ),
    );

    let mut sql = script::advisory_lock_sql();
    sql.push_str(&format!(
        "SET LOCAL lock_timeout = {DATABASE_TABLE_WAIT_MS_MAX};\n"
    ));
    for step in steps {
        sql.extend([limit_statement_sql.as_str(), &step]);
    }
    sql
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(texts: &[&str]) -> DatabaseUserRevocation {
        DatabaseUserRevocation {
            companions: Vec::new(),
            creation: Vec::new(),
            hosts: Vec::new(),
            name: "v-\"a".to_owned(),
            templates: texts.iter().map(|text| (*text).to_owned()).collect(),
            issuing_path: "db/creds/app".to_owned(),
            is_retry: false,
        }
    }

    #[test]
    fn users_without_statements_are_dropped_by_one_statement() {
        let text = remove_users_sql(&[user(&[]), user(&["SELECT gone()"]), user(&[])]);
        assert!(text.contains("\nDROP ROLE \"v-\"\"a\", \"v-\"\"a\";\n"));
        assert!(text.contains("\nSELECT gone()\n;\n"));
    }

    #[test]
    fn revocation_statements_replace_the_default() {
        let text = remove_users_sql(&[user(&["SELECT gone('{{name}}')"])]);
        assert!(text.contains("\nSELECT gone('v-\"a')\n;\n"), "{text}");
        assert!(!text.contains("DROP") && !text.contains("REASSIGN"));
    }
}
