//! Kubernetes auth roles: the service accounts that may log in, and their token settings.

use serde_json::json;
use tenure_core::{request_error::RequestError, token::matches_glob};

use super::claims::ServiceAccount;
use crate::{
    auth::token_fields::{OLD_NUM_USES, TokenFields},
    backend::Reply,
    errors::{LOGIN_DENIED, NOT_FOUND},
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
};

const NAMES: Field = Field::new(
    "bound_service_account_names",
    FieldKind::StringList,
    "Names of the service accounts that may log in. * is a wildcard; a single * allows all names.",
);
const NAMESPACES: Field = Field::new(
    "bound_service_account_namespaces",
    FieldKind::StringList,
    "Namespaces of the service accounts that may log in. * is a wildcard; a single * allows \
     all namespaces.",
);
const AUDIENCE: Field = Field::new(
    "audience",
    FieldKind::Text,
    "Audience that service account tokens must have. If empty, any audience is accepted.",
);
const BY_UID: &str = "serviceaccount_uid";
const BY_NAME: &str = "serviceaccount_name";
const ALIAS: Field = Field::new(
    "alias_name_source",
    FieldKind::Choice(&[BY_UID, BY_NAME]),
    "Source of the entity alias name: \"serviceaccount_uid\" (the default), or \
     \"serviceaccount_name\" for <namespace>/<name>, which stays the same if the account is \
     recreated.",
);

pub(super) const FIELDS: [Field; 5] = [NAMES, NAMESPACES, AUDIENCE, ALIAS, OLD_NUM_USES];

/// A stored role.
#[derive(prost::Message)]
pub(super) struct Role {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    namespaces: Vec<String>,
    #[prost(string, tag = "3")]
    pub audience: String,
    /// Whether the entity alias is `namespace/name` instead of the UID.
    #[prost(bool, tag = "4")]
    pub alias_by_name: bool,
    #[prost(message, required, tag = "5")]
    pub token: TokenFields,
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Checks that the role allows this service account.
    pub fn check(&self, account: &ServiceAccount) -> Result<(), RequestError> {
        let matches_any =
            |globs: &[String], name: &str| globs.iter().any(|glob| matches_glob(glob, name));
        match matches_any(&self.names, &account.name)
            && matches_any(&self.namespaces, &account.namespace)
        {
            true => Ok(()),
            false => Err(LOGIN_DENIED
                .with_cause("the role does not allow this service account name or namespace")),
        }
    }

    pub fn check_audience(&self, audiences: &[String]) -> Result<(), RequestError> {
        match self.audience.is_empty() || audiences.contains(&self.audience) {
            true => Ok(()),
            false => {
                Err(LOGIN_DENIED
                    .with_cause("the token's audience does not match the role's audience"))
            }
        }
    }
}

/// Returns the canonical form of a role name. Role names are case-insensitive.
pub(super) fn normalize_name(name: &str) -> String {
    name.to_lowercase()
}

fn name(scope: &Scope<'_>) -> String {
    normalize_name(scope.segment("name"))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(&name(scope))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    let mut data = role.token.to_json();
    data[NAMES.name] = json!(role.names);
    data[NAMESPACES.name] = json!(role.namespaces);
    data[ALIAS.name] = json!(match role.alias_by_name {
        true => BY_NAME,
        false => BY_UID,
    });
    if !role.audience.is_empty() {
        data[AUDIENCE.name] = json!(role.audience);
    }
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get::<Role>(&name)?.unwrap_or_default();
    for (field, stored) in [
        (&NAMES, &mut role.names),
        (&NAMESPACES, &mut role.namespaces),
    ] {
        if let Some(names) = request.string_list(field)? {
            *stored = names;
        }
        let problem = match stored.len() {
            0 => "this field is required; use * to allow all",
            2.. if stored.iter().any(|name| name == "*") => {
                "* allows all and cannot be combined with other values"
            }
            _ => continue,
        };
        return Err(RequestError::argument(field.name, problem));
    }
    if let Some(audience) = request.text(&AUDIENCE)? {
        role.audience = audience;
    }
    if let Some(source) = request.text(&ALIAS)? {
        role.alias_by_name = source == BY_NAME;
    }
    role.token.update_num_uses(request, &OLD_NUM_USES)?;
    role.token.update(request)?;
    request.put(&name, &role)?;
    Ok(Reply::default())
}
