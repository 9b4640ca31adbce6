//! Extracts a call's parameters for policy parameter constraints. They are read from the message by
//! reflection, so no call has to declare its parameters and none can omit one. The parameters of an
//! HTTP request are also provided as the client sent them, before translation to the message.

use std::{borrow::Cow, sync::LazyLock};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage, Value as Wire,
};
use tenure_backends::{fields::Field, json::read_parameters};
use tenure_core::policy::{self, Normalization, Number, Parameters, Value};

use super::AnyCall;

/// A request's parameters as the client sent them: the text of a JSON object, or empty. It has no
/// `Debug`, because it may hold secrets.
#[derive(Clone, Default)]
pub struct RawParameters(pub Bytes);

/// Returns the declaration of a field, given a gRPC method and the name that policies use.
pub type DeclaredField = fn(&str, &str) -> Option<&'static Field>;

/// A call's parameters: its message and, for an HTTP request, the parameters as the client sent
/// them.
pub struct CallParameters<'a> {
    call: &'a dyn AnyCall,
    raw_parameters: Option<&'a RawParameters>,
    declared_field: DeclaredField,
}

impl<'a> CallParameters<'a> {
    /// Creates the parameters of a call.
    pub fn new(
        call: &'a dyn AnyCall,
        raw_parameters: Option<&'a RawParameters>,
        declared_field: DeclaredField,
    ) -> Self {
        Self {
            call,
            raw_parameters,
            declared_field,
        }
    }

    /// Creates the parameters of a request on a stream. They are compared by their types alone.
    pub fn for_stream(call: &'a dyn AnyCall) -> Self {
        Self::new(call, None, |_, _| None)
    }
}

impl policy::RequestParameters for CallParameters<'_> {
    fn parameters(&self) -> Parameters<'_> {
        let Some(parsed) = message_parameters(self.call, self.declared_field) else {
            return Parameters::unreadable();
        };
        match self.raw_parameters {
            None => parsed,
            Some(RawParameters(text)) if text.is_empty() => {
                parsed.with_raw(Some(Parameters::default()))
            }
            Some(RawParameters(text)) => {
                let text = std::str::from_utf8(text).ok();
                parsed.with_raw(text.and_then(read_parameters))
            }
        }
    }
}

/// Returns the fields that are set, or `None` if the message does not match its descriptor.
fn message_parameters(
    call: &dyn AnyCall,
    declared_field: DeclaredField,
) -> Option<Parameters<'static>> {
    static POOL: LazyLock<Option<DescriptorPool>> =
        LazyLock::new(|| DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).ok());
    let mut parameters = Parameters::default();
    let name = call.kind().message;
    if name.is_empty() {
        return Some(parameters);
    }
    let kind = POOL.as_ref()?.get_message_by_name(name)?;
    let message = DynamicMessage::decode(kind, call.encode().as_slice()).ok()?;
    let declared = |name: &str| declared_field(call.kind().method, name);
    add_fields(&message, &declared, &mut parameters);
    Some(parameters)
}

/// Returns the declaration of one call's field, by the name that policies use.
type Declarations<'a> = &'a dyn Fn(&str) -> Option<&'static Field>;

fn add_fields(
    message: &DynamicMessage,
    declared: Declarations<'_>,
    parameters: &mut Parameters<'static>,
) {
    let kind = message.descriptor();
    for (field, value) in message.fields() {
        if let Some(name) = policy_name(kind.name(), field.name()) {
            add_field(name, &field, value, declared, parameters);
        }
    }
}

fn add_field(
    name: Cow<'static, str>,
    field: &FieldDescriptor,
    value: &Wire,
    declared: Declarations<'_>,
    parameters: &mut Parameters<'static>,
) {
    let normalization = declared(&name).map_or_else(|| by_type(field), Field::normalization);
    let Wire::Message(inner) = value else {
        return parameters.push_normalized(
            name,
            to_policy_value(&field.kind(), value),
            normalization,
        );
    };
    let kind = inner.descriptor();
    if kind.full_name() == "google.protobuf.Duration" {
        let part = |name| inner.get_field_by_name(name);
        let seconds = part("seconds").and_then(|part| part.as_i64()).unwrap_or(0);
        let nanos = part("nanos").and_then(|part| part.as_i32()).unwrap_or(0);
        // Round a duration under one second up, as the handlers do, so that it does not count as
        // zero.
        let seconds = seconds.max(i64::from(seconds == 0 && nanos > 0));
        let seconds = Value::Number(Number::integer(seconds.into()));
        return parameters.push_normalized(name, seconds, Normalization::Duration);
    }
    if let Some(list) = sole_list_field(&kind) {
        // A wrapper for an optional list, where empty differs from absent.
        let items = to_policy_value(&list.kind(), &inner.get_field(&list));
        return parameters.push_normalized(name, items, normalization);
    }
    if kind.package_name() == "google.protobuf" {
        return parameters.push(name, Value::Map(Default::default()));
    }
    if matches!(kind.name(), "MountConfig" | "UserLockoutConfig") {
        // Clients send this as one object. Rules can refer to the object, and can deny the fields
        // inside it.
        let mut nested = Parameters::default();
        add_fields(inner, declared, &mut nested);
        if !nested.is_empty() {
            parameters.push(name, Value::Map(Default::default()));
            parameters.extend_nested(nested);
        }
        return;
    }
    add_fields(inner, declared, parameters);
}

fn sole_list_field(kind: &MessageDescriptor) -> Option<FieldDescriptor> {
    let mut fields = kind.fields();
    let only = fields.next().filter(FieldDescriptor::is_list);
    only.filter(|_| fields.next().is_none())
}

/// Returns the name that policies use for a field, as in Vault and OpenBao. Returns `None` if the
/// field is part of the path or only controls the response.
fn policy_name(message: &str, field: &str) -> Option<Cow<'static, str>> {
    Some(match (message, field) {
        (_, "request_id" | "page_size" | "page_token")
        | (_, "look" | "listing" | "uuid" | "prefix" | "irrevocable" | "force" | "target")
        | ("CreateTokenRequest", "role" | "orphan")
        | ("UnlockUserRequest", _) => return None,
        ("RemovePeerRequest", "name") => "server_id".into(),
        (_, "name") => return None,
        ("RateLimit" | "LeaseCountQuota", "path") => "path".into(),
        (_, "path") => return None,
        ("StartRekeyRequest", "shares" | "threshold") => format!("secret_{field}").into(),
        (_, "share") => "key".into(),
        (
            "WriteTokenRoleRequest",
            "period" | "explicit_max_ttl" | "num_uses" | "bound_cidrs" | "no_default_policy",
        ) => format!("token_{field}").into(),
        _ => field.to_owned().into(),
    })
}

/// Returns how the values of a field that only gRPC has are normalized, so that different spellings
/// of one value compare equal.
fn by_type(field: &FieldDescriptor) -> Normalization {
    match field.kind() {
        Kind::Bool => Normalization::Bool,
        Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Message(_) => Normalization::Text,
        _ => Normalization::Number,
    }
}

fn to_policy_value(kind: &Kind, value: &Wire) -> Value<'static> {
    let number = |number: i128| Value::Number(Number::integer(number));
    match value {
        Wire::Bool(flag) => Value::Bool(*flag),
        Wire::I32(value) => number((*value).into()),
        Wire::I64(value) => number((*value).into()),
        Wire::U32(value) => number((*value).into()),
        Wire::U64(value) => number((*value).into()),
        Wire::F32(value) => float((*value).into()),
        Wire::F64(value) => float(*value),
        Wire::String(text) => Value::Text(text.clone().into()),
        Wire::Bytes(bytes) => Value::Text(STANDARD.encode(bytes).into()),
        Wire::EnumNumber(value) => match kind {
            Kind::Enum(kind) => Value::Text(enum_value_name(kind, *value).into()),
            _ => number((*value).into()),
        },
        Wire::List(items) => Value::List(
            items
                .iter()
                .map(|item| to_policy_value(kind, item))
                .collect(),
        ),
        // Policies cannot express a map value, so its content is never needed.
        Wire::Map(_) | Wire::Message(_) => Value::Map(Default::default()),
    }
}

fn float(value: f64) -> Value<'static> {
    Number::float(value).map_or(Value::Null, Value::Number)
}

/// Returns Vault's name for an enum value: `default-service` for `ROLE_TOKEN_TYPE_DEFAULT_SERVICE`.
fn enum_value_name(kind: &EnumDescriptor, number: i32) -> String {
    let unspecified = kind.default_value();
    let prefix = unspecified
        .name()
        .strip_suffix("UNSPECIFIED")
        .unwrap_or_default();
    let Some(value) = kind.get_value(number) else {
        return number.to_string();
    };
    let word = value.name().strip_prefix(prefix).unwrap_or(value.name());
    word.to_ascii_lowercase().replace('_', "-")
}
