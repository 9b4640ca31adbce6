//! Describes the routes under `sys/` and `auth/token/`. A route without help of its own takes the
//! first sentence of its gRPC method's comment.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, FileDescriptor, MethodDescriptor};
use tenure_backends::resource;

use super::EndpointDescription;
use crate::api::http::{
    route::{LOGICAL, Operation},
    route_table::{self, Handler, RouteEntry},
};

/// Returns the description of every route, sorted by path.
pub(super) fn all() -> &'static [EndpointDescription] {
    static ROUTES: LazyLock<Vec<EndpointDescription>> = LazyLock::new(|| {
        let pool =
            DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).unwrap_or_default();
        let mut routes: Vec<_> = route_table::table()
            .iter()
            .filter(|entry| entry.route.pattern != LOGICAL)
            .map(|entry| describe(&pool, entry))
            .collect();
        routes.sort_by_key(|route| route.path);
        routes
    });
    &ROUTES
}

fn describe(pool: &DescriptorPool, entry: &'static RouteEntry) -> EndpointDescription {
    let summary = match (entry.route.help, entry.handler) {
        ("", Handler::Call(binding)) => {
            let method = find_method(pool, binding.method);
            let text = method.map(|method| comment(&method.parent_file(), method.path()));
            first_sentence(&text.unwrap_or_default()).to_owned()
        }
        (help, _) => help.to_owned(),
    };

    let path = entry.route.pattern.trim_start_matches("/v1/");
    let is_write = entry.route.operation == Operation::Write;
    let resource = resource::SYSTEM
        .iter()
        .find(|one| is_write && one.path == path);

    EndpointDescription {
        operation: entry.route.operation,
        path,
        summary,
        fields: &entry.fields,
        requires_token: !matches!(entry.handler, Handler::Unauthenticated(_)),
        requires_sudo: false,
        supports_create: false,
        resource: resource.copied(),
        shown_once: entry.route.shown_once,
    }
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

pub(super) fn first_sentence(text: &str) -> &str {
    text.split_inclusive(". ").next().unwrap_or(text).trim_end()
}
