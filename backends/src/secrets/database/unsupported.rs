//! Fields of Vault's database engine that Tenure does not implement and must not ignore. Clients
//! such as Terraform send every field, so the default values are accepted.

use tenure_core::request_error::RequestError;

use crate::{
    fields::{Field, FieldKind},
    request::Request,
};

const ROOT_ROTATION: &str = "Not supported: automatic root rotation. Call rotate-root instead.";
const SKIP_ROTATION: &str = "Not supported: a default for static roles. Set skip_import_rotation and password on each role.";
const SELF_MANAGED: &str = "Not supported: static roles are rotated by the connection's user, which needs no current password.";
const CLOUD_LOGIN: &str = "Not supported: Tenure logs in with a password or a client certificate.";

pub(super) const IN_CONNECTION: &[Field] = &[
    Field::new("rotation_period", FieldKind::Duration, ROOT_ROTATION),
    Field::new("rotation_schedule", FieldKind::Text, ROOT_ROTATION),
    Field::new("rotation_window", FieldKind::Duration, ROOT_ROTATION),
    Field::new("rotation_policy", FieldKind::Text, ROOT_ROTATION),
    Field::new(
        "skip_static_role_import_rotation",
        FieldKind::Bool,
        SKIP_ROTATION,
    ),
    Field::new("self_managed", FieldKind::Bool, SELF_MANAGED),
    Field::new(
        "tls_skip_verify",
        FieldKind::Bool,
        "Not supported: unverified TLS. Set tls_ca and tls_server_name, or tls=false in connection_url.",
    ),
    Field::new("auth_type", FieldKind::Text, CLOUD_LOGIN),
    Field::new("service_account_json", FieldKind::Text, CLOUD_LOGIN).secret(),
];

pub(super) const IN_STATIC_ROLE: &[Field] =
    &[Field::new("self_managed_password", FieldKind::Text, SELF_MANAGED).secret()];

pub(super) const READ_SNAPSHOT: Field = Field::new(
    "read_snapshot_id",
    FieldKind::Text,
    "Not supported: reading from a snapshot.",
);

/// Rejects the first unsupported field among `fields` that has a value other than its default. A
/// field is unsupported if its help text starts with "Not supported: ". The rest of that text
/// becomes the error message.
pub(super) fn reject(request: &Request<'_>, fields: &[Field]) -> Result<(), RequestError> {
    for field in fields {
        let Some(reason) = field.help.strip_prefix("Not supported: ") else {
            continue;
        };
        let is_set = match field.kind {
            FieldKind::Bool => request.boolean(field)?.unwrap_or(false),
            FieldKind::Duration => request.duration(field)?.is_some_and(|ttl| !ttl.is_zero()),
            _ => request.text(field)?.is_some_and(|text| !text.is_empty()),
        };
        if is_set {
            let reason = format!("not supported: {}", reason.trim_end_matches('.'));
            return Err(RequestError::argument(field.name, reason));
        }
    }
    Ok(())
}
