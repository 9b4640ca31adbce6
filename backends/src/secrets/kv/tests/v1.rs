//! Tests of kv version 1.

use tenure_core::state::{SecretNames, Secrets};

use crate::testing::*;

#[test]
fn value_is_replaced_whole_and_returned_verbatim() {
    let mut cluster = TestCluster::with_kv(1, 1);
    // Digits, key order and duplicate keys are preserved.
    let text = br#"{"z": 123456789012345678901234567890, "a":[1,2.50,{"b":null}],"z":1e99}"#;
    cluster.request("kv/a", TestRequest::Write(text)).unwrap();
    let reply = cluster.request("kv/a", TestRequest::Read(b"")).unwrap();
    assert_eq!(reply.data.as_slice(), text);
    assert_eq!(reply.lease_duration, Some(cluster.ttl.default_ttl()));
    cluster.write("kv/a", json!({"k": 1})).unwrap();
    assert_eq!(cluster.read("kv/a").unwrap(), json!({"k": 1}));
}

#[test]
fn delete_is_idempotent_and_leaves_nothing() {
    let mut cluster = TestCluster::with_kv(2, 1);
    cluster.write("kv/a/b", json!({"k": 1})).unwrap();
    for _ in 0..2 {
        cluster.delete("kv/a/b").unwrap();
    }
    assert_eq!(reason(cluster.read("kv/a/b")), "SECRET_NOT_FOUND");
    assert!(cluster.rows::<SecretNames>().is_empty() && cluster.rows::<Secrets>().is_empty());
}

#[test]
fn list_returns_one_level_with_trailing_slashes() {
    let mut cluster = TestCluster::with_kv(3, 1);
    for name in ["b", "a/x", "a", "c/d/e"] {
        cluster
            .write(&format!("kv/{name}"), json!({"k": 1}))
            .unwrap();
    }
    assert_eq!(cluster.list("kv/").unwrap(), ["a", "a/", "b", "c/"]);
    assert_eq!(cluster.list("kv").unwrap(), ["a", "a/", "b", "c/"]);
    assert_eq!(cluster.list("kv/a").unwrap(), ["x"]);
    assert_eq!(cluster.list("kv/c/").unwrap(), ["d/"]);
    assert_eq!(reason(cluster.list("kv/none/")), "SECRET_NOT_FOUND");
}

#[test]
fn scan_lists_secrets_recursively() {
    let mut cluster = TestCluster::with_kv(8, 1);
    for name in ["b", "a/x", "a", "c/d/e", "c/d"] {
        cluster
            .write(&format!("kv/{name}"), json!({"k": 1}))
            .unwrap();
    }
    assert_eq!(
        cluster.scan("kv/").unwrap(),
        ["a", "a/x", "b", "c/d", "c/d/e"]
    );
    assert_eq!(cluster.scan("kv/c").unwrap(), ["d", "d/e"]);
    assert!(cluster.scan("kv/none").unwrap().is_empty());
    for token in ["x", "00"] {
        let result = cluster.request("kv", TestRequest::Scan(token, 2));
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
    // `list` and `scan` are separate capabilities.
    let rules = r#"path "kv/*" { capabilities = ["list"] }
        path "kv/c" { capabilities = ["scan"] }"#;
    cluster.write_policy("maker", rules);
    let child = cluster.child();
    let scan = TestRequest::Scan("", 10);
    assert_eq!(
        reason(cluster.request_as(&child, "kv/a", scan)),
        "PERMISSION_DENIED"
    );
    assert_eq!(
        cluster
            .request_as(&child, "kv/c/", scan)
            .unwrap()
            .keys
            .len(),
        2
    );
    let list = TestRequest::List("", 10);
    assert_eq!(
        reason(cluster.request_as(&child, "kv/c", list)),
        "PERMISSION_DENIED"
    );
}

#[test]
fn a_ttl_key_is_the_lease_duration() {
    let mut cluster = TestCluster::with_kv(4, 1);
    let cases = [
        (json!({"ttl": "1h"}), Some(3600)),
        (json!({"lease": 90}), Some(90)),
        (json!({"ttl": "never"}), None),
        (json!({"other": "1h"}), None),
    ];
    for (data, seconds) in cases {
        cluster.write("kv/a", data.clone()).unwrap();
        let duration = cluster
            .request("kv/a", TestRequest::Read(b""))
            .unwrap()
            .lease_duration;
        let expected = seconds.unwrap_or(cluster.ttl.default_ttl().as_seconds());
        assert_eq!(duration.unwrap().as_seconds(), expected, "{data}");
    }
}

#[test]
fn invalid_requests_are_rejected() {
    let mut cluster = TestCluster::with_kv(5, 1);
    assert_eq!(reason(cluster.write("kv/a", json!({}))), "INVALID_ARGUMENT");
    assert_eq!(
        reason(cluster.write("kv", json!({"k": 1}))),
        "UNSUPPORTED_OPERATION"
    );
    assert_eq!(
        reason(cluster.write("kv/", json!({"k": 1}))),
        "INVALID_ARGUMENT"
    );
    assert_eq!(reason(cluster.read("kv")), "SECRET_NOT_FOUND");
    cluster.write("kv/a", json!({"k": 1})).unwrap();
    assert_eq!(
        reason(cluster.patch("kv/a", json!({"k": 2}))),
        "UNSUPPORTED_OPERATION"
    );
}

#[test]
fn create_and_update_are_distinguished() {
    let mut cluster = TestCluster::with_kv(6, 1);
    assert!(!cluster.exists("kv/a"));
    cluster.write("kv/a", json!({"k": 1})).unwrap();
    assert!(cluster.exists("kv/a") && !cluster.exists("kv/b"));
}

/// The first change after an upgrade must migrate the version 1 value.
#[test]
fn upgrade_keeps_existing_secrets_as_version_1() {
    let mut cluster = TestCluster::with_kv(7, 1);
    cluster.write("kv/a/b", json!({"k": 1})).unwrap();
    cluster.write("kv/c", json!({"k": 2})).unwrap();
    cluster.upgrade("kv");
    let read = cluster.read("kv/data/a/b").unwrap();
    assert_eq!(
        (&read["data"], &read["metadata"]["version"]),
        (&json!({"k": 1}), &json!(1))
    );
    assert_eq!(cluster.list("kv/metadata/").unwrap(), ["a/", "c"]);
    assert!(cluster.exists("kv/data/a/b"));
    cluster
        .write("kv/data/a/b", json!({"data": {"k": 3}}))
        .unwrap();
    let first = cluster
        .read_with("kv/data/a/b", json!({"version": 1}))
        .unwrap();
    assert_eq!(reply_json(first)["data"], json!({"k": 1}));
    assert_eq!(
        cluster.read("kv/data/a/b").unwrap()["metadata"]["version"],
        json!(2)
    );
    cluster
        .write("kv/destroy/c", json!({"versions": [1]}))
        .unwrap();
    assert_eq!(
        cluster.read("kv/data/c").unwrap()["metadata"]["destroyed"],
        json!(true)
    );
    // No version 1 rows remain for the modified secrets.
    assert!(cluster.rows::<Secrets>().is_empty());
    cluster.delete("kv/metadata/a/b").unwrap();
    cluster.delete("kv/metadata/c").unwrap();
    assert!(cluster.rows::<SecretNames>().is_empty());
}
