//! Kubernetes auth roles: the service accounts that may log in, and their token settings.

use serde_json::json;
use tenure_core::{refusal::Refusal, token::matches_glob};

use super::claims::ServiceAccount;
use crate::{
    auth::token_fields::{OLD_NUM_USES, TokenFields},
    backend::Reply,
    fields::{Field, FieldKind},
    records::Record,
    refusals::{LOGIN_DENIED, NOT_FOUND},
    request::{Request, Scope},
};

const NAMES: Field = Field::new(
    "bound_service_account_names",
    FieldKind::Texts,
    "Names of the service accounts that may log in. * is a wildcard; a single * allows all names.",
);
const NAMESPACES: Field = Field::new(
    "bound_service_account_namespaces",
    FieldKind::Texts,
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
    pub is_named_by_account: bool,
    #[prost(message, required, tag = "5")]
    pub token: TokenFields,
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Checks that the role allows this service account.
    pub fn check(&self, account: &ServiceAccount) -> Result<(), Refusal> {
        let fits = |globs: &[String], name: &str| globs.iter().any(|glob| matches_glob(glob, name));
        match fits(&self.names, &account.name) && fits(&self.namespaces, &account.namespace) {
            true => Ok(()),
            false => Err(LOGIN_DENIED
                .because("the role does not allow this service account name or namespace")),
        }
    }

    pub fn check_audience(&self, audiences: &[String]) -> Result<(), Refusal> {
        match self.audience.is_empty() || audiences.contains(&self.audience) {
            true => Ok(()),
            false => {
                Err(LOGIN_DENIED.because("the token's audience does not match the role's audience"))
            }
        }
    }
}

/// Returns the canonical form of a role name. Role names are case-insensitive.
pub(super) fn spelled(name: &str) -> String {
    name.to_lowercase()
}

fn name(scope: &Scope<'_>) -> String {
    spelled(scope.segment("name"))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, Refusal> {
    Ok(scope.get::<Role>(&name(scope))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    let mut shown = role.token.shown();
    shown[NAMES.name] = json!(role.names);
    shown[NAMESPACES.name] = json!(role.namespaces);
    shown[ALIAS.name] = json!(match role.is_named_by_account {
        true => BY_NAME,
        false => BY_UID,
    });
    if !role.audience.is_empty() {
        shown[AUDIENCE.name] = json!(role.audience);
    }
    Ok(Reply::json(shown.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let name = name(request);
    let mut role = request.get::<Role>(&name)?.unwrap_or_default();
    for (field, kept) in [
        (&NAMES, &mut role.names),
        (&NAMESPACES, &mut role.namespaces),
    ] {
        if let Some(names) = request.texts(field)? {
            *kept = names;
        }
        let problem = match kept.len() {
            0 => "this field is required; use * to allow all",
            2.. if kept.iter().any(|name| name == "*") => {
                "* allows all and cannot be combined with other values"
            }
            _ => continue,
        };
        return Err(Refusal::argument(field.name, problem));
    }
    if let Some(audience) = request.text(&AUDIENCE)? {
        role.audience = audience;
    }
    if let Some(source) = request.text(&ALIAS)? {
        role.is_named_by_account = source == BY_NAME;
    }
    role.token.change_uses(request, &OLD_NUM_USES)?;
    role.token.change(request)?;
    request.put(&name, &role)?;
    Ok(Reply::default())
}
