//! A stored database connection: the address, the admin credentials, and the roles that may use
//! them.

mod endpoints;
mod record;

use tenure_core::{
    lease::credential::connection_key,
    random::Random,
    request_error::RequestError,
    token::{ErrorKind, matches_glob},
    types::Secret,
};

pub(super) use self::{
    endpoints::{FIELDS, delete, exists, list, read, write},
    record::Connection,
};
use crate::{
    database::{DatabaseCall, DatabaseOperation, DatabaseServer},
    limits::DATABASE_CONNECTIONS_DEFAULT,
    password_policy::{self, Policy},
    request::{Request, Scope},
};

const NO_POLICY: &str = "no such policy exists under sys/policies/password";

impl Connection {
    /// Returns the named connection, which must exist.
    pub fn load(scope: &Scope<'_>, name: &str) -> Result<Self, RequestError> {
        let missing = || RequestError::invalid("the role's connection is not configured");
        scope.get::<Self>(name)?.ok_or_else(missing)
    }

    /// Rejects a role that is not in `allowed_roles`.
    pub fn check_role(&self, role: &str) -> Result<(), RequestError> {
        if self
            .allowed_roles
            .iter()
            .any(|pattern| matches_glob(pattern, role))
        {
            Ok(())
        } else {
            Err(RequestError::new(
                ErrorKind::FailedPrecondition,
                "ROLE_NOT_ALLOWED",
                "the role is not in the connection's allowed_roles",
            ))
        }
    }

    /// Returns the driver and the database in which the connection creates users.
    fn target(&self) -> (&'static str, (String, String)) {
        let plugin = self.plugin();
        (plugin.driver, (plugin.database_target)(&self.url))
    }

    /// Returns whether both connections lead to one server, whose databases share their users.
    pub fn has_same_server(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(Self::target);
        own.0 == other.0 && own.1.0 == other.1.0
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
            node: scope.node_access(),
            url: self.url.clone(),
            username: self.username.clone(),
            password: Secret::new(self.password.clone()),
            next_password: self
                .password_change
                .as_ref()
                .map(|change| Secret::new(change.new_password.clone())),
            ca_certificates: self.tls_ca.clone(),
            certificate: Secret::new(self.tls_certificate.clone()),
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
        let policy = policy
            .ok_or_else(|| RequestError::argument(Self::FIELD.password_policy.name, NO_POLICY))?;
        Ok(policy.generate(random))
    }

    /// Checks that the root password can be rotated: it must be stored in the connection's fields,
    /// not in the URL.
    pub fn check_root_rotatable(&self) -> Result<(), RequestError> {
        for (field, stored) in [
            (Self::FIELD.username, &self.username),
            (Self::FIELD.password, &self.password),
        ] {
            if stored.is_empty() {
                let problem =
                    "is not set on the connection, so the root password cannot be rotated";
                return Err(RequestError::argument(field.name, problem));
            }
        }

        if (self.plugin().has_literal_credentials)(&self.url) {
            return Err(RequestError::argument(
                Self::FIELD.url.name,
                "contains literal credentials; replace them with {{username}} and \
                 {{password}} first",
            ));
        }
        Ok(())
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
            assert_eq!(matches_glob(pattern, role), expected, "{pattern} {role}");
        }
    }
}
