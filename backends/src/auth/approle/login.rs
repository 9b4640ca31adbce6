//! AppRole login and renewal. Neither the response nor the work done for a failed login reveals
//! whether the role exists or why the secret ID was rejected.

use std::collections::BTreeMap;

use prost::Message;
use tenure_core::{
    refusal::Refusal,
    token::{Precondition, TokenError},
    types::{Meta, PolicySet, Secret},
};

use super::{
    role::{self, Role, RoleId},
    secret_id::{SecretId, accessor, role_name},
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

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let role_id = request.text(&ROLE_ID)?.unwrap_or_default();
    let role_id = role_id.trim();
    if role_id.is_empty() {
        return Err(Refusal::argument(ROLE_ID.name, "this field is required"));
    }
    let secret_id = request.secret(&SECRET_ID)?;
    let secret_id = secret_id.unwrap_or_else(|| Secret::new(String::new()));
    let (of, exists) = RoleId::find(request, role_id)?;
    request.claim(role_id, &of.role, exists)?;
    let accessor = accessor(of.key.expose(), &secret_id);
    let known = request.get_live::<SecretId>((&of.role, &accessor))?;
    let is_proven = of.is_open || known.is_some();
    let role = match is_proven {
        true => request.get::<Role>(&of.role)?,
        false => None,
    };
    let role = role.ok_or(TokenError::WrongCredentials)?;
    let known = known.filter(|_| !of.is_open);
    let mut terms = role.token.terms()?;
    // A client may log in on behalf of another machine, so the token's CIDR blocks do not restrict
    // the login.
    terms.given_anywhere = true;
    let bounds = role.bound_cidrs()?;
    let mut is_near = bounds.admit(request.context.remote);
    let mut metadata = BTreeMap::new();
    if let Some(known) = &known {
        let own = role::networks(&known.cidrs)?;
        let of_token = role::networks(&known.token_cidrs)?;
        // The role's CIDR blocks may have been narrowed since the secret ID was created.
        is_near &= own.admit(request.context.remote)
            && role::is_within(&own, &bounds)
            && role::is_within(&of_token, &terms.bound_cidrs);
        if !of_token.is_empty() {
            terms.bound_cidrs = of_token;
        }
        metadata.clone_from(&known.metadata);
    }
    if !is_near {
        return Err(TokenError::WrongCredentials.into());
    }
    metadata.extend([role_name(&of.role)]);
    terms.meta = Meta::new(metadata).map_err(|error| Refusal::argument("metadata", error))?;
    terms.alias_meta = terms.meta.clone();
    if let Some(known) = known {
        spend(request, (&of.role, &accessor), known)?;
    }
    let policies = terms.policies.iter().map(|name| name.as_str().to_owned());
    let renewal = Renewal {
        policies: policies.collect(),
        role_created_ms: role.created_ms,
        role: of.role,
    };
    Ok(Reply {
        login: Some(Login {
            alias: role_id.to_owned(),
            terms,
            renewal: renewal.encode_to_vec(),
        }),
        ..Reply::default()
    })
}

/// Consumes one use of a secret ID. This shares the transaction that creates the token, so tokens
/// never outnumber uses.
fn spend(request: &mut Request<'_>, at: (&str, &str), mut known: SecretId) -> Result<(), Refusal> {
    match known.uses_left {
        0 => Ok(()),
        1 => request.delete_ending(at, &known),
        uses => {
            known.uses_left = uses - 1;
            known.updated_ms = request.context.now.get();
            request.put(at, &known)
        }
    }
}

/// Renews a token with the role's current TTL settings.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, Refusal> {
    let gone = || TokenError::from(Precondition::NoLogin);
    let renewal = Renewal::decode(renewal).map_err(|_| gone())?;
    let role = request.get::<Role>(&renewal.role)?;
    let role = role.filter(|role| role.created_ms == renewal.role_created_ms);
    let role = role.ok_or_else(gone)?;
    let mut terms = role.token.terms()?;
    let policies = PolicySet::parse(renewal.policies.iter().map(String::as_str));
    terms.policies = policies.map_err(|_| gone())?;
    Ok(Login {
        alias: role.role_id,
        terms,
        renewal: renewal.encode_to_vec(),
    })
}
