//! Tests that run against the endpoint tables of all backends. They cover backend logic only; the
//! server's tests cover standbys, sealed nodes, gRPC and HTTP.

mod cluster_version;
mod declarations;
mod example_engine;
mod many_policies;
mod namespaces;
mod node_access;
mod record;
mod resources;
mod restore;
mod spellings;
mod unusual_certificates;

use std::collections::BTreeSet;

use tenure_core::{
    mount::{self, LOGIN_MFA, ManageMounts, PASSWORD_POLICIES, PLUGIN_RELOAD, TOOLS},
    policy::Operation,
    random::Random,
    request_error::RequestError,
    state::{MountRecord, Mounts, Txn, View},
    token::{Context, Plan, allowed, authorize, authorize_with, identify},
    types::{Path, TokenId},
};

use crate::{
    ALL, Backend, Endpoint, EndpointAuth, MountKind, Page, Target, Verb,
    external_call::ExternalCalls,
    fields::{Field, FieldKind},
    testing::*,
};

/// A marker in every value that a test sends. No error may echo it.
const CANARY: &str = "canary-5e1f";
const VERBS: [Verb; 6] = [
    Verb::Read,
    Verb::Write,
    Verb::Patch,
    Verb::List,
    Verb::Scan,
    Verb::Delete,
];

/// Returns a cluster with the backend mounted, and the mount path.
fn cluster_with(backend: &'static Backend) -> (TestCluster, String) {
    mount_in(TestCluster::new(1), backend)
}

/// Like [`cluster_with`], in the current namespace of `cluster`.
fn mount_in(mut cluster: TestCluster, backend: &'static Backend) -> (TestCluster, String) {
    let mount_path = match backend.kind {
        _ if backend.name == "password-policy" => return (cluster, PASSWORD_POLICIES.to_owned()),
        _ if backend.name == "tools" => return (cluster, TOOLS.to_owned()),
        _ if backend.name == "plugin-reload" => return (cluster, PLUGIN_RELOAD.to_owned()),
        _ if backend.name == "login-mfa" => return (cluster, LOGIN_MFA.to_owned()),
        _ if backend.is_built_in() => return (cluster, backend.name.to_owned()),
        MountKind::Secrets => "m/n".to_owned(),
        MountKind::Auth => "auth/m".to_owned(),
    };
    cluster.mount(&mount_path, backend);
    (cluster, mount_path)
}

/// Calls `check` for every endpoint that requires a token, with a matching path.
fn for_each_endpoint(mut check: impl FnMut(&mut TestCluster, &'static Endpoint, &str)) {
    for backend in ALL {
        for endpoint in backend.endpoints {
            if endpoint.caller != EndpointAuth::Unauthenticated {
                let (mut cluster, mount_path) = cluster_with(backend);
                check(&mut cluster, endpoint, &path(&mount_path, endpoint));
            }
        }
    }
}

fn path(mount_path: &str, endpoint: &Endpoint) -> String {
    let segments = endpoint.path.split('/').map(|part| match part {
        part if part.ends_with("...}") => "a/b",
        part if part.starts_with('{') => "a",
        part => part,
    });
    let relative_path = segments.collect::<Vec<_>>().join("/");
    format!("{mount_path}/{relative_path}")
        .trim_end_matches('/')
        .to_owned()
}

fn takes_data(verb: Verb) -> bool {
    matches!(verb, Verb::Read | Verb::Write | Verb::Patch)
}

/// Returns a valid value for the field.
fn valid_value(field: &Field) -> Value {
    match field.kind {
        FieldKind::Text => json!(CANARY),
        FieldKind::Number | FieldKind::SignedNumber => json!(0),
        FieldKind::Numbers => json!([1]),
        FieldKind::Bool => json!(false),
        FieldKind::Duration => json!("1h"),
        FieldKind::StringList | FieldKind::Statements => json!([CANARY]),
        FieldKind::Choice(texts) => json!(texts[0]),
        FieldKind::Networks => json!("10.0.0.0/8"),
        FieldKind::Object if field.name == "options" => json!({}),
        FieldKind::Map | FieldKind::Object | FieldKind::Others => json!({CANARY: CANARY}),
        FieldKind::Objects => json!([{"reference": CANARY}]),
    }
}

/// Returns invalid values for the field.
fn invalid_values(field: &Field) -> Vec<Value> {
    match field.kind {
        FieldKind::Text | FieldKind::StringList | FieldKind::Statements => {
            vec![json!({CANARY: CANARY}), json!([[CANARY]])]
        }
        FieldKind::Others => Vec::new(),
        FieldKind::Map if field.merges_objects => vec![json!(CANARY), json!([CANARY])],
        FieldKind::Objects => vec![json!(CANARY), json!([CANARY]), json!({CANARY: CANARY})],
        _ => vec![json!(CANARY), json!([CANARY]), json!([{CANARY: CANARY}])],
    }
}

/// Returns valid data for all of the endpoint's fields except `left_out`.
fn data_without(endpoint: &Endpoint, left_out: &str) -> Value {
    let fields = endpoint.fields.iter();
    let fields = fields.filter(|field| field.name != left_out);
    Value::Object(
        fields
            .map(|field| (field.name.to_owned(), valid_value(field)))
            .collect(),
    )
}

/// The reason and message of an error, or `None` on success.
type ErrorSummary = Option<(&'static str, String)>;

fn send(
    cluster: &mut TestCluster,
    token: &TokenId,
    path: &str,
    verb: Verb,
    data: &Value,
) -> ErrorSummary {
    let data = data.to_string();
    let result = cluster.request_as(token, path, TestRequest::from_verb(verb, data.as_bytes()));
    let Err(error) = result else {
        return None;
    };
    let message = format!("{error} {error:?}");
    assert!(!message.contains(CANARY), "{path}: {message}");
    Some((error.reason, error.to_string()))
}

fn is_denied(rejected: &ErrorSummary) -> bool {
    matches!(rejected, Some(("PERMISSION_DENIED" | "SUDO_REQUIRED", _)))
}

#[test]
fn the_guide_shows_the_example_engine_as_it_compiles() {
    let guide = include_str!("../../docs/internals/writing-a-backend.md");
    assert!(guide.contains(include_str!("tests/example_engine.rs")));
    let directory = format!("the directory `{}`", example_engine::BACKEND.name);
    assert!(guide.contains(&directory));
}

#[test]
fn tables_are_well_formed() {
    for backend in ALL {
        let name = backend.name;
        let is_sentence = |text: &str| assert!(text.ends_with('.') && text.len() > 10, "{text}");
        is_sentence(backend.help);
        let (mut registered, mut paths) = (BTreeSet::new(), backend.paths());
        for endpoint in backend.endpoints {
            let path = endpoint.path;
            is_sentence(endpoint.help);
            assert!(
                registered.insert((path, endpoint.verb.name())),
                "{name} {path}: duplicate endpoint"
            );
            let parts: Vec<_> = path.split('/').collect();
            let wildcard_index = parts.iter().position(|part| part.ends_with("...}"));
            assert!(
                wildcard_index.is_none_or(|index| index + 1 == parts.len()),
                "{name} {path}"
            );
            if !takes_data(endpoint.verb) {
                assert!(
                    endpoint.fields.is_empty(),
                    "{name} {path}: this verb takes no fields"
                );
            }
            let mut names = BTreeSet::new();
            for field in endpoint.fields.iter().flat_map(Field::spellings) {
                assert!(names.insert(field.name), "{name} {path}: {}", field.name);
                is_sentence(field.help);
            }
            if endpoint.caller == EndpointAuth::Unauthenticated {
                assert!(
                    matches!(endpoint.verb, Verb::Read | Verb::List | Verb::Write),
                    "{name} {path}: this verb always needs a token"
                );
                assert!(
                    backend.kind == MountKind::Auth
                        || ["identity", "login-mfa", "pki", "spiffe", "ssh"].contains(&name),
                    "{name} {path}: only logins and public keys need no token"
                );
            }
            assert!(endpoint.exists.is_none() || endpoint.verb == Verb::Write);
        }
        let count = paths.len();
        paths.sort_unstable();
        paths.dedup();
        assert_eq!(
            paths.len(),
            count,
            "{name}: endpoints with the same path must be adjacent"
        );
        for path in paths {
            assert!(backend.help_text().contains(path));
            let help = backend.path_help_text(path).unwrap();
            for endpoint in backend.endpoints_at(path) {
                let verb = format!("{}: ", endpoint.verb.name());
                assert!(help.contains(&verb), "{name} {path}");
                let fields = endpoint.fields.iter().flat_map(Field::spellings);
                fields.for_each(|field| assert!(help.contains(field.name), "{name} {path}"));
            }
        }
    }
}

#[test]
fn every_endpoint_requires_its_capability() {
    for_each_endpoint(|cluster, endpoint, path| {
        let token = cluster.child();
        // The built-in `default` policy grants `sys/tools/hash`.
        cluster.write_policy("default", r#"path "unrelated" { capabilities = ["read"] }"#);
        if endpoint.path.starts_with("detailed-metadata") {
            // This route also needs `list` under `metadata/`.
            cluster.write_policy(
                "default",
                r#"path "m/n/metadata/*" { capabilities = ["list"] }"#,
            );
        }
        if endpoint.path.starts_with("move/") {
            // This route also needs access to both names.
            cluster.write_policy(
                "default",
                r#"path "m/n/data/*" { policy = "write" } path "m/n/metadata/*" { policy = "write" }"#,
            );
        }
        let data = data_without(endpoint, "");
        let mut send_with = |capabilities: &str| {
            let policy = format!("path \"{path}\" {{ capabilities = [{capabilities}] }}");
            cluster.write_policy("maker", &policy);
            send(cluster, &token, path, endpoint.verb, &data)
        };
        let names = |operations: &[Operation]| {
            let names = operations
                .iter()
                .map(|one| format!("{:?}", one.required_capability().as_str()));
            names.collect::<Vec<_>>()
        };
        let required_operation = endpoint.verb.operation(endpoint.exists.is_none());
        let capabilities = names(&[
            Operation::Create,
            Operation::Read,
            Operation::Update,
            Operation::Patch,
            Operation::List,
            Operation::Scan,
            Operation::Delete,
        ]);
        let (required, all_others): (Vec<_>, Vec<_>) = capabilities
            .into_iter()
            .partition(|name| *name == names(&[required_operation])[0]);
        let sudo = match endpoint.caller {
            EndpointAuth::Sudo => ", \"sudo\"",
            _ => "",
        };
        let (required, others) = (required.join(", "), all_others.join(", "));
        assert!(
            is_denied(&send_with("\"deny\"")),
            "{path} was allowed despite `deny`"
        );
        assert!(
            is_denied(&send_with(&format!("{others}, \"sudo\""))),
            "{path} was allowed without {required}"
        );
        if !sudo.is_empty() {
            assert!(
                is_denied(&send_with(&required)),
                "{path} was allowed without `sudo`"
            );
        }
        let allowed = send_with(&format!("{required}{sudo}"));
        assert!(
            !is_denied(&allowed),
            "{path} was denied with {required}: {allowed:?}"
        );
    });
}

#[test]
#[ignore = "system: heavy load"]
fn denied_caller_cannot_learn_whether_resource_exists() {
    for_each_endpoint(|cluster, endpoint, path| {
        let token = cluster.child();
        cluster.write_policy(
            "maker",
            &format!("path \"{path}\" {{ capabilities = [\"deny\"] }}"),
        );
        let (root, data) = (cluster.root.clone(), data_without(endpoint, ""));
        let before = VERBS.map(|verb| send(cluster, &token, path, verb, &data));
        for verb in VERBS {
            send(cluster, &root, path, verb, &data);
            let after = VERBS.map(|verb| send(cluster, &token, path, verb, &data));
            assert_eq!(before, after, "{path}");
        }
    });
}

#[test]
fn missing_or_invalid_field_is_rejected_by_name() {
    for_each_endpoint(|cluster, endpoint, path| {
        let root = cluster.root.clone();
        let mut rejected = |field: &Field, data: &Value| {
            let rejected = send(cluster, &root, path, endpoint.verb, data);
            let (reason, text) =
                rejected.unwrap_or_else(|| panic!("{path}: {} was accepted", field.name));
            assert_eq!(reason, "INVALID_ARGUMENT", "{path}: {text}");
            let name = match field.kind {
                FieldKind::Others => "data",
                _ => field.name,
            };
            assert!(text.starts_with(&format!("{name}: ")), "{path}: {text}");
        };
        for field in endpoint.fields {
            let mut data = data_without(endpoint, field.name);
            if field.required {
                rejected(field, &data);
            }
            for spelling in field.spellings() {
                for value in invalid_values(field) {
                    data[spelling.name] = value;
                    rejected(&spelling, &data);
                }
                data[spelling.name] = valid_value(field);
            }
        }
    });
}

/// An unauthenticated endpoint rejects made-up credentials without echoing them, and writes
/// nothing.
#[test]
fn invalid_login_is_rejected_and_writes_nothing() {
    for backend in ALL.iter().filter(|backend| backend.kind == MountKind::Auth) {
        let endpoints = backend.endpoints.iter();
        for endpoint in
            endpoints.filter(|endpoint| endpoint.caller == EndpointAuth::Unauthenticated)
        {
            let (mut cluster, mount_path) = cluster_with(backend);
            let path = path(&mount_path, endpoint);
            let before = cluster.store.records().clone();
            let mut rejected = |data: Value| {
                let error = cluster.log_in(&path, data).err().unwrap();
                let message = format!("{error} {error:?}");
                assert!(!message.contains(CANARY), "{path}: {message}");
                message
            };
            rejected(data_without(endpoint, ""));
            for field in endpoint.fields {
                let mut data = data_without(endpoint, field.name);
                if field.required {
                    let message = rejected(data.clone());
                    assert!(message.starts_with(field.name), "{path}: {message}");
                }
                for value in invalid_values(field) {
                    data[field.name] = value;
                    let message = rejected(data.clone());
                    assert!(message.starts_with(field.name), "{path}: {message}");
                }
            }
            assert!(
                *cluster.store.records() == before,
                "{path} modified the store"
            );
        }
    }
}

/// Every endpoint rejects a body that is invalid JSON, not an object, or beyond the limits.
#[test]
fn malformed_body_is_rejected() {
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(70), "]".repeat(70));
    let texts = [
        "[]",
        "{",
        "{} x",
        r#"{"a":1e999}"#,
        r#"{"a":"\ud800"}"#,
        &deep,
    ];
    for_each_endpoint(|cluster, endpoint, path| {
        if !takes_data(endpoint.verb) {
            return;
        }
        for text in texts {
            let result =
                cluster.request(path, TestRequest::from_verb(endpoint.verb, text.as_bytes()));
            assert_eq!(reason(result), "INVALID_ARGUMENT", "{path} {text:.20}");
        }
    });
}

#[test]
fn unmounting_leaves_nothing() {
    for backend in ALL {
        let (mut cluster, mount_path) = cluster_with(backend);
        if backend.is_built_in() {
            continue;
        }
        let root = cluster.root.clone();
        let id = cluster.rows::<Mounts>()[0].value[0].id;
        let rows = |cluster: &TestCluster| {
            let id = id.as_bytes();
            let keys = cluster.store.records().keys();
            let mount_keys = keys.filter(|key| key.windows(id.len()).any(|part| part == id));
            mount_keys.count()
        };
        for endpoint in backend.endpoints {
            if endpoint.verb == Verb::Write {
                // The totp fields are mutually exclusive.
                let valid_data = match backend.name {
                    "totp" => json!({"key": "GEZDGNBV"}),
                    "spiffe" => json!({"trust_domain": "example.org"}),
                    "kubernetes" => {
                        data_without(endpoint, "bound_service_account_namespace_selector")
                    }
                    _ => data_without(endpoint, "options"),
                };
                // Some fields reject arbitrary strings, so also try an empty body.
                for data in [valid_data, json!({})] {
                    send(
                        &mut cluster,
                        &root,
                        &path(&mount_path, endpoint),
                        Verb::Write,
                        &data,
                    );
                }
            }
        }
        assert!(
            rows(&cluster) > 0,
            "{}: no rows were written, so the test is vacuous",
            backend.name
        );
        let mount_path = Path::parse(&mount_path).unwrap();
        let unmount = cluster.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Unmount(mount_path.clone()))?;
            mount::unmount(&permit, &mount_path, random)
        });
        assert!(unmount.unwrap());
        // A mount that issued a lease stays until the server has revoked the credential.
        let tables = cluster.rows::<Mounts>();
        let mut mounts = tables.iter().flat_map(|table| table.value.iter());
        if backend.credentials.is_some() && mounts.any(|mount| mount.id == id && mount.closing) {
            continue;
        }
        assert_eq!(rows(&cluster), 0, "{}", backend.name);
    }
}

#[test]
fn mount_of_unknown_type_is_not_found() {
    let (mut cluster, mount_path) = cluster_with(ALL[0]);
    let mut row = cluster.rows::<Mounts>().remove(0);
    let unknown = |record: &mut MountRecord| record.backend = "newer".to_owned();
    row.value.iter_mut().for_each(unknown);
    let mut txn = Txn::default();
    txn.update_in::<Mounts>(
        &View::root(&cluster.store, &cluster.barrier),
        &row,
        &mut cluster.random,
    )
    .unwrap();
    cluster.store.commit(txn.into_ops());
    assert_eq!(
        reason(cluster.read(&format!("{mount_path}/a"))),
        "MOUNT_NOT_FOUND"
    );
    assert_eq!(reason(cluster.write("cubbyhole/a", json!({"a": 1}))), "OK");
}

#[test]
fn permit_is_valid_only_for_its_own_request() {
    let mut cluster = TestCluster::with_kv(1, 1);
    let (root, data) = (cluster.root.clone(), br#"{"a":1}"#);
    let run = |context: Context<'_>, random: &mut dyn Random| {
        let caller = identify(context, &root)?;
        let target = |path| Target::find(context, &caller, path, Verb::Write, data);
        let (one, other) = (target("kv/a")?, target("kv/b")?);
        let permit = authorize_with(context, &caller, one.action(), &one)?;
        let permitted = |path, verb| Target::permitted(&permit, path, verb, data);
        assert_eq!(reason(permitted("kv/b", Verb::Write)), "PERMISSION_DENIED");
        assert_eq!(reason(permitted("kv/a", Verb::Delete)), "PERMISSION_DENIED");
        let (page, calls) = (Page::default(), ExternalCalls::default());
        let wrong = other.run(&permit, page, random, &calls);
        assert_eq!(reason(wrong), "PERMISSION_DENIED");
        let right = permitted("kv/a", Verb::Write)?;
        let planned = right.run(&permit, page, random, &calls)?;
        Ok::<_, RequestError>(Plan {
            txn: planned.txn,
            response: (),
        })
    };
    cluster.commit(run).unwrap();
    assert!(cluster.exists("kv/a") && !cluster.exists("kv/b"));
}

/// A caller with only `create` may retry its own write, although the resource now exists.
#[test]
fn retried_write_is_authorized_like_first_attempt() {
    let mut cluster = TestCluster::with_kv(1, 1);
    cluster.write_policy("maker", r#"path "kv/a" { capabilities = ["create"] }"#);
    let (token, data) = (cluster.child(), br#"{"a":1}"#);
    assert_eq!(
        reason(cluster.request_as(&token, "kv/a", TestRequest::Write(data))),
        "OK"
    );
    let again = cluster.request_as(&token, "kv/a", TestRequest::Write(data));
    assert_eq!(reason(again), "PERMISSION_DENIED");
    let may_repeat = |path| {
        cluster.commit(|context, _| {
            let caller = identify(context, &token)?;
            let target = Target::find(context, &caller, path, Verb::Write, data)?;
            let allowed = allowed(context, &caller, target.candidate_actions())?;
            Ok::<_, RequestError>(Plan {
                txn: Txn::default(),
                response: allowed.contains(&true),
            })
        })
    };
    assert_eq!(
        ["kv/a", "kv/b"].map(may_repeat).map(Result::unwrap),
        [true, false]
    );
}
