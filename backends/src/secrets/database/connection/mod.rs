//! A stored database connection: the address, the admin credentials, and the roles that may use
//! them.

mod endpoints;
mod fields;

use tenure_core::{
    lease::credential::connection_key, random::Random, request_error::RequestError,
    token::ErrorKind, types::Secret,
};

use self::fields::{NO_POLICY, PASSWORD, POLICY, URL, USERNAME};
pub(super) use self::{
    endpoints::{delete, exists, list, read, write},
    fields::FIELDS,
};
use super::{change::PasswordChange, plugins::Plugin, settings::Settings};
use crate::{
    database::{DatabaseCall, DatabaseOperation, DatabaseServer},
    limits::DATABASE_CONNECTIONS_DEFAULT,
    name_template::functions::glob_matches,
    password_policy::{self, Policy},
    records::Record,
    request::{Request, Scope},
};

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
    pub sends_plaintext_password: bool,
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
    /// Vault settings that are stored but have no effect. Empty before cluster version 2.
    #[prost(btree_map = "string, string", tag = "15")]
    settings: Settings,
    /// Empty for the default plugin (PostgreSQL), the only one allowed before cluster version 3.
    #[prost(string, tag = "16")]
    plugin_name: String,
    /// Empty for the default plugin.
    #[prost(string, tag = "17")]
    tls_server_name: String,
    /// A `max_open_connections` that was capped, as written. Otherwise 0, as it is before cluster
    /// version 5.
    #[prost(sint64, tag = "18")]
    requested_connections_max: i64,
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

    pub fn plugin(&self) -> &'static Plugin {
        Plugin::named(&self.plugin_name)
    }

    /// Returns the driver and the database in which the connection creates users.
    fn target(&self) -> (&'static str, String) {
        let plugin = self.plugin();
        (plugin.driver, (plugin.database_target)(&self.url))
    }

    pub fn template(&self) -> &str {
        match self.username_template.as_str() {
            "" => self.plugin().username_template,
            template => template,
        }
    }

    /// Returns the settings for connecting to the database.
    pub fn server(&self, scope: &Scope<'_>, name: &str) -> DatabaseServer {
        DatabaseServer {
            plugin: self.plugin().driver,
            connection: connection_key(scope.context.view, scope.mount.id, name),
            url: self.url.clone(),
            username: self.username.clone(),
            password: Secret::new(self.password.clone()),
            next_password: self
                .password_change
                .as_ref()
                .map(|change| Secret::new(change.new_password.clone())),
            ca_certificates: self.ca_certificates.clone(),
            certificate: Secret::new(self.certificate.clone()),
            tls_server_name: self.tls_server_name.clone(),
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
        match (self.plugin().has_literal_credentials)(&self.url) {
            false => Ok(()),
            true => Err(RequestError::argument(
                URL.name,
                "contains literal credentials; replace them with {{username}} and \
                 {{password}} first",
            )),
        }
    }
}

/// Checks that the database accepts a login, so that a request fails before it commits any state.
pub(super) fn check_database_login(
    request: &Request<'_>,
    server: &DatabaseServer,
) -> Result<(), RequestError> {
    let call = DatabaseCall {
        server: server.clone(),
        operation: DatabaseOperation::LogIn,
    };
    request.call_database(call)?.check()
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
