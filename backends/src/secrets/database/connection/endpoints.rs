//! The `config/` endpoints, which read, write and delete connections. They reject a change that
//! would prevent issued users from being revoked, or lose a password that is being rotated.

use std::borrow::Cow;

use serde_json::json;
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    lease::credential,
    request_error::RequestError,
    token::ErrorKind,
};

use super::{
    Connection,
    fields::{
        ALLOWED_ROLES, AUTHENTICATION, CERTIFICATE, CERTIFICATE_KEY, CONNECTIONS, FIELDS,
        NO_POLICY, PASSWORD, PLAIN, PLUGIN, POLICY, PRIVATE_KEY, ROTATION, SAME_DATABASE, SCRAM,
        SERVER_NAME, TEMPLATE, TLS_CA, URL, USERNAME, VERIFY,
    },
};
use crate::{
    backend::Reply,
    database::{DatabaseCall, DatabaseOperation, DatabaseOutcome, DatabaseServer},
    errors::NOT_FOUND,
    fields::Field,
    limits::DATABASE_CONNECTIONS_MAX,
    password_policy,
    request::{Request, Scope},
    secrets::database::{change::rotation_pending_error, plugins, settings, unsupported, username},
};

pub(crate) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Connection>(scope.segment("name"))?.is_some())
}

pub(crate) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Connection>()
}

pub(crate) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let connection = request.get::<Connection>(request.segment("name"))?;
    let connection = connection.ok_or(NOT_FOUND)?;
    let authentication = match connection.sends_plaintext_password {
        true => PLAIN,
        false => SCRAM,
    };
    let plugin = connection.plugin();
    let mut data = json!({
        PLUGIN.name: plugin.name,
        ALLOWED_ROLES.name: connection.allowed_roles,
        "root_credentials_rotate_statements": connection.rotation_statements,
        POLICY.name: connection.password_policy,
        "connection_details": {
            URL.name: (plugin.redact_url)(&connection.url),
            USERNAME.name: connection.username,
            TEMPLATE.name: connection.username_template,
            AUTHENTICATION.name: authentication,
            TLS_CA.name: connection.ca_certificates,
            SERVER_NAME.name: connection.tls_server_name,
            CONNECTIONS.name: match connection.requested_connections_max {
                0 => connection.connections_max.into(),
                requested => requested,
            },
        },
    });
    if let Some(details) = data["connection_details"].as_object_mut() {
        details.retain(|field, _| plugin.supports(field));
    }
    settings::add_to_response(&connection.settings, &mut data);
    Ok(Reply::json(data.to_string()))
}

pub(crate) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let found = request.get::<Connection>(name)?;
    if found.is_none() && request.text(&PLUGIN)?.is_none() {
        return Err(RequestError::argument(
            PLUGIN.name,
            "this field is required",
        ));
    }
    let mut connection = found.unwrap_or_default();
    let old_url = connection.url.clone();
    let (old_target, old_user) = (connection.target(), connection.username.clone());
    connection.update_plugin(request)?;
    let (fields, ignored_fields): (Vec<Field>, Vec<Field>) =
        (FIELDS.iter()).partition(|field| connection.plugin().supports(field.name));
    unsupported::reject(request, &fields)?;
    connection.update(request)?;
    // Release 0.2.0 cannot connect with these URLs, so it could not revoke their users.
    let mut parameters = connection.url.split(['?', '&', ' ']);
    let is_new_syntax = parameters.any(|parameter| parameter.starts_with("database="))
        || (connection.plugin().url_warning)(&connection.url).is_some();
    if is_new_syntax && connection.url != old_url {
        let feature = "a connection_url with database= or a parameter without a value";
        cluster_version::require(request.context.view, ClusterVersion::V5, feature)?;
    }
    let mut warnings = Vec::from_iter(connection.update_pool_size(request)?);
    let change = connection.password_change.take();
    let changes_login = request.is_given(&PASSWORD)
        || old_user != connection.username
        || old_target != connection.target();
    if changes_login
        && (change.as_ref()).is_some_and(|change| change.is_in_flight(request.context.now))
    {
        return Err(rotation_pending_error());
    }
    if change.is_some() && old_user != connection.username {
        let problem = "cannot be changed until the unfinished password rotation is resolved; run \
             rotate-root first";
        return Err(RequestError::argument(USERNAME.name, problem));
    }
    let verify_connection = request.boolean(&VERIFY)?.unwrap_or(true);
    // A password that the request supplies and the database accepts supersedes an unfinished
    // rotation.
    if !(request.is_given(&PASSWORD) && verify_connection) {
        connection.password_change = change;
    }
    if old_target != connection.target()
        && !request.boolean(&SAME_DATABASE)?.unwrap_or(false)
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        return Err(connection_in_use_error(
            "connection_url points to a different database, and users issued by this \
             connection still exist; revoke their leases first, or set same_database if only \
             the address has changed",
        ));
    }
    if verify_connection {
        let call = DatabaseCall {
            server: connection.server(request, name),
            operation: DatabaseOperation::TestConnection,
        };
        if let DatabaseOutcome::Refused(problem) | DatabaseOutcome::Unreachable(problem) =
            request.call_database(call)?
        {
            let message = format!("failed to log in to the database: {problem}");
            return Err(RequestError::argument(URL.name, message));
        }
    }
    warnings.extend(settings::update(&mut connection.settings, request)?);
    let url_warning = (connection.plugin().url_warning)(&connection.url);
    warnings.extend(url_warning.map(|warning| format!("{}: {warning}", URL.name)));
    for field in ignored_fields
        .iter()
        .filter(|field| request.is_given(field))
    {
        let (field, plugin) = (field.name, connection.plugin().name);
        warnings.push(format!(
            "{field} was ignored: it does not apply to {plugin}"
        ));
    }
    // A changed URL may also change the admin, because the URL can contain a user name.
    let may_change_admin = old_user != connection.username || old_url != connection.url;
    if may_change_admin
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        warnings.extend(check_admin(
            request,
            connection.server(request, name),
            verify_connection,
        )?);
    }
    request.put(name, &connection)?;
    let policy = connection.password_policy.as_str();
    if !policy.is_empty() && password_policy::find(request.context, policy)?.is_none() {
        warnings.push(format!("{}: {NO_POLICY} yet", POLICY.name));
    }
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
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
            match verify_connection {
                true => Err(RequestError::argument(URL.name, problem)),
                false => Ok(Some(problem)),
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
    /// Applies `plugin_name`. The driver cannot change while a password rotation is unfinished or
    /// issued users exist.
    fn update_plugin(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let Some(name) = request.text(&PLUGIN)?.filter(|name| !name.is_empty()) else {
            return Ok(());
        };
        let (view, old_driver) = (request.context.view, self.plugin().driver);
        if name == plugins::DEFAULT.name {
            self.plugin_name.clear();
        } else {
            // An older node ignores the stored name, and would use the default plugin.
            cluster_version::require(view, ClusterVersion::V3, "this plugin_name")?;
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
        let Some(requested) = request.signed_number(&CONNECTIONS)? else {
            return Ok(None);
        };
        let size = u32::try_from(requested).ok();
        let size = size.filter(|size| *size <= DATABASE_CONNECTIONS_MAX);
        self.connections_max = size.unwrap_or(DATABASE_CONNECTIONS_MAX);
        let is_storable = cluster_version::is_at_least(request.context.view, ClusterVersion::V5);
        self.requested_connections_max = if size.is_none() && is_storable {
            requested
        } else {
            0
        };
        Ok(size.is_none().then(|| {
            let field = CONNECTIONS.name;
            format!("{field}: Tenure opens at most {DATABASE_CONNECTIONS_MAX} connections")
        }))
    }

    /// Applies the other fields of a write request. Omitted fields keep their values.
    fn update(&mut self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let plugin = self.plugin();
        let text = |field: &Field, old: &str| {
            let given = request.text(field)?.filter(|_| plugin.supports(field.name));
            Ok::<_, RequestError>(given.unwrap_or(old.to_owned()))
        };
        self.url = text(&URL, &self.url)?;
        self.username = text(&USERNAME, &self.username)?;
        self.ca_certificates = text(&TLS_CA, &self.ca_certificates)?;
        self.certificate = text(&CERTIFICATE, &self.certificate)?;
        self.certificate = text(&CERTIFICATE_KEY, &self.certificate)?;
        self.tls_server_name = text(&SERVER_NAME, &self.tls_server_name)?;
        if let Some(key) = request.text(&PRIVATE_KEY)?.filter(|key| !key.is_empty()) {
            if !request.is_given(&CERTIFICATE) || self.certificate.is_empty() {
                let problem = "send it together with tls_certificate";
                return Err(RequestError::argument(PRIVATE_KEY.name, problem));
            }
            self.certificate = format!("{}\n{key}", self.certificate);
        }
        self.username_template = text(&TEMPLATE, &self.username_template)?;
        self.password_policy = text(&POLICY, &self.password_policy)?;
        if let Some(password) = request.text(&PASSWORD)? {
            self.password = password;
        }
        if let Some(statements) = request.statements(&ROTATION)? {
            self.rotation_statements = statements;
        }
        if let Some(roles) = request.string_list(&ALLOWED_ROLES)? {
            self.allowed_roles = roles;
        }
        if let Some(authentication) = request.text(&AUTHENTICATION)? {
            self.sends_plaintext_password = authentication == PLAIN;
        }
        if self.url.is_empty() {
            return Err(RequestError::argument(URL.name, "this field is required"));
        }
        if !self.username_template.is_empty() {
            let params = username::UsernameParams {
                plugin,
                display_name: "token",
                role: "role",
                now: request.context.now,
            };
            username::check(
                TEMPLATE.name,
                &self.username_template,
                &params,
                request.random,
            )?;
        }
        Ok(())
    }
}
