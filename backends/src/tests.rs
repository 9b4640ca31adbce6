//! Tests that run against the endpoint tables of all backends. They cover backend logic only; the
//! server's tests cover standbys, sealed nodes, gRPC and HTTP.

use std::collections::BTreeSet;

use tenure_core::{
    mount::{self, ManageMounts, PASSWORD_POLICIES},
    policy::Operation,
    random::Random,
    refusal::Refusal,
    state::{MountRecord, Mounts, Txn},
    token::{Context, Plan, allowed, authorize, authorize_with, identify},
    types::{Path, TokenId},
};

use crate::{
    ALL, Backend, Caller, Endpoint, Kind, Page, Target, Verb,
    fields::{Field, FieldKind},
    question::Answers,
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
fn with(backend: &'static Backend) -> (TestCluster, String) {
    let mut world = TestCluster::new(1);
    let at = match backend.kind {
        _ if backend.name == "password-policy" => return (world, PASSWORD_POLICIES.to_owned()),
        _ if backend.built_in => return (world, backend.name.to_owned()),
        Kind::Secrets => "m/n".to_owned(),
        Kind::Auth => "auth/m".to_owned(),
    };
    world.mount(&at, backend);
    (world, at)
}

/// Calls `check` for every endpoint that requires a token, with a matching path.
fn each(mut check: impl FnMut(&mut TestCluster, &'static Endpoint, &str)) {
    for backend in ALL {
        for endpoint in backend.endpoints {
            if endpoint.caller != Caller::Anybody {
                let (mut world, at) = with(backend);
                check(&mut world, endpoint, &path(&at, endpoint));
            }
        }
    }
}

fn path(at: &str, endpoint: &Endpoint) -> String {
    let segments = endpoint.path.split('/').map(|part| match part {
        part if part.ends_with("...}") => "a/b",
        part if part.starts_with('{') => "a",
        part => part,
    });
    let below = segments.collect::<Vec<_>>().join("/");
    format!("{at}/{below}").trim_end_matches('/').to_owned()
}

fn takes_data(verb: Verb) -> bool {
    matches!(verb, Verb::Read | Verb::Write | Verb::Patch)
}

/// Returns a valid value for the field.
fn good(field: &Field) -> Value {
    match field.kind {
        FieldKind::Text => json!(CANARY),
        FieldKind::Number => json!(0),
        FieldKind::Numbers => json!([1]),
        FieldKind::Bool => json!(false),
        FieldKind::Duration => json!("1h"),
        FieldKind::Texts | FieldKind::Statements => json!([CANARY]),
        FieldKind::Choice(texts) => json!(texts[0]),
        FieldKind::Networks => json!("10.0.0.0/8"),
        FieldKind::Map | FieldKind::Object | FieldKind::Others => json!({CANARY: CANARY}),
        FieldKind::Objects => json!([{CANARY: CANARY}]),
    }
}

/// Returns invalid values for the field.
fn bad(field: &Field) -> Vec<Value> {
    match field.kind {
        FieldKind::Text | FieldKind::Texts | FieldKind::Statements => {
            vec![json!({CANARY: CANARY}), json!([[CANARY]])]
        }
        FieldKind::Others => Vec::new(),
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
            .map(|field| (field.name.to_owned(), good(field)))
            .collect(),
    )
}

/// The reason and message of an error, or `None` on success.
type Refused = Option<(&'static str, String)>;

fn ask(world: &mut TestCluster, token: &TokenId, path: &str, verb: Verb, data: &Value) -> Refused {
    let data = data.to_string();
    let asked = world.ask_as(token, path, TestRequest::of(verb, data.as_bytes()));
    let Err(refusal) = asked else {
        return None;
    };
    let shown = format!("{refusal} {refusal:?}");
    assert!(!shown.contains(CANARY), "{path}: {shown}");
    Some((refusal.reason, refusal.to_string()))
}

fn is_denied(refused: &Refused) -> bool {
    matches!(refused, Some(("PERMISSION_DENIED" | "SUDO_REQUIRED", _)))
}

#[test]
fn tables_are_well_formed() {
    for backend in ALL {
        let name = backend.name;
        let is_sentence = |text: &str| assert!(text.ends_with('.') && text.len() > 10, "{text}");
        is_sentence(backend.help);
        let (mut all, mut paths) = (BTreeSet::new(), backend.paths());
        for endpoint in backend.endpoints {
            let path = endpoint.path;
            is_sentence(endpoint.help);
            assert!(
                all.insert((path, endpoint.verb.name())),
                "{name} {path}: duplicate endpoint"
            );
            let parts: Vec<_> = path.split('/').collect();
            let rest = parts.iter().position(|part| part.ends_with("...}"));
            assert!(rest.is_none_or(|at| at + 1 == parts.len()), "{name} {path}");
            if !takes_data(endpoint.verb) {
                assert!(
                    endpoint.fields.is_empty(),
                    "{name} {path}: this verb takes no fields"
                );
            }
            let names: BTreeSet<_> = endpoint.fields.iter().map(|field| field.name).collect();
            assert_eq!(names.len(), endpoint.fields.len(), "{name} {path}");
            for field in endpoint.fields {
                is_sentence(field.help);
            }
            if endpoint.caller == Caller::Anybody {
                assert_eq!(
                    backend.kind,
                    Kind::Auth,
                    "{name} {path}: only logins need no token"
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
            for endpoint in backend.at(path) {
                let verb = format!("{}: ", endpoint.verb.name());
                assert!(help.contains(&verb), "{name} {path}");
                let fields = endpoint.fields.iter();
                fields.for_each(|field| assert!(help.contains(field.name), "{name} {path}"));
            }
        }
    }
}

#[test]
fn nothing_is_done_without_the_capability_for_it() {
    each(|world, endpoint, path| {
        let token = world.child();
        let data = data_without(endpoint, "");
        let mut asked_with = |capabilities: &str| {
            let policy = format!("path \"{path}\" {{ capabilities = [{capabilities}] }}");
            world.write_policy("maker", &policy);
            ask(world, &token, path, endpoint.verb, &data)
        };
        let names = |operations: &[Operation]| {
            let names = operations
                .iter()
                .map(|one| format!("{:?}", one.needs().as_str()));
            names.collect::<Vec<_>>()
        };
        let needed = endpoint.verb.operation(endpoint.exists.is_none());
        let all = names(&[
            Operation::Create,
            Operation::Read,
            Operation::Update,
            Operation::Patch,
            Operation::List,
            Operation::Scan,
            Operation::Delete,
        ]);
        let (needed, all_others): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|name| *name == names(&[needed])[0]);
        let sudo = match endpoint.caller {
            Caller::Sudo => ", \"sudo\"",
            _ => "",
        };
        let (needed, others) = (needed.join(", "), all_others.join(", "));
        assert!(is_denied(&asked_with("\"deny\"")), "{path}");
        assert!(
            is_denied(&asked_with(&format!("{others}, \"sudo\""))),
            "{path}"
        );
        if !sudo.is_empty() {
            assert!(is_denied(&asked_with(&needed)), "{path}");
        }
        let allowed = asked_with(&format!("{needed}{sudo}"));
        assert!(!is_denied(&allowed), "{path}: {allowed:?}");
    });
}

#[test]
fn whether_there_is_something_is_told_to_nobody_who_has_no_right() {
    each(|world, endpoint, path| {
        let token = world.child();
        world.write_policy(
            "maker",
            &format!("path \"{path}\" {{ capabilities = [\"deny\"] }}"),
        );
        let (root, data) = (world.root.clone(), data_without(endpoint, ""));
        let before = VERBS.map(|verb| ask(world, &token, path, verb, &data));
        for verb in VERBS {
            ask(world, &root, path, verb, &data);
            let after = VERBS.map(|verb| ask(world, &token, path, verb, &data));
            assert_eq!(before, after, "{path}");
        }
    });
}

#[test]
fn a_field_that_is_missing_or_wrong_is_refused_by_its_name() {
    each(|world, endpoint, path| {
        let root = world.root.clone();
        let mut refused = |field: &Field, data: &Value| {
            let refused = ask(world, &root, path, endpoint.verb, data);
            let (reason, text) = refused.unwrap_or_else(|| panic!("{path}: {} was accepted", field.name));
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
                refused(field, &data);
            }
            for value in bad(field) {
                data[field.name] = value;
                refused(field, &data);
            }
        }
    });
}

/// An unauthenticated endpoint rejects made-up credentials without echoing them, and writes
/// nothing.
#[test]
fn who_proves_nothing_gets_nothing() {
    for backend in ALL {
        let endpoints = backend.endpoints.iter();
        for endpoint in endpoints.filter(|endpoint| endpoint.caller == Caller::Anybody) {
            let (mut world, at) = with(backend);
            let path = path(&at, endpoint);
            let before = world.store.records().clone();
            let mut refused = |data: Value| {
                let refusal = world.log_in(&path, data).err().unwrap();
                let shown = format!("{refusal} {refusal:?}");
                assert!(!shown.contains(CANARY), "{path}: {shown}");
                shown
            };
            refused(data_without(endpoint, ""));
            for field in endpoint.fields {
                let mut data = data_without(endpoint, field.name);
                if field.required {
                    let shown = refused(data.clone());
                    assert!(shown.starts_with(field.name), "{path}: {shown}");
                }
                for value in bad(field) {
                    data[field.name] = value;
                    let shown = refused(data.clone());
                    assert!(shown.starts_with(field.name), "{path}: {shown}");
                }
            }
            assert!(*world.store.records() == before, "{path} modified the store");
        }
    }
}

/// Every endpoint rejects a body that is invalid JSON, not an object, or beyond the limits.
#[test]
fn what_can_not_be_read_is_refused() {
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(70), "]".repeat(70));
    let texts = [
        "[]",
        "{",
        "{} x",
        r#"{"a":1e999}"#,
        r#"{"a":"\ud800"}"#,
        &deep,
    ];
    each(|world, endpoint, path| {
        if !takes_data(endpoint.verb) {
            return;
        }
        for text in texts {
            let asked = world.ask(path, TestRequest::of(endpoint.verb, text.as_bytes()));
            assert_eq!(reason(asked), "INVALID_ARGUMENT", "{path} {text:.20}");
        }
    });
}

#[test]
fn unmounting_leaves_nothing() {
    for backend in ALL {
        let (mut world, at) = with(backend);
        if backend.built_in {
            continue;
        }
        let root = world.root.clone();
        let id = world.rows::<Mounts>()[0].value[0].id;
        let rows = |world: &TestCluster| {
            let id = id.as_bytes();
            let keys = world.store.records().keys();
            let of_mount = keys.filter(|key| key.windows(id.len()).any(|part| part == id));
            of_mount.count()
        };
        for endpoint in backend.endpoints {
            if endpoint.verb == Verb::Write {
                // The totp fields are mutually exclusive.
                let usual = match backend.name {
                    "totp" => json!({"key": "GEZDGNBV"}),
                    _ => data_without(endpoint, "options"),
                };
                // Some fields reject arbitrary strings, so also try an empty body.
                for data in [usual, json!({})] {
                    ask(&mut world, &root, &path(&at, endpoint), Verb::Write, &data);
                }
            }
        }
        assert!(rows(&world) > 0, "{}: no rows were written, so the test is vacuous", backend.name);
        let at = Path::parse(&at).unwrap();
        let unmount = world.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Unmount(at.clone()))?;
            mount::unmount(&permit, &at, random)
        });
        assert!(unmount.unwrap());
        assert_eq!(rows(&world), 0, "{}", backend.name);
    }
}

#[test]
fn a_mount_of_a_type_that_is_unknown_here_is_none() {
    let (mut world, at) = with(ALL[0]);
    let mut row = world.rows::<Mounts>().remove(0);
    let unknown = |record: &mut MountRecord| record.backend = "newer".to_owned();
    row.value.iter_mut().for_each(unknown);
    let mut txn = Txn::default();
    txn.update::<Mounts>(&world.barrier, &row, &mut world.random)
        .unwrap();
    world.store.commit(txn.into_ops());
    assert_eq!(reason(world.read(&format!("{at}/a"))), "MOUNT_NOT_FOUND");
    assert_eq!(reason(world.write("cubbyhole/a", json!({"a": 1}))), "OK");
}

#[test]
fn a_permit_is_good_for_its_own_call_alone() {
    let mut world = TestCluster::with_kv(1, 1);
    let (root, data) = (world.root.clone(), br#"{"a":1}"#);
    let run = |context: Context<'_>, random: &mut dyn Random| {
        let caller = identify(context, &root)?;
        let target = |path| Target::find(context, &caller, path, Verb::Write, data);
        let (one, other) = (target("kv/a")?, target("kv/b")?);
        let permit = authorize_with(context, &caller, one.action(), &one)?;
        let permitted = |path, verb| Target::permitted(&permit, path, verb, data);
        assert_eq!(reason(permitted("kv/b", Verb::Write)), "PERMISSION_DENIED");
        assert_eq!(reason(permitted("kv/a", Verb::Delete)), "PERMISSION_DENIED");
        let (page, answers) = (Page::default(), Answers::default());
        let wrong = other.run(&permit, page, random, &answers);
        assert_eq!(reason(wrong), "PERMISSION_DENIED");
        let right = permitted("kv/a", Verb::Write)?;
        let planned = right.run(&permit, page, random, &answers)?;
        Ok::<_, Refusal>(Plan {
            txn: planned.txn,
            response: (),
        })
    };
    world.commit(run).unwrap();
    assert!(world.exists("kv/a") && !world.exists("kv/b"));
}

/// A caller with only `create` may retry its own write, although the resource now exists.
#[test]
fn a_repeated_write_is_judged_as_its_first_try() {
    let mut world = TestCluster::with_kv(1, 1);
    world.write_policy("maker", r#"path "kv/a" { capabilities = ["create"] }"#);
    let (token, data) = (world.child(), br#"{"a":1}"#);
    assert_eq!(
        reason(world.ask_as(&token, "kv/a", TestRequest::Write(data))),
        "OK"
    );
    let again = world.ask_as(&token, "kv/a", TestRequest::Write(data));
    assert_eq!(reason(again), "PERMISSION_DENIED");
    let may_repeat = |path| {
        world.commit(|context, _| {
            let caller = identify(context, &token)?;
            let target = Target::find(context, &caller, path, Verb::Write, data)?;
            let allowed = allowed(context, &caller, target.repeated_actions())?;
            Ok::<_, Refusal>(Plan {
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
