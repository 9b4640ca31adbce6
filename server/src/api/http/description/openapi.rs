//! Builds the OpenAPI 3.0 document. As in Vault's, a list is a GET with `list=true` on the path
//! with a trailing slash, because OpenAPI has no LIST method.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use tenure_backends::{
    ALL, Backend, MountKind, Verb,
    fields::{Field, FieldKind},
};
use tenure_core::types::ClusterVersion;
use tonic::Code;

use super::{
    EndpointDescription, operation_name, routes,
    schema::{self, object_schema, query_parameters},
};
use crate::{
    api::http::{Operation, generic::encode_path},
    error::Error,
    limits::OPENAPI_OPERATIONS_MAX,
};

/// The routes whose request or response is a snapshot file.
const SNAPSHOT_PREFIX: &str = "sys/storage/raft/snapshot";

/// Returns the document, as JSON, for all routes and for these mounts, given as path and backend.
/// With `generic_mount_paths`, each backend that can be mounted appears once, and its mount path is
/// a parameter.
///
/// # Errors
/// The document would have too many operations.
pub fn openapi_document(
    mounts: &[(&str, &'static Backend)],
    generic_mount_paths: bool,
) -> Result<String, Error> {
    let mut prefixes: Vec<_> = mounts
        .iter()
        .map(|&(path, backend)| {
            if generic_mount_paths && !backend.is_built_in() {
                (generic_prefix(backend), backend)
            } else {
                (encode_path(path), backend)
            }
        })
        .collect();
    prefixes.sort_by(|(one, _), (other, _)| one.cmp(other));
    prefixes.dedup_by(|(one, _), (previous, _)| one == previous);

    let endpoints = prefixes.iter().map(|(_, backend)| backend.endpoints.len());
    if routes::all().len() + endpoints.sum::<usize>() > OPENAPI_OPERATIONS_MAX {
        let message = format!(
            "the OpenAPI document would have more than {OPENAPI_OPERATIONS_MAX} operations; set \
             generic_mount_paths=true, or use a token that has access to fewer mounts"
        );
        return Err(Error::new(
            Code::FailedPrecondition,
            "TOO_MANY_ROWS",
            message,
        ));
    }

    let mut document = Document::default();
    document.add_endpoints("", "system", routes::all());
    let help = "The endpoints under sys/ and auth/token/.";
    document.add_tag("system".to_owned(), help, ClusterVersion::MINIMUM);

    for (prefix, backend) in prefixes {
        let tag = backend_name(backend);
        document.add_endpoints(&prefix, &tag, &describe_endpoints(backend));
        document.add_tag(tag, backend.help, backend.min_cluster_version);
    }

    Ok(document.into_json().to_string())
}

fn describe_endpoints(backend: &Backend) -> Vec<EndpointDescription> {
    let resources: Vec<_> = backend.resources().collect();
    let endpoints = backend.endpoints.iter().map(|endpoint| {
        let resource = resources.iter().find(|one| one.path == endpoint.path);
        EndpointDescription {
            resource: resource.filter(|_| endpoint.verb == Verb::Write).copied(),
            ..endpoint.into()
        }
    });
    endpoints.collect()
}

/// Returns the backends that can be mounted, with the `type` that selects each.
fn mount_types() -> Vec<Value> {
    let mountable = ALL.iter().filter(|backend| !backend.is_built_in());
    let types = mountable.map(|backend| {
        let (kind, name) = match backend.kind {
            MountKind::Auth => ("auth", backend.name.to_owned()),
            MountKind::Secrets => ("secret", backend_name(backend)),
        };
        json!({ "kind": kind, "type": name, "description": routes::first_sentence(backend.help) })
    });
    types.collect()
}

/// Returns a name that identifies a backend, such as `kv-v2` or `auth-aws`.
fn backend_name(backend: &Backend) -> String {
    match (backend.kind, backend.version) {
        (MountKind::Auth, _) => format!("auth-{}", backend.name),
        (MountKind::Secrets, Some(version)) => format!("{}-v{version}", backend.name),
        (MountKind::Secrets, None) => backend.name.to_owned(),
    }
}

/// Returns a backend's mount path as a parameter, which is named as in Vault.
fn generic_prefix(backend: &Backend) -> String {
    match backend.kind {
        MountKind::Auth => format!("auth/{{{}_mount_path}}", backend.name),
        MountKind::Secrets => format!("{{{}_mount_path}}", backend_name(backend).replace('-', "_")),
    }
}

#[derive(Default)]
struct Document {
    paths: Map<String, Value>,
    /// The request bodies, which all mounts of a backend share.
    schemas: Map<String, Value>,
    operation_ids: BTreeSet<String>,
    /// The description of each backend, by name.
    tags: Map<String, Value>,
}

impl Document {
    fn add_tag(&mut self, name: String, help: &str, version: ClusterVersion) {
        let mut tag = json!({ "name": name, "description": help });
        schema::add_cluster_version(&mut tag, version);
        self.tags.insert(name, tag);
    }

    /// Adds endpoints under a path prefix. `tag` groups them, and names their request bodies.
    fn add_endpoints(&mut self, prefix: &str, tag: &str, endpoints: &[EndpointDescription]) {
        for endpoint in endpoints {
            let pattern = join(prefix, endpoint.path);
            match endpoint.operation {
                // A scan shares its path and method with a list, so it is described there.
                Operation::Scan => {}
                Operation::List => {
                    let can_scan = endpoints.iter().any(|other| {
                        other.operation == Operation::Scan && other.path == endpoint.path
                    });

                    // In a backend's list, a final `{x...}` may be empty.
                    let root = pattern
                        .rsplit_once('/')
                        .filter(|(_, last)| !prefix.is_empty() && last.ends_with("...}"));
                    for pattern in root.map(|(root, _)| root).into_iter().chain([&*pattern]) {
                        let path = format!("{pattern}/");
                        self.add(&path, tag, endpoint, list_parameters(can_scan));
                    }
                }
                _ => self.add(&pattern, tag, endpoint, Vec::new()),
            }
        }
    }

    fn add(
        &mut self,
        pattern: &str,
        tag: &str,
        endpoint: &EndpointDescription,
        mut parameters: Vec<Value>,
    ) {
        let mut operation = json!({
            "operationId": self.unique_id(endpoint.operation, pattern),
            "summary": endpoint.summary,
            "tags": [tag],
            "responses": responses(endpoint),
        });

        if matches!(endpoint.operation, Operation::Write | Operation::Patch) {
            if let Some(content) = self.request_content(tag, endpoint) {
                let is_required = endpoint.fields.iter().any(|field| field.required);
                operation["requestBody"] = json!({ "required": is_required, "content": content });
            }
        } else {
            parameters.extend(query_parameters(endpoint.fields));
        }

        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        if !endpoint.requires_token {
            operation["security"] = json!([]);
        }
        if !endpoint.shown_once.is_empty() {
            operation["x-tenure-shown-once"] = json!(endpoint.shown_once);
        }

        let path = format!("/{}", pattern.replace("...}", "}"));
        let item = self.paths.entry(path).or_insert_with(|| path_item(pattern));
        item[method(endpoint.operation)] = operation;
        for (key, is_set) in [
            ("x-vault-createSupported", endpoint.supports_create),
            ("x-vault-sudo", endpoint.requires_sudo),
        ] {
            if is_set {
                item[key] = true.into();
            }
        }
    }

    /// Returns a new operation ID, such as `read-secret-data-path`.
    fn unique_id(&mut self, operation: Operation, pattern: &str) -> String {
        let base = identifier(&[operation_name(operation), pattern]);
        let mut id = base.clone();
        let mut count = 1;
        // Mounts such as `a/b` and `a-b` have the same identifier.
        while !self.operation_ids.insert(id.clone()) {
            count += 1;
            id = format!("{base}-{count}");
        }
        id
    }

    /// Returns the media type and schema of an endpoint's request body, if it takes one.
    fn request_content(&mut self, tag: &str, endpoint: &EndpointDescription) -> Option<Value> {
        if is_snapshot(endpoint) {
            return Some(file_content());
        }
        if endpoint.fields.is_empty() {
            return None;
        }

        let name = identifier(&[tag, operation_name(endpoint.operation), endpoint.path]);
        let schema = reference("schemas", &name);
        let stored = self.schemas.entry(name);
        stored.or_insert_with(|| {
            let mut body = object_schema(endpoint.fields);
            if let Some(resource) = &endpoint.resource {
                body["x-tenure-object"] = schema::object_description(resource);
            }
            body
        });

        let media_type = match endpoint.operation {
            Operation::Patch => "application/merge-patch+json",
            _ => "application/json",
        };
        Some(json!({ media_type: { "schema": schema } }))
    }

    fn into_json(self) -> Value {
        let strings = json!({ "type": "array", "items": { "type": "string" } });
        let content = |properties: Value| json!({ "application/json": { "schema": { "type": "object", "properties": properties } } });
        let object = json!({ "type": "object", "nullable": true });

        let envelope = json!({
            "request_id": { "type": "string" },
            "lease_id": { "type": "string" },
            "lease_duration": { "type": "integer" },
            "renewable": { "type": "boolean" },
            "mount_type": { "type": "string" },
            "data": object,
            "auth": object,
            "wrap_info": object,
            "warnings": { "type": "array", "items": { "type": "string" }, "nullable": true },
        });

        json!({
            "openapi": "3.0.3",
            "info": {
                "title": "Tenure HTTP API",
                "description": "The Vault-compatible HTTP API. Every POST is also accepted as a PUT.",
                "version": env!("CARGO_PKG_VERSION"),
            },
            "servers": [{ "url": "/v1" }],
            "security": [{ "token": [] }],
            "tags": Vec::from_iter(self.tags.into_values()),
            "x-tenure-mount-types": mount_types(),
            "paths": self.paths,
            "components": {
                "schemas": self.schemas,
                "securitySchemes": {
                    "token": { "type": "apiKey", "in": "header", "name": "X-Vault-Token" },
                },
                "responses": {
                    "success": {
                        "description": "The result. Status and key management routes return their \
                            fields without this envelope, and a 204 has no body.",
                        "content": content(envelope),
                    },
                    "error": {
                        "description": "The request failed.",
                        "content": content(json!({ "errors": strings })),
                    },
                },
            },
        })
    }
}

/// Joins two paths, either of which may be empty.
fn join(prefix: &str, path: &str) -> String {
    format!("{prefix}/{path}").trim_matches('/').to_owned()
}

/// Joins the letters, digits and underscores of `parts` with hyphens.
fn identifier(parts: &[&str]) -> String {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    let words: Vec<_> = parts
        .iter()
        .flat_map(|part| part.split(is_separator))
        .filter(|word| !word.is_empty())
        .collect();
    words.join("-")
}

fn method(operation: Operation) -> &'static str {
    match operation {
        Operation::Read | Operation::List | Operation::Scan | Operation::Help => "get",
        Operation::Write => "post",
        Operation::Delete => "delete",
        Operation::Patch => "patch",
        Operation::Head => "head",
    }
}

fn reference(section: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{section}/{name}") })
}

fn is_snapshot(endpoint: &EndpointDescription) -> bool {
    endpoint.path.starts_with(SNAPSHOT_PREFIX)
}

fn file_content() -> Value {
    json!({ "application/octet-stream": { "schema": { "type": "string", "format": "binary" } } })
}

fn responses(endpoint: &EndpointDescription) -> Value {
    let success = if is_snapshot(endpoint) && endpoint.operation == Operation::Read {
        json!({ "description": "The snapshot file.", "content": file_content() })
    } else {
        reference("responses", "success")
    };
    json!({ "2XX": success, "default": reference("responses", "error") })
}

/// Returns a path's entry without operations, which declares the pattern's variables.
fn path_item(pattern: &str) -> Value {
    let variables = pattern
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let parameters = variables.map(|variable| {
        let mut parameter = json!({
            "name": variable.trim_end_matches("..."),
            "in": "path",
            "required": true,
            "schema": { "type": "string" },
        });
        if variable.ends_with("...") {
            parameter["x-tenure-multi-segment"] = true.into();
        }
        parameter
    });

    let parameters: Vec<_> = parameters.collect();
    if parameters.is_empty() {
        json!({})
    } else {
        json!({ "parameters": parameters })
    }
}

/// Returns the query parameters that turn a GET into a list.
fn list_parameters(can_scan: bool) -> Vec<Value> {
    let flag = |name, help| Field::new(name, FieldKind::Choice(&["true"]), help);
    let list = flag("list", "List one level.");
    if can_scan {
        query_parameters(&[
            list,
            flag("scan", "List recursively. Set either this or list."),
        ])
    } else {
        query_parameters(&[list.required()])
    }
}
