//! References to secrets. A file contains these instead of the secrets themselves.

use std::{
    fmt,
    path::{Component, Path},
};

use serde_json::Value;
use tenure_core::types;

use super::value::quote;

/// Where the value of a secret field comes from.
#[derive(Clone)]
pub(crate) enum Reference {
    File(String),
    Variable(String),
    Kv { path: String, field: String },
}

pub(crate) const REFERENCE_FORMS: &str =
    r#"{ file = "NAME" }, { env = "NAME" } or { kv = "PATH", field = "NAME" }"#;

impl Reference {
    /// Parses a reference. The error does not quote `value`, which may be a secret.
    pub fn parse(value: &Value) -> Result<Self, String> {
        let part = |key| value[key].as_str().filter(|text| !text.is_empty());
        let parts = ["file", "env", "kv", "field"].map(part);
        match (parts, value.as_object().map_or(0, |entries| entries.len())) {
            ([Some(name), ..], 1) => {
                let mut components = Path::new(name).components();
                if components.any(|component| component == Component::ParentDir) {
                    Err("a file reference must not contain ..".to_owned())
                } else {
                    Ok(Self::File(name.to_owned()))
                }
            }
            ([_, Some(name), ..], 1) if !name.contains(['=', '\0']) => {
                Ok(Self::Variable(name.to_owned()))
            }
            ([_, _, Some(path), Some(field)], 2) => {
                let path = path.trim_matches('/').to_owned();
                types::Path::parse_logical(&path).map_err(|error| format!("kv: {error}"))?;
                let field = field.to_owned();
                Ok(Self::Kv { path, field })
            }
            _ => Err(format!(
                "is secret, so it must be a reference: {REFERENCE_FORMS}"
            )),
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(name) => write!(f, "{{ file = {} }}", quote(name)),
            Self::Variable(name) => write!(f, "{{ env = {} }}", quote(name)),
            Self::Kv { path, field } => {
                write!(f, "{{ kv = {}, field = {} }}", quote(path), quote(field))
            }
        }
    }
}
