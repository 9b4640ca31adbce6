//! Prepares password rotations, which the active node then executes. A connection's root password
//! is rotated on request, and a static role's also periodically. Interrupted rotations are resumed
//! here too.

use std::collections::BTreeMap;

use tenure_core::{
    lease::credential::connection_key,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, BackendRows, Row, Txn, key_of, range_of, successor},
    types::{Secret, limits::PAGE_ROWS_MAX},
};

use super::{
    change::{PasswordChange, rotation_pending_error, set_password},
    connection::{Connection, check_database_login},
    static_role::StaticRole,
};
use crate::{
    backend::Reply,
    database::{DatabaseCall, DatabaseOperation, DatabaseServer},
    follow_up::{
        FinishedAttempt, FollowUp, PasswordProbes, Rotation, RotationOutcome, RotationStatus,
        RotationTarget,
    },
    hooks::{DuePasswords, RotationScan},
    limits::ROTATION_OVERDUE_MS,
    records::{self, Record},
    request::{Request, Scope},
};

/// Rotates the password of the connection's user. The new password is never returned.
pub(super) fn rotate_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let connection = request.get::<Connection>(name)?;
    let mut connection = connection.ok_or_else(|| RequestError::invalid("unknown connection"))?;
    connection.check_root_rotatable()?;
    check_database_login(request, &connection.server(request, name))?;
    let now = request.context.now;
    let mut change = connection.password_change.take();
    let generate = || connection.new_password(&request.scope, "", request.random);
    let new_password = PasswordChange::begin(&mut change, now, generate)?;
    connection.password_change = change;
    let templates_and_user = (&*connection.rotation_statements, &*connection.username);
    let statements = set_password(&connection, templates_and_user, new_password)?;
    let operation = DatabaseOperation::Run(statements);
    let rotation = root_rotation(request, name, &connection, operation);
    request.put(name, &connection)?;
    request.follow_up(FollowUp::Rotate(Box::new(rotation)));
    Ok(Reply::default())
}

/// Closes a connection's open sessions.
pub(super) fn reset(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let connection = request.get::<Connection>(name)?;
    let connection = connection.ok_or_else(|| RequestError::invalid("unknown connection"))?;
    let key = connection.server(request, name).connection;
    request.follow_up(FollowUp::Reset(key));
    Ok(Reply::default())
}

/// Returns the rotation that sets a connection's root password, or that checks the outcome of an
/// earlier attempt.
fn root_rotation(
    scope: &Scope<'_>,
    name: &str,
    connection: &Connection,
    operation: DatabaseOperation,
) -> Rotation {
    let server = connection.server(scope, name);
    let with_password = |password: &Secret<String>| DatabaseServer {
        password: password.clone(),
        next_password: None,
        ..server.clone()
    };
    let probes = server
        .next_password
        .as_ref()
        .map(|new_password| PasswordProbes {
            old: with_password(&server.password),
            new: with_password(new_password),
        });

    Rotation {
        target: RotationTarget {
            mount: scope.mount.id,
            is_root: true,
            name: name.to_owned(),
        },
        started_at: scope.context.now,
        status_if_interrupted: RotationStatus::Unverified,
        call: DatabaseCall { server, operation },
        probes,
        inherits_link: false,
        request: None,
    }
}

/// Returns one page of the mount's records, of all kinds.
pub(super) fn read_record_page(
    scope: &Scope<'_>,
    after: Option<BackendKey>,
) -> Result<Vec<Row<BackendRows>>, RequestError> {
    let (mut start, end) = range_of::<BackendRows>(scope.mount.id.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<BackendRows>(&after));
    }
    let rows = scope
        .context
        .view
        .peek::<BackendRows>((start, end), PAGE_ROWS_MAX)?;
    Ok(rows)
}

/// Returns the due and overdue passwords in one page of the mount's records.
pub(super) fn find_due_rotations(
    scope: &Scope<'_>,
    after: Option<BackendKey>,
) -> Result<RotationScan, RequestError> {
    let now = scope.context.now;
    let rows = read_record_page(scope, after)?;

    let mut overdue = 0;
    let mut targets: BTreeMap<String, Vec<RotationTarget>> = BTreeMap::new();
    for row in &rows {
        let (connection, is_root) = match row.key.kind {
            Connection::KIND => {
                let connection: Connection = records::decode(&row.value)?;
                let change = connection.password_change;
                let due = change.filter(|change| change.is_due(now));
                (due.map(|_| row.value.name.clone()), true)
            }
            StaticRole::KIND => {
                let role: StaticRole = records::decode(&row.value)?;
                let report_at = role
                    .overdue_since(now)
                    .map(|since| since.saturating_add_ms(ROTATION_OVERDUE_MS));
                overdue += u32::from(report_at.is_some_and(|at| at <= now));
                (role.is_due(now).then_some(role.db_name), false)
            }
            _ => continue,
        };
        let Some(name) = connection else { continue };

        targets.entry(name).or_default().push(RotationTarget {
            mount: scope.mount.id,
            is_root,
            name: row.value.name.clone(),
        });
    }

    let mut due = Vec::new();
    for (name, targets) in targets {
        let connection = scope.get::<Connection>(&name)?;
        due.push(DuePasswords {
            connection: connection_key(scope.context.view, scope.mount.id, &name),
            server: connection.map(|connection| connection.server(scope, &name)),
            targets,
        });
    }

    Ok(RotationScan {
        due,
        overdue,
        next_page: rows.last().map(|row| row.key),
    })
}

/// Starts a rotation that is due. For a static role, the rotation sets the new password. For a
/// connection, it only logs in to learn the outcome of the last attempt, because a root password is
/// changed only at a caller's request.
pub(super) fn begin_due_rotation(
    scope: &Scope<'_>,
    target: &RotationTarget,
    random: &mut dyn Random,
) -> Result<Option<(Txn, Rotation)>, RequestError> {
    let now = scope.context.now;
    let name = target.name.as_str();
    let mut txn = Txn::default();
    let record_id = (scope.mount.id, name.into());

    if target.is_root {
        let connection = scope.get::<Connection>(name)?;
        let Some(mut connection) = connection else {
            return Ok(None);
        };
        let change = connection.password_change.take();
        let mut change = change.filter(|change| change.is_due(now));
        if change.is_none() {
            return Ok(None);
        }

        // The new password already exists, so the generator is never called.
        PasswordChange::begin(&mut change, now, || Err(rotation_pending_error()))?;
        connection.password_change = change;
        records::write(scope.context, record_id, &connection, &mut txn, random)?;
        let rotation = root_rotation(scope, name, &connection, DatabaseOperation::LogIn);
        return Ok(Some((txn, rotation)));
    }

    let role = scope.get::<StaticRole>(name)?;
    let Some(mut role) = role.filter(|role| role.is_due(now)) else {
        return Ok(None);
    };

    let connection = Connection::load(scope, &role.db_name)?;
    let rotation = role.begin(scope, name, &connection, &mut txn, random)?;
    records::write(scope.context, record_id, &role, &mut txn, random)?;
    Ok(Some((txn, rotation)))
}

/// Records the outcome of an attempt. Returns `None` if the attempt has timed out or been
/// superseded.
pub(super) fn finish_attempt(
    scope: &Scope<'_>,
    attempt: FinishedAttempt<'_>,
    random: &mut dyn Random,
) -> Result<Option<(Txn, RotationStatus)>, RequestError> {
    let FinishedAttempt {
        target,
        started_at,
        outcome,
        error,
    } = attempt;
    let context = scope.context;
    let name = target.name.as_str();
    let mut txn = Txn::default();
    let record_id = (scope.mount.id, name.into());
    let is_current = |change: &PasswordChange| change.is_current_attempt(started_at, context.now);

    if target.is_root {
        let connection = scope.get::<Connection>(name)?;
        let connection = connection
            .filter(|connection| connection.password_change.as_ref().is_some_and(is_current));
        let Some(mut connection) = connection else {
            return Ok(None);
        };

        let change = &mut connection.password_change;
        let password = &mut connection.password;
        PasswordChange::record_outcome(change, password, outcome, context.now);
        let status = match change {
            Some(_) => RotationStatus::Unverified,
            None => RotationStatus::Idle,
        };

        records::write(context, record_id, &connection, &mut txn, random)?;
        return Ok(Some((txn, status)));
    }

    let role = scope.get::<StaticRole>(name)?;
    let Some(mut role) = role.filter(|role| role.change.as_ref().is_some_and(is_current)) else {
        return Ok(None);
    };

    if !role.finish(outcome, context.now) {
        let barrier = context.view.barrier();
        let key = BackendKey::new(barrier, scope.mount.id, StaticRole::KIND, name);
        txn.delete::<BackendRows>(&key);
        return Ok(Some((txn, RotationStatus::Idle)));
    }

    if outcome == RotationOutcome::Changed {
        super::watch::record_password(scope, &mut txn, name, &role)?;
    }
    if let Some(error) = error {
        role.set_error(error);
    }

    records::write(context, record_id, &role, &mut txn, random)?;
    Ok(Some((txn, role.status(context.now))))
}

/// Stores `error` with each static role that is still due. A role that has this error already is not
/// written again, so a long outage does not cause a write for each retry.
pub(super) fn record_error(
    scope: &Scope<'_>,
    targets: &[RotationTarget],
    error: &str,
    random: &mut dyn Random,
) -> Result<Txn, RequestError> {
    let mut txn = Txn::default();

    for target in targets.iter().filter(|target| !target.is_root) {
        let name = target.name.as_str();
        if let Some(mut role) = scope.get::<StaticRole>(name)?
            && role.is_due(scope.context.now)
            && role.set_error(error)
        {
            let record_id = (scope.mount.id, name.into());
            records::write(scope.context, record_id, &role, &mut txn, random)?;
        }
    }

    Ok(txn)
}
