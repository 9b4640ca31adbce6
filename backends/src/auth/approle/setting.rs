//! The endpoints that read, update or reset a single setting of a role.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::role::{self, Role};
use crate::{
    Comparison,
    auth::token_fields::TokenFields,
    backend::{Endpoint, Reply, Verb},
    declare::Declared,
    errors::NOT_FOUND,
    fields::Field,
    request::Request,
    values::Body,
};

/// Returns a field that requests cannot send under its legacy name, although rules on that name
/// restrict it.
const fn current_name_only(field: Field) -> Field {
    field
        .legacy(&[])
        .compared_as(Comparison::AlsoNamed(field.legacy_names))
}

const BOUND_CIDRS: Field = current_name_only(Role::FIELD.secret_id_bound_cidrs);
const BOUND_CIDR_LIST: Field = BOUND_CIDRS
    .named("bound_cidr_list")
    .compared_as(Comparison::AlsoNamed(&[BOUND_CIDRS.name]));
/// Unlike the role's path, `role-id` returns the role ID.
const ROLE_ID: Field = {
    let mut field = Role::FIELD.role_id;
    field.write_only = false;
    field
};

/// The path and the field of each setting. As in Vault, only `policies` and `period` also accept a
/// legacy name.
const SETTINGS: [(&str, &[Field; 1]); 13] = [
    (
        "role/{role_name}/policies",
        &[TokenFields::FIELD.token_policies],
    ),
    (
        "role/{role_name}/bind-secret-id",
        &[Role::FIELD.bind_secret_id],
    ),
    (
        "role/{role_name}/secret-id-num-uses",
        &[Role::FIELD.secret_id_num_uses],
    ),
    (
        "role/{role_name}/secret-id-ttl",
        &[Role::FIELD.secret_id_ttl],
    ),
    ("role/{role_name}/secret-id-bound-cidrs", &[BOUND_CIDRS]),
    ("role/{role_name}/bound-cidr-list", &[BOUND_CIDR_LIST]),
    (
        "role/{role_name}/token-bound-cidrs",
        &[current_name_only(TokenFields::FIELD.token_bound_cidrs)],
    ),
    (
        "role/{role_name}/period",
        &[TokenFields::FIELD.token_period],
    ),
    (
        "role/{role_name}/token-num-uses",
        &[TokenFields::FIELD.token_num_uses],
    ),
    (
        "role/{role_name}/token-ttl",
        &[current_name_only(TokenFields::FIELD.token_ttl)],
    ),
    (
        "role/{role_name}/token-max-ttl",
        &[current_name_only(TokenFields::FIELD.token_max_ttl)],
    ),
    ("role/{role_name}/role-id", &[ROLE_ID]),
    (
        "role/{role_name}/local-secret-ids",
        &[Role::FIELD.local_secret_ids],
    ),
];

pub(super) const fn read<const N: usize>() -> Endpoint {
    let help = "Read this setting of a role.";
    Endpoint::new(Verb::Read, SETTINGS[N].0, run_read::<N>, help)
}

pub(super) const fn write<const N: usize>() -> Endpoint {
    let help = "Update this setting of a role.";
    Endpoint {
        fields: SETTINGS[N].1,
        ..Endpoint::new(Verb::Write, SETTINGS[N].0, run_write::<N>, help)
    }
}

pub(super) const fn reset<const N: usize>() -> Endpoint {
    let help = "Reset this setting of a role to its default.";
    Endpoint::new(Verb::Delete, SETTINGS[N].0, run_reset::<N>, help)
}

fn run_read<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = role::find(request)?.ok_or(NOT_FOUND)?;
    let name = SETTINGS[N].1[0].name;
    let data = role.to_json();
    let value = match name {
        _ if name == ROLE_ID.name => json!(role.role_id),
        // The deprecated `bound_cidr_list` returns the value of `secret_id_bound_cidrs`.
        _ if name == BOUND_CIDR_LIST.name => data[BOUND_CIDRS.name].clone(),
        name => data[name].clone(),
    };
    Ok(Reply::json(json!({ name: value }).to_string()))
}

fn run_write<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let fields @ [field] = SETTINGS[N].1;
    if !request.is_given(field) || request.is_null(field) {
        return Err(RequestError::argument(field.name, "this field is required"));
    }
    let body = request.body.only(fields);
    if update_role(request, &body)? {
        Ok(Reply::default())
    } else {
        Err(NOT_FOUND)
    }
}

fn run_reset<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let [field] = SETTINGS[N].1;
    let name = field.name;
    // An empty string clears a list, a number or a duration.
    let default = field.default.unwrap_or(r#""""#);
    let body = format!(r#"{{"{name}":{default}}}"#);
    update_role(request, &Body::read(body.as_bytes())?)?;
    Ok(Reply::default())
}

/// Updates the role from `body`. Returns false if the role does not exist.
fn update_role(request: &mut Request<'_>, body: &Body<'_>) -> Result<bool, RequestError> {
    let name = role::name(request);
    let found = role::find(request)?;
    let Some(mut role) = found else {
        return Ok(false);
    };
    let old_role_id = role.role_id.clone();
    role.update(&request.with_body(body))?;
    role.save(request, &name, Some(&old_role_id))?;
    Ok(true)
}
