//! AppRole login and renewal. Neither the response nor the work done for a failed login reveals
//! whether the role exists or why the secret ID was rejected.

use std::collections::BTreeMap;

use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::{Meta, PolicySet, Secret},
};

use super::{
    role::{self, Role, RoleIdEntry},
    secret_id::{SecretId, accessor, role_name_entry},
};
use crate::{
    backend::{Login, Reply},
    fields::{Field, FieldKind},
    request::Request,
};

const ROLE_ID: Field = Field::new("role_id", FieldKind::Text, "Role ID of the role.")
    .required()
    .secret();
const SECRET_ID: Field = Field::new(
    "secret_id",
    FieldKind::Text,
    "A secret ID of the role. Required unless bind_secret_id is false.",
)
.secret();

pub(super) const FIELDS: [Field; 2] = [ROLE_ID, SECRET_ID];

/// The data stored with a token for renewal. The token keeps its original policies.
#[derive(Clone, PartialEq, prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, repeated, tag = "2")]
    policies: Vec<String>,
    /// The role's creation time, so that a new role with the same name cannot renew the token.
    #[prost(uint64, tag = "3")]
    role_created_ms: u64,
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role_id = request.text(&ROLE_ID)?.unwrap_or_default();
    let role_id = role_id.trim();
    if role_id.is_empty() {
        return Err(RequestError::argument(
            ROLE_ID.name,
            "this field is required",
        ));
    }
    let secret_id = request
        .secret(&SECRET_ID)?
        .unwrap_or_else(|| Secret::new(String::new()));

    let (entry, exists) = RoleIdEntry::find(request, role_id)?;
    // Identify the login for lockout: this fails if the role ID is locked after failed logins.
    request.begin_login_attempt(role_id, &entry.role, exists)?;

    let accessor = accessor(entry.key.expose(), &secret_id);
    let secret_record = request.get_live::<SecretId>((&entry.role, &accessor))?;
    let is_verified = entry.skips_secret_id || secret_record.is_some();
    let role = if is_verified {
        request.get::<Role>(&entry.role)?
    } else {
        None
    };
    let role = role.ok_or(TokenError::WrongCredentials)?;
    let secret_record = secret_record.filter(|_| !entry.skips_secret_id);

    let mut params = role.token.to_params()?;
    // A client may log in on behalf of another machine, so the token's CIDR blocks do not restrict
    // the login.
    params.login_from_any_address = true;

    let role_cidrs = role.bound_cidrs()?;
    let mut is_address_allowed = role_cidrs.allows(request.context.remote);
    let mut metadata = BTreeMap::new();
    if let Some(secret_record) = &secret_record {
        let secret_cidrs = role::parse_cidrs(&secret_record.cidrs)?;
        let token_cidrs = role::parse_cidrs(&secret_record.token_cidrs)?;

        // The role's CIDR blocks may have been narrowed since the secret ID was created.
        is_address_allowed &= secret_cidrs.allows(request.context.remote)
            && role::is_within(&secret_cidrs, &role_cidrs)
            && role::is_within(&token_cidrs, &params.bound_cidrs);

        if !token_cidrs.is_empty() {
            params.bound_cidrs = token_cidrs;
        }
        metadata.clone_from(&secret_record.metadata);
    }
    if !is_address_allowed {
        return Err(TokenError::WrongCredentials.into());
    }

    metadata.extend([role_name_entry(&entry.role)]);
    params.meta = Meta::new(metadata).map_err(|error| RequestError::argument("metadata", error))?;
    params.alias_meta = params.meta.clone();

    if let Some(secret_record) = secret_record {
        consume_use(request, (&entry.role, &accessor), secret_record)?;
    }

    let policies = params.policies.iter().map(|name| name.as_str().to_owned());
    let renewal = Renewal {
        policies: policies.collect(),
        role_created_ms: role.created_ms,
        role: entry.role,
    };
    Ok(Reply {
        login: Some(Login {
            alias: role_id.to_owned(),
            token_params: params,
            renewal: renewal.encode_to_vec(),
        }),
        ..Reply::default()
    })
}

/// Consumes one use of a secret ID. This shares the transaction that creates the token, so tokens
/// never outnumber uses.
fn consume_use(
    request: &mut Request<'_>,
    name: (&str, &str),
    mut secret_record: SecretId,
) -> Result<(), RequestError> {
    match secret_record.uses_left {
        0 => Ok(()),
        1 => request.delete_expiring(name, &secret_record),
        uses => {
            secret_record.uses_left = uses - 1;
            secret_record.updated_ms = request.context.now.get();
            request.put(name, &secret_record)
        }
    }
}

/// Renews a token with the role's current TTL settings.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || TokenError::from(TokenPrecondition::NoLogin);
    let renewal = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let role = request.get::<Role>(&renewal.role)?;
    let role = role
        .filter(|role| role.created_ms == renewal.role_created_ms)
        .ok_or_else(not_renewable)?;
    let mut params = role.token.to_params()?;
    let policies = PolicySet::parse(renewal.policies.iter().map(String::as_str));
    params.policies = policies.map_err(|_| not_renewable())?;
    Ok(Login {
        alias: role.role_id,
        token_params: params,
        renewal: renewal.encode_to_vec(),
    })
}
