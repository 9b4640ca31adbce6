//! Lists the gRPC methods, and encodes their requests.

use bytes::Bytes;
use http::{Request, header::CONTENT_TYPE};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, MethodDescriptor, Value,
};
use serde_json::Value as Json;
use tenure_proto::v1::FILE_DESCRIPTOR_SET;

use super::operation::{Arguments, Operation};

/// Returns the methods of all public services.
pub fn operations() -> Vec<Operation> {
    let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET).unwrap();

    let mut operations = Vec::new();
    for service in pool
        .services()
        .filter(|service| service.package_name() == "tenure.v1")
    {
        for method in service.methods() {
            let input = method.input();
            operations.push(Operation {
                name: format!("{}/{}", service.name(), method.name()),
                parameters: input
                    .fields()
                    .map(|field| field.name().to_owned())
                    .collect(),
                encode: Box::new(move |arguments: &Arguments| encode(&method, arguments)),
            });
        }
    }

    operations
}

fn encode(method: &MethodDescriptor, arguments: &Arguments) -> Request<Bytes> {
    let encoded = message(&method.input(), arguments).encode_to_vec();
    let mut frame = vec![0_u8];
    frame.extend(u32::try_from(encoded.len()).unwrap().to_be_bytes());
    frame.extend(encoded);

    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut request = Request::post(path).header(CONTENT_TYPE, "application/grpc");
    if method.name() == "Wrap" {
        request = request.header("x-vault-wrap-ttl", "1h");
    }

    request.body(frame.into()).unwrap()
}

fn message(descriptor: &MessageDescriptor, arguments: &Arguments) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if let Some(json) = arguments.get(field.name()) {
            message.set_field(&field, value(&field.kind(), json));
        }
    }

    message
}

fn value(kind: &Kind, json: &Json) -> Value {
    match (kind, json) {
        (_, Json::Array(items)) => {
            Value::List(items.iter().map(|item| value(kind, item)).collect())
        }
        (Kind::Message(entry), Json::Object(fields)) if entry.is_map_entry() => Value::Map(
            fields
                .iter()
                .map(|(key, item)| (MapKey::String(key.clone()), value(&Kind::String, item)))
                .collect(),
        ),
        (Kind::Message(inner), Json::Object(fields)) => Value::Message(message(inner, fields)),
        (Kind::String, Json::String(text)) => Value::String(text.clone()),
        (Kind::Bytes, _) => Value::Bytes(json.to_string().into()),
        (Kind::Bool, Json::Bool(flag)) => Value::Bool(*flag),
        (Kind::Uint64, Json::Number(number)) => Value::U64(number.as_u64().unwrap()),
        _ => panic!("cannot encode {json} as {kind:?}"),
    }
}
