//! Sets the MySQL password of the admin (the user that Tenure logs in as) or of a static role's
//! user.

use tenure_backends::database::{DatabaseOutcome, DatabaseServer, Statements};
use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::Instant;

use super::{
    TOO_LATE, accounts, script,
    session::{IfLocked, Session, SessionError},
};
use crate::effects::driver::{IsInTime, PasswordUpdate};

/// Waits until no earlier attempt can take effect. Then applies the update, if there is one and
/// `is_in_time` returns true. Also returns whether the password may have changed.
pub(super) async fn set_password(
    session: &mut Session,
    (server, update): (&DatabaseServer, Option<PasswordUpdate<'_>>),
    is_in_time: IsInTime<'_>,
    deadline: Instant,
) -> (DatabaseOutcome, ChangeOutcome) {
    let name = update.map_or(&server.username, |update| &update.statements().name);
    let locked = session.lock_user((server, name), IfLocked::KillHolder, deadline);
    if let Err(error) = locked.await {
        return (error.into(), ChangeOutcome::Interrupted);
    }
    let Some(update) = update else {
        return (DatabaseOutcome::Done, ChangeOutcome::Finished);
    };
    match prepare(session, update, deadline).await {
        Ok(user) if is_in_time() => run(session, &user, deadline).await,
        Ok(_) => (
            DatabaseOutcome::Unreachable(TOO_LATE.to_owned()),
            ChangeOutcome::NoEffect,
        ),
        Err(error) => (error.into(), ChangeOutcome::NoEffect),
    }
}

/// Returns the statements to run.
async fn prepare(
    session: &mut Session,
    update: PasswordUpdate<'_>,
    deadline: Instant,
) -> Result<Statements, SessionError> {
    let mut user = update.statements().clone();
    let admin = session.value("SELECT CURRENT_USER()", deadline).await?;
    let (admin_name, admin_host) = admin.rsplit_once('@').unwrap_or((admin.as_str(), "%"));

    let (name, hosts) = match update {
        PasswordUpdate::StaticRole(_) if user.name == admin_name => {
            let problem = "this is the user of the connection: rotate-root changes its password";
            return Err(problem.to_owned().into());
        }
        _ if !user.templates.is_empty() => return Ok(user),
        // In MariaDB, `ALTER USER` would also reset the account's authentication methods.
        PasswordUpdate::Admin(_) if session.is_mariadb => {
            let statement = "SET PASSWORD = PASSWORD('{{password}}')";
            user.templates.push(statement.to_owned());
            return Ok(user);
        }
        PasswordUpdate::Admin(_) => (admin_name, vec![admin_host.to_owned()]),
        // If the user has an account for the host `%`, change only that one, as Vault does.
        // Otherwise change all of the user's accounts.
        PasswordUpdate::StaticRole(_) => {
            let hosts = accounts::list(session, &user.name, deadline).await?;
            let hosts =
                hosts.filter(|hosts| !hosts.is_empty() && hosts.iter().all(|host| host != "%"));
            ("{{name}}", hosts.unwrap_or_else(|| vec!["%".to_owned()]))
        }
    };

    let accounts = accounts::quote_all(name, &hosts, " IDENTIFIED BY '{{password}}'");
    user.templates.push(format!("ALTER USER {accounts}"));
    Ok(user)
}

/// Runs the statements. A failure does not undo the earlier ones, so the outcome depends on whether
/// one of those set the password.
async fn run(
    session: &mut Session,
    user: &Statements,
    deadline: Instant,
) -> (DatabaseOutcome, ChangeOutcome) {
    let statements = script::split(&user.templates, session.has_backslash_escapes);
    if !statements.iter().any(script::Statement::has_password) {
        let problem = "the rotation statements do not contain {{password}}".to_owned();
        return (DatabaseOutcome::Refused(problem), ChangeOutcome::NoEffect);
    }

    let mut is_set = false;
    let mut may_be_set = false;
    let result = async {
        for (index, statement) in statements.iter().enumerate() {
            // If a statement fails for one of several accounts, MariaDB still changes the others.
            may_be_set |= statement.is_indirect() || statement.password_count() > 1;
            statement.run(index, session, user, deadline).await?;
            let sets_password = statement.starts_with(&["alter user", "set password", "grant"]);
            is_set |= sets_password && statement.has_password();
            may_be_set |= statement.has_password();
        }
        script::commit(session, deadline).await
    };

    match result.await {
        Ok(()) => (DatabaseOutcome::Done, ChangeOutcome::Finished),
        Err(SessionError::Rejected(_, problem)) if is_set => (
            DatabaseOutcome::PartlyDone(problem),
            ChangeOutcome::Finished,
        ),
        Err(SessionError::Rejected(_, problem)) if !may_be_set => {
            (DatabaseOutcome::Refused(problem), ChangeOutcome::Finished)
        }
        Err(error) => (error.into(), ChangeOutcome::Interrupted),
    }
}
