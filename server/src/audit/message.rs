//! Converts a protobuf request to JSON for audit records. Fields keep their proto names, which
//! mostly match those in the HTTP API.

use std::sync::LazyLock;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, ReflectMessage, Value as Wire};
use serde_json::{Map, Value};

use crate::pipeline::AnyCall;

/// Fields that are omitted, because they are part of the request's path or only control the
/// response.
const OMITTED_FIELDS: [&str; 4] = ["path", "page_size", "page_token", "request_id"];

/// Returns the fields that are set, or `None` if there are none or the request is not a public API
/// message.
pub fn request_fields_json(call: &dyn AnyCall) -> Option<String> {
    static POOL: LazyLock<Option<DescriptorPool>> =
        LazyLock::new(|| DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).ok());
    let name = call.kind().message;
    let kind = POOL.as_ref()?.get_message_by_name(name)?;
    let message = DynamicMessage::decode(kind, call.encode().as_slice()).ok()?;
    let mut fields = fields_to_json(&message);
    fields.retain(|name, _| !OMITTED_FIELDS.contains(&name.as_str()));
    (!fields.is_empty()).then(|| Value::from(fields).to_string())
}

fn fields_to_json(message: &DynamicMessage) -> Map<String, Value> {
    message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), value_to_json(&field.kind(), value)))
        .collect()
}

fn value_to_json(kind: &Kind, value: &Wire) -> Value {
    match value {
        Wire::Bool(flag) => (*flag).into(),
        Wire::I32(number) => (*number).into(),
        Wire::I64(number) => (*number).into(),
        Wire::U32(number) => (*number).into(),
        Wire::U64(number) => (*number).into(),
        Wire::F32(number) => (*number).into(),
        Wire::F64(number) => (*number).into(),
        Wire::String(text) => text.as_str().into(),
        Wire::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Wire::EnumNumber(number) => match kind {
            Kind::Enum(kind) => kind
                .get_value(*number)
                .map_or((*number).into(), |value| value.name().into()),
            _ => (*number).into(),
        },
        Wire::List(items) => items.iter().map(|item| value_to_json(kind, item)).collect(),
        Wire::Map(entries) => {
            let value_kind = match kind {
                Kind::Message(entry) => entry.map_entry_value_field().kind(),
                other => other.clone(),
            };
            let name = |key: &MapKey| match key {
                MapKey::String(text) => text.clone(),
                other => format!("{other:?}"),
            };

            let entries = entries
                .iter()
                .map(|(key, value)| (name(key), value_to_json(&value_kind, value)));
            Value::from(entries.collect::<Map<_, _>>())
        }
        Wire::Message(inner) => match inner.descriptor().full_name() {
            // Durations are in seconds, as in the HTTP API.
            "google.protobuf.Duration" => {
                let seconds = inner.get_field_by_name("seconds");
                seconds.and_then(|seconds| seconds.as_i64()).into()
            }
            _ => fields_to_json(inner).into(),
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tenure_proto::v1;

    use super::*;

    #[test]
    fn set_fields_are_converted_to_json() {
        let call = v1::CreateTokenRequest {
            policies: vec!["a".into()],
            meta: [("k".to_owned(), "v".to_owned())].into(),
            ttl: Some(prost_types::Duration {
                seconds: 60,
                nanos: 0,
            }),
            request_id: "id".into(),
            ..v1::CreateTokenRequest::default()
        };
        let actual: Value = serde_json::from_str(&request_fields_json(&call).unwrap()).unwrap();
        let expected = json!({ "policies": ["a"], "meta": { "k": "v" }, "ttl": 60 });
        assert_eq!(actual, expected);
        assert_eq!(request_fields_json(&v1::LookupSelfRequest {}), None);
    }
}
