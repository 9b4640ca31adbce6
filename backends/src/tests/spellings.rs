//! Tests that every spelling of a request gets the same decision. The spellings are generated from the
//! declarations, and the handlers' behavior shows whether a declaration is missing.

use tenure_core::{
    policy::{self, Acl, Operation, Origin, ShowCapabilities},
    quota,
    token::{Plan, TokenError, TokenTarget, authorize, identify},
    types::{Path, TokenId, UnixMillis},
};

use super::{cluster_with, declarations::for_each_example, is_denied, path, send, takes_data};
use crate::{
    ALL, Comparison, Endpoint, EndpointAuth, ParameterReader, Verb, auth,
    fields::{Field, FieldKind},
    secrets,
    testing::*,
    values::Body,
};

const EVERYTHING: &str =
    r#"capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]"#;

/// Allows the tokens from [`TestCluster::child`] everything except one path.
fn deny(cluster: &mut TestCluster, path: &str) {
    cluster.write_policy(
        "maker",
        &format!(r#"path "*" {{ {EVERYTHING} }} path "{path}" {{ policy = "deny" }}"#),
    );
}

/// Returns whether a request without fields is denied, and checks that `sys/capabilities` agrees.
fn denies(cluster: &mut TestCluster, token: &TokenId, path: &str, verb: Verb) -> bool {
    let is_denied = is_denied(&send(cluster, token, path, verb, &json!({})));
    assert_eq!(reports_denial(cluster, token, path), is_denied, "{path}");
    is_denied
}

fn reports_denial(cluster: &mut TestCluster, token: &TokenId, path: &str) -> bool {
    let reports = cluster.commit(|context, _| {
        let action = ShowCapabilities(TokenTarget::Caller, vec![path.to_owned()]);
        let permit = authorize(context, &identify(context, token)?, action)?;
        Ok::<_, TokenError>(Plan {
            txn: Default::default(),
            response: policy::capabilities(&permit, false).unwrap(),
        })
    });
    reports.unwrap()[0].capabilities == ["deny"]
}

fn with_name(path: &str, name: &str) -> String {
    let segments = path
        .split('/')
        .map(|segment| if segment == "a" { name } else { segment });
    segments.collect::<Vec<_>>().join("/")
}

#[test]
fn rules_ignore_case_in_exactly_the_declared_names() {
    for backend in ALL {
        let (mut cluster, mount_path) = cluster_with(backend);
        let token = cluster.child();
        // The built-in policy would allow the cubbyhole.
        cluster.write_policy(
            "default",
            r#"path "sys/capabilities-self" { policy = "write" }"#,
        );
        for endpoint in backend.endpoints {
            if endpoint.caller == EndpointAuth::Unauthenticated || !endpoint.path.contains('{') {
                continue;
            }
            let mut names = backend.case_insensitive_names.iter();
            let is_declared = names.any(|name| endpoint.path.starts_with(name.route));
            let path = path(&mount_path, endpoint);
            for (in_rule, sent) in [("prod", "PROD"), ("PROD", "prod"), ("Prod", "proD")] {
                let (in_rule, sent) = (with_name(&path, in_rule), with_name(&path, sent));
                deny(&mut cluster, &in_rule);
                assert_eq!(
                    denies(&mut cluster, &token, &sent, endpoint.verb),
                    is_declared,
                    "{in_rule}: {sent}"
                );
                cluster.write_policy("maker", &format!(r#"path "{in_rule}" {{ {EVERYTHING} }}"#));
                assert_eq!(
                    denies(&mut cluster, &token, &sent, endpoint.verb),
                    !is_declared,
                    "{in_rule}: {sent}"
                );
            }
        }
    }
}

#[test]
fn a_name_that_reaches_the_same_object_is_denied_with_it() {
    let mut compared = 0;
    for_each_example(|example, read| {
        let (cluster, other) = (&mut *example.cluster, with_name(&example.path, "A"));
        if read.is_null() || other == example.path {
            return;
        }
        let before = cluster.store.clone();
        cluster.write(&example.path, example.body.clone()).unwrap();
        let (is_same, token) = (cluster.read(&other).is_ok(), cluster.child());
        deny(cluster, &example.path);
        assert_eq!(
            denies(cluster, &token, &other, Verb::Read),
            is_same,
            "{other}"
        );
        compared += usize::from(is_same);
        (cluster.store, cluster.cache) = (before, Default::default());
    });
    assert!(compared >= 10, "{compared}");
}

#[test]
fn ldap_names_follow_the_setting_of_the_mount() {
    let (mut cluster, _) = cluster_with(&auth::ldap::BACKEND);
    let token = cluster.child();
    for is_sensitive in [true, false] {
        cluster
            .write(
                "auth/m/config",
                json!({ "case_sensitive_names": is_sensitive }),
            )
            .unwrap();
        deny(&mut cluster, "auth/m/groups/eu/admins");
        assert_eq!(
            denies(&mut cluster, &token, "auth/m/groups/EU/Admins", Verb::Write),
            !is_sensitive
        );
        let rule = r#"denied_parameters = { groups = ["admins"] }"#;
        let is_allowed = allows_write(
            &mut cluster,
            rule,
            "auth/m/users/ann",
            json!({ "groups": "Admins" }),
        );
        assert_eq!(is_allowed, is_sensitive);
    }
}

#[test]
fn system_paths_and_list_filters_ignore_case_in_names() {
    let (mut cluster, _) = cluster_with(&auth::userpass::BACKEND);
    let token = cluster.child();
    let mounts = cluster.rows::<tenure_core::state::Mounts>().remove(0).value;
    let unlock = format!("sys/locked-users/{}/unlock", mounts[0].accessor);
    for prefix in [
        "sys/policies/acl",
        "sys/config/auditing/request-headers",
        &unlock,
    ] {
        deny(&mut cluster, &format!("{prefix}/Admin"));
        assert!(
            reports_denial(&mut cluster, &token, &format!("{prefix}/admiN")),
            "{prefix}"
        );
    }
    let acl = compile(
        r#"
        path "identity/group/name/*" { policy = "read" list_scan_response_keys_filter_path = "{{.path}}{{.key}}" }
        path "identity/group/name/admins" { policy = "deny" }"#,
    );
    let visible = cluster.commit(|context, _| {
        let rules = acl.list_rules(context, "identity/group/name")?.unwrap();
        Ok::<_, TokenError>(Plan {
            txn: Default::default(),
            response: ["Admins", "Staff"].map(|name| rules.is_visible(name)),
        })
    });
    assert_eq!(visible.unwrap(), [false, true]);
}

fn allows_write(cluster: &mut TestCluster, rule: &str, path: &str, body: Value) -> bool {
    cluster.write_policy("maker", &format!(r#"path "*" {{ {EVERYTHING} {rule} }}"#));
    let token = cluster.child();
    !is_denied(&send(cluster, &token, path, Verb::Write, &body))
}

fn compile(text: &str) -> Acl {
    Acl::compile(&[&policy::parse(text).unwrap()], None, UnixMillis::new(0))
}

/// Returns whether a rule that lists a field's value under `key` lets a request with one field pass.
fn passes(endpoint: &Endpoint, key: &str, in_rule: (&str, &Value), sent: (&str, &Value)) -> bool {
    let rule = json!({ "capabilities": ["update"], key: { in_rule.0: [in_rule.1] } });
    let body = json!({ sent.0: sent.1 }).to_string();
    let parameters = ParameterReader::for_endpoint(endpoint, &[]).read(body.as_bytes());
    compile(&json!({ "path": { "x": rule } }).to_string())
        .decide("x", Operation::Update, parameters.as_ref())
        .allowed()
}

/// Returns spellings of one value, and a different value. That of a list includes the first as an entry.
fn spellings(field: &Field) -> Option<(Value, Value)> {
    let kind = match field.compared_as {
        Some(Comparison::Kind(kind)) => kind,
        _ => field.kind,
    };
    Some(match kind {
        FieldKind::Text if field.help.starts_with("Base64") => {
            (json!(["YQ==", " Y\nQ==\n"]), json!("Yg=="))
        }
        FieldKind::Text => (json!(["7", 7]), json!("8")),
        FieldKind::Choice(texts) => (json!([texts[0]]), json!("other")),
        FieldKind::Number | FieldKind::SignedNumber => (json!([7, "7", " +7.0 "]), json!(8)),
        FieldKind::Bool => (json!([true, "T", 1, " true"]), json!(false)),
        FieldKind::Duration => (json!(["1h", 3600, " 60m"]), json!("1m")),
        FieldKind::Numbers => (json!([7, "7, 7", ["7"]]), json!([8, 7])),
        FieldKind::StringList => (json!(["7", 7, " 7 ,7", [7]]), json!(["8", " 7"])),
        FieldKind::Statements => (json!(["7", ["7", " "]]), json!(["8", "7"])),
        FieldKind::Networks => {
            // A final comma is invalid in a list that rejects every blank entry.
            let body = json!({ field.name: "::1," }).to_string();
            let checked = Body::read(body.as_bytes()).and_then(|body| body.check(&[*field]));
            let padded = format!(" 1.2.3.4/0{}", if checked.is_ok() { "," } else { " " });
            (
                json!(["0.0.0.0/0", padded, ["::ffff:0:0/96"]]),
                json!(["::1", "1.0.0.0/0"]),
            )
        }
        FieldKind::Map => (json!(["a=7", ["a=7"], { "a": 7 }]), json!(["b=8", "a=7"])),
        FieldKind::Object | FieldKind::Objects | FieldKind::Others => return None,
    })
}

#[test]
fn every_spelling_of_a_field_gets_the_same_decision() {
    let endpoints = ALL.iter().flat_map(|backend| backend.endpoints);
    let endpoints = endpoints.filter(|endpoint| endpoint.caller != EndpointAuth::Unauthenticated);
    for endpoint in endpoints.filter(|endpoint| takes_data(endpoint.verb)) {
        for field in endpoint.fields {
            let Some((Value::Array(same), other)) = spellings(field) else {
                continue;
            };
            let mut names: Vec<_> = field.spellings().map(|one| one.name).collect();
            let aliases = endpoint.fields.iter().filter(|one| {
                one.help
                    .replace('`', "")
                    .contains(&format!("name of {}.", field.name))
            });
            names.extend(aliases.map(|alias| alias.name));
            let all: Vec<_> = names
                .iter()
                .flat_map(|name| same.iter().map(|value| (*name, value)))
                .collect();
            for in_rule in all.iter().copied().filter(|(_, value)| !value.is_object()) {
                for sent in all.iter().copied() {
                    let decisions = ["allowed_parameters", "denied_parameters"]
                        .map(|key| passes(endpoint, key, in_rule, sent));
                    assert_eq!(
                        decisions,
                        [true, false],
                        "{}: {in_rule:?}, {sent:?}",
                        endpoint.path
                    );
                }
            }
            let decisions = ["allowed_parameters", "denied_parameters"]
                .map(|key| passes(endpoint, key, all[0], (field.name, &other)));
            assert_eq!(
                decisions,
                [false, !other.is_array()],
                "{}: {}",
                endpoint.path,
                field.name
            );
        }
    }
}

#[test]
fn a_value_that_is_stored_like_a_denied_one_is_denied() {
    let (mut compared, mut faults) = (0, Vec::new());
    for_each_example(|example, read| {
        for field in example.endpoint.fields {
            let (name, endpoint) = (field.name, example.endpoint);
            let is_text = matches!(
                field.kind,
                FieldKind::Text | FieldKind::StringList | FieldKind::Statements
            );
            // `passes` has no mount, so the LDAP test covers these.
            if matches!(field.compared_as, Some(Comparison::LikeNameInPath)) {
                continue;
            }
            let Some(current) = read.get(name).filter(|_| is_text) else {
                continue;
            };
            let current = current
                .get(0)
                .unwrap_or(current)
                .as_str()
                .filter(|text| !text.is_empty());
            for text in current.into_iter().chain(["ab", "7", "https://a.test"]) {
                let mut stored =
                    |text: &str| Some(example.attempt_with(name, &json!(text))?[name].take());
                // A field without effect stores every value alike.
                let Some(plain) =
                    stored(text).filter(|plain| stored("other").as_ref() != Some(plain))
                else {
                    continue;
                };
                for other in [
                    text.to_uppercase(),
                    format!(" {text}\n"),
                    format!("{text},"),
                    format!("{text}/"),
                    format!("0{text}"),
                ] {
                    if stored(&other).as_ref() == Some(&plain) {
                        compared += 1;
                        if passes(
                            endpoint,
                            "denied_parameters",
                            (name, &json!(text)),
                            (name, &json!(other)),
                        ) {
                            faults.push(format!("{} {name}={other:?}", endpoint.path));
                        }
                    }
                }
            }
        }
    });
    assert!(compared > 100, "{compared}");
    assert!(
        faults.is_empty(),
        "declare a Comparison for:\n{}",
        faults.join("\n")
    );
}

#[test]
fn null_counts_as_omitted_only_if_the_handler_ignores_it() {
    let (mut compared, mut faults) = (0, Vec::new());
    for_each_example(|example, read| {
        for field in example.endpoint.fields {
            let (name, endpoint) = (field.name, example.endpoint);
            let null = json!({ name: null }).to_string();
            let sent = ParameterReader::for_endpoint(endpoint, &[]).read(null.as_bytes());
            let is_omitted = (sent.unwrap().list.iter()).any(|one| one.origin == Origin::Omitted);
            if read.get(name).is_none() || !is_omitted {
                continue;
            }
            let before = example.cluster.store.clone();
            for value in ["60", "a=b", "https://a.test", "10.0.0.0/8"] {
                let mut body = example.body.clone();
                body[name] = json!(value);
                if example.cluster.write(&example.path, body).is_ok() {
                    break;
                }
            }
            let mut without = example.body.clone();
            without.as_object_mut().unwrap().remove(name);
            if let Some(after_null) = example.attempt_with(name, &Value::Null) {
                compared += 1;
                // A generated value, such as an ID, differs between any two attempts.
                let [one, other] = [without.clone(), without]
                    .map(|body| example.attempt(body).map(|mut read| read[name].take()));
                if one == other && one.as_ref() != Some(&after_null[name]) {
                    faults.push(format!("{} {name}", example.path));
                }
            }
            (example.cluster.store, example.cluster.cache) = (before, Default::default());
        }
    });
    assert!(compared > 100, "{compared}");
    assert!(
        faults.is_empty(),
        "declare `cleared_by_null` for:\n{}",
        faults.join("\n")
    );
}

#[test]
fn a_denied_key_version_is_denied_in_every_spelling() {
    let (mut cluster, mount) = cluster_with(&secrets::transit::BACKEND);
    let (token, key) = (cluster.child(), format!("{mount}/export/hmac-key/k"));
    (cluster.write(&format!("{mount}/keys/k"), json!({ "exportable": true }))).unwrap();
    for (denied, expected) in [(1, true), (2, false)] {
        deny(&mut cluster, &format!("{key}/{denied}"));
        for version in ["1", "01", "+1"] {
            let path = format!("{key}/{version}");
            let reply = send(&mut cluster, &token, &path, Verb::Read, &json!({}));
            assert_eq!(is_denied(&reply), expected, "{path}");
        }
    }
}

#[test]
fn a_lease_count_quota_covers_a_userpass_name_in_any_case() {
    let (mut cluster, _) = cluster_with(&auth::userpass::BACKEND);
    let login = json!({ "password": "p" });
    cluster.write("auth/m/users/ann", login.clone()).unwrap();
    cluster.log_in("auth/m/login/Ann", login.clone()).unwrap();
    let root = cluster.root.clone();
    let written = cluster.commit(|context, random| {
        let action = quota::WriteLeaseCount {
            name: Path::parse("q").unwrap(),
            path: "auth/m/login/Ann".to_owned(),
            inheritable: None,
            max: 1,
        };
        quota::write_lease_count(
            &authorize(context, &identify(context, &root)?, action)?,
            random,
        )
    });
    written.unwrap();
    // The test cluster does not update the counters, so the quota's initial scan finds the token.
    while cluster
        .commit(|context, random| quota::count_existing(context, 100, random))
        .unwrap()
    {}
    let error = cluster.log_in("auth/m/login/Ann", login).err().unwrap();
    assert!(error.to_string().contains("is exhausted"), "{error}");
}

/// Each row has the decision, a constraint, a path and a body.
const CASES: &str = r#"
    - denied_parameters = { valid_principals = ["root"] } | ssh/sign/r | {"valid_principals":"a, root"}
    - denied_parameters = { common_name = ["a.test"] } | pki/issue/r | {"common_name":"A.test"}
    - denied_parameters = { ip_sans = ["::1"] } | pki/issue/r | {"ip_sans":"0::01"}
    - denied_parameters = { serial_number = ["3a:0b"] } | pki/revoke | {"serial_number":"3A-0B"}
    - denied_parameters = { role = ["r"] } | pki/sign-verbatim/r | {}
    - denied_parameters = { hash_algorithm = ["sha1"] } | transit/sign/k/sha1 | {}
    - allowed_parameters = { algorithm = ["sha2-512"] } | transit/hmac/k/sha1 | {}
    + allowed_parameters = { input = [] } | transit/hmac/k/sha1 | {}
    + required_parameters = ["algorithm"] | transit/hmac/k/sha1 | {}
    - allowed_parameters = { bytes = [8] } | transit/random/9 | {}
    - denied_parameters = { context = ["YQ=="] } | transit/decrypt/k | {"batch_input":[{"context":"YQ=="}]}
    - denied_parameters = { name = ["admins"] } | identity/group | {"name":"Admins"}
    - denied_parameters = { name = ["admins"] } | identity/group/name/Admins | {}
    + denied_parameters = { name = [] } | identity/group/name/staff | {}
    - denied_parameters = { ttl = [] } | auth/m/role/r/token-ttl | {"token_ttl":1}
    - required_parameters = ["token_max_ttl"] | auth/m/role/r | {"token_max_ttl":null}
    + required_parameters = ["token_max_ttl"] | auth/m/role/r | {"max_ttl":1}
    + allowed_parameters = { token_policies = ["a", "b*"] } | auth/m/role/r | {"policies":"Bc,a"}
    - allowed_parameters = { token_policies = ["a*"] } | auth/m/role/r | {"policies":"a,b"}
    + allowed_parameters = { token_policies = ["a,b"] } | auth/m/role/r | {"policies":["b","a"]}
    - allowed_parameters = { token_policies = ["a"] policies = [] } | auth/m/role/r | {"policies":"b"}
    - denied_parameters = { token_policies = ["*,*"] } | auth/m/role/r | {"policies":["b","a"]}
    + allowed_parameters = { token_policies = ["a"] } | auth/m/role/r | {"policies":[]}
    - allowed_parameters = { token_bound_cidrs = ["10.0.0.0/8"] } | auth/m/role/r | {"token_bound_cidrs":[]}
    - allowed_parameters = { token_bound_cidrs = ["10.*"] } | auth/m/role/r | {"token_bound_cidrs":"10.0.0.1/0"}
    - allowed_parameters = { token_policies = [["a", "b"]] } | auth/m/role/r | {"policies":[]}
    - allowed_parameters = { creation_statements = [["a", "b"]] } | database/roles/r | {"creation_statements":["b","a"]}
    - denied_parameters = { creation_statements = ["*SUPER*"] } | database/roles/r | {"creation_statements":"QSBTVVBFUg=="}
    + allowed_parameters = { valid_principals = ["a,*"] } | ssh/sign/r | {"valid_principals":"a,b"}
    - denied_parameters = { metadata = ["env=prod"] } | auth/m/role/r/secret-id | {"metadata":"a=b, env = prod"}
    - denied_parameters = { other_sans = ["1.2.3;UTF8:a"] } | pki/issue/r | {"other_sans":"1.2.3;utf-8:a"}
    - denied_parameters = { salt_length = ["hash"] } | transit/sign/k | {"salt_length":-1}
    - denied_parameters = { ciphertext = ["vault:v1:YQ=="] } | transit/decrypt/k | {"ciphertext":" vault:v01:Y\nQ=="}
    - denied_parameters = { hmac = ["vault:v1:*"] } | transit/verify/k | {"hmac":"vault:v0:YQ=="}
    - allowed_parameters = { ttl = [] } | auth/m/role/r/token-ttl | {"token_ttl":1}
    - required_parameters = ["ttl"] | auth/m/role/r/token-ttl | {"token_ttl":1}
    - allowed_parameters = { ttl = [2] "*" = [] } | auth/m/role/r/token-ttl | {"token_ttl":1}
    - allowed_parameters = { ttl = [1] token_ttl = [2] } | auth/m/role/r/token-ttl | {"token_ttl":1}
    + allowed_parameters = { ttl = [1] token_ttl = [2] } | auth/m/role/r/token-ttl | {"token_ttl":2}
    - allowed_parameters = { secret_id_bound_cidrs = [] } | auth/m/role/r/bound-cidr-list | {"bound_cidr_list":"::1"}
    - denied_parameters = { secret_id_bound_cidrs = [] } | auth/m/role/r/bound-cidr-list | {"bound_cidr_list":"::1"}
    - allowed_parameters = { metadata = ["env=dev*"] } | auth/m/role/r/secret-id | {"metadata":"env=dev,env=prod"}
    + allowed_parameters = { metadata = ["env=dev*"] } | auth/m/role/r/secret-id | {"metadata":"env=dev1"}
    + allowed_parameters = { token_policies = ["a"] policies = ["b"] } | auth/m/role/r | {"policies":"b"}
    + allowed_parameters = { token_policies = [] policies = ["b"] } | auth/m/role/r | {"token_policies":"c"}
    - denied_parameters = { value = ["admin"] } | auth/github/map/teams/t | {"value":["x,admin"]}
    - denied_parameters = { groups = ["admin"] } | auth/ldap/users/u | {"groups":["x,admin"]}
    - allowed_parameters = { groups = ["x*"] } | auth/ldap/users/u | {"groups":["x,admin"]}
    + allowed_parameters = { groups = [["cn=a,dc=b"]] } | auth/ldap/users/u | {"groups":["cn=a,dc=b"]}
    - allowed_parameters = { groups = [["cn=a,dc=b"]] } | auth/ldap/users/u | {"groups":"cn=a,dc=b"}
    - denied_parameters = { ip_sans = ["10.0.0.1"] } | pki/issue/r | {"ip_sans":"::ffff:10.0.0.1"}
    - denied_parameters = { ext_key_usage_oids = ["1.2.3"] } | pki/roles/r | {"ext_key_usage_oids":"1.2.03"}
    - denied_parameters = { ext_key_usage_oids = ["1.2.3"] } | pki/sign-verbatim | {"ext_key_usage_oids":"1.2.03"}
    - denied_parameters = { policy_identifiers = ["1.2.3"] } | pki/roles/r | {"policy_identifiers":"{\"oid\":\"1.02.3\"}"}
    - denied_parameters = { required_extensions = ["1.2.3:*"] } | auth/cert/certs/c | {"required_extensions":"1.2.03:a"}
    - denied_parameters = { issuer_ref = ["default"] } | pki/roles/r | {"issuer_ref":""}
    - denied_parameters = { issuer_ref = ["default"] } | pki/root/sign-intermediate | {"issuer_ref":""}
    - denied_parameters = { cert_type = ["user"] } | ssh/sign/r | {"cert_type":""}
    - denied_parameters = { name = ["admin"] } | auth/cert/certs/ADMIN | {}
    - denied_parameters = { name = ["Admin"] } | auth/cert/certs/admin | {}
"#;

#[test]
fn constraints_follow_what_the_handler_does() {
    let (mut cluster, _) = cluster_with(&auth::approle::BACKEND);
    for backend in [
        &secrets::ssh::BACKEND,
        &secrets::pki::BACKEND,
        &secrets::database::BACKEND,
        &secrets::transit::BACKEND,
    ] {
        cluster.mount(backend.name, backend);
    }
    for backend in [
        &auth::cert::BACKEND,
        &auth::github::BACKEND,
        &auth::ldap::BACKEND,
    ] {
        cluster.mount(&format!("auth/{}", backend.name), backend);
    }
    for row in CASES.trim().lines().map(str::trim) {
        let parts: Vec<_> = row[2..].split(" | ").collect();
        let is_allowed = allows_write(&mut cluster, parts[0], parts[1], parts[2].parse().unwrap());
        assert_eq!(is_allowed, row.starts_with('+'), "{row}");
    }
}

#[test]
fn detailed_metadata_shows_only_what_metadata_permits() {
    let mut cluster = TestCluster::with_kv(1, 2);
    let token = cluster.child();
    for name in ["hr/open", "hr/closed"] {
        cluster
            .write(&format!("kv/data/{name}"), json!({ "data": { "k": "v" } }))
            .unwrap();
    }
    let list = |cluster: &mut TestCluster| {
        cluster.request_as(
            &token,
            "kv/detailed-metadata/hr/",
            TestRequest::List("", 100),
        )
    };
    deny(&mut cluster, "kv/metadata/hr/*");
    assert_eq!(reason(list(&mut cluster)), "PERMISSION_DENIED");
    for (name, is_denied) in [("hr", true), ("other", false)] {
        let rule = r#"path "kv/*" { capabilities = ["list"] } path "kv/metadata/hr/*" { policy = "deny" }"#;
        cluster.write_policy("maker", rule);
        let path = format!("kv/detailed-metadata/{name}/");
        assert_eq!(reports_denial(&mut cluster, &token, &path), is_denied);
    }
    let acl = compile(
        r#"path "kv/*" { policy = "read" } path "kv/metadata/*" { policy = "read" pagination_limit = 1 }"#,
    );
    let rows = cluster.commit(|context, _| {
        let rules = acl.list_rules(context, "kv/detailed-metadata/hr")?;
        Ok::<_, TokenError>(Plan {
            txn: Default::default(),
            response: rules.and_then(|rules| rules.page_rows()),
        })
    });
    assert_eq!(rows.unwrap().map(u32::from), Some(1));
    deny(&mut cluster, "kv/metadata/hr/closed");
    let details = list(&mut cluster).unwrap().key_info;
    assert!(
        details["open"].contains("current_version") && details["closed"] == "{}",
        "{details:?}"
    );
    cluster.write_policy("maker", r#"
        path "kv/detailed-metadata/*" { policy = "read" }
        path "kv/metadata/hr/" { policy = "read" list_scan_response_keys_filter_path = "{{.path}}{{.key}}" }
        path "kv/metadata/hr/open" { policy = "read" }"#);
    assert_eq!(list(&mut cluster).unwrap().keys, ["open"]);
}
