//! Creates a MySQL user. If a statement fails, the accounts that earlier ones created are dropped.

use tenure_backends::database::{DatabaseOutcome, DatabaseServer, Statements};
use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::Instant;

use super::{
    TOO_LATE,
    accounts::{self, CreatedHosts},
    marker, script,
    session::{IfLocked, Session, SessionError},
};
use crate::effects::driver::{ClusterId, IsInTime};

/// Fails if an account has this name.
pub(super) async fn check_name_is_free(
    session: &mut Session,
    name: &str,
    hosts: &CreatedHosts,
    deadline: Instant,
) -> Result<(), SessionError> {
    if hosts
        .find_accounts(session, name, deadline)
        .await?
        .is_empty()
    {
        Ok(())
    } else {
        Err("a user with this name already exists".to_owned().into())
    }
}

/// Creates a user, unless `is_in_time` returns false once the user's lock is held.
pub(super) async fn create(
    session: &mut Session,
    (server, user): (&DatabaseServer, &Statements),
    cluster: Option<ClusterId>,
    is_in_time: IsInTime<'_>,
    deadline: Instant,
) -> (DatabaseOutcome, ChangeOutcome) {
    let name = user.name.as_str();
    let hosts = CreatedHosts::from_statements(&user.templates, session);

    let prepared = async {
        session
            .lock_user((server, name), IfLocked::Fail, deadline)
            .await?;
        check_name_is_free(session, name, &hosts, deadline).await
    };
    if let Err(error) = prepared.await {
        return (error.into(), ChangeOutcome::NoEffect);
    }

    if !is_in_time() {
        return (
            DatabaseOutcome::Unreachable(TOO_LATE.to_owned()),
            ChangeOutcome::NoEffect,
        );
    }

    let created = async {
        script::run_all(session, user, deadline).await?;
        let created = check_revocable(session, name, &hosts, deadline).await?;
        marker::add(
            session,
            (cluster, &server.connection),
            (name, &created),
            deadline,
        )
        .await
    };

    match created.await {
        Ok(()) => (DatabaseOutcome::Done, ChangeOutcome::Finished),
        Err(error @ SessionError::ConnectionLost(_)) => (error.into(), ChangeOutcome::Interrupted),
        Err(error) => {
            // Drop the accounts now, because the role's revocation statements might keep them. If
            // this fails, the lease's revocation, which follows, is the fallback.
            if let Err(cleanup) = undo(session, name, &hosts, deadline).await {
                let problem = cleanup.into_message();
                tracing::warn!(
                    problem,
                    "failed to drop a partly created database user; will retry"
                );
            }
            (error.into(), ChangeOutcome::Finished)
        }
    }
}

/// Returns the hosts of the new user's accounts. Fails unless a revocation would find the user, and
/// recognize all its accounts.
async fn check_revocable(
    session: &mut Session,
    name: &str,
    hosts: &CreatedHosts,
    deadline: Instant,
) -> Result<Vec<String>, SessionError> {
    let created = hosts.find_accounts(session, name, deadline).await?;
    let problem = match created.iter().find(|host| !hosts.contains(host)) {
        Some(host) => format!(
            "the statements created an account for the host {host:?}, which a revocation would not \
             recognize; create it with a plain CREATE USER statement, or in a stored procedure"
        ),
        None if created.is_empty() => {
            "the statements created no account with exactly the given name".to_owned()
        }
        None => return Ok(created),
    };
    Err(problem.into())
}

/// Drops all accounts with this name, which was free before the statements ran.
async fn undo(
    session: &mut Session,
    name: &str,
    hosts: &CreatedHosts,
    deadline: Instant,
) -> Result<(), SessionError> {
    session.run("ROLLBACK", deadline).await?;
    let created = hosts.find_accounts(session, name, deadline).await?;
    accounts::remove(session, name, &created, deadline).await
}
