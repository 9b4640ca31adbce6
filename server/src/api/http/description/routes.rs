//! Describes the routes under `sys/` and `auth/token/`. A route's fields are those that its parser
//! asks for when it is given an empty request. The text comes from the comments of its gRPC method.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor, MethodDescriptor};
use tenure_backends::fields::FieldKind;

use super::{EndpointDescription, FieldDescription};
use crate::api::http::{
    body::{Fields, Input, QueryParams},
    route::{LOGICAL, Operation, Route},
    route_table::{self, Handler, RouteEntry},
    sys,
};

/// Returns the description of every route, sorted by path.
pub(super) fn all() -> &'static [EndpointDescription] {
    static ROUTES: LazyLock<Vec<EndpointDescription>> = LazyLock::new(|| {
        let pool =
            DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).unwrap_or_default();
        let entries = route_table::table().iter();
        let entries = entries.filter(|entry| entry.route.pattern != LOGICAL);
        let mut routes: Vec<_> = entries.map(|entry| describe(&pool, entry)).collect();
        routes.sort_by_key(|route| route.path);
        routes
    });
    &ROUTES
}

fn describe(pool: &DescriptorPool, entry: &RouteEntry) -> EndpointDescription {
    let Route { operation, pattern } = entry.route;
    let mut input = Input {
        pattern,
        query: QueryParams::recorder(),
        fields: Fields::recorder(),
        ..Input::default()
    };
    let (summary, message) = match entry.handler {
        Handler::Call(binding) => {
            // An empty request may be invalid; only the recorded names matter.
            drop((binding.parse)(&mut input));
            let method = find_method(pool, binding.method);
            let text = method
                .as_ref()
                .map(|method| comment(&method.parent_file(), method.path()));
            let summary = first_sentence(&text.unwrap_or_default()).to_owned();
            (summary, method.map(|method| method.input()))
        }
        Handler::Unauthenticated(_) | Handler::Streamed(_) => (
            describe_without_call(entry.route, &mut input).to_owned(),
            None,
        ),
    };
    let requested = match operation {
        Operation::Write | Operation::Patch => input.fields.into_requested(),
        _ => {
            let names = input.query.into_requested().into_iter();
            names.map(|name| (name, FieldKind::Text)).collect()
        }
    };
    let mut fields: Vec<_> = requested
        .iter()
        .map(|(name, kind)| describe_field(message.as_ref(), name, *kind))
        .collect();
    if matches!(entry.handler, Handler::Call(binding) if binding.takes_bytes) {
        fields.push(FieldDescription::optional(
            "*",
            FieldKind::Others,
            "Any data.",
        ));
    }
    fields.sort_by(|one, other| one.name.cmp(&other.name));
    fields.dedup_by(|one, previous| one.name == previous.name);
    EndpointDescription {
        operation,
        path: pattern.trim_start_matches("/v1/"),
        summary,
        fields,
        requires_token: !matches!(entry.handler, Handler::Unauthenticated(_)),
    }
}

/// Runs the parser of a route that is not a pipeline call, and returns its summary.
fn describe_without_call(route: Route, input: &mut Input) -> &'static str {
    match (
        route.operation,
        route.pattern.trim_start_matches("/v1/sys/"),
    ) {
        (_, "health") => {
            sys::read_health_query(&input.query);
            "Reports the node's health in the status code."
        }
        (Operation::Write, "init") => {
            drop(sys::init_request(input));
            "Initializes a new cluster."
        }
        (_, "unseal") => {
            drop(sys::unseal_request(input));
            "Submits a key share to unseal the node."
        }
        (_, "storage/raft/join") => {
            drop(sys::join_request(input));
            "Joins the node to a cluster."
        }
        (_, "init") => "Returns whether the cluster is initialized.",
        (_, "seal-status") => "Returns the node's seal status.",
        (_, "leader") => "Returns the active node's address.",
        (Operation::Read, "storage/raft/snapshot") => "Downloads a snapshot file.",
        (_, "storage/raft/snapshot") => "Restores the snapshot file in the request body.",
        (_, "storage/raft/snapshot-force") => {
            "Restores the snapshot file in the request body, even if it has other keys."
        }
        _ => "",
    }
}

fn describe_field(
    message: Option<&MessageDescriptor>,
    name: &str,
    kind: FieldKind,
) -> FieldDescription {
    let mut window = FieldDescription::list_window().into_iter();
    window.find(|field| field.name == name).unwrap_or_else(|| {
        let help = message.and_then(|message| field_comment(message, name));
        FieldDescription::optional(name, kind, &help.unwrap_or_default())
    })
}

/// Returns the comment of the field with this name, in a message or in one directly inside it. The
/// comments of enum fields are skipped, because HTTP spells their values differently.
fn field_comment(message: &MessageDescriptor, name: &str) -> Option<String> {
    let name = name.rsplit('.').next()?;
    let nested = message
        .fields()
        .filter_map(|field| field.kind().as_message().cloned());
    let mut messages = std::iter::once(message.clone()).chain(nested);
    let field = messages.find_map(|message| message.get_field_by_name(name))?;
    let is_enum = field.kind().as_enum().is_some();
    (!is_enum).then(|| comment(&field.parent_file(), field.path()))
}

/// Finds a method by its gRPC path, such as `/tenure.v1.TokenService/CreateToken`.
fn find_method(pool: &DescriptorPool, path: &str) -> Option<MethodDescriptor> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let service = pool.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// Returns the comment before the definition at `path` in a proto file, on one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == path);
    let text = location.map_or("", |location| location.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn first_sentence(text: &str) -> &str {
    text.split_inclusive(". ").next().unwrap_or(text).trim_end()
}
