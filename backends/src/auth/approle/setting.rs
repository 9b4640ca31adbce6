//! The endpoints that read, update or reset a single setting of a role.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::role::{self, BIND_SECRET_ID, BOUND_CIDRS, LOCAL_SECRET_IDS, NUM_USES, ROLE_ID, TTL};
use crate::{
    auth::token_fields::{self, PERIODS, POLICIES},
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    fields::Field,
    request::Request,
    values::Body,
};

/// A role setting that has its own path.
struct RoleSetting {
    path: &'static str,
    /// The field and its deprecated name, if any. A read returns the first.
    fields: &'static [Field],
    /// The request body that resets the setting to its default. Empty if it cannot be reset.
    default: &'static str,
}

const SETTINGS: [RoleSetting; 13] = [
    RoleSetting {
        path: "role/{role_name}/policies",
        fields: &POLICIES,
        default: r#"{"token_policies":[]}"#,
    },
    RoleSetting {
        path: "role/{role_name}/bind-secret-id",
        fields: &[BIND_SECRET_ID],
        default: r#"{"bind_secret_id":true}"#,
    },
    RoleSetting {
        path: "role/{role_name}/secret-id-num-uses",
        fields: &[NUM_USES],
        default: r#"{"secret_id_num_uses":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/secret-id-ttl",
        fields: &[TTL],
        default: r#"{"secret_id_ttl":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/secret-id-bound-cidrs",
        fields: &[BOUND_CIDRS[0]],
        default: r#"{"secret_id_bound_cidrs":[]}"#,
    },
    RoleSetting {
        path: "role/{role_name}/bound-cidr-list",
        fields: &[BOUND_CIDRS[1]],
        default: r#"{"bound_cidr_list":[]}"#,
    },
    RoleSetting {
        path: "role/{role_name}/token-bound-cidrs",
        fields: &[token_fields::BOUND_CIDRS],
        default: r#"{"token_bound_cidrs":[]}"#,
    },
    RoleSetting {
        path: "role/{role_name}/period",
        fields: &PERIODS,
        default: r#"{"token_period":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/token-num-uses",
        fields: &[token_fields::NUM_USES],
        default: r#"{"token_num_uses":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/token-ttl",
        fields: &[token_fields::TTL],
        default: r#"{"token_ttl":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/token-max-ttl",
        fields: &[token_fields::MAX_TTL],
        default: r#"{"token_max_ttl":0}"#,
    },
    RoleSetting {
        path: "role/{role_name}/role-id",
        fields: &[ROLE_ID],
        default: "",
    },
    RoleSetting {
        path: "role/{role_name}/local-secret-ids",
        fields: &[LOCAL_SECRET_IDS],
        default: "",
    },
];

pub(super) const fn read<const N: usize>() -> Endpoint {
    let help = "Read this setting of a role.";
    Endpoint::new(Verb::Read, SETTINGS[N].path, run_read::<N>, help)
}

pub(super) const fn write<const N: usize>() -> Endpoint {
    let help = "Update this setting of a role.";
    Endpoint {
        fields: SETTINGS[N].fields,
        ..Endpoint::new(Verb::Write, SETTINGS[N].path, run_write::<N>, help)
    }
}

pub(super) const fn reset<const N: usize>() -> Endpoint {
    let help = "Reset this setting of a role to its default.";
    Endpoint::new(Verb::Delete, SETTINGS[N].path, run_reset::<N>, help)
}

fn run_read<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = role::find(request)?.ok_or(NOT_FOUND)?;
    let (name, data) = (SETTINGS[N].fields[0].name, role.to_json());
    let value = match name {
        _ if name == ROLE_ID.name => json!(role.role_id),
        // The deprecated `bound_cidr_list` returns the value of `secret_id_bound_cidrs`.
        _ if name == BOUND_CIDRS[1].name => data[BOUND_CIDRS[0].name].clone(),
        name => data[name].clone(),
    };
    Ok(Reply::json(json!({ name: value }).to_string()))
}

fn run_write<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let fields = SETTINGS[N].fields;
    let is_set = |field| request.is_given(field) && !request.is_null(field);
    if !fields.iter().any(is_set) {
        return Err(RequestError::argument(
            fields[0].name,
            "this field is required",
        ));
    }
    let body = request.body.only(fields);
    match update_role(request, &body)? {
        true => Ok(Reply::default()),
        false => Err(NOT_FOUND),
    }
}

fn run_reset<const N: usize>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update_role(request, &Body::read(SETTINGS[N].default.as_bytes())?)?;
    Ok(Reply::default())
}

/// Updates the role from `body`. Returns false if the role does not exist.
fn update_role(request: &mut Request<'_>, body: &Body<'_>) -> Result<bool, RequestError> {
    let (name, found) = (role::name(request), role::find(request)?);
    let Some(mut role) = found else {
        return Ok(false);
    };
    let old_role_id = role.role_id.clone();
    role.update(&request.with_body(body))?;
    role.save(request, &name, Some(&old_role_id))?;
    Ok(true)
}
