//! The `config/` endpoints, which read, write and delete connections. They reject a change that
//! would prevent issued users from being revoked, or lose a password that is being rotated.

use std::borrow::Cow;

use tenure_core::{lease::credential, request_error::RequestError, token::ErrorKind};

use super::{Connection, NO_POLICY, record::parse_plugin};
use crate::{
    backend::Reply,
    database::{DatabaseCall, DatabaseOperation, DatabaseOutcome, DatabaseServer},
    declare::Declared,
    errors::NOT_FOUND,
    fields::Field,
    join::joined,
    limits::DATABASE_CONNECTIONS_MAX,
    password_policy,
    request::{Request, Scope},
    secrets::database::{
        change::rotation_pending_error, settings, static_role, unsupported, username,
    },
    x509::pem,
};

pub(crate) const FIELDS: &[Field] = joined!(
    Field,
    &[
        Connection::FIELDS,
        settings::FIELDS,
        unsupported::IN_CONNECTION
    ]
);

pub(crate) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Connection>(scope.segment("name"))?.is_some())
}

pub(crate) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Connection>()
}

pub(crate) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let connection = request.get::<Connection>(request.segment("name"))?;
    Ok(connection.ok_or(NOT_FOUND)?.to_reply())
}

/// Rejects a damaged certificate in the request, which a connection would skip.
fn check_certificates(request: &Request<'_>, connection: &Connection) -> Result<(), RequestError> {
    let fields = Connection::FIELD;

    for (field, text) in [
        (fields.tls_ca, &connection.tls_ca),
        (fields.tls_certificate, &connection.tls_certificate),
        (fields.tls_certificate_key, &connection.tls_certificate),
    ] {
        if request.is_given(&field) {
            pem::check_certificates(&field, text.clone())?;
        }
    }

    Ok(())
}

pub(crate) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let fields = Connection::FIELD;
    let mut connection = load_or_default(request, name)?;
    let old_url = connection.url.clone();
    let old_target = connection.target();
    let old_user = connection.username.clone();

    connection.update_plugin(request)?;
    let (used_fields, ignored_fields): (Vec<Field>, Vec<Field>) = FIELDS
        .iter()
        .partition(|field| connection.plugin().supports(field.name));
    unsupported::reject(request, &used_fields)?;

    connection.update(request)?;
    connection.check_template(request)?;
    check_certificates(request, &connection)?;
    let mut warnings = Vec::from_iter(connection.update_pool_size(request)?);

    let changes_user = old_user != connection.username;
    let changes_target = old_target != connection.target();
    connection.check_unfinished_rotation(request, changes_user, changes_target)?;
    if changes_user {
        static_role::check_new_admin(request, name, &connection)?;
    }

    let verify_connection: bool = request.value_or_default(&fields.verify_connection)?;
    // A password that the request supplies and the database accepts supersedes an unfinished
    // rotation.
    if request.is_given(&fields.password) && verify_connection {
        connection.password_change = None;
    }

    if changes_target {
        check_target_change(request, name)?;
    }
    if verify_connection {
        test_connection(request, connection.server(request, name))?;
    }

    settings::update(&mut connection.settings, request)?;
    warnings.extend(connection.plugin_warnings(request, &ignored_fields));

    // A changed URL may also change the admin, because the URL can contain a user name.
    let may_change_admin = changes_user || old_url != connection.url;
    if may_change_admin
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        let server = connection.server(request, name);
        warnings.extend(check_admin(request, server, verify_connection)?);
    }

    request.put(name, &connection)?;

    let policy = connection.password_policy.as_str();
    if !policy.is_empty() && password_policy::find(request.context, policy)?.is_none() {
        warnings.push(format!("{}: {NO_POLICY} yet", fields.password_policy.name));
    }

    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}

/// Returns the stored connection, or the defaults for a new one, which requires `plugin_name`.
fn load_or_default(request: &Request<'_>, name: &str) -> Result<Connection, RequestError> {
    if let Some(connection) = request.get::<Connection>(name)? {
        return Ok(connection);
    }

    let field = Connection::FIELD.plugin_name;
    if request.text(&field)?.is_none() {
        return Err(RequestError::argument(field.name, "this field is required"));
    }
    Ok(Connection::with_defaults())
}

/// Rejects a switch to another database while issued users exist.
fn check_target_change(request: &Request<'_>, name: &str) -> Result<(), RequestError> {
    let same_database = request.boolean(&Connection::FIELD.same_database)?;
    if !same_database.unwrap_or(false)
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        return Err(connection_in_use_error(
            "connection_url points to a different database, and users issued by this \
             connection still exist; revoke their leases first, or set same_database if only \
             the address has changed",
        ));
    }
    Ok(())
}

fn test_connection(request: &Request<'_>, server: DatabaseServer) -> Result<(), RequestError> {
    let operation = DatabaseOperation::TestConnection;
    match request.call_database(DatabaseCall { server, operation })? {
        DatabaseOutcome::Done | DatabaseOutcome::PartlyDone(_) => Ok(()),
        DatabaseOutcome::Refused(problem) | DatabaseOutcome::Unreachable(problem) => {
            let message = format!("failed to log in to the database: {problem}");
            Err(RequestError::argument(Connection::FIELD.url.name, message))
        }
    }
}

/// Rejects an admin that could not revoke the connection's existing users.
/// `verify_connection=false` does not skip the check, but turns an unreachable database into a
/// warning.
fn check_admin(
    request: &Request<'_>,
    server: DatabaseServer,
    verify_connection: bool,
) -> Result<Option<String>, RequestError> {
    let operation = DatabaseOperation::CheckAdmin;
    match request.call_database(DatabaseCall { server, operation })? {
        DatabaseOutcome::Done => Ok(None),
        DatabaseOutcome::Refused(problem) | DatabaseOutcome::PartlyDone(problem) => {
            Err(connection_in_use_error(format!(
                "{problem}; grant these privileges, or revoke the leases first"
            )))
        }
        DatabaseOutcome::Unreachable(problem) => {
            let problem =
                format!("failed to check that the admin can revoke the existing users: {problem}");
            if verify_connection {
                Err(RequestError::argument(Connection::FIELD.url.name, problem))
            } else {
                Ok(Some(problem))
            }
        }
    }
}

/// Deletes a connection, unless it is still needed to revoke issued users.
pub(crate) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    if credential::connection_has_credentials(request.context.view, request.mount.id, name)? {
        return Err(connection_in_use_error(
            "users issued by this connection still exist; revoke their leases first",
        ));
    }
    let connection = request.get::<Connection>(name)?;
    let change = connection.and_then(|connection| connection.password_change);
    // Deleting the connection now would lose a new password that may still take effect.
    if change.is_some_and(|change| change.is_in_flight(request.context.now)) {
        return Err(rotation_pending_error());
    }
    request.delete::<Connection>(name);
    Ok(Reply::default())
}

fn connection_in_use_error(message: impl Into<Cow<'static, str>>) -> RequestError {
    RequestError::new(ErrorKind::FailedPrecondition, "CONNECTION_IN_USE", "").with_message(message)
}

impl Connection {
    /// Applies `plugin_name` ahead of the other fields, which depend on it. The driver cannot change
    /// while a password rotation is unfinished or issued users exist.
    fn update_plugin(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let view = request.context.view;
        let old_driver = self.plugin().driver;
        if let Some(name) = parse_plugin(request, &Self::FIELD.plugin_name)? {
            self.plugin_name = name;
        }
        if self.plugin().driver == old_driver {
            return Ok(());
        }

        if self.password_change.is_some() {
            return Err(rotation_pending_error());
        }
        let connection = request.segment("name");
        if credential::connection_has_credentials(view, request.mount.id, connection)? {
            return Err(connection_in_use_error(
                "plugin_name names another type of database, and users issued by this \
                 connection still exist; revoke their leases first",
            ));
        }

        // The old URL has another syntax, so a password in it could no longer be redacted.
        self.url.clear();
        self.tls_server_name.clear();
        Ok(())
    }

    /// Applies `max_open_connections`. Returns a warning if the value is capped.
    fn update_pool_size(&mut self, request: &Request<'_>) -> Result<Option<String>, RequestError> {
        let Some(requested) = request.signed_number(&Self::FIELD.max_open_connections)? else {
            return Ok(None);
        };
        let size = u32::try_from(requested).ok();
        let size = size.filter(|size| *size <= DATABASE_CONNECTIONS_MAX);
        self.connections_max = size.unwrap_or(DATABASE_CONNECTIONS_MAX);
        self.requested_connections_max = if size.is_none() { requested } else { 0 };
        Ok(size.is_none().then(|| {
            let field = Self::FIELD.max_open_connections.name;
            format!("{field}: Tenure opens at most {DATABASE_CONNECTIONS_MAX} connections")
        }))
    }

    /// Rejects a template that does not produce a valid, unique name each time.
    fn check_template(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        if self.username_template.is_empty() {
            return Ok(());
        }
        let params = username::UsernameParams {
            plugin: self.plugin(),
            display_name: "token",
            role: "role",
            now: request.context.now,
        };
        let field = Self::FIELD.username_template.name;
        username::check(field, &self.username_template, &params, request.random)
    }

    /// Rejects a change of the login that conflicts with an unfinished password rotation.
    fn check_unfinished_rotation(
        &self,
        request: &Request<'_>,
        changes_user: bool,
        changes_target: bool,
    ) -> Result<(), RequestError> {
        let Some(change) = &self.password_change else {
            return Ok(());
        };

        let fields = Self::FIELD;
        let changes_login = request.is_given(&fields.password) || changes_user || changes_target;
        if changes_login && change.is_in_flight(request.context.now) {
            return Err(rotation_pending_error());
        }
        if changes_user {
            let problem = "cannot be changed until the unfinished password rotation is resolved; \
                 run rotate-root first";
            return Err(RequestError::argument(fields.username.name, problem));
        }
        Ok(())
    }

    /// Returns warnings about the URL, and about fields of the request that the plugin ignores.
    fn plugin_warnings(&self, request: &Request<'_>, ignored_fields: &[Field]) -> Vec<String> {
        let plugin = self.plugin();
        let mut warnings = Vec::new();
        if let Some(warning) = (plugin.url_warning)(&self.url) {
            warnings.push(format!("{}: {warning}", Self::FIELD.url.name));
        }

        for field in ignored_fields {
            if request.is_given(field) {
                warnings.push(format!(
                    "{} was ignored: it does not apply to {}",
                    field.name, plugin.name
                ));
            }
        }
        warnings
    }
}
