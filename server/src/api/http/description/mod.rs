//! Describes the HTTP API, as an OpenAPI document, as path help and as a reference page. All are
//! generated from the declared routes, endpoints and fields, so none can drift from the server.

mod help;
mod openapi;
#[cfg(test)]
mod reference;
mod routes;
mod schema;

#[cfg(test)]
mod tests;

use tenure_backends::{Endpoint, EndpointAuth, Verb, fields::Field, resource::Resource};

pub use self::{help::route_help, openapi::openapi_document};
use super::{Operation, route::LIST_WINDOW};

/// One operation on one path: a route, or a backend's endpoint.
struct EndpointDescription {
    operation: Operation,
    /// The path pattern, relative to `/v1/` or to the backend's mount.
    path: &'static str,
    summary: String,
    /// The body fields of a write or patch, or else the query parameters.
    fields: &'static [Field],
    requires_token: bool,
    /// Whether a backend's endpoint needs `sudo`. Routes do not declare this.
    requires_sudo: bool,
    /// Whether a backend's write needs `create` for a new object. Routes do not declare this.
    supports_create: bool,
    /// The stored object, if this is a write whose result a read of the path returns.
    resource: Option<Resource>,
    /// The members of the result that no later request returns.
    shown_once: &'static [&'static str],
}

impl From<&Endpoint> for EndpointDescription {
    fn from(endpoint: &Endpoint) -> Self {
        Self {
            operation: match endpoint.verb {
                Verb::Read => Operation::Read,
                Verb::Write => Operation::Write,
                Verb::Patch => Operation::Patch,
                Verb::List => Operation::List,
                Verb::Scan => Operation::Scan,
                Verb::Delete => Operation::Delete,
            },
            path: endpoint.path,
            summary: endpoint.help.to_owned(),
            fields: if endpoint.verb.is_list() {
                LIST_WINDOW
            } else {
                endpoint.fields
            },
            requires_token: endpoint.caller != EndpointAuth::Unauthenticated,
            requires_sudo: endpoint.caller == EndpointAuth::Sudo,
            supports_create: endpoint.exists.is_some(),
            resource: None,
            shown_once: endpoint.shown_once,
        }
    }
}

impl EndpointDescription {
    /// Returns each field with its full name. The member of an object is named `object.member`.
    fn flat_fields(&self) -> impl Iterator<Item = (String, &'static Field)> + use<> {
        self.fields.iter().flat_map(|field| {
            let members = field
                .members
                .iter()
                .map(|member| (format!("{}.{}", field.name, member.name), member));
            std::iter::once((field.name.to_owned(), field)).chain(members)
        })
    }
}

/// Returns an operation's name in help text and in operation IDs.
fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Read => "read",
        Operation::List => "list",
        Operation::Scan => "scan",
        Operation::Write => "write",
        Operation::Delete => "delete",
        Operation::Patch => "patch",
        Operation::Head => "head",
        Operation::Help => "help",
    }
}
