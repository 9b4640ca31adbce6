//! Converts field declarations to OpenAPI schemas.

use serde_json::{Value, json};
use tenure_backends::{
    fields::{Commas, Field, FieldKind, TextFormat},
    resource::Resource,
};
use tenure_core::types::ClusterVersion;

/// Returns the schema of an object with these fields.
pub(super) fn object_schema(fields: &[Field]) -> Value {
    let mut schema = json!({ "type": "object" });
    let mut required = Vec::new();
    for field in fields {
        if field.kind == FieldKind::Others {
            schema["additionalProperties"] = true.into();
            if !field.public {
                schema["x-tenure-sensitive"] = true.into();
            }
            continue;
        }

        for (name, property) in schemas_by_name(field) {
            schema["properties"][name] = property;
        }
        required.extend(field.required.then_some(field.name));
    }

    if !required.is_empty() {
        schema["required"] = required.into();
    }
    schema
}

/// Returns the query parameters for these fields.
pub(super) fn query_parameters(fields: &[Field]) -> Vec<Value> {
    let named = fields
        .iter()
        .filter(|field| field.kind != FieldKind::Others);
    let parameters = named.flat_map(|field| {
        schemas_by_name(field).map(|(name, schema)| {
            let required = field.required && name == field.name;
            let mut parameter = json!({ "name": name, "in": "query", "schema": schema });
            // OpenAPI's default is left out, as in Vault, to keep large documents below 4 MiB.
            if required {
                parameter["required"] = true.into();
            }
            parameter
        })
    });
    parameters.collect()
}

/// Records the cluster version that a field or backend needs, unless every cluster has it.
pub(super) fn add_cluster_version(object: &mut Value, version: ClusterVersion) {
    if let Some(version) = version.above_minimum() {
        object["x-tenure-cluster-version"] = version.get().into();
    }
}

/// Returns a field's schema under its current name, and as deprecated under each legacy name.
fn schemas_by_name(field: &Field) -> impl Iterator<Item = (&'static str, Value)> {
    field.spellings().map(|spelling| {
        let mut schema = field_schema(field);
        if spelling.name != field.name {
            schema["description"] = format!("Deprecated name of `{}`.", field.name).into();
            schema["deprecated"] = true.into();
            schema["x-tenure-replaced-by"] = field.name.into();
        } else if let Some(default) = default_value(field) {
            schema["default"] = default;
        }
        (spelling.name, schema)
    })
}

/// Returns a field's default, in the type of its schema.
pub(super) fn default_value(field: &Field) -> Option<Value> {
    Some(match serde_json::from_str(field.default?).ok()? {
        Value::Number(seconds) if field.kind == FieldKind::Duration => format!("{seconds}s").into(),
        Value::Number(number) if field.kind == FieldKind::Text => number.to_string().into(),
        value => value,
    })
}

/// Returns what a client must know to edit a stored object, without the members that are empty.
pub(super) fn object_description(resource: &Resource) -> Value {
    let map = |pairs: &[(&str, &str)]| Value::from_iter(pairs.iter().copied());
    let members = [
        ("secrets", resource.secrets.map_or(Value::Null, map)),
        ("references", map(resource.references)),
        ("inputs", json!(resource.inputs)),
        ("fixed", json!(resource.fixed)),
        ("dependsOn", map(resource.depends_on)),
        ("replaces", json!(resource.is_replaced.then_some(true))),
        ("nested", json!(resource.nested)),
        ("renamed", map(resource.renamed)),
        ("absentError", json!(resource.absent_error)),
    ];
    let is_empty = |value: &Value| [Value::Null, json!([]), json!({})].contains(value);
    Value::from_iter(members.into_iter().filter(|(_, value)| !is_empty(value)))
}

fn field_schema(field: &Field) -> Value {
    let list = |item_type: &str| json!({ "type": "array", "items": { "type": item_type } });
    let mut schema = match field.kind {
        FieldKind::Text => json!({ "type": "string" }),
        FieldKind::Choice(choices) => json!({ "type": "string", "enum": choices }),
        FieldKind::Duration => json!({ "type": "string", "format": "duration" }),
        FieldKind::Number | FieldKind::SignedNumber => json!({ "type": "integer" }),
        FieldKind::Bool => json!({ "type": "boolean" }),
        FieldKind::Numbers => list("integer"),
        FieldKind::StringList | FieldKind::Statements | FieldKind::Networks => list("string"),
        FieldKind::Objects => list("object"),
        FieldKind::Map => json!({ "type": "object", "additionalProperties": { "type": "string" } }),
        FieldKind::Object | FieldKind::Others => object_schema(field.members),
    };

    schema["description"] = field.help.into();
    match field.commas() {
        Commas::Literal => {}
        Commas::Separate => schema["x-tenure-commas"] = "separate".into(),
        Commas::Ambiguous => schema["x-tenure-commas"] = "ambiguous".into(),
    }

    let format = field.text_format();
    for (key, is_set) in [
        ("writeOnly", field.write_only),
        ("x-tenure-sensitive", !field.public),
        ("x-tenure-unmasked", field.unmasked),
        ("x-tenure-multiline", format == TextFormat::Multiline),
        ("x-tenure-base64", format == TextFormat::Base64),
        ("x-tenure-policy-names", field.has_policy_names()),
        ("x-tenure-restricts-access", field.restricts),
        ("x-tenure-rejects-blank", field.rejects_blank_entries()),
    ] {
        if is_set {
            schema[key] = true.into();
        }
    }

    if !field.public {
        schema["x-vault-displayAttrs"] = json!({ "sensitive": true });
    }

    add_cluster_version(&mut schema, field.min_cluster_version);
    schema
}
