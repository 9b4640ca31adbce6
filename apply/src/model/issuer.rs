//! The fields that declare a PKI issuer, which is generated or imported before its settings can be
//! written.

use serde_json::{Value, json};
use tenure_backends::fields::{Field, FieldKind};

use super::{object::Object, value::strings};

/// The path under which a mount's issuers are named.
pub(crate) const PARENT: &str = "issuer";
/// The name by which a file refers to a default issuer that has no name.
pub(crate) const DEFAULT: &str = "default";
pub(crate) const GENERATE: &str = "generate";
pub(crate) const BUNDLE: &str = "pem_bundle";
pub(crate) const SIGNED_BY: &str = "signed_by";

/// The fields that say where a new issuer comes from.
pub(crate) const CREATION_FIELDS: [Field; 2] = [
    Field::new(GENERATE, FieldKind::Object, ""),
    Field::new(BUNDLE, FieldKind::Text, "")
        .secret()
        .write_only(),
];

pub(crate) const AMBIGUOUS_BUNDLE: &str =
    "pem_bundle: must have one CA certificate with its key and chain, or only one certificate";

pub(crate) const GENERATE_ROOT: &str = "issuers/generate/root/{type}";
/// The fields that the creation of an issuer sets, or whose default it relies on.
const RESERVED: [&str; 5] = [
    "issuer_name",
    "key_name",
    "key_ref",
    "format",
    "private_key_format",
];

/// Returns the path of the issuer that signs a generated intermediate CA.
pub(crate) fn signer(object: &Object) -> Option<&str> {
    let path = object.written.get(GENERATE)?[SIGNED_BY].as_str()?;
    Some(path.trim_matches('/'))
}

/// Gives an issuer's values the form that a read returns.
pub(crate) fn normalize(object: &mut Object) {
    if let Some(usage) = object.written.get("usage") {
        let all = strings(usage)
            .chain(usage.as_str())
            .flat_map(|text| text.split(','))
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .chain(["read-only"])
            .map(str::to_lowercase);
        object.values.insert("usage", all.collect());
    }
    let chain = object.values.get_mut("manual_chain");
    if let Some(first) = chain
        .and_then(|chain| chain.get_mut(0))
        .filter(|first| **first == "self")
    {
        *first = json!(object.address.name);
    }
}

/// Validates the `generate` block. Returns the problem as `field: problem`.
pub(crate) fn check(object: &Object) -> Result<(), String> {
    let Some(Value::Object(generate)) = object.written.get(GENERATE) else {
        return Ok(());
    };

    let invalid = |problem: &str| Err(format!("{GENERATE}: {problem}"));
    if object.is_given(BUNDLE) {
        return invalid("cannot be combined with pem_bundle");
    }
    if object.address.name == DEFAULT {
        return invalid("a generated issuer needs a name other than default");
    }

    let fields = object.address.r#type.fields_at(GENERATE_ROOT);
    for (name, value) in generate {
        let field = fields.iter().find(|field| field.name == name);
        match field.filter(|field| field.public && !RESERVED.contains(&field.name)) {
            Some(field) => {
                field
                    .parse(&value.to_string())
                    .map_err(|error| format!("{GENERATE}: {error}"))?;
            }
            None if name != SIGNED_BY => return invalid(&format!("{name}: unknown field")),
            None if signer(object).is_some_and(is_issuer_path) => {}
            None => return invalid("signed_by: must be the path of an issuer: MOUNT/issuer/NAME"),
        }
    }

    if generate.contains_key("common_name") {
        Ok(())
    } else {
        invalid("common_name: this field is required")
    }
}

fn is_issuer_path(path: &str) -> bool {
    tenure_core::types::Path::parse_logical(path).is_ok() && path.rsplit('/').nth(1) == Some(PARENT)
}
