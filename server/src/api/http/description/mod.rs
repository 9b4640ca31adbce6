//! Describes the HTTP API, as an OpenAPI document and as path help. Both are generated from the
//! route table and the backends' endpoint tables, so neither can drift from the server.

mod help;
mod openapi;
mod routes;

#[cfg(test)]
mod tests;

use tenure_backends::{Endpoint, EndpointAuth, Verb, fields::FieldKind};

pub use self::{help::route_help, openapi::openapi_document};
use super::Operation;

/// One operation on one path: a route, or a backend's endpoint.
struct EndpointDescription {
    operation: Operation,
    /// The path pattern, relative to `/v1/` or to the backend's mount.
    path: &'static str,
    summary: String,
    /// The body fields of a write or patch, or else the query parameters.
    fields: Vec<FieldDescription>,
    requires_token: bool,
}

/// A body field or a query parameter.
struct FieldDescription {
    /// The name, or `object.name` for a field of a nested object.
    name: String,
    kind: FieldKind,
    required: bool,
    /// May be empty.
    help: String,
}

impl FieldDescription {
    fn optional(name: &str, kind: FieldKind, help: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            required: false,
            help: help.to_owned(),
        }
    }

    /// Returns the parameters that select a range of any list.
    fn list_window() -> Vec<Self> {
        vec![
            Self::optional(
                "after",
                FieldKind::Text,
                "Return only names after this one.",
            ),
            Self::optional("limit", FieldKind::Number, "Maximum number of names."),
        ]
    }
}

impl From<&Endpoint> for EndpointDescription {
    fn from(endpoint: &Endpoint) -> Self {
        let declared = endpoint.fields.iter().map(|field| FieldDescription {
            required: field.required,
            ..FieldDescription::optional(field.name, field.kind, field.help)
        });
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
            fields: match endpoint.verb.is_list() {
                true => FieldDescription::list_window(),
                false => declared.collect(),
            },
            requires_token: endpoint.caller != EndpointAuth::Unauthenticated,
        }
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
