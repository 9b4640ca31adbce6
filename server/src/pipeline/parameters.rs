//! Extracts a call's parameters for policy parameter constraints. They are read from the message by
//! reflection, so no call has to declare its parameters and none can omit one. The parameters of an
//! HTTP request are also provided as the client sent them, before translation to the message.

use std::sync::LazyLock;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage, Value as Wire,
};
use serde_json::{Value as Json, json};
use tenure_backends::{
    ParameterReader,
    fields::{Field, FieldKind},
};
use tenure_core::policy::{self, Origin, Parameter, Parameters, Value};

use super::AnyCall;
use crate::operations::requested_backend;

/// A request's parameters as the client sent them: the text of a JSON object, or empty. It has no
/// `Debug`, because it may hold secrets.
#[derive(Clone, Default)]
pub struct RawParameters(pub Bytes);

/// Returns the fields that the HTTP routes of a gRPC method declare.
pub type DeclaredFields = fn(&str) -> Vec<Field>;

/// A call's parameters: its message and, for an HTTP request, the parameters as the client sent
/// them.
pub struct CallParameters<'a> {
    call: &'a dyn AnyCall,
    raw_parameters: Option<&'a RawParameters>,
    declared_fields: DeclaredFields,
}

impl<'a> CallParameters<'a> {
    /// Creates the parameters of a call.
    pub fn new(
        call: &'a dyn AnyCall,
        raw_parameters: Option<&'a RawParameters>,
        declared_fields: DeclaredFields,
    ) -> Self {
        Self {
            call,
            raw_parameters,
            declared_fields,
        }
    }

    /// Creates the parameters of a request on a stream. They are compared by their types alone.
    pub fn for_stream(call: &'a dyn AnyCall) -> Self {
        Self::new(call, None, |_| Vec::new())
    }

    /// Returns the parameters, or `None` if the message or the HTTP request cannot be decoded.
    fn read(&self) -> Option<Parameters<'a>> {
        let declared = (self.declared_fields)(self.call.kind().method);
        let mut message = MessageReader {
            declared: &declared,
            parameters: Parameters::default(),
        };
        message.add_call(self.call)?;
        let Some(RawParameters(raw)) = self.raw_parameters else {
            return Some(message.parameters);
        };

        let mut parameters = ParameterReader::new(&declared).read(raw)?;
        let sent = parameters.list.len();
        for parameter in &mut parameters.list {
            if parameter.origin == Origin::Sent && message.ignores(parameter) {
                parameter.origin = Origin::Ineffective;
            }
        }

        for mut parameter in message.parameters.list {
            // A lease ID can come from the URL, which is not part of the path that policies see.
            let is_named = |name| parameter.names.iter().any(|one| one == name);
            if is_named("lease_id") && declared.iter().any(|field| field.name == "lease_id") {
                parameters.list.push(parameter);
            } else if sent > 0 {
                // The message also has values that the server filled in, and members of objects.
                let is_repeated = parameters
                    .list
                    .iter()
                    .take(sent)
                    .any(|one| one.origin == Origin::Sent && one.names == parameter.names);
                parameter.origin = match parameter.origin {
                    Origin::Sent if is_repeated => Origin::Derived,
                    Origin::Sent => Origin::Implied,
                    origin => origin,
                };
                parameters.list.push(parameter);
            }
        }

        Some(parameters)
    }
}

impl policy::RequestParameters for CallParameters<'_> {
    fn parameters(&self) -> Parameters<'_> {
        self.read().unwrap_or_else(Parameters::unreadable)
    }
}

/// Converts the fields that are set in a message to the parameters of the equivalent HTTP request.
struct MessageReader<'d> {
    declared: &'d [Field],
    parameters: Parameters<'static>,
}

impl MessageReader<'_> {
    /// Returns whether a field of the HTTP request left no trace in the message, because it is empty
    /// or belongs in an object.
    fn ignores(&self, sent: &Parameter<'_>) -> bool {
        let is_named = |field: &Field| sent.names.iter().any(|name| name == field.name);
        if !self.declared.iter().any(is_named) {
            return self
                .declared
                .iter()
                .flat_map(|field| field.members)
                .any(is_named);
        }
        let is_empty = sent
            .canonical
            .as_ref()
            .is_some_and(|value| value.entries.is_empty());
        is_empty
            && !self
                .parameters
                .list
                .iter()
                .any(|one| one.names == sent.names)
    }

    fn add_call(&mut self, call: &dyn AnyCall) -> Option<()> {
        static POOL: LazyLock<Option<DescriptorPool>> =
            LazyLock::new(|| DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).ok());
        let name = call.kind().message;
        if !name.is_empty() {
            let kind = POOL.as_ref()?.get_message_by_name(name)?;
            self.add_message(&DynamicMessage::decode(kind, call.encode().as_slice()).ok()?);
        }
        Some(())
    }

    fn add_message(&mut self, message: &DynamicMessage) {
        let kind = message.descriptor();
        for (field, value) in message.fields() {
            let Some(name) = policy_name(kind.name(), field.name()) else {
                continue;
            };
            match (to_json(&field.kind(), value), value) {
                (Some((json, _)), _) if name == "no_wait" => {
                    self.add("sync", &json!(false), FieldKind::Bool, Origin::Sent);
                    self.add(&name, &json, FieldKind::Bool, Origin::Implied);
                }
                (Some((json, field_kind)), _) => {
                    self.add(&name, &json, field_kind, Origin::Sent);
                    self.add_other_spellings(message, &name, &json);
                }
                (None, Wire::Message(inner)) => self.add_message(inner),
                (None, _) => {}
            }
        }
    }

    /// Adds the spellings that a field's declaration cannot express, so that denials cover them.
    fn add_other_spellings(&mut self, message: &DynamicMessage, name: &str, json: &Json) {
        let mut add =
            |name: &str, text: &str| self.add(name, &json!(text), FieldKind::Text, Origin::Derived);

        match (message.descriptor().name(), name) {
            ("MountRequest", "type") => {
                let Some((backend, version)) = message
                    .transcode_to()
                    .ok()
                    .as_ref()
                    .and_then(requested_backend)
                else {
                    return;
                };

                add("type", &backend);
                if backend == "kv" {
                    add("type", &format!("kv-v{version}"));
                    add("options", &format!("version={version}"));
                    if version == "1" {
                        add("type", "generic");
                    }
                }
            }
            ("PatchNamespaceRequest", "remove_keys" | "remove_all") => {
                let origin = Origin::Implied;
                self.add("custom_metadata", &json!({}), FieldKind::Map, origin);
            }
            // A star is a wildcard in a rule, but a token stores it as a dash.
            ("CreateTokenRequest", "display_name") => {
                add(name, &json.as_str().unwrap_or_default().replace('*', "-"));
            }
            // In a rule, `a/*` is a pattern. It covers the mount `a`, and in a quota it is the same
            // as `a`.
            (_, "path" | "rate_limit_exempt_paths") | ("RemountRequest", "from" | "to") => {
                let paths = json
                    .as_array()
                    .map_or(std::slice::from_ref(json), Vec::as_slice);
                for path in paths.iter().filter_map(Json::as_str) {
                    let path = path.trim_end_matches('*').trim_end_matches('/');
                    add(name, path);
                    add(name, &format!("{path}/*"));
                }
            }
            _ => {}
        }
    }

    /// Adds a value as its declared field, or else as a field of type `kind`.
    fn add(&mut self, name: &str, json: &Json, kind: FieldKind, mut origin: Origin) {
        let find = |fields: &[Field]| fields.iter().find(|field| field.name == name).copied();
        let mut field = find(self.declared);
        let mut objects = self.declared.iter().filter(|_| field.is_none());
        if let Some((object, member)) =
            objects.find_map(|object| Some((object, find(object.members)?)))
        {
            self.parameters
                .push(object.name, Value::Map(Default::default()));
            (field, origin) = (Some(member), Origin::Indirect);
        }

        let reader = ParameterReader::new(self.declared);
        let typed = field.unwrap_or(Field::new("", kind, ""));
        reader.add(
            &typed,
            (&json.to_string(), as_sent(json)),
            origin,
            &mut self.parameters,
        );
        if let (None, Some(added)) = (field, self.parameters.list.last_mut()) {
            added.names = vec![name.to_owned().into()];
        }
    }
}

fn sole_list_field(kind: &MessageDescriptor) -> Option<FieldDescriptor> {
    let mut fields = kind.fields();
    fields
        .next()
        .filter(FieldDescriptor::is_list)
        .filter(|_| fields.next().is_none())
}

/// Returns the name that policies use for a field, as in Vault and OpenBao. Returns `None` if the
/// field is part of the path or only controls the response.
fn policy_name(message: &str, field: &str) -> Option<String> {
    Some(match (message, field) {
        (_, "request_id" | "page_size" | "page_token")
        | (_, "look" | "listing" | "uuid" | "prefix" | "irrevocable" | "force" | "target")
        | ("CreateTokenRequest", "role" | "orphan")
        | ("UpdateRekeyRequest", "prepare")
        | ("UnlockUserRequest", _) => return None,
        ("RemovePeerRequest" | "PromotePeerRequest" | "DemotePeerRequest", "name") => {
            "server_id".into()
        }
        (_, "name") => return None,
        ("RateLimit" | "LeaseCountQuota", "path") => "path".into(),
        (_, "path") => return None,
        ("StartRekeyRequest", "shares" | "threshold") => format!("secret_{field}"),
        (_, "share") => "key".into(),
        (
            "WriteTokenRoleRequest",
            "period" | "explicit_max_ttl" | "num_uses" | "bound_cidrs" | "no_default_policy",
        ) => format!("token_{field}"),
        _ => field.to_owned(),
    })
}

/// Returns a value as JSON, with its type. Returns `None` for a message that only groups fields.
fn to_json(kind: &Kind, value: &Wire) -> Option<(Json, FieldKind)> {
    Some(match value {
        Wire::Bool(flag) => (json!(flag), FieldKind::Bool),
        Wire::I32(number) => (json!(number), FieldKind::SignedNumber),
        Wire::I64(number) => (json!(number), FieldKind::SignedNumber),
        Wire::U32(number) => (json!(number), FieldKind::Number),
        Wire::U64(number) => (json!(number), FieldKind::Number),
        Wire::F32(number) => (json!(number), FieldKind::SignedNumber),
        Wire::F64(number) => (json!(number), FieldKind::SignedNumber),
        Wire::String(text) => (json!(text), FieldKind::Text),
        Wire::Bytes(bytes) => (json!(STANDARD.encode(bytes)), FieldKind::Text),
        Wire::EnumNumber(number) => (
            json!(kind.as_enum().map(|kind| enum_value_name(kind, *number))),
            FieldKind::Text,
        ),
        Wire::List(items) => {
            let items = items
                .iter()
                .map(|item| to_json(kind, item).map_or(json!({}), |(json, _)| json));
            (items.collect(), FieldKind::Statements)
        }
        Wire::Map(entries) => {
            let entries = entries
                .iter()
                .map(|(name, value)| (name.as_str().unwrap_or_default(), value.as_str()));
            (entries.collect(), FieldKind::Map)
        }
        Wire::Message(inner) => return message_to_json(inner),
    })
}

fn message_to_json(message: &DynamicMessage) -> Option<(Json, FieldKind)> {
    let kind = message.descriptor();
    if kind.full_name() == "google.protobuf.Duration" {
        let part = |name| message.get_field_by_name(name);
        let seconds = part("seconds").and_then(|part| part.as_i64()).unwrap_or(0);
        let nanos = part("nanos").and_then(|part| part.as_i32()).unwrap_or(0);
        // Round a duration under one second up, as the handlers do, so that it does not count as
        // zero.
        return Some((
            json!(seconds.max(i64::from(seconds == 0 && nanos > 0))),
            FieldKind::Duration,
        ));
    }
    match sole_list_field(&kind) {
        // A wrapper for an optional list, where empty differs from absent.
        Some(list) => to_json(&list.kind(), &message.get_field(&list)),
        None => (kind.package_name() == "google.protobuf").then(|| (json!({}), FieldKind::Object)),
    }
}

fn as_sent(json: &Json) -> Value<'static> {
    match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => {
            policy::Number::parse(&number.to_string()).map_or(Value::Null, Value::Number)
        }
        Json::String(text) => Value::Text(text.clone().into()),
        Json::Array(items) => Value::List(items.iter().map(as_sent).collect()),
        // Rules cannot contain maps, so only the canonical form needs the content.
        Json::Object(_) => Value::Map(Default::default()),
    }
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
