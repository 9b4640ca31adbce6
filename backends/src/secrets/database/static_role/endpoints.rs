//! The endpoints of static roles.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, state::SecretOperation, types::UnixMillis};

use super::{StaticRole, users::authorize_second_user};
use crate::{
    backend::Reply,
    database::{DatabaseCall, DatabaseOperation},
    declare::Declared,
    errors::NOT_FOUND,
    fields::Field,
    follow_up::FollowUp,
    join::joined,
    json::time,
    request::{Request, Scope},
    secrets::database::{
        change::{check_new_statements, rotation_pending_error},
        connection::Connection,
        credential_config,
        role::Role,
        unsupported,
    },
};

pub const FIELDS: &[Field] = joined!(Field, &[StaticRole::FIELDS, unsupported::IN_STATIC_ROLE]);
pub const READ_FIELDS: &[Field] = &[unsupported::READ_SNAPSHOT];

const MAY_BE_REPLACED: &str = "A rotation has not completed, so the database may already reject \
    this password. Read it again shortly.";
const NO_PASSWORD_YET: &str = "The role has no password yet, because its first rotation has not \
    succeeded. Tenure retries it. Read the role for the last error.";
const ROTATES_NOW: &str = "A rotation is due, so the password changes now.";

pub fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<StaticRole>(scope.segment("name"))?.is_some())
}

pub fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StaticRole>()
}

pub fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    unsupported::reject(request, READ_FIELDS)?;
    let role = request
        .get::<StaticRole>(request.segment("name"))?
        .ok_or(NOT_FOUND)?;

    let mut data = role.to_json();
    add_status(&role, request.context.now, &mut data);
    Ok(Reply::json(data.to_string()))
}

/// Adds the state of the role's rotations to a response. Values that do not apply are left out.
fn add_status(role: &StaticRole, now: UnixMillis, data: &mut Value) {
    if role.last_rotation_ms > 0 {
        data["last_vault_rotation"] = time(UnixMillis::new(role.last_rotation_ms)).into();
    }
    if let Some(next) = role.next_rotation(now) {
        data["next_vault_rotation"] = time(next).into();
    }
    if let Some(since) = role.overdue_since(now) {
        data["rotation_overdue_since"] = time(since).into();
    }
    if role.alternates() {
        data["current_username"] = role.served_user().into();
    }
    if role.has_adopted_password() {
        data["password_adopted"] = true.into();
    }
    if role.is_pending() {
        data["rotation_pending"] = true.into();
    }
    if !role.last_error.is_empty() {
        data["last_rotation_error"] = role.last_error.as_str().into();
    }
}

pub fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    unsupported::reject(request, FIELDS)?;
    let name = request.segment("name");
    if request.get::<Role>(name)?.is_some() {
        return Err(RequestError::invalid(
            "a dynamic role with this name already exists",
        ));
    }

    let found = request.get::<StaticRole>(name)?;
    let is_new = found.is_none();
    let mut role = found.unwrap_or_else(StaticRole::with_defaults);
    let old_connection = role.db_name.clone();
    let old_user = role.username.clone();
    let old_alternate = role.alternate_username.clone();
    let had_period = role.rotation_period > 0 && !role.disable_automated_rotation;
    let was_due = role.needs_rotation(request.context.now);
    role.update_settings(request)?;

    for (field, old, new) in [
        (StaticRole::FIELD.db_name, old_connection, &role.db_name),
        (StaticRole::FIELD.username, old_user, &role.username),
    ] {
        if new.is_empty() {
            return Err(RequestError::argument(field.name, "this field is required"));
        }
        if !is_new && old != *new {
            return Err(RequestError::argument(field.name, "cannot be changed"));
        }
    }
    role.check_timing()?;
    if request.is_given(&StaticRole::FIELD.rotation_statements) {
        check_new_statements(&role.rotation_statements)?;
    }
    if !is_new && old_alternate.is_empty() && role.has_two_users() {
        authorize_second_user(request, name)?;
    }
    role.check_alternate(request, name, &old_alternate)?;
    role.check_added_users(request, is_new, &old_alternate)?;

    let config = StaticRole::FIELD.password_policy;
    let mut warnings = Vec::from_iter(credential_config::warning(request, &config)?);
    warnings.extend(role.adopt(request, name, is_new)?);
    warnings.extend(role.short_period_warning());
    if !had_period && !was_due && role.needs_rotation(request.context.now) {
        warnings.push(ROTATES_NOW.to_owned());
    }

    if !is_new && role.password.is_empty() {
        warnings.push(NO_PASSWORD_YET.to_owned());
    }

    if is_new && !role.is_adopted {
        start_rotation(request, name, &mut role)?;
    }
    request.put(name, &role)?;

    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}

pub fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let role = request.get::<StaticRole>(name)?;
    let now = request.context.now;
    let has_password = role.as_ref().is_some_and(|role| role.last_rotation_ms > 0);
    let change = role.and_then(|role| role.change);
    // An attempt in flight may still change the user's password. Deleting the role now would lose
    // the new password and invalidate the last one that clients could read.
    if change.is_some_and(|change| change.is_in_flight(now)) {
        return Err(rotation_pending_error());
    }
    if has_password {
        let scope = request.scope;
        scope.record_change(&mut request.txn, name, SecretOperation::Remove, &[], 0)?;
    }
    request.delete::<StaticRole>(name);
    Ok(Reply::default())
}

/// Returns a static role's password and the time until its next rotation, if one is planned.
pub fn credentials(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    unsupported::reject(request, READ_FIELDS)?;
    let name = request.segment("name");
    let role = request
        .get::<StaticRole>(name)?
        .ok_or_else(unknown_role_error)?;
    Connection::load(request, &role.db_name)?.check_role(name)?;
    if role.password.is_empty() {
        return Err(rotation_pending_error());
    }

    let mut data = json!({
        "username": role.served_user(),
        "password": role.password,
        "last_vault_rotation": time(UnixMillis::new(role.last_rotation_ms)),
    });
    if role.rotation_period > 0 {
        data["rotation_period"] = role.rotation_period.into();
    }
    if !role.rotation_schedule.is_empty() {
        data["rotation_schedule"] = role.rotation_schedule.as_str().into();
    }
    if role.rotation_window > 0 {
        data["rotation_window"] = role.rotation_window.into();
    }

    if role.is_pending() {
        data["ttl"] = 0.into();
    } else if let Some(next) = role.next_rotation(request.context.now) {
        data["ttl"] = next.remaining(request.context.now).as_seconds().into();
    }

    let mut reply = Reply::json(data.to_string());
    if role.is_pending() && !role.alternates() {
        reply.warnings.push(MAY_BE_REPLACED.to_owned());
    }
    Ok(reply)
}

/// Rotates a static role's password immediately.
pub fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = request
        .get::<StaticRole>(name)?
        .ok_or_else(unknown_role_error)?;

    start_rotation(request, name, &mut role)?;
    request.put(name, &role)?;

    Ok(Reply {
        warnings: Vec::from_iter(role.switch_warning()),
        ..Reply::default()
    })
}

fn unknown_role_error() -> RequestError {
    RequestError::invalid("unknown static role")
}

/// Starts a rotation, which runs after the caller has stored the role.
fn start_rotation(
    request: &mut Request<'_>,
    name: &str,
    role: &mut StaticRole,
) -> Result<(), RequestError> {
    let now = request.context.now;
    let status = role.status(now);
    let with_status = |error: RequestError| {
        let message = format!("{}; {status}", error.message);
        error.with_message(message)
    };

    let change = role.change.as_ref();
    if change.is_some_and(|change| change.is_in_flight(now)) {
        let error = rotation_pending_error().with_message("a password rotation is in progress");
        return Err(with_status(error));
    }

    let connection = Connection::load(request, &role.db_name).map_err(with_status)?;
    connection.check_role(name).map_err(with_status)?;

    let login = DatabaseCall {
        server: connection.server(request, &role.db_name),
        operation: DatabaseOperation::LogIn,
    };
    request.call_database(login)?.check().map_err(with_status)?;

    let rotation = role.begin(
        &request.scope,
        name,
        &connection,
        &mut request.txn,
        request.random,
    );
    let rotation = rotation.map_err(with_status)?;
    request.follow_up(FollowUp::Rotate(Box::new(rotation)));
    Ok(())
}
