//! Roles, which set the key, audience, TTL and additional claims of identity tokens.

use tenure_core::{random::push_base62, request_error::RequestError};

use super::{key::Key, template};
use crate::{
    Comparison,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    records::Record,
    request::{Request, Scope},
};

/// The length of a generated client ID, as in Vault.
const CLIENT_ID_LENGTH: usize = 26;

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "oidc/role",
        list,
        "List the roles of identity tokens.",
    ),
    Endpoint::new(Verb::Read, "oidc/role/{name}", read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        exists: Some(exists),
        ..Endpoint::new(
            Verb::Write,
            "oidc/role/{name}",
            write,
            "Create or update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "oidc/role/{name}",
        delete,
        "Delete a role. Its tokens stay valid until they expire.",
    ),
];

record! {
    /// A stored role.
    pub(super) struct Role {
        /// Name of the key that signs the tokens. Required for a new role.
        #[prost(string, tag = 1)]
        pub key: String = Text;
        /// Additional claims: a JSON object in which `{{parameters}}` stand for values. It can be
        /// base64-encoded.
        #[prost(string, tag = 2)]
        pub template: String =
            Text.multiline().compared_as(Comparison::DOCUMENT), check(template::check);
        /// TTL of the tokens. At most the key's `verification_ttl`.
        #[prost(uint64, tag = 3)]
        pub ttl: u64 = Duration.default("86400");
        /// The tokens' audience (`aud`). If empty, it is generated.
        #[prost(string, tag = 4)]
        pub client_id: String = Text;
    }
}

impl Record for Role {
    const KIND: u8 = 2;
}

/// Returns the roles that use a key, with their names.
pub(super) fn roles_using(
    request: &Request<'_>,
    key: &str,
) -> Result<Vec<(String, Role)>, RequestError> {
    let mut roles = request.all_records::<Role>()?;
    roles.retain(|(_, role)| role.key == key);
    Ok(roles)
}

pub(super) fn find(scope: &Scope<'_>) -> Result<Option<Role>, RequestError> {
    scope.get(scope.segment("name"))
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(find(scope)?.is_some())
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(find(request)?.ok_or(NOT_FOUND)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut role = find(request)?.unwrap_or_else(Role::with_defaults);
    role.update(request)?;

    let invalid_key = |problem: &str| RequestError::argument(Role::FIELD.key.name, problem);
    if role.key.is_empty() {
        return Err(invalid_key("is required"));
    }
    let key = Key::find(request, &role.key)?;
    let mut key = key.ok_or_else(|| invalid_key("does not exist; create it under oidc/key"))?;
    if role.ttl > key.verification_ttl {
        return Err(invalid_key(
            "a role's token ttl cannot be longer than the verification_ttl of the key it references",
        ));
    }

    if key.initialize(request)? {
        request.put(&role.key, &key)?;
    }
    if role.client_id.is_empty() {
        push_base62(request.random, CLIENT_ID_LENGTH, &mut role.client_id);
    }

    request.put(request.segment("name"), &role)?;
    Ok(Reply::default())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("name"));
    Ok(Reply::default())
}
