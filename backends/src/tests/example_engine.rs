//! A secrets engine that generates random codes.

use serde_json::json;
use tenure_core::{random::push_base62, request_error::RequestError, types::ClusterVersion};

use crate::{
    backend::{Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    records::Record,
    request::{Request, Scope},
};

/// The secrets engine.
pub static BACKEND: Backend = Backend::new(
    "codes",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Resources,
    "Generates random codes in the format that a role defines.",
    ENDPOINTS,
)
.since(ClusterVersion::V10);

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "roles", list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{name}", read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        exists: Some(exists),
        ..Endpoint::new(Verb::Write, "roles/{name}", write, "Write a role.")
    },
    Endpoint::new(Verb::Delete, "roles/{name}", delete, "Delete a role."),
    Endpoint::new(Verb::Read, "code/{name}", generate, "Generate a code."),
];

record! {
    /// A stored role.
    struct Role {
        /// Number of random characters.
        #[prost(uint32, tag = 1)]
        length: u32 = Number.default("20"), check(check_length);
        /// Text that each code starts with.
        #[prost(string, tag = 2)]
        prefix: String = Text;
    }
}

impl Record for Role {
    const KIND: u8 = 0;
}

fn check_length(field: &Field, length: u32) -> Result<u32, RequestError> {
    match length {
        8..=64 => Ok(length),
        _ => Err(RequestError::argument(field.name, "must be 8 to 64")),
    }
}

fn find(scope: &Scope<'_>) -> Result<Option<Role>, RequestError> {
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
    request.put(request.segment("name"), &role)?;
    Ok(Reply::default())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("name"));
    Ok(Reply::default())
}

fn generate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = find(request)?.ok_or(NOT_FOUND)?;
    let mut code = role.prefix;
    push_base62(request.random, role.length as usize, &mut code);
    Ok(Reply::json(json!({ "code": code }).to_string()))
}
