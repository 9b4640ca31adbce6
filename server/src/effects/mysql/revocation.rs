//! Revokes a MySQL user: locks its accounts, closes its sessions, and drops the accounts. Dropping
//! an account does not close its sessions. Each step can be repeated after an interruption.

use std::time::Duration;

use tenure_backends::database::{DatabaseServer, DatabaseUserRevocation, Statements};
use tenure_core::random;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{
    accounts::{self, CreatedHosts},
    connect, marker,
    script::{self, Statement},
    session::{IfLocked, Session, SessionError, code},
};
use crate::{
    limits::{DATABASE_SESSION_EXIT_MS_MAX, DATABASE_SESSION_EXIT_POLL_MS},
    random::SystemRandom,
};

const PRIVILEGE_HINT: &str =
    "grant PROCESS and CONNECTION_ADMIN (MariaDB: CONNECTION ADMIN) to the admin";

/// Revokes a user. On success, it cannot log in and has no sessions.
pub(super) async fn revoke(
    session: &mut Session,
    server: &DatabaseServer,
    user: &DatabaseUserRevocation,
    deadline: Instant,
) -> Result<(), SessionError> {
    let name = user.name.as_str();
    session
        .lock_user((server, name), IfLocked::KillHolder, deadline)
        .await?;

    let created = match user.hosts.as_slice() {
        [] => CreatedHosts::from_statements(&user.creation, session),
        hosts => CreatedHosts::from_hosts(hosts),
    };
    let (hosts, others): (Vec<_>, Vec<_>) = created
        .find_accounts(session, name, deadline)
        .await?
        .into_iter()
        .partition(|host| created.contains(host));
    if hosts.is_empty() && !others.is_empty() {
        return Err(SessionError::from(format!(
            "the user may still be able to log in: its account is gone, but may have been renamed \
             to {}, which Tenure did not create; drop or rename that account",
            accounts::quote_all(name, &others, "")
        )));
    }

    // Servers before MySQL 5.7 and MariaDB 10.4 cannot lock accounts, and the user's own sessions
    // can block the statement. A failure is tolerated, because the later steps close the sessions
    // and then drop or lock the accounts.
    let is_locked = accounts::lock(session, name, &hosts, deadline)
        .await
        .is_ok();

    let revoked = async {
        close_sessions(session, name, &hosts, deadline).await?;
        let kept = if user.templates.is_empty() {
            accounts::remove(session, name, &hosts, deadline).await?;
            Vec::new()
        } else {
            run_statements(session, user, (&created, &hosts), deadline).await?
        };

        // Close sessions again: a login that was in progress when the account was locked may have
        // completed since.
        close_sessions(session, name, &[], deadline).await?;
        marker::remove(session, &server.connection, (name, &kept), deadline).await
    };

    revoked.await.map_err(|error| {
        if is_locked {
            error
        } else {
            error.map_message(|problem| format!("the user can still log in: {problem}"))
        }
    })
}

/// Runs the role's revocation statements, and then makes sure that no account can log in. `hosts`
/// are the accounts that existed before. Returns those that remain, locked.
async fn run_statements(
    session: &mut Session,
    user: &DatabaseUserRevocation,
    (created, hosts): (&CreatedHosts, &[String]),
    deadline: Instant,
) -> Result<Vec<String>, SessionError> {
    let values = Statements {
        templates: Vec::new(),
        name: user.name.clone(),
        password: None,
        sends_plaintext_password: false,
        ttl: None,
    };

    let statements = script::split(&user.templates, session.has_backslash_escapes);
    let may_be_uncreated = hosts.is_empty() && !user.is_retry;
    for (index, statement) in statements.iter().enumerate() {
        match statement.run(index, session, &values, deadline).await {
            Err(error) if had_nothing_to_do(statement, &error, may_be_uncreated) => {}
            result => result.map_err(accounts::with_definer_hint)?,
        }
    }
    script::commit(session, deadline).await?;

    let mut remaining = created.find_accounts(session, &user.name, deadline).await?;
    remaining.retain(|host| hosts.contains(host));

    // Statements that drop the user may name the wrong host, or only one of several.
    if statements
        .iter()
        .any(|statement| statement.starts_with(&["drop user"]))
    {
        accounts::remove(session, &user.name, &remaining, deadline).await?;
        return Ok(Vec::new());
    }

    accounts::lock(session, &user.name, &remaining, deadline).await?;
    Ok(remaining)
}

/// Returns whether a revocation statement failed only because the thing that it removes does not
/// exist, as after an interrupted creation or revocation. Any other failure means that work remains,
/// even if the account is gone. `may_be_uncreated` is whether the user's creation may have failed.
fn had_nothing_to_do(
    statement: &Statement<'_>,
    error: &SessionError,
    may_be_uncreated: bool,
) -> bool {
    let lacks_account = error.is_one_of(&code::NOTHING_TO_REMOVE);
    let lacks_object = error.is_one_of(&code::NO_SUCH_OBJECT);
    if may_be_uncreated {
        return lacks_account || lacks_object || error.is_one_of(&code::SIGNALLED);
    }
    // A procedure stops at its first error, so its later statements have not run.
    (lacks_account && !statement.starts_with(&["call"]))
        || (lacks_object && statement.starts_with(&["drop", "revoke"]))
}

/// Closes a user's sessions. If the admin lacks the privileges for that, it logs in to one of the
/// accounts in `hosts`, because every user may see and kill its own sessions.
async fn close_sessions(
    session: &mut Session,
    name: &str,
    hosts: &[String],
    deadline: Instant,
) -> Result<(), SessionError> {
    // Test for the PROCESS privilege with a query that fails without it. The process list would not
    // fail, but silently omit other users' sessions.
    let probe = "SELECT 1 FROM information_schema.INNODB_TRX LIMIT 1";
    match session.run(probe, deadline).await {
        // There is no account to log in to. Assume that no sessions remain, because an account is
        // dropped only after its sessions were closed.
        Err(error) if error.is_one_of(&code::ACCESS_DENIED) && hosts.is_empty() => return Ok(()),
        Err(error) if error.is_one_of(&code::ACCESS_DENIED) => {}
        Err(error) => return Err(error),
        // The session that `kill_sessions_as_user` opened may still be exiting.
        Ok(_) if hosts.is_empty() => {
            return kill_sessions(session, name, IfDenied::Wait, deadline).await;
        }
        Ok(_) => match kill_sessions(session, name, IfDenied::Fail, deadline).await {
            Err(error) if error.code() == Some(code::KILL_DENIED) => {}
            result => return result,
        },
    }

    let closed = kill_sessions_as_user(session, name, hosts, deadline).await;
    closed.map_err(|error| {
        error.map_message(|problem| {
            format!("failed to close the user's sessions ({problem}); {PRIVILEGE_HINT}")
        })
    })
}

/// Logs in as the user with a new password that only this call knows, and kills its other sessions.
async fn kill_sessions_as_user(
    admin: &mut Session,
    name: &str,
    hosts: &[String],
    deadline: Instant,
) -> Result<(), SessionError> {
    // The prefix satisfies the servers' password validation.
    let secret = Zeroizing::new(random::array::<14>(&mut SystemRandom));
    let password = Zeroizing::new(format!("Tt1-{}", hex::encode(secret.as_slice())));
    let identified = Zeroizing::new(format!(" IDENTIFIED BY '{}'", *password));
    let unlock = Zeroizing::new(format!(
        "ALTER USER {} REQUIRE NONE WITH MAX_QUERIES_PER_HOUR 0 MAX_CONNECTIONS_PER_HOUR 0 \
         MAX_USER_CONNECTIONS 0 PASSWORD EXPIRE NEVER ACCOUNT UNLOCK",
        accounts::quote_all(name, hosts, &identified)
    ));
    let unlocked = admin.run(&unlock, deadline).await;
    // A syntax error would quote the password.
    unlocked.map_err(|error| error.map_message(|_| "failed to unlock the account".to_owned()))?;
    let opened = connect::open_as(admin, (name, &password), deadline).await;
    accounts::lock(admin, name, hosts, deadline).await?;
    kill_sessions(&mut opened?, name, IfDenied::Fail, deadline).await
}

/// What to do about a session that may not be killed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfDenied {
    Fail,
    /// Wait for it to exit by itself.
    Wait,
}

/// Kills the user's sessions that `session` can see, except itself, and waits until they have
/// exited.
async fn kill_sessions(
    session: &mut Session,
    name: &str,
    if_denied: IfDenied,
    deadline: Instant,
) -> Result<(), SessionError> {
    let query = format!(
        "SELECT ID, USER FROM information_schema.PROCESSLIST \
         WHERE USER = '{name}' AND ID <> CONNECTION_ID()"
    );
    let give_up_at = Instant::now() + Duration::from_millis(DATABASE_SESSION_EXIT_MS_MAX);
    let mut problem = "the user's sessions have not exited yet".to_owned();

    loop {
        let is_last_check = Instant::now() >= give_up_at;
        let rows = session.run(&query, deadline).await?;
        // The query ignores case, but user names do not.
        let ids = rows.iter().filter_map(|row| match row.as_slice() {
            [id, user] if user == name => id.parse().ok(),
            _ => None,
        });
        let ids: Vec<u64> = ids.collect();

        if ids.is_empty() {
            return Ok(());
        }
        if is_last_check {
            return Err(problem.into());
        }

        for id in ids {
            match session.kill(id, deadline).await {
                Err(error)
                    if error.code() == Some(code::KILL_DENIED) && if_denied == IfDenied::Wait =>
                {
                    problem = format!("the user still has sessions; {PRIVILEGE_HINT}");
                }
                result => result?,
            }
        }

        sleep(Duration::from_millis(DATABASE_SESSION_EXIT_POLL_MS)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_that_leave_no_work_are_skipped() {
        // Each row ends with the results for a created user, and for one that may not have been.
        for (sql, code, expected) in [
            ("DROP USER u", 1396, [true, true]),
            ("DROP DATABASE d", 1008, [true, true]),
            ("DROP TABLE d.t", 1051, [true, true]),
            ("DROP DATABASE d", 1205, [false, false]),
            ("DROP DATABASE d", 1044, [false, false]),
            ("DORP DATABASE d", 1064, [false, false]),
            ("DELETE FROM d.t", 1146, [false, true]),
            ("CALL d.p()", 1305, [false, true]),
            ("CALL d.p()", 1396, [false, true]),
            ("CALL d.p()", 1644, [false, true]),
        ] {
            let (templates, error) = (
                [sql.to_owned()],
                SessionError::Rejected(Some(code), String::new()),
            );
            let statement = &script::split(&templates, true)[0];
            let skipped = [false, true].map(|flag| had_nothing_to_do(statement, &error, flag));
            assert_eq!(skipped, expected, "{sql}: {code}");
        }
    }
}
