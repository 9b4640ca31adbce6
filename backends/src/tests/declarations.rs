//! Tests that every backend does what its field declarations say. Above all, a restriction that
//! cannot be parsed never becomes no restriction.

use std::collections::BTreeSet;

use tenure_core::cache::Cache;

use super::{cluster_with, path};
use crate::{
    ALL, Backend, Content, Endpoint, MountKind, Verb,
    fields::{Field, FieldKind},
    testing::*,
    values::Body,
};

/// Valid writes, as mount type, path and body, for the endpoints that reject an empty object. `CERT`
/// is a CA certificate, and `METHOD` the ID of an MFA method. Each write can rely on those before it.
const EXAMPLES: &[(&str, &str, &str)] = &[
    (
        "auth/aws",
        "role/a",
        r#"{"bound_iam_principal_arn":"arn:aws:iam::123456789012:*"}"#,
    ),
    ("auth/cert", "certs/a", r#"{"certificate":CERT}"#),
    (
        "auth/github",
        "config",
        r#"{"organization":"o","organization_id":1}"#,
    ),
    ("auth/jwt", "config", JWT_CONFIG),
    ("auth/jwt", "role/a", JWT_ROLE),
    ("auth/oidc", "config", JWT_CONFIG),
    ("auth/oidc", "role/a", JWT_ROLE),
    (
        "auth/kubernetes",
        "config",
        r#"{"kubernetes_host":"https://127.0.0.1"}"#,
    ),
    (
        "auth/kubernetes",
        "role/a",
        r#"{"bound_service_account_names":"a","bound_service_account_namespaces":"a"}"#,
    ),
    ("auth/userpass", "users/a", r#"{"password":"p"}"#),
    (
        "aws",
        "roles/a",
        r#"{"credential_type":"assumed_role","role_arns":"arn:aws:iam::123456789012:role/a"}"#,
    ),
    ("aws", "roles/b", r#"{"credential_type":"iam_user"}"#),
    ("aws", "roles/c", r#"{"credential_type":"session_token"}"#),
    ("aws", "config/lease", r#"{"lease":0,"lease_max":"2h"}"#),
    (
        "database",
        "config/a",
        r#"{"plugin_name":"postgresql-database-plugin","verify_connection":false,
            "connection_url":"postgresql://u:p@127.0.0.1/d"}"#,
    ),
    (
        "database",
        "roles/a",
        r#"{"db_name":"a","creation_statements":"CREATE ROLE \"{{name}}\""}"#,
    ),
    (
        "identity",
        "mfa/login-enforcement/a",
        r#"{"mfa_method_ids":METHOD,"auth_method_types":"ldap"}"#,
    ),
    ("identity", "oidc/key/a", r#"{"algorithm":"ES256"}"#),
    ("identity", "oidc/role/a", r#"{"key":"a"}"#),
    (
        "kubernetes",
        "config",
        r#"{"kubernetes_host":"https://127.0.0.1","service_account_jwt":"a"}"#,
    ),
    (
        "kubernetes",
        "roles/a",
        r#"{"allowed_kubernetes_namespaces":"a","service_account_name":"a"}"#,
    ),
    ("kubernetes", "creds/a", "{}"),
    ("pki", "root/generate/internal", PKI_ROOT),
    ("pki", "issuer/default", r#"{"issuer_name":"a"}"#),
    ("spiffe", "role/a", r#"{"template":"{\"sub\":\"/a\"}"}"#),
    ("ssh", "config/ca", r#"{"key_type":"ed25519"}"#),
    (
        "ssh",
        "roles/a",
        r#"{"key_type":"ca","allow_user_certificates":true}"#,
    ),
    ("totp", "keys/a", r#"{"key":"GEZDGNBV"}"#),
];
const JWT_CONFIG: &str = r#"{"jwt_validation_pubkeys":[CERT]}"#;
const JWT_ROLE: &str = r#"{"user_claim":"sub","allowed_redirect_uris":"https://app.test/"}"#;
const PKI_ROOT: &str = r#"{"common_name":"CA","key_type":"ec"}"#;

/// Words in the name of a field that restricts access.
const RESTRICTING_WORDS: &str =
    "allowed disallowed bound denied required permitted excluded cidr cidrs uses";

/// Values that no restriction consists of.
const BLANK: &str = r#"[" ", "\n", "\u00a0", ",", [""], [" ", ""], [null]]"#;
const MISTYPED: &str = "[[[]], [{}]]";
/// Values that are valid for some fields, and malformed or too large for others.
const MALFORMED: &str = r#"[-2, 4294967296, "18446744073709551616", "1ms", "10.0.0.0/33"]"#;

fn sounds_restricting(name: &str) -> bool {
    let is_restricting = |word| RESTRICTING_WORDS.split(' ').any(|known| known == word);
    name.split('_').any(is_restricting)
}

fn mount_type(backend: &Backend) -> String {
    match backend.kind {
        MountKind::Auth => format!("auth/{}", backend.name),
        MountKind::Secrets => backend.name.to_owned(),
    }
}

fn all_fields() -> impl Iterator<Item = (&'static Backend, &'static Field)> {
    ALL.iter().flat_map(|backend| {
        let fields = backend.endpoints.iter().flat_map(|one| one.fields);
        fields.map(move |field| (*backend, field))
    })
}

/// A valid write, and the cluster before it.
pub(super) struct Example<'a> {
    pub(super) cluster: &'a mut TestCluster,
    backend: &'static Backend,
    pub(super) endpoint: &'static Endpoint,
    pub(super) path: String,
    pub(super) body: Value,
}

impl Example<'_> {
    /// Sends the write and undoes it. Returns `None` if it is rejected, and otherwise what a read
    /// returned, which is `null` if the path cannot be read.
    pub(super) fn attempt(&mut self, body: Value) -> Option<Value> {
        let before = self.cluster.store.clone();
        let written = self.cluster.write(&self.path, body);
        let read = written.map(|_| self.cluster.read(&self.path).unwrap_or_default());
        (self.cluster.store, self.cluster.cache) = (before, Cache::default());
        read.ok()
    }

    pub(super) fn attempt_with(&mut self, name: &str, value: &Value) -> Option<Value> {
        let mut body = self.body.clone();
        body[name] = value.clone();
        self.attempt(body)
    }

    /// Returns those of `values` that are accepted, although they leave the field unset.
    fn lost_values(&mut self, name: &str, values: &str) -> Vec<Value> {
        let unset = self.attempt_with(name, &json!(""));
        let mut values: Vec<Value> = serde_json::from_str(values).unwrap();
        values.retain(|value| {
            self.attempt_with(name, value).is_some_and(|read| {
                read.is_null() || read[name] == json!([]) || unset.as_ref() == Some(&read)
            })
        });
        values
    }
}

/// Calls `check` with each of [`EXAMPLES`], and for every other write that accepts an empty object.
/// It also gets what the write reads back as.
pub(super) fn for_each_example(mut check: impl FnMut(&mut Example<'_>, Value)) {
    let (mut pki, mount_path) = cluster_with(&crate::secrets::pki::BACKEND);
    let root = serde_json::from_str(PKI_ROOT).unwrap();
    let root = pki.write(&format!("{mount_path}/root/generate/internal"), root);
    let certificate = root.unwrap()["certificate"].to_string();
    for backend in ALL {
        let (mut cluster, mount_path) = cluster_with(backend);
        let method = cluster.write("identity/mfa/method/totp", json!({"issuer": "a"}));
        let method = method.unwrap()["method_id"].to_string();

        let mut writes = Vec::new();
        for (_, path, body) in EXAMPLES.iter().filter(|row| row.0 == mount_type(backend)) {
            let segments: Vec<_> = path.split('/').collect();
            let (endpoint, _) = backend.endpoint(Verb::Write, &segments).unwrap();
            let body = serde_json::from_str(
                &body
                    .replace("METHOD", &method)
                    .replace("CERT", &certificate),
            )
            .unwrap();
            writes.push((endpoint, format!("{mount_path}/{path}"), body));
        }
        for endpoint in backend.endpoints {
            let is_listed = writes.iter().any(|(one, ..)| one.path == endpoint.path);
            if endpoint.verb == Verb::Write && !endpoint.fields.is_empty() && !is_listed {
                writes.push((endpoint, path(&mount_path, endpoint), json!({})));
            }
        }
        for (endpoint, path, body) in writes {
            let mut example = Example {
                cluster: &mut cluster,
                backend,
                endpoint,
                path,
                body,
            };
            let Some(read) = example.attempt(example.body.clone()) else {
                assert_eq!(example.body, json!({}), "{}: invalid example", example.path);
                continue;
            };
            check(&mut example, read);
            example.cluster.write(&example.path, example.body).unwrap();
        }
    }
}

#[test]
fn no_restriction_is_lost_in_parsing() {
    let key = |backend, field: &Field| (mount_type(backend), field.help);
    let restricting = all_fields().filter(|(_, field)| field.restricts);
    let mut untested: BTreeSet<_> = restricting.map(|(one, field)| key(one, field)).collect();
    assert!(untested.len() > 100, "{untested:?}");
    let mut faults = Vec::new();
    for_each_example(|example, read| {
        let mut cases = Vec::new();
        for field in example.endpoint.fields.iter().filter(|one| one.restricts) {
            untested.remove(&key(example.backend, field));
            // Such a list declares that it allows nothing when it is empty.
            let may_become_empty =
                field.kind == FieldKind::StringList && !field.rejects_blank_entries();
            cases.extend(field.spellings().map(|one| (one.name, may_become_empty)));
        }
        let unsupported = example.endpoint.unsupported.iter();
        let unsupported = unsupported.flat_map(|fields| fields.names.iter().copied());
        // A read returns the IDs that the server resolved from `bound_iam_principal_arn`.
        let unsupported = unsupported
            .filter(|name| name.starts_with("bound_") && *name != "bound_iam_principal_id");
        cases.extend(unsupported.map(|name| (name, false)));
        for (name, may_become_empty) in cases {
            let mut lost = example.lost_values(name, MISTYPED);
            if !may_become_empty {
                lost.extend(example.lost_values(name, BLANK));
            }
            if !read.is_null() {
                lost.extend(example.lost_values(name, MALFORMED));
            }
            if !lost.is_empty() {
                let (mount_type, path) = (mount_type(example.backend), example.endpoint.path);
                faults.push(format!(
                    "{mount_type} {path}: {name} ignores {}",
                    json!(lost)
                ));
            }
        }
    });
    for (mount_type, help) in untested {
        faults.push(format!("{mount_type}: add a write to EXAMPLES for: {help}"));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn fields_that_sound_restricting_are_marked() {
    let unmarked = all_fields().filter(|(_, field)| {
        !field.restricts && field.spellings().any(|one| sounds_restricting(one.name))
    });
    let unmarked: BTreeSet<_> = unmarked
        .map(|(one, field)| (one.name, field.name))
        .collect();
    assert!(unmarked.is_empty(), "{unmarked:?}");
}

#[test]
fn defaults_are_valid_values() {
    for (backend, field) in all_fields() {
        let body = format!(r#"{{"{}":{}}}"#, field.name, field.default.unwrap_or("0"));
        let checked = Body::read(body.as_bytes()).and_then(|body| body.check(&[*field]));
        let is_valid = field.default.is_none() || checked.is_ok();
        assert!(is_valid, "{}: {body}", backend.name);
    }
}

#[test]
fn reads_return_the_defaults_and_no_write_only_field() {
    let (mut compared, mut faults) = (0, Vec::new());
    for_each_example(|example, read| {
        for field in example.endpoint.fields {
            let Some(value) = read.get(field.name) else {
                continue;
            };
            let is_omitted = example.body.get(field.name).is_none();
            let default = field.default.filter(|_| is_omitted);
            let default = default.map(|json| serde_json::from_str::<Value>(json).unwrap());
            compared += usize::from(default.is_some());
            if field.write_only || default.is_some_and(|default| default != *value) {
                let (name, path) = (example.backend.name, example.endpoint.path);
                faults.push(format!("{name} {path}: {} reads as {value}", field.name));
            }
        }
    });
    assert!(compared > 15, "{compared}");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn null_clears_a_list_only_if_that_grants_nothing() {
    let (mut compared, mut faults) = (0, Vec::new());
    for_each_example(|example, _| {
        for field in example
            .endpoint
            .fields
            .iter()
            .filter(|one| matches!(one.kind, FieldKind::StringList | FieldKind::Networks))
        {
            let name = field.name;
            let allows_more = field.restricts && field.rejects_blank_entries();
            let null = json!({ name: null }).to_string();
            let is_cleared = Body::read(null.as_bytes())
                .unwrap()
                .values
                .string_list(field)
                .unwrap()
                .is_some();
            // An issuer without `usage` has all usages.
            let grants =
                !allows_more && name != "usage" && (field.restricts || name.ends_with("policies"));
            if is_cleared != grants && (grants || allows_more) {
                faults.push(format!("{}: {name}", example.path));
            }
            let (before, mut body) = (example.cluster.store.clone(), example.body.clone());
            body[name] = json!("granted");
            if grants && example.cluster.write(&example.path, body).is_ok() {
                // A list that must not be empty rejects both.
                let [after_null, after_empty] = [Value::Null, json!([])]
                    .map(|value| Some(example.attempt_with(name, &value)?[name].to_string()));
                assert_eq!(after_null, after_empty, "{}: {name}", example.path);
                if let Some(read) = after_null {
                    assert!(!read.contains("granted"), "{}: {name}", example.path);
                    compared += 1;
                }
            }
            (example.cluster.store, example.cluster.cache) = (before, Cache::default());
        }
    });
    assert!(compared > 15, "{compared}");
    assert!(
        faults.is_empty(),
        "wrong use of `grants`:\n{}",
        faults.join("\n")
    );
}

#[test]
fn fields_for_key_files_and_urls_are_marked() {
    let endings = "_ca _pem _cert certificate certificates public_key pubkeys pem_keys crl crls csr url urls endpoint endpoints _host _servers _points";
    let unmarked = all_fields().filter(|(_, field)| {
        matches!(
            field.kind,
            FieldKind::Text | FieldKind::StringList | FieldKind::Statements
        ) && field.public
            && field.content == Content::Plain
            && endings
                .split(' ')
                .any(|ending| field.name.ends_with(ending))
    });
    let unmarked: BTreeSet<_> = unmarked
        .map(|(one, field)| (one.name, field.name))
        .collect();
    assert!(unmarked.is_empty(), "{unmarked:?}");
}
