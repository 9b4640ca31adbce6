//! Field values: their conversion from files and responses, their comparison, and their HCL form.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tenure_backends::fields::{Field, FieldKind};
use tenure_core::{
    hcl::{self, Node, NodeKind, Scalar},
    types::Cidrs,
};

use crate::error::is_invisible;

/// The parsed values of an object's readable fields. A field that has its default is absent.
pub(crate) type Values = BTreeMap<&'static str, Value>;

/// Returns the strings of a list.
pub(crate) fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

/// Returns the names in a field that holds one name or a list of them.
pub(crate) fn names<'v>(
    values: &'v Values,
    field: &str,
) -> impl Iterator<Item = &'v str> + use<'v> {
    let value = values.get(field).unwrap_or(&Value::Null);
    strings(value).chain(value.as_str())
}

/// Returns a string, or `""` for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns whether a value is `null`, false, zero, or has no content.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
    }
}

/// Converts a value in a file to JSON. In a field of strings, a number keeps every digit.
pub(crate) fn from_node(node: &Node, kind: FieldKind) -> Result<Value, String> {
    use FieldKind::{Choice, Networks, Statements, StringList, Text};
    let is_text = matches!(
        kind,
        Text | Choice(_) | StringList | Statements | Networks | FieldKind::Map
    );

    Ok(match &node.kind {
        NodeKind::Null => Value::Null,
        NodeKind::Bool(value) if is_text => json!(value.to_string()),
        NodeKind::Bool(value) => json!(value),
        NodeKind::Number(digits) if is_text => json!(digits),
        NodeKind::Number(digits) => {
            let number = match hcl::number(digits) {
                Some(Scalar::Integer(integer)) => serde_json::Number::from_i128(integer),
                Some(Scalar::Float(float)) => serde_json::Number::from_f64(float),
                None => None,
            };
            Value::Number(number.ok_or("has a number that does not fit in 64 bits")?)
        }
        NodeKind::Text(word) => json!(word.text),
        NodeKind::List(elements, _) => elements
            .iter()
            .map(|element| from_node(&element.node, kind))
            .collect::<Result<_, _>>()?,
        NodeKind::Object(items, _) => {
            let mut entries = Map::new();
            for item in items {
                let key = &item.key.text;
                let value = from_node(&item.node, kind)?;
                if !item.labels.is_empty() || entries.insert(key.clone(), value).is_some() {
                    return Err(format!("{key:?} must be set once, as {key} = …"));
                }
            }
            Value::Object(entries)
        }
    })
}

/// Parses a value as the server does. Returns `None` if it equals the field's default.
pub(crate) fn parse(field: &Field, value: &Value) -> Result<Option<Value>, String> {
    let is_unset = value.is_null() || value == "";
    let is_typed = match field.kind {
        FieldKind::Bool => value.is_boolean(),
        FieldKind::Number | FieldKind::Duration => value.is_number(),
        FieldKind::StringList | FieldKind::Statements | FieldKind::Networks => value.is_array(),
        _ => false,
    };

    // Most values of a response are empty.
    if value.is_null() || (field.default.is_none() && (is_unset || is_typed && is_empty(value))) {
        return Ok(None);
    }

    let mut parsed = field
        .parse(&value.to_string())
        .map_err(|error| error.to_string())?;
    if let (FieldKind::Map, Value::Object(entries)) = (field.kind, &mut parsed) {
        entries.retain(|_, value| !value.is_null());
    }

    let is_default = parsed == "" || is_same(field, &parsed, &default(field));
    Ok((!is_default).then_some(parsed))
}

/// Returns the value of a field that is not set.
pub(crate) fn default(field: &Field) -> Value {
    let declared = field.default.and_then(|json| field.parse(json).ok());
    declared.unwrap_or_else(|| match field.kind {
        FieldKind::Text | FieldKind::Choice(_) => json!(""),
        FieldKind::Number | FieldKind::SignedNumber | FieldKind::Duration => json!(0),
        FieldKind::Bool => json!(false),
        FieldKind::Map | FieldKind::Object | FieldKind::Others => json!({}),
        _ => json!([]),
    })
}

/// Returns the value of a field, or else its default.
pub(crate) fn get(values: &Values, field: &Field) -> Value {
    values
        .get(field.name)
        .cloned()
        .unwrap_or_else(|| default(field))
}

/// Returns whether a field has different values in two objects.
pub(crate) fn differs(field: &Field, one: &Values, other: &Values) -> bool {
    match (one.get(field.name), other.get(field.name)) {
        (Some(one), Some(other)) => !is_same(field, one, other),
        (one, other) => one.is_some() != other.is_some(),
    }
}

/// Returns whether two parsed values have the same effect.
fn is_same(field: &Field, one: &Value, other: &Value) -> bool {
    one == other || comparable(field, one) == comparable(field, other)
}

fn comparable(field: &Field, value: &Value) -> Value {
    let fold = |text: &str| {
        if field.has_policy_names() {
            text.to_lowercase()
        } else {
            // A heredoc ends in a line break.
            text.trim_end_matches(['\r', '\n']).replace("\r\n", "\n")
        }
    };

    let mut items: Vec<_> = strings(value).map(fold).collect();
    match field.kind {
        FieldKind::Text => return json!(fold(text(value))),
        FieldKind::Statements => return json!(items),
        FieldKind::StringList if field.name.ends_with("_chain") => return json!(items),
        FieldKind::StringList => {}
        FieldKind::Networks => {
            if let Ok(networks) = Cidrs::parse(strings(value)) {
                items = networks.to_strings().collect();
            }
        }
        _ => return value.clone(),
    }

    items.sort_unstable();
    items.dedup();
    json!(items)
}

/// Formats a field's value as one line of HCL.
pub(crate) fn format_field(field: &Field, value: &Value) -> String {
    let seconds = value.as_u64().filter(|seconds| *seconds > 0);
    let Some(seconds) = seconds.filter(|_| field.kind == FieldKind::Duration) else {
        return format(value);
    };
    let parts = [
        (seconds / 3600, 'h'),
        (seconds / 60 % 60, 'm'),
        (seconds % 60, 's'),
    ];
    let parts: Vec<_> = parts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect();
    quote(&parts.concat())
}

/// Formats a value as one line of HCL.
pub(crate) fn format(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(format).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) if !entries.is_empty() => {
            let entry = |(key, value): (&String, &Value)| {
                let is_plain = key.starts_with(|c: char| c.is_ascii_alphabetic())
                    && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
                    && !["true", "false", "null"].contains(&key.as_str());
                let key = if is_plain { key.clone() } else { quote(key) };
                format!("{key} = {}", format(value))
            };

            let entries: Vec<_> = entries.iter().map(entry).collect();
            format!("{{ {} }}", entries.join(", "))
        }
        value => value.to_string(),
    }
}

/// Returns a quoted HCL string.
pub(crate) fn quote(text: &str) -> String {
    // `${` would start an interpolation, in which HCL does not decode escapes.
    let quoted = json!(text).to_string().replace("${", "$\\u007b");
    let escape = |c: char| {
        if is_invisible(c) {
            format!("\\u{:04x}", u32::from(c))
        } else {
            c.to_string()
        }
    };
    if quoted.contains(is_invisible) {
        quoted.chars().map(escape).collect()
    } else {
        quoted
    }
}
