//! Tests of the API's descriptions. `tests/clients/openapi` runs an OpenAPI validator.

use serde_json::{Value, json};
use tenure_backends::{ALL, Backend};

use super::*;
use crate::limits::OPENAPI_OPERATIONS_MAX;

fn backend(name: &str, version: Option<u32>) -> &'static Backend {
    let mut backends = ALL.iter().copied();
    let found = backends.find(|backend| (backend.name, backend.version) == (name, version));
    found.unwrap()
}

fn document(mounts: &[(&str, &'static Backend)], generic_mount_paths: bool) -> Value {
    let text = openapi_document(mounts, generic_mount_paths).ok().unwrap();
    serde_json::from_str(&text).unwrap()
}

fn body<'a>(document: &'a Value, path: &str) -> &'a Value {
    let content = &document["paths"][path]["post"]["requestBody"]["content"];
    let reference = content["application/json"]["schema"]["$ref"].as_str();
    let pointer = reference.unwrap().trim_start_matches('#');
    document.pointer(pointer).unwrap()
}

#[test]
fn every_route_has_a_summary() {
    for route in routes::all() {
        assert!(
            route.summary.ends_with('.'),
            "{}: {:?}",
            route.path,
            route.summary
        );
    }
}

/// A parser that gives up on an empty request hides its later fields from the description.
#[test]
fn routes_describe_every_field_that_they_implement() {
    let (mut route, mut checked, mut missing) = (None, 0, Vec::new());
    for line in include_str!("../tests/openapi_fields.txt").lines() {
        if let Some((method @ ("GET" | "POST" | "LIST"), path)) = line.split_once(' ') {
            let name = if method == "POST" {
                "write"
            } else if method == "GET" {
                "read"
            } else {
                "list"
            };
            let mut routes = routes::all().iter();
            route =
                routes.find(|route| route.path == path && operation_name(route.operation) == name);
        } else if line.is_empty() {
            route = None;
        } else if let (Some(route), Some(names)) = (route, line.strip_prefix("  implemented ")) {
            for name in names.split(' ').map(|name| name.trim_start_matches('?')) {
                checked += 1;
                if !route.fields.iter().any(|field| field.name == name) {
                    missing.push(format!("{} {name}", route.path));
                }
            }
        }
    }
    assert!(
        missing.is_empty() && checked > 100,
        "{checked}: {missing:#?}"
    );
}

#[test]
fn fields_have_their_types() {
    let document = document(&[("auth/people", backend("userpass", None))], false);
    let mount = &body(&document, "/sys/mounts/{path}")["properties"];
    assert_eq!(mount["local"]["type"], "boolean");
    assert_eq!(mount["config"]["type"], "object");
    assert_eq!(
        mount["config"]["properties"]["max_lease_ttl"]["format"],
        "duration"
    );
    assert!(mount["type"]["description"].is_string());
    let login = "/auth/people/login/{name}";
    assert_eq!(body(&document, login)["required"], json!(["password"]));
    assert_eq!(document["paths"][login]["post"]["security"], json!([]));
    assert!(document["paths"]["/auth/people/users/{name}"]["post"]["security"].is_null());
}

#[test]
fn mount_paths_are_literal_and_operation_ids_are_unique() {
    let kv = backend("kv", Some(2));
    let document = document(&[("a-b", kv), ("a/b", kv), ("{c} d", kv)], false);
    let paths = &document["paths"];
    assert_eq!(
        paths["/a-b/config"]["get"]["operationId"],
        "read-a-b-config"
    );
    assert_eq!(
        paths["/a/b/config"]["get"]["operationId"],
        "read-a-b-config-2"
    );
    assert!(paths["/%7Bc%7D%20d/config"]["get"].is_object());
    for list in ["/a/b/metadata/", "/a/b/metadata/{path}/"] {
        assert_eq!(paths[list]["get"]["parameters"][0]["name"], "list");
        assert_eq!(paths[list]["get"]["parameters"][1]["name"], "scan");
    }
}

#[test]
fn too_many_mounts_need_generic_mount_paths() {
    let kv = backend("kv", Some(2));
    let fitting = (OPENAPI_OPERATIONS_MAX - routes::all().len()) / kv.endpoints.len();
    let names: Vec<_> = (0..=fitting).map(|index| format!("kv{index}")).collect();
    let mounts: Vec<_> = names.iter().map(|name| (name.as_str(), kv)).collect();
    let largest = openapi_document(&mounts[1..], false).ok().unwrap();
    assert!(largest.len() < 4 << 20, "{} bytes", largest.len());
    let error = openapi_document(&mounts, false).err().unwrap();
    assert!(error.message.contains("generic_mount_paths=true"));
    let paths = &document(&mounts, true)["paths"];
    assert!(paths["/{kv_v2_mount_path}/data/{path}"]["patch"].is_object());
    assert!(paths["/kv0/config"].is_null());
}

#[test]
fn help_describes_a_route_or_lists_those_below_a_path() {
    let create = route_help("auth/token/create/ci").unwrap();
    assert!(
        create.contains("Matching Route: auth/token/create/{role}\n"),
        "{create}"
    );
    assert!(create.contains("\n    ttl (duration)\n"), "{create}");
    let index = route_help("sys/quotas").unwrap();
    assert_eq!(
        index.matches("\n    sys/quotas/config\n").count(),
        1,
        "{index}"
    );
    assert!(!index.contains("sys/mounts"), "{index}");
    assert!(route_help("sys/none").is_none());
}
