//! Tests of the API's descriptions. `tests/clients/openapi` runs an OpenAPI validator.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_backends::{ALL, Backend, fields::FieldKind};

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

#[test]
fn declarations_become_keywords_and_extensions() {
    let document = document(&[("auth/people", backend("userpass", None))], false);
    let role = &body(&document, "/auth/token/roles/{role}")["properties"];
    assert_eq!(role["renewable"]["default"], true);
    assert_eq!(role["token_num_uses"]["x-tenure-restricts-access"], true);
    assert!(role["allowed_entity_aliases"]["x-tenure-cluster-version"].is_null());
    assert_eq!(role["period"]["deprecated"], true);
    assert_eq!(role["period"]["x-tenure-replaced-by"], "token_period");
    let keywords = Vec::from_iter(role["token_period"].as_object().unwrap().keys());
    assert_eq!(keywords, ["description", "format", "type"]);
    let renew = body(&document, "/auth/token/renew");
    assert_eq!(renew["required"], json!(["token"]));
    assert_eq!(renew["properties"]["token"]["x-tenure-sensitive"], true);
    let tune = &body(&document, "/sys/auth/{path}/tune")["properties"];
    let lockout = &tune["user_lockout_config"]["properties"];
    assert_eq!(lockout["lockout_duration"]["default"], "900s");
    let user = &body(&document, "/auth/people/users/{name}")["properties"];
    assert_eq!(user["password"]["x-tenure-sensitive"], true);
    let field = Field::new("a", FieldKind::Text, "").write_only();
    assert_eq!(
        schema::object_schema(&[field])["properties"]["a"]["writeOnly"],
        true
    );
}

#[test]
fn forms_learn_how_to_take_each_value() {
    let mounts = [
        ("auth/ldap", backend("ldap", None)),
        ("pki", backend("pki", None)),
    ];
    let document = document(&mounts, false);
    let ldap = &body(&document, "/auth/ldap/config")["properties"];
    assert_eq!(ldap["client_tls_key"]["x-tenure-multiline"], true);
    assert!(ldap["bindpass"]["x-tenure-multiline"].is_null());
    assert_eq!(ldap["token_policies"]["x-tenure-commas"], "separate");
    let role = &body(&document, "/pki/roles/{role}")["properties"];
    assert_eq!(role["ou"]["x-tenure-commas"], "ambiguous");
    let object = |path: &str| &body(&document, path)["x-tenure-object"];
    assert_eq!(object("/auth/ldap/config")["secrets"]["bindpass"], "binddn");
    assert!(object("/pki/issue/{role}").is_null());
    let types = document["x-tenure-mount-types"].as_array().unwrap();
    let has = |name| types.iter().any(|one| one["type"] == name);
    assert!(has("ssh") && has("kv-v2") && !has("cubbyhole"));
}

/// A new action fails this test until its author has decided whether its result is shown only once.
#[test]
fn every_action_is_declared_as_shown_once_or_listed_as_repeatable() {
    let mounts = Vec::from_iter(ALL.iter().map(|backend| (backend.name, *backend)));
    let document = document(&mounts, true);

    let mut undeclared = BTreeSet::new();
    for item in document["paths"].as_object().unwrap().values() {
        let content = &item["post"]["requestBody"]["content"]["application/json"];
        let reference = content["schema"]["$ref"].as_str();
        let body = reference.and_then(|reference| document.pointer(&reference[1..]));
        if body.is_some_and(|body| body["x-tenure-object"].is_object()) {
            continue;
        }

        for operation in [&item["get"], &item["post"]] {
            let id = operation["operationId"].as_str();
            let is_declared = operation["x-tenure-shown-once"].is_array();
            undeclared.extend(id.filter(|id| !is_declared && !id.starts_with("list-")));
        }
    }

    let lines = include_str!("repeatable.txt").lines();
    let listed = BTreeSet::from_iter(lines.filter(|line| !line.starts_with('#')));
    let mismatches = Vec::from_iter(undeclared.symmetric_difference(&listed));
    assert!(
        mismatches.is_empty(),
        "each action needs either with_shown_once or a line in repeatable.txt: {mismatches:?}"
    );
}

#[test]
fn results_that_are_shown_once_name_their_members() {
    let document = document(&[("totp", backend("totp", None))], false);
    let members =
        |path: &str, method: &str| &document["paths"][path][method]["x-tenure-shown-once"];

    assert_eq!(*members("/sys/wrapping/unwrap", "post"), json!(["*"]));
    assert_eq!(
        *members("/totp/keys/{name}", "post"),
        json!(["url", "barcode"])
    );
    assert!(members("/totp/keys/{name}", "get").is_null());
}

/// OpenAPI requires a default to be valid under its schema, and names to be unique.
#[test]
fn declarations_are_valid() {
    let endpoints = ALL.iter().flat_map(|backend| backend.endpoints);
    let endpoints = Vec::from_iter(endpoints.map(EndpointDescription::from));
    for endpoint in routes::all().iter().chain(&endpoints) {
        let mut names = BTreeSet::new();
        for field in endpoint.fields.iter().flat_map(Field::spellings) {
            assert!(
                names.insert(field.name),
                "{} has {} twice",
                endpoint.path,
                field.name
            );
        }
        for (name, field) in endpoint.flat_fields() {
            assert!(!field.help.is_empty(), "{} {name}", endpoint.path);
            let is_valid = match (field.kind, schema::default_value(field)) {
                (_, None) => field.default.is_none(),
                (FieldKind::Choice(choices), Some(value)) => {
                    choices.iter().any(|one| value == *one)
                }
                (FieldKind::Text | FieldKind::Duration, Some(value)) => value.is_string(),
                (FieldKind::Bool, Some(value)) => value.is_boolean(),
                (FieldKind::Number | FieldKind::SignedNumber, Some(value)) => value.is_i64(),
                (FieldKind::Map | FieldKind::Object, Some(value)) => value.is_object(),
                (_, Some(value)) => value.is_array(),
            };
            assert!(is_valid, "{} {name}: invalid default", endpoint.path);
        }
    }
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
