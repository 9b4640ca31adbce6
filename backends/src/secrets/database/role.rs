//! Dynamic roles: the statements that create, renew and revoke users, and their TTLs.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::Ttl};

use super::static_role::StaticRole;
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
};

pub(super) const CONNECTION: Field =
    Field::new("db_name", FieldKind::Text, "Name of the connection.");
const CREATION: Field = Field::new(
    "creation_statements",
    FieldKind::Statements,
    "Statements that create a user, with the placeholders {{name}}, {{password}} and \
     {{expiration}}.",
);
const REVOCATION: Field = Field::new(
    "revocation_statements",
    FieldKind::Statements,
    "Statements that revoke a user. By default it is dropped, and in PostgreSQL its objects go to a role without privileges.",
);
const RENEWAL: Field = Field::new(
    "renew_statements",
    FieldKind::Statements,
    "Statements that extend a user's validity. Defaults to ALTER ROLE with VALID UNTIL in PostgreSQL, and to none in MySQL.",
);
const ROLLBACK: Field = Field::new(
    "rollback_statements",
    FieldKind::Statements,
    "Stored but never run: Tenure itself removes a user whose creation fails.",
);
const DEFAULT_TTL: Field = Field::new(
    "default_ttl",
    FieldKind::Duration,
    "Default TTL of a user's lease. If 0, the mount's default TTL applies.",
);
const MAX_TTL: Field = Field::new(
    "max_ttl",
    FieldKind::Duration,
    "Maximum lifetime of a user's lease, including renewals. If 0, the mount's maximum TTL \
     applies.",
);
pub(super) const KIND: Field = Field::new(
    "credential_type",
    FieldKind::Choice(&["password"]),
    "Type of credential. Only \"password\" is supported.",
);

const CONFIG: Field = Field::new(
    "credential_config",
    FieldKind::Map,
    "Credential options. The key password_policy names a password policy that overrides the \
     connection's.",
);

pub(super) const FIELDS: &[Field] = &[
    CONNECTION,
    CREATION,
    REVOCATION,
    RENEWAL,
    ROLLBACK,
    DEFAULT_TTL,
    MAX_TTL,
    KIND,
    CONFIG,
];

/// Reads and writes a role's password policy override, which is part of `credential_config`.
pub(super) struct RolePasswordPolicy;

impl RolePasswordPolicy {
    pub const FIELD: Field = CONFIG;
    const NAME: &str = "password_policy";

    /// Returns the policy name in the request, or `None` if `credential_config` is omitted.
    pub fn from_request(request: &Request<'_>) -> Result<Option<String>, RequestError> {
        let config = request.map(&CONFIG)?;
        let name = config.map(|mut config| config.remove(Self::NAME).flatten());
        Ok(name.map(Option::unwrap_or_default))
    }

    /// Returns a warning that names the keys which do not apply to passwords.
    pub fn warning(request: &Request<'_>) -> Result<Option<String>, RequestError> {
        let config = request.map(&CONFIG)?.unwrap_or_default();
        let ignored = config.keys().filter(|key| *key != Self::NAME);
        // The client chooses the names, so their number and length are bounded here.
        let names: Vec<_> = ignored.take(8).map(|key| format!("{key:.64}")).collect();
        let warning = format!("{}: ignored keys {names:?}", CONFIG.name);
        Ok((!names.is_empty()).then_some(warning))
    }

    /// Adds the policy name to a read response, unless it is empty.
    pub fn add_to_response(name: &str, data: &mut Value) {
        if !name.is_empty() {
            data[CONFIG.name] = json!({ Self::NAME: name });
        }
    }
}

/// A stored dynamic role.
#[derive(prost::Message)]
pub(super) struct Role {
    #[prost(string, tag = "1")]
    pub connection: String,
    #[prost(string, repeated, tag = "2")]
    pub creation: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub revocation: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub renewal: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    rollback: Vec<String>,
    /// In seconds. If 0, the mount's TTL applies.
    #[prost(uint64, tag = "6")]
    default_ttl_s: u64,
    #[prost(uint64, tag = "7")]
    max_ttl_s: u64,
    /// If empty, the connection's policy applies.
    #[prost(string, tag = "8")]
    pub password_policy: String,
}

impl Record for Role {
    const KIND: u8 = 1;
}

fn optional_ttl(seconds: u64) -> Option<Ttl> {
    let ttl = Ttl::from_seconds(seconds).ok();
    ttl.filter(|ttl| !ttl.is_zero())
}

impl Role {
    pub fn default_ttl(&self) -> Option<Ttl> {
        optional_ttl(self.default_ttl_s)
    }

    pub fn max_ttl(&self) -> Option<Ttl> {
        optional_ttl(self.max_ttl_s)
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
    let role = role.ok_or(NOT_FOUND)?;
    let mut data = json!({
        CONNECTION.name: role.connection,
        CREATION.name: role.creation,
        REVOCATION.name: role.revocation,
        RENEWAL.name: role.renewal,
        ROLLBACK.name: role.rollback,
        DEFAULT_TTL.name: role.default_ttl_s,
        MAX_TTL.name: role.max_ttl_s,
        KIND.name: "password",
    });
    RolePasswordPolicy::add_to_response(&role.password_policy, &mut data);
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    if request.get::<StaticRole>(name)?.is_some() {
        return Err(RequestError::invalid(
            "a static role with this name already exists",
        ));
    }
    let mut role = request.get::<Role>(name)?.unwrap_or_default();
    if let Some(connection) = request.text(&CONNECTION)? {
        role.connection = connection;
    }
    for (field, statements) in [
        (CREATION, &mut role.creation),
        (REVOCATION, &mut role.revocation),
        (RENEWAL, &mut role.renewal),
        (ROLLBACK, &mut role.rollback),
    ] {
        if let Some(given) = request.statements(&field)? {
            *statements = given;
        }
    }
    if let Some(policy) = RolePasswordPolicy::from_request(request)? {
        role.password_policy = policy;
    }
    for (field, seconds) in [
        (DEFAULT_TTL, &mut role.default_ttl_s),
        (MAX_TTL, &mut role.max_ttl_s),
    ] {
        if request.is_negative(&field) {
            return Err(RequestError::argument(field.name, "must not be negative"));
        }
        if let Some(given) = request.duration(&field)? {
            *seconds = given.as_seconds();
        }
    }
    if role.connection.is_empty() {
        return Err(RequestError::argument(
            CONNECTION.name,
            "this field is required",
        ));
    }
    if role.creation.is_empty() {
        return Err(RequestError::argument(
            CREATION.name,
            "this field is required",
        ));
    }
    if role.max_ttl_s > 0 && role.default_ttl_s > role.max_ttl_s {
        return Err(RequestError::argument(
            DEFAULT_TTL.name,
            "must not exceed max_ttl",
        ));
    }
    request.put(name, &role)?;
    Ok(Reply {
        warnings: RolePasswordPolicy::warning(request)?.into_iter().collect(),
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name").to_owned();
    request.delete::<Role>(&name);
    Ok(Reply::default())
}
