//! Checks every request field that Vault and OpenBao document against `openapi_fields.txt`.

use serde_json::{Value, json};
use tenure_backends::{ALL, Backend, MountKind, Verb};

use super::*;

const TABLE: &str = include_str!("openapi_fields.txt");
/// A value that is no field's default.
const VALUE: &str = "other";
const LEASE_ID: &str = "a/2lhnfM1tfFDMEutaKuMBSUBK";

/// The mount path of each backend in the table, with its kind, type and version.
const MOUNTS: [(&str, MountKind, &str, Option<u32>); 16] = [
    ("auth/approle/", MountKind::Auth, "approle", None),
    ("auth/aws/", MountKind::Auth, "aws", None),
    ("auth/github/", MountKind::Auth, "github", None),
    ("auth/kubernetes/", MountKind::Auth, "kubernetes", None),
    ("auth/userpass/", MountKind::Auth, "userpass", None),
    ("aws/", MountKind::Secrets, "aws", None),
    ("cubbyhole/", MountKind::Secrets, "cubbyhole", None),
    ("identity/", MountKind::Secrets, "identity", None),
    ("kv1/", MountKind::Secrets, "kv", Some(1)),
    ("kv2/", MountKind::Secrets, "kv", Some(2)),
    ("spiffe/", MountKind::Secrets, "spiffe", None),
    ("ssh/", MountKind::Secrets, "ssh", None),
    (
        "sys/policies/password/",
        MountKind::Secrets,
        "password-policy",
        None,
    ),
    (
        "sys/plugins/reload/",
        MountKind::Secrets,
        "plugin-reload",
        None,
    ),
    ("totp/", MountKind::Secrets, "totp", None),
    ("transit/", MountKind::Secrets, "transit", None),
];

/// The warnings of a request, or its error message.
type Outcome = Result<Vec<String>, String>;

fn send_to_backend(backend: &Backend, method: &str, pattern: &str, field: &str) -> Outcome {
    let verb = match method {
        "GET" => Verb::Read,
        "PATCH" => Verb::Patch,
        _ => Verb::Write,
    };
    let endpoint = backend
        .endpoints_at(pattern)
        .find(|endpoint| endpoint.verb == verb);
    let endpoint = endpoint.unwrap_or_else(|| panic!("no endpoint {method} {pattern}"));
    let value = json!(VALUE).to_string();
    let ignored = endpoint.ignored_fields([(field, value.as_str())]);
    let ignored = ignored.map_err(|error| error.to_string())?;
    Ok(ignored.into_iter().map(str::to_owned).collect())
}

fn send_to_route(method: &str, pattern: &str, field: &str, value: Value) -> Outcome {
    let operation = route::operation(&method.parse().unwrap(), |_| false).unwrap();
    let path = format!("/v1/{pattern}").replace("{lease_id...}", LEASE_ID);
    let RouteMatch::Route(entry, captures) = route_table::find(operation, &path) else {
        panic!("no route {method} {pattern}");
    };

    let mut body = declarations::required_fields(entry);
    let mut query = String::new();
    match (field.strip_prefix('?'), field.split_once('.')) {
        (Some(name), _) => query = format!("{name}={}", value.as_str().unwrap_or_default()),
        (_, Some((object, name))) => body[object] = json!({ name: value }),
        _ if body.get(field).is_some() => {}
        _ => body[field] = value,
    }
    if pattern == "sys/leases" {
        query = match field {
            "?type" => "type=irrevocable".to_owned(),
            _ => format!("type=irrevocable&{query}"),
        };
    }
    let mut input = input(entry.route.pattern, &body.to_string()).ok().unwrap();
    input.captures = captures;
    input.query = QueryParams::from_query(&query).ok().unwrap();
    let (_, warnings) = declarations::parse(entry, input).map_err(|error| error.message)?;
    Ok(warnings)
}

/// Returns how an endpoint treats a field: "implemented", "ignored" or "rejected".
fn treatment(endpoint: &str, field: &str, expected: &str) -> String {
    let (method, path) = endpoint.split_once(' ').unwrap();
    let mounted = MOUNTS.iter().find_map(|(mount_path, kind, name, version)| {
        let is_match =
            |one: &&&Backend| (one.kind, one.name, one.version) == (*kind, *name, *version);
        Some((ALL.iter().find(is_match)?, path.strip_prefix(mount_path)?))
    });
    let outcome = match mounted {
        Some((backend, pattern)) => send_to_backend(backend, method, pattern, field),
        // To tell whether a route reads a field: a route that does accepts null, whatever the
        // field's type. A route that does not either reports the field as unknown, or rejects
        // `VALUE` as not supported.
        None if expected == "implemented" => match send_to_route(method, path, field, json!(VALUE))
        {
            Err(message) if !message.contains("not supported") => {
                send_to_route(method, path, field, Value::Null)
            }
            outcome => outcome,
        },
        None => send_to_route(method, path, field, json!(VALUE)),
    };
    let name = field.trim_start_matches('?');
    let mentions_field = |warning: &String| warning.split([' ', ',']).any(|word| word == name);
    match outcome {
        Ok(warnings) if warnings.iter().any(mentions_field) => "ignored".to_owned(),
        Ok(_) => "implemented".to_owned(),
        Err(message) if message.starts_with(&format!("{name}: ")) => "rejected".to_owned(),
        Err(message) => message,
    }
}

#[test]
fn every_documented_field_is_implemented_rejected_or_named_in_a_warning() {
    let (mut endpoint, mut checked, mut mismatches) = ("", 0, Vec::new());
    for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
        let Some((expected, fields)) = line.strip_prefix("  ").and_then(|row| row.split_once(' '))
        else {
            endpoint = line;
            continue;
        };
        for field in fields.split(' ') {
            checked += 1;
            let found = treatment(endpoint, field, expected);
            if found != expected {
                mismatches.push(format!("{endpoint} {field}: {found}, expected {expected}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert!(checked > 700, "only {checked} fields were checked");
}
