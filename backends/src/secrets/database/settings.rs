//! Vault's connection fields that have no effect in Tenure. They are stored and returned, so that
//! tools such as Terraform read back what they wrote.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use crate::{
    Comparison,
    fields::{Field, FieldKind},
    request::Request,
};

const PLUGIN_VERSION: Field = Field::new(
    "plugin_version",
    FieldKind::Text,
    "Stored without effect: the database drivers are built in.",
);
const DISABLE_ROTATION: Field = Field::new(
    "disable_automated_rotation",
    FieldKind::Bool,
    "Stored without effect: the admin's password is never rotated automatically.",
);
const DISABLE_ESCAPING: Field = Field::new(
    "disable_escaping",
    FieldKind::Bool,
    "Stored without effect: the user name and password are never written into the URL.",
);
const MAX_IDLE: Field = Field::new(
    "max_idle_connections",
    FieldKind::Text,
    "Stored without effect: idle connections are closed after a minute.",
)
.compared_as(Comparison::INTEGER);
const MAX_LIFETIME: Field = Field::new(
    "max_connection_lifetime",
    FieldKind::Duration,
    "Stored without effect: each connection is checked before it is reused.",
);

pub(super) const FIELDS: &[Field] = &[
    PLUGIN_VERSION,
    DISABLE_ROTATION,
    DISABLE_ESCAPING,
    MAX_IDLE,
    MAX_LIFETIME,
];

/// The values that differ from the default, as text by field name.
pub(super) type Settings = BTreeMap<String, String>;

/// Applies a request to the settings.
pub(super) fn update(settings: &mut Settings, request: &Request<'_>) -> Result<(), RequestError> {
    for field in FIELDS {
        let value = match field.kind {
            FieldKind::Bool => request.boolean(field)?.map(|value| value.to_string()),
            _ => request.text(field)?,
        };
        let Some(value) = value else { continue };
        if ["", "false", "0", "0s"].contains(&value.as_str()) {
            settings.remove(field.name);
        } else {
            settings.insert(field.name.to_owned(), value);
        }
    }

    Ok(())
}

/// Adds the settings to a connection's read response, where Vault returns them.
pub(super) fn add_to_response(settings: &Settings, response: &mut Value) {
    let version = settings.get(PLUGIN_VERSION.name);
    response[PLUGIN_VERSION.name] = json!(version.map_or("", String::as_str));
    response[DISABLE_ROTATION.name] = json!(settings.contains_key(DISABLE_ROTATION.name));
    let details = &mut response["connection_details"];
    if settings.contains_key(DISABLE_ESCAPING.name) {
        details[DISABLE_ESCAPING.name] = json!(true);
    }
    if let Some(count) = settings.get(MAX_IDLE.name) {
        details[MAX_IDLE.name] = count.parse::<i64>().map_or(json!(count), Value::from);
    }
    if let Some(lifetime) = settings.get(MAX_LIFETIME.name) {
        details[MAX_LIFETIME.name] = json!(lifetime);
    }
}
