//! Dynamic roles: the statements that create, renew and revoke users, and their TTLs.

use tenure_core::request_error::RequestError;

use super::{
    credential_config::{self, parse_policy, show_policy},
    static_role::StaticRole,
};
use crate::{
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    records::Record,
    request::{Request, Scope},
    secrets::database::statement_list::DECODED,
};

record! {
    /// A stored dynamic role.
    pub(super) struct Role {
        /// Name of the connection.
        #[prost(string, tag = 1)]
        pub db_name: String = Text;
        /// Statements that create a user, with the placeholders {{name}}, {{password}} and
        /// {{expiration}}.
        #[prost(string, repeated, tag = 2)]
        pub creation_statements: Vec<String> = Statements.compared_as(DECODED);
        /// Statements that revoke a user. By default it is dropped, and in PostgreSQL its objects
        /// go to a role without privileges.
        #[prost(string, repeated, tag = 3)]
        pub revocation_statements: Vec<String> = Statements.compared_as(DECODED);
        /// Statements that extend a user's validity. Defaults to ALTER ROLE with VALID UNTIL in
        /// PostgreSQL, and to none in MySQL.
        #[prost(string, repeated, tag = 4)]
        pub renew_statements: Vec<String> = Statements.compared_as(DECODED);
        /// Stored but never run: Tenure itself removes a user whose creation fails.
        #[prost(string, repeated, tag = 5)]
        rollback_statements: Vec<String> = Statements;
        /// Default TTL of a user's lease. If 0, the mount's default TTL applies.
        #[prost(uint64, tag = 6)]
        pub default_ttl: u64 = Duration;
        /// Maximum lifetime of a user's lease, including renewals. If 0, the mount's maximum TTL
        /// applies.
        #[prost(uint64, tag = 7)]
        pub max_ttl: u64 = Duration.restricts();
        /// Credential options. The key password_policy names a password policy that overrides the
        /// connection's.
        #[prost(string, tag = 8)]
        pub password_policy: String =
            Map.named("credential_config"), parse(parse_policy), show(show_policy), omit_if_empty();
    }
    inputs {
        /// Type of credential. Only "password" is supported.
        credential_type = Choice(&["password"]).default(r#""password""#);
    }
    respond = credential_config::add_type;
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    fn check(&self) -> Result<(), RequestError> {
        let (field, problem) = if self.db_name.is_empty() {
            (Self::FIELD.db_name, "this field is required")
        } else if self.creation_statements.is_empty() {
            (Self::FIELD.creation_statements, "this field is required")
        } else if self.max_ttl > 0 && self.default_ttl > self.max_ttl {
            (Self::FIELD.default_ttl, "must not exceed max_ttl")
        } else {
            return Ok(());
        };
        Err(RequestError::argument(field.name, problem))
    }
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(request.segment("name"))?;
    Ok(role.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    if request.get::<StaticRole>(name)?.is_some() {
        return Err(RequestError::invalid(
            "a static role with this name already exists",
        ));
    }
    let mut role = request
        .get::<Role>(name)?
        .unwrap_or_else(Role::with_defaults);
    role.update(request)?;
    role.check()?;
    request.put(name, &role)?;
    let warning = credential_config::warning(request, &Role::FIELD.password_policy)?;
    Ok(Reply {
        warnings: Vec::from_iter(warning),
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name").to_owned();
    request.delete::<Role>(&name);
    Ok(Reply::default())
}
