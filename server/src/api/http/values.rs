//! Converts values to the JSON forms that Vault and OpenBao use.

pub use tenure_backends::system::render::seconds;

/// Replaces an empty array or object with `null`, as Vault and OpenBao do.
pub fn null_if_empty(value: serde_json::Value) -> serde_json::Value {
    let is_empty = match &value {
        serde_json::Value::Object(map) => map.is_empty(),
        serde_json::Value::Array(items) => items.is_empty(),
        _ => false,
    };
    if is_empty {
        serde_json::Value::Null
    } else {
        value
    }
}

/// Returns a timestamp as an RFC 3339 string, or `null`.
pub fn time(at: Option<&prost_types::Timestamp>) -> serde_json::Value {
    at.map_or(serde_json::Value::Null, |at| at.to_string().into())
}

/// Encodes the remaining uses as Vault and OpenBao do: 0 for unlimited, and -1 during the last use.
pub fn num_uses(uses: Option<u32>) -> i64 {
    match uses {
        None => 0,
        Some(0) => -1,
        Some(uses) => uses.into(),
    }
}
