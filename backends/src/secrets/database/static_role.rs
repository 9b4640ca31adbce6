//! Static roles: existing database users whose passwords Tenure stores and rotates periodically.

use serde_json::json;
use tenure_core::{
    random::Random, request_error::RequestError, state::SecretOperation, types::UnixMillis,
};

use super::{
    change::{PasswordChange, rotation_pending_error, set_password},
    connection::{Connection, check_database_login},
    credential_config::{self, parse_policy, show_policy},
    role::Role,
    unsupported,
};
use crate::{
    backend::Reply,
    database::{DatabaseCall, DatabaseOperation},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    follow_up::{FollowUp, Rotation, RotationOutcome, RotationTarget},
    join::joined,
    json::time,
    limits::STATIC_ROLE_PERIOD_SECONDS_MIN,
    records::Record,
    request::{Request, Scope},
    secrets::database::statement_list::DECODED,
    setting::Parsed,
};

pub(super) const FIELDS: &[Field] =
    joined!(Field, &[StaticRole::FIELDS, unsupported::IN_STATIC_ROLE]);
pub(super) const READ_FIELDS: &[Field] = &[unsupported::READ_SNAPSHOT];

record! {
    /// A stored static role.
    pub(super) struct StaticRole {
        /// Name of the connection.
        #[prost(string, tag = 1)]
        pub db_name: String = Text, parse(unless_empty);
        /// Database user whose password is rotated. The user must already exist, and cannot be
        /// changed later.
        #[prost(string, tag = 2)]
        username: String = Text, parse(unless_empty);
        /// Interval between password rotations. Must be at least 5 seconds.
        #[prost(uint64, tag = 4)]
        rotation_period: u64 = Duration;
        /// Statements that set the password, with the placeholders {{name}} and {{password}}.
        /// Defaults to ALTER ROLE or ALTER USER.
        #[prost(string, repeated, tag = 3)]
        rotation_statements: Vec<String> = Statements.compared_as(DECODED);
        /// Credential options. The key password_policy names a password policy that overrides the
        /// connection's.
        #[prost(string, tag = 8)]
        password_policy: String =
            Map.named("credential_config"), parse(parse_policy), show(show_policy), omit_if_empty();
    }
    inputs {
        /// Type of credential. Only "password" is supported.
        credential_type = Choice(&["password"]).default(r#""password""#);
    }
    internal {
        /// Empty until the first rotation completes.
        #[prost(string, tag = 5)]
        password: String;
        /// The time of the last rotation.
        #[prost(uint64, tag = 6)]
        pub last_rotation_ms: u64;
        #[prost(message, optional, tag = 7)]
        pub change: Option<PasswordChange>;
    }
    respond = credential_config::add_type;
}

/// Parses a string. An empty one keeps the stored value.
fn unless_empty(request: &Request<'_>, field: &Field) -> Parsed<String> {
    Ok(request.text(field)?.filter(|text| !text.is_empty()))
}

impl Record for StaticRole {
    const KIND: u8 = 2;
}

impl StaticRole {
    fn next_rotation(&self) -> UnixMillis {
        UnixMillis::new(self.last_rotation_ms)
            .saturating_add_ms(self.rotation_period.saturating_mul(1_000))
    }

    /// Returns whether the password is due for rotation.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        match &self.change {
            Some(change) => change.is_due(now),
            None => self.next_rotation() <= now,
        }
    }

    /// Starts a rotation of the password.
    pub fn begin(
        &mut self,
        scope: &Scope<'_>,
        name: &str,
        connection: &Connection,
        random: &mut dyn Random,
    ) -> Result<Rotation, RequestError> {
        // Check on every rotation, because the connection's allowed roles and user may have
        // changed.
        connection.check_role(name)?;
        if self.username == connection.username {
            let problem = "is the connection's own user; use rotate-root to change its password";
            return Err(RequestError::argument(Self::FIELD.username.name, problem));
        }

        let now = scope.context.now;
        let generate = || connection.new_password(scope, &self.password_policy, random);
        let new_password = PasswordChange::begin(&mut self.change, now, generate)?;
        let templates_and_user = (&*self.rotation_statements, &*self.username);
        let statements = set_password(connection, templates_and_user, new_password)?;

        Ok(Rotation {
            target: RotationTarget {
                mount: scope.mount.id,
                is_root: false,
                name: name.to_owned(),
            },
            started_at: now,
            call: DatabaseCall {
                server: connection.server(scope, &self.db_name),
                operation: DatabaseOperation::Run(statements),
            },
            // No login probes, because the user may not be allowed to log in from this host.
            probes: None,
            request: None,
        })
    }

    /// Records the outcome of an attempt. Returns false if the initial rotation failed, in which
    /// case the role must be deleted.
    pub fn finish(&mut self, outcome: RotationOutcome, now: UnixMillis) -> bool {
        let is_first = self
            .change
            .as_ref()
            .is_some_and(PasswordChange::is_first_attempt);
        let is_rejected = is_first && outcome == RotationOutcome::NotApplied;

        let outcome = match outcome {
            RotationOutcome::NotApplied if self.password.is_empty() && is_first => return false,
            // The rotation is still due. `Unknown` schedules a retry with backoff, whereas
            // `NotApplied` would discard a first attempt.
            RotationOutcome::NotApplied => RotationOutcome::Unknown,
            outcome => outcome,
        };

        PasswordChange::record_outcome(&mut self.change, &mut self.password, outcome, now);
        if outcome == RotationOutcome::Changed {
            self.last_rotation_ms = now.get();
        }

        // The database may have rejected this particular password, so the next attempt generates a
        // new one.
        if let Some(change) = self.change.as_mut().filter(|_| is_rejected) {
            change.new_password.clear();
        }

        true
    }
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<StaticRole>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StaticRole>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    unsupported::reject(request, READ_FIELDS)?;
    let role = request
        .get::<StaticRole>(request.segment("name"))?
        .ok_or(NOT_FOUND)?;
    let mut data = role.to_json();
    if role.last_rotation_ms > 0 {
        data["last_vault_rotation"] = time(UnixMillis::new(role.last_rotation_ms)).into();
    }
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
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
    role.update(request)?;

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
    if role.rotation_period < STATIC_ROLE_PERIOD_SECONDS_MIN {
        let problem = format!("must be at least {STATIC_ROLE_PERIOD_SECONDS_MIN} seconds");
        return Err(RequestError::argument(
            StaticRole::FIELD.rotation_period.name,
            problem,
        ));
    }

    let mut reply = Reply::default();
    if is_new {
        reply = change_password(request, name, role)?;
    } else {
        request.put(name, &role)?;
    }

    let config = StaticRole::FIELD.password_policy;
    reply
        .warnings
        .extend(credential_config::warning(request, &config)?);
    Ok(reply)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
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

/// Returns a static role's password and the time until its next rotation.
pub(super) fn credentials(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    unsupported::reject(request, READ_FIELDS)?;
    let name = request.segment("name");
    let role = request
        .get::<StaticRole>(name)?
        .ok_or_else(unknown_role_error)?;
    Connection::load(request, &role.db_name)?.check_role(name)?;
    if role.password.is_empty() {
        return Err(rotation_pending_error());
    }
    let remaining = role.next_rotation().remaining(request.context.now);
    let data = json!({
        "username": role.username,
        "password": role.password,
        "rotation_period": role.rotation_period,
        "ttl": remaining.as_seconds(),
        "last_vault_rotation": time(UnixMillis::new(role.last_rotation_ms)),
    });
    Ok(Reply::json(data.to_string()))
}

/// Rotates a static role's password immediately.
pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let role = request
        .get::<StaticRole>(name)?
        .ok_or_else(unknown_role_error)?;
    change_password(request, name, role)
}

fn unknown_role_error() -> RequestError {
    RequestError::invalid("unknown static role")
}

fn change_password(
    request: &mut Request<'_>,
    name: &str,
    mut role: StaticRole,
) -> Result<Reply, RequestError> {
    let connection = Connection::load(request, &role.db_name)?;
    connection.check_role(name)?;
    check_database_login(request, &connection.server(request, &role.db_name))?;
    let rotation = role.begin(&request.scope, name, &connection, request.random)?;
    request.put(name, &role)?;
    request.follow_up(FollowUp::Rotate(Box::new(rotation)));
    Ok(Reply::default())
}
