//! Database connections: the address, the admin credentials, and the roles that may use them.

use std::borrow::Cow;

use serde_json::json;
use tenure_core::{
    lease::credential::{self, connection_key},
    random::Random,
    request_error::RequestError,
    token::ErrorKind,
    types::Secret,
};

use super::{
    change::{PasswordChange, pending},
    settings::{self, Settings},
    unsupported,
    url::{database_target, has_literal_credentials, redact},
    username,
};
use crate::{
    backend::Reply,
    database::{
        DatabaseCall, DatabaseOperation, DatabaseOutcome, DatabaseServer, POSTGRESQL_PLUGIN,
    },
    fields::{Field, FieldKind},
    limits::{DATABASE_CONNECTIONS_DEFAULT, DATABASE_CONNECTIONS_MAX},
    name_template::functions::glob_matches,
    password_policy::{self, Policy},
    records::Record,
    refusals::NOT_FOUND,
    request::{Request, Scope},
};

const NO_POLICY: &str = "no such policy exists under sys/policies/password";
/// The values of `password_authentication`.
const PLAIN: &str = "password";
const SCRAM: &str = "scram-sha-256";

const PLUGIN: Field = Field::new(
    "plugin_name",
    FieldKind::Choice(&[POSTGRESQL_PLUGIN]),
    "Database type. Required for a new connection.",
);
const URL: Field = Field::new(
    "connection_url",
    FieldKind::Text,
    "Connection URL, such as postgresql://{{username}}:{{password}}@host:5432/name. TLS is \
     required and verified unless the URL sets sslmode=disable.",
)
.secret();
const SAME_DATABASE: Field = Field::new(
    "same_database",
    FieldKind::Bool,
    "Confirms that a changed connection_url points to the same database. Without it, the \
     host, port and database name cannot change while issued users exist, because they could \
     no longer be revoked.",
);
const USERNAME: Field = Field::new(
    "username",
    FieldKind::Text,
    "The admin user to log in as. While leases exist, a new admin must be able to revoke their users.",
);
const PASSWORD: Field =
    Field::new("password", FieldKind::Text, "Password of the admin user.").secret();
const ALLOWED_ROLES: Field = Field::new(
    "allowed_roles",
    FieldKind::Texts,
    "Roles that may use the connection. * is a wildcard. If empty, no role may use it.",
);
const VERIFY: Field = Field::new(
    "verify_connection",
    FieldKind::Bool,
    "Whether to verify the connection by logging in before it is saved. Defaults to true.",
);
const ROTATION: Field = Field::new(
    "root_rotation_statements",
    FieldKind::Statements,
    "Statements that rotate-root runs to set the admin's password, with the placeholders \
     {{name}} and {{password}}. Defaults to ALTER ROLE.",
);
const POLICY: Field = Field::new(
    "password_policy",
    FieldKind::Text,
    "Name of the password policy (sys/policies/password) for generated passwords. Defaults \
     to 20 letters, digits and dashes.",
);
const TEMPLATE: Field = Field::new(
    "username_template",
    FieldKind::Text,
    "Go template that generates the names of new users.",
);
const AUTHENTICATION: Field = Field::new(
    "password_authentication",
    FieldKind::Choice(&[SCRAM, PLAIN]),
    "Value to substitute for {{password}} in statements: scram-sha-256 for a hash, which \
     keeps the password out of the database's logs, or password for the plaintext.",
);
const TLS_CA: Field = Field::new(
    "tls_ca",
    FieldKind::Text,
    "PEM-encoded CA certificates for verifying the database server. Defaults to the system \
     trust store.",
);
const CERTIFICATE: Field = Field::new(
    "tls_certificate",
    FieldKind::Text,
    "PEM-encoded client certificate and private key to present to the database.",
)
.secret();
const PRIVATE_KEY: Field = Field::new(
    "private_key",
    FieldKind::Text,
    "The key of tls_certificate in PEM, if that field holds only the certificate. Send both in the same request.",
)
.secret();
const CONNECTIONS: Field = Field::new(
    "max_open_connections",
    FieldKind::Number,
    "Maximum number of open connections to the database. If 0, the default of 4 applies.",
);

pub(super) const FIELDS: &[Field] = &[
    PLUGIN,
    URL,
    SAME_DATABASE,
    USERNAME,
    PASSWORD,
    ALLOWED_ROLES,
    VERIFY,
    ROTATION,
    POLICY,
    TEMPLATE,
    AUTHENTICATION,
    TLS_CA,
    CERTIFICATE,
    PRIVATE_KEY,
    CONNECTIONS,
    settings::PLUGIN_VERSION,
    settings::DISABLE_ROTATION,
    settings::DISABLE_ESCAPING,
    settings::MAX_IDLE,
    settings::MAX_LIFETIME,
    unsupported::ROOT_PERIOD,
    unsupported::ROOT_SCHEDULE,
    unsupported::ROOT_WINDOW,
    unsupported::ROOT_POLICY,
    unsupported::SKIP_IMPORTS,
    unsupported::SELF_MANAGED_ROLES,
    unsupported::AUTH_TYPE,
    unsupported::SERVICE_ACCOUNT,
];

/// A stored connection.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Connection {
    #[prost(string, tag = "1")]
    url: String,
    #[prost(string, tag = "2")]
    pub username: String,
    #[prost(string, tag = "3")]
    pub password: String,
    #[prost(string, repeated, tag = "4")]
    allowed_roles: Vec<String>,
    /// If empty, the default template applies.
    #[prost(string, tag = "5")]
    username_template: String,
    #[prost(bool, tag = "6")]
    pub is_plain: bool,
    #[prost(string, tag = "8")]
    ca_certificates: String,
    #[prost(string, tag = "9")]
    certificate: String,
    /// If 0, the default applies.
    #[prost(uint32, tag = "10")]
    connections_max: u32,
    #[prost(string, repeated, tag = "12")]
    pub rotation_statements: Vec<String>,
    /// The rotation in progress, if any.
    #[prost(message, optional, tag = "13")]
    pub password_change: Option<PasswordChange>,
    /// If empty, the default policy applies.
    #[prost(string, tag = "14")]
    password_policy: String,
    /// Empty before cluster version 2.
    #[prost(btree_map = "string, string", tag = "15")]
    settings: Settings,
}

impl Record for Connection {
    const KIND: u8 = 0;
}

impl Connection {
    /// Returns the named connection, which must exist.
    pub fn load(scope: &Scope<'_>, name: &str) -> Result<Self, RequestError> {
        let missing = || RequestError::invalid("the role's connection is not configured");
        scope.get::<Self>(name)?.ok_or_else(missing)
    }

    /// Rejects a role that is not in `allowed_roles`.
    pub fn check_role(&self, role: &str) -> Result<(), RequestError> {
        match self
            .allowed_roles
            .iter()
            .any(|pattern| glob_matches(pattern, role))
        {
            true => Ok(()),
            false => Err(RequestError::new(
                ErrorKind::FailedPrecondition,
                "ROLE_NOT_ALLOWED",
                "the role is not in the connection's allowed_roles",
            )),
        }
    }

    pub fn template(&self) -> &str {
        match self.username_template.as_str() {
            "" => username::DEFAULT,
            template => template,
        }
    }

    /// Returns the settings for connecting to the database.
    pub fn server(&self, scope: &Scope<'_>, name: &str) -> DatabaseServer {
        DatabaseServer {
            plugin: POSTGRESQL_PLUGIN,
            connection: connection_key(scope.context.view, scope.mount.id, name),
            url: self.url.clone(),
            username: self.username.clone(),
            password: Secret::new(self.password.clone()),
            next_password: self
                .password_change
                .as_ref()
                .map(|change| Secret::new(change.next.clone())),
            ca_certificates: self.ca_certificates.clone(),
            certificate: Secret::new(self.certificate.clone()),
            connections_max: match self.connections_max {
                0 => DATABASE_CONNECTIONS_DEFAULT,
                max => max,
            },
        }
    }

    /// Generates a password for a user. A non-empty `role_policy` overrides the connection's
    /// policy.
    pub fn new_password(
        &self,
        scope: &Scope<'_>,
        role_policy: &str,
        random: &mut dyn Random,
    ) -> Result<Secret<String>, RequestError> {
        let name = match role_policy {
            "" => &*self.password_policy,
            role_policy => role_policy,
        };
        let policy = match name {
            "" => Some(Policy::default()),
            name => password_policy::find(scope.context, name)?,
        };
        let policy = policy.ok_or_else(|| RequestError::argument(POLICY.name, NO_POLICY))?;
        Ok(policy.generate(random))
    }

    /// Checks that the root password can be rotated: it must be stored in the connection's fields,
    /// not in the URL.
    pub fn check_root_rotatable(&self) -> Result<(), RequestError> {
        for (field, stored) in [(USERNAME, &self.username), (PASSWORD, &self.password)] {
            if stored.is_empty() {
                let problem =
                    "is not set on the connection, so the root password cannot be rotated";
                return Err(RequestError::argument(field.name, problem));
            }
        }
        match has_literal_credentials(&self.url) {
            false => Ok(()),
            true => Err(RequestError::argument(
                URL.name,
                "contains literal credentials; replace them with {{username}} and \
                 {{password}} first",
            )),
        }
    }

    fn update(&mut self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let text = |field: &Field, old: &str| {
            Ok::<_, RequestError>(request.text(field)?.unwrap_or(old.to_owned()))
        };
        self.url = text(&URL, &self.url)?;
        self.username = text(&USERNAME, &self.username)?;
        self.ca_certificates = text(&TLS_CA, &self.ca_certificates)?;
        self.certificate = text(&CERTIFICATE, &self.certificate)?;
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
        if let Some(roles) = request.texts(&ALLOWED_ROLES)? {
            self.allowed_roles = roles;
        }
        if let Some(authentication) = request.text(&AUTHENTICATION)? {
            self.is_plain = authentication == PLAIN;
        }
        if let Some(connections) = request.number(&CONNECTIONS)? {
            let number = u32::try_from(connections).ok();
            let number = number.filter(|_| connections <= DATABASE_CONNECTIONS_MAX);
            let problem = format!("must be at most {DATABASE_CONNECTIONS_MAX}");
            self.connections_max =
                number.ok_or_else(|| RequestError::argument(CONNECTIONS.name, problem))?;
        }
        if self.url.is_empty() {
            return Err(RequestError::argument(URL.name, "this field is required"));
        }
        if !self.username_template.is_empty() {
            let params = username::UsernameParams {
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

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Connection>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Connection>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let connection = request.get::<Connection>(request.segment("name"))?;
    let connection = connection.ok_or(NOT_FOUND)?;
    let authentication = match connection.is_plain {
        true => PLAIN,
        false => SCRAM,
    };
    let mut data = json!({
        PLUGIN.name: POSTGRESQL_PLUGIN,
        ALLOWED_ROLES.name: connection.allowed_roles,
        "root_credentials_rotate_statements": connection.rotation_statements,
        POLICY.name: connection.password_policy,
        "connection_details": {
            URL.name: redact(&connection.url),
            USERNAME.name: connection.username,
            TEMPLATE.name: connection.username_template,
            AUTHENTICATION.name: authentication,
            TLS_CA.name: connection.ca_certificates,
            CONNECTIONS.name: connection.connections_max,
        },
    });
    settings::show(&connection.settings, &mut data);
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    unsupported::reject(request, FIELDS)?;
    let found = request.get::<Connection>(name)?;
    if found.is_none() && request.text(&PLUGIN)?.is_none() {
        return Err(RequestError::argument(
            PLUGIN.name,
            "this field is required",
        ));
    }
    let mut connection = found.unwrap_or_default();
    let old_url = connection.url.clone();
    let (old, user) = (database_target(&old_url), connection.username.clone());
    connection.update(request)?;
    let change = connection.password_change.take();
    let changes_login = request.is_given(&PASSWORD)
        || user != connection.username
        || old != database_target(&connection.url);
    if changes_login
        && (change.as_ref()).is_some_and(|change| change.is_unsettled(request.context.now))
    {
        return Err(pending());
    }
    if change.is_some() && user != connection.username {
        let problem = "cannot be changed until the unfinished password rotation is resolved; run \
             rotate-root first";
        return Err(RequestError::argument(USERNAME.name, problem));
    }
    let is_verified = request.boolean(&VERIFY)?.unwrap_or(true);
    // A password that the request supplies and the database accepts supersedes an unfinished
    // rotation.
    if !(request.is_given(&PASSWORD) && is_verified) {
        connection.password_change = change;
    }
    if old != database_target(&connection.url)
        && !request.boolean(&SAME_DATABASE)?.unwrap_or(false)
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        return Err(in_use(
            "connection_url points to a different database, and users issued by this \
             connection still exist; revoke their leases first, or set same_database if only \
             the address has changed",
        ));
    }
    if is_verified {
        let call = DatabaseCall {
            server: connection.server(request, name),
            work: DatabaseOperation::TestConnection,
        };
        if let DatabaseOutcome::Refused(problem) | DatabaseOutcome::Unreachable(problem) =
            request.call_database(call)?
        {
            let message = format!("failed to log in to the database: {problem}");
            return Err(RequestError::argument(URL.name, message));
        }
    }
    let mut warnings = settings::update(&mut connection.settings, request)?;
    // The URL can specify its own user.
    let may_change_admin = user != connection.username || old_url != connection.url;
    if may_change_admin
        && credential::connection_has_credentials(request.context.view, request.mount.id, name)?
    {
        warnings.extend(check_admin(
            request,
            connection.server(request, name),
            is_verified,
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

/// Rejects an admin that could not revoke the connection's existing users. `verify_connection=false` does not skip
/// the check, but turns an unreachable database into a warning.
fn check_admin(
    request: &Request<'_>,
    server: DatabaseServer,
    is_verified: bool,
) -> Result<Option<String>, RequestError> {
    let work = DatabaseOperation::CheckAdmin;
    match request.call_database(DatabaseCall { server, work })? {
        DatabaseOutcome::Done => Ok(None),
        DatabaseOutcome::Refused(problem) => Err(in_use(format!(
            "{problem}; grant these privileges, or revoke the leases first"
        ))),
        DatabaseOutcome::Unreachable(problem) => {
            let problem =
                format!("failed to check that the admin can revoke the existing users: {problem}");
            match is_verified {
                true => Err(RequestError::argument(URL.name, problem)),
                false => Ok(Some(problem)),
            }
        }
    }
}

/// Deletes a connection, unless it is still needed to revoke issued users.
pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    if credential::connection_has_credentials(request.context.view, request.mount.id, name)? {
        return Err(in_use(
            "users issued by this connection still exist; revoke their leases first",
        ));
    }
    let connection = request.get::<Connection>(name)?;
    let change = connection.and_then(|connection| connection.password_change);
    // Deleting the connection now would lose a new password that may still take effect.
    if change.is_some_and(|change| change.is_unsettled(request.context.now)) {
        return Err(pending());
    }
    request.delete::<Connection>(name);
    Ok(Reply::default())
}

fn in_use(message: impl Into<Cow<'static, str>>) -> RequestError {
    RequestError::new(ErrorKind::FailedPrecondition, "CONNECTION_IN_USE", "").with_message(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowed_roles_match_wildcards() {
        for (pattern, role, expected) in [
            ("*", "r", true),
            ("r", "r", true),
            ("r", "rs", false),
            ("app-*", "app-1", true),
            ("app-*", "an-app-1", false),
            ("*-ro", "app-ro", true),
            ("*-ro", "app-rw", false),
            ("*p*", "app", true),
        ] {
            assert_eq!(glob_matches(pattern, role), expected, "{pattern} {role}");
        }
    }
}
