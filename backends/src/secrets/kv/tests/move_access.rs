//! Tests that a move gives the caller nothing beyond its access to the two names.

use tenure_core::{
    request_error::RequestError,
    token::{Context, identify},
    types::{TokenId, Ttl},
};

use super::rename::put;
use crate::testing::*;

const WILDCARD: &str = r#"path "*" { capabilities = ["create", "read", "update", "delete"] }"#;
const MOVE: TestRequest<'static> = TestRequest::Write(br#"{"destination": "new"}"#);

/// Written out again, so that a change to `MOVE_REQUIREMENTS` fails a test.
const GRANTS: [(&str, &str); 9] = [
    ("kv/move/old", "update"),
    ("kv/data/old", "read"),
    ("kv/metadata/old", "read"),
    ("kv/metadata/old", "delete"),
    ("kv/undelete/old", "update"),
    ("kv/data/new", "create"),
    ("kv/data/new", "update"),
    ("kv/metadata/new", "create"),
    ("kv/metadata/new", "update"),
];

/// Returns a cluster in which `old` has a deleted and a readable version, and a token.
fn cluster_with_secret() -> (TestCluster, TokenId) {
    let mut cluster = TestCluster::with_kv(1, 2);
    put(&mut cluster, "old", "hidden");
    cluster.delete("kv/data/old").unwrap();
    put(&mut cluster, "old", "visible");

    let token = cluster.child();
    (cluster, token)
}

fn move_with(cluster: &mut TestCluster, token: &TokenId, policy: &str) -> Result<(), RequestError> {
    cluster.write_policy("maker", policy);
    cluster.request_as(token, "kv/move/old", MOVE).map(drop)
}

fn rule(path: &str, capability: &str) -> String {
    format!("path \"{path}\" {{ capabilities = [\"{capability}\"] }}\n")
}

fn wildcard_except(path: &str) -> String {
    format!("{WILDCARD}\n{}", rule(path, "deny"))
}

#[test]
fn each_grant_is_necessary_and_together_they_suffice() {
    let (mut cluster, token) = cluster_with_secret();
    let policy_without = |omitted| {
        let grants = GRANTS.iter().filter(|grant| Some(**grant) != omitted);
        String::from_iter(grants.map(|(path, capability)| rule(path, capability)))
    };

    for (path, capability) in GRANTS {
        let policy = policy_without(Some((path, capability)));
        let message = move_with(&mut cluster, &token, &policy)
            .unwrap_err()
            .message;

        let expected = format!("permission denied: {capability} on {path}");
        assert!(message.starts_with(&expected), "{message}");
    }

    move_with(&mut cluster, &token, &policy_without(None)).unwrap();
}

#[test]
fn a_restricted_rule_denies_even_a_wrapped_move() {
    let (mut cluster, token) = cluster_with_secret();

    for (path, _) in &GRANTS[1..] {
        for restriction in [
            r#"denied_parameters = { "version" = [] }"#,
            r#"allowed_parameters = { "destination" = [] }"#,
            r#"required_parameters = ["destination"]"#,
            r#"min_wrapping_ttl = "1s""#,
            r#"mfa_methods = ["phone"]"#,
        ] {
            let restricted = format!(r#"path "{path}" {{ policy = "write" {restriction} }}"#);
            cluster.write_policy("maker", &format!("{WILDCARD}\n{restricted}"));

            let moved = cluster.commit(|context, random| {
                let wrapped = Context {
                    wrap_ttl: Ttl::from_seconds(60).ok(),
                    ..context
                };
                let caller = identify(wrapped, &token)?;
                plan(wrapped, &caller, "kv/move/old", MOVE, random)
            });

            let message = moved.map(drop).unwrap_err().message;
            assert!(message.contains(&format!(" on {path}")), "{message}");
        }
    }
}

#[test]
fn a_rule_on_move_can_constrain_the_destination() {
    let (mut cluster, token) = cluster_with_secret();

    for (pattern, expected) in [("team/*", "PERMISSION_DENIED"), ("ne*", "OK")] {
        let policy = format!(
            r#"{WILDCARD}
            path "kv/move/*" {{
              capabilities = ["update"]
              allowed_parameters = {{ "destination" = ["{pattern}"] }}
            }}"#
        );

        assert_eq!(reason(move_with(&mut cluster, &token, &policy)), expected);
    }
}

#[test]
fn undelete_is_required_only_while_a_version_can_be_restored() {
    let (mut cluster, token) = cluster_with_secret();
    let policy = wildcard_except("kv/undelete/old");
    let destroy = |cluster: &mut TestCluster, version: u64| {
        let versions = json!({"versions": [version]});
        cluster.write("kv/destroy/old", versions).unwrap();
    };

    destroy(&mut cluster, 1);
    let timed = json!({"delete_version_after": "10s"});
    cluster.write("kv/metadata/old", timed).unwrap();
    put(&mut cluster, "old", "deleted by time");
    cluster.advance_seconds(10);

    let moved = move_with(&mut cluster, &token, &policy);
    assert_eq!(reason(moved), "PERMISSION_DENIED");

    destroy(&mut cluster, 3);
    put(&mut cluster, "old", "not deleted yet");

    move_with(&mut cluster, &token, &policy).unwrap();
}

#[test]
fn a_move_does_not_escape_the_mounts_retention() {
    let (mut cluster, token) = cluster_with_secret();
    let policy = wildcard_except("kv/undelete/new");
    let timed = json!({"delete_version_after": "1h"});
    cluster.write("kv/config", timed).unwrap();

    let moved = move_with(&mut cluster, &token, &policy);
    assert_eq!(reason(moved), "PERMISSION_DENIED");

    let versions = json!({"versions": [2]});
    cluster.write("kv/destroy/old", versions).unwrap();
    put(&mut cluster, "old", "deleted in an hour");

    move_with(&mut cluster, &token, &policy).unwrap();
}

#[test]
fn a_misspelled_dry_run_moves_nothing() {
    let (mut cluster, _) = cluster_with_secret();

    let body = json!({"destination": "new", "dry-run": true});
    let error = cluster.write("kv/move/old", body).unwrap_err().to_string();

    assert!(error.contains("did you mean dry_run?"), "{error}");
    cluster.read("kv/data/old").unwrap();
}

#[test]
fn a_denial_does_not_reveal_whether_a_name_exists() {
    for denied in ["kv/data/old", "kv/data/new"] {
        let mut cluster = TestCluster::with_kv(1, 2);
        let token = cluster.child();
        let policy = wildcard_except(denied);
        let without_secrets = move_with(&mut cluster, &token, &policy).unwrap_err();

        for name in ["old", "new"] {
            put(&mut cluster, name, "one");

            let error = move_with(&mut cluster, &token, &policy).unwrap_err();
            assert_eq!(error.message, without_secrets.message);
        }
    }
}

#[test]
fn an_ancestors_token_is_checked_on_the_paths_of_the_namespace() {
    let mut cluster = TestCluster::new(1);
    let token = cluster.child();
    let root = cluster.namespace.clone();
    let shop = cluster.create_namespace("shop");

    cluster.namespace = shop.clone();
    cluster.mount("kv", &crate::secrets::kv::V2);
    put(&mut cluster, "old", "one");

    for (denied, expected) in [
        ("shop/kv/data/old", "PERMISSION_DENIED"),
        ("shop/kv/data/new", "PERMISSION_DENIED"),
        ("kv/data/old", "OK"),
    ] {
        cluster.namespace = root.clone();
        let policy = wildcard_except(denied).replace("\"*\"", "\"shop/*\"");
        cluster.write_policy("maker", &policy);

        cluster.namespace = shop.clone();
        let moved = cluster.request_as(&token, "kv/move/old", MOVE);
        assert_eq!(reason(moved), expected, "{denied}");
    }
}
