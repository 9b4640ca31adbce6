//! Tests of kv version 2.

use tenure_core::state::{KvMetadatas, KvVersions, SecretNames};

use crate::testing::*;

fn kv2_cluster(seed: u64) -> TestCluster {
    TestCluster::with_kv(seed, 2)
}

fn put(cluster: &mut TestCluster, name: &str, data: Value) -> Value {
    let path = format!("kv/data/{name}");
    cluster.write(&path, json!({"data": data})).unwrap()
}

#[test]
fn each_write_is_a_version() {
    let mut cluster = kv2_cluster(1);
    let first = put(&mut cluster, "a", json!({"k": 1}));
    assert_eq!(first["version"], json!(1));
    assert_eq!(first["deletion_time"], json!(""));
    assert_eq!(first["destroyed"], json!(false));
    assert_eq!(first["custom_metadata"], Value::Null);
    assert_eq!(first["created_time"], json!("2023-11-14T22:13:20Z"));
    put(&mut cluster, "a", json!({}));
    let old = cluster
        .read_with("kv/data/a", json!({"version": "1"}))
        .unwrap();
    assert_eq!(reply_json(old)["data"], json!({"k": 1}));
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], json!({}));
    let none = cluster.read_with("kv/data/a", json!({"version": 3}));
    assert_eq!(reason(none), "SECRET_NOT_FOUND");
}

#[test]
fn digits_are_kept() {
    let mut cluster = kv2_cluster(2);
    let number = "123456789012345678901234567890.10";
    let text = format!(r#"{{"data":{{"n": {number}, "o":{{"x":1}}}}}}"#);
    cluster
        .request("kv/data/a", TestRequest::Write(text.as_bytes()))
        .unwrap();
    cluster
        .patch("kv/data/a", json!({"data": {"o": {"y": 2}}}))
        .unwrap();
    let read = cluster
        .request("kv/data/a", TestRequest::Read(b""))
        .unwrap();
    let read = String::from_utf8(read.data.to_vec()).unwrap();
    assert!(read.contains(&format!(r#""n":{number}"#)), "{read}");
}

#[test]
fn cas_created_time_detects_a_replaced_secret() {
    let mut cluster = kv2_cluster(3);
    let write = |cluster: &mut TestCluster, cas: u64, time: &serde_json::Value| {
        let options = json!({"cas": cas, "cas_created_time": time});
        cluster.write("kv/data/a", json!({"data": {}, "options": options}))
    };
    let original = write(&mut cluster, 0, &json!("")).unwrap()["created_time"].take();

    cluster.delete("kv/metadata/a").unwrap();
    assert_eq!(reason(write(&mut cluster, 0, &original)), "CAS_MISMATCH");

    cluster.advance_seconds(1);
    let replacement = write(&mut cluster, 0, &json!(null)).unwrap()["created_time"].take();
    assert_eq!(reason(write(&mut cluster, 1, &original)), "CAS_MISMATCH");
    write(&mut cluster, 1, &replacement).unwrap();
}

#[test]
fn cas_and_cas_required() {
    let mut cluster = kv2_cluster(3);
    let write = |cluster: &mut TestCluster, cas: u64| {
        cluster.write(
            "kv/data/a",
            json!({"data": {"k": cas}, "options": {"cas": cas}}),
        )
    };
    assert_eq!(reason(write(&mut cluster, 1)), "CAS_MISMATCH");
    write(&mut cluster, 0).unwrap();
    assert_eq!(reason(write(&mut cluster, 0)), "CAS_MISMATCH");
    write(&mut cluster, 1).unwrap();
    cluster
        .write("kv/config", json!({"cas_required": true}))
        .unwrap();
    let config = cluster.read("kv/config").unwrap();
    let expected = json!({
        "cas_required": true, "delete_version_after": "0s", "max_versions": 0,
        "metadata_cas_required": false,
    });
    assert_eq!(config, expected);
    let without_cas = cluster.write("kv/data/a", json!({"data": {}}));
    assert_eq!(reason(without_cas), "CAS_REQUIRED");
    let without_cas = cluster.patch("kv/data/a", json!({"data": {}}));
    assert_eq!(reason(without_cas), "CAS_REQUIRED");
    write(&mut cluster, 2).unwrap();
    cluster
        .write("kv/config", json!({"cas_required": "false"}))
        .unwrap();
    cluster
        .write("kv/metadata/a", json!({"cas_required": true}))
        .unwrap();
    assert_eq!(
        reason(cluster.write("kv/data/a", json!({"data": {}}))),
        "CAS_REQUIRED"
    );
    put(&mut cluster, "b", json!({}));
    let invalid = cluster.write("kv/data/b", json!({"data": {}, "options": {"cas": "x"}}));
    assert_eq!(reason(invalid), "INVALID_ARGUMENT");
    let none = cluster.write("kv/data/b", json!({"data": {}, "options": {"cas": -1}}));
    assert_eq!(reason(none), "CAS_MISMATCH");
}

#[test]
fn deleted_version_is_hidden_and_can_be_undeleted() {
    let mut cluster = kv2_cluster(4);
    put(&mut cluster, "a", json!({"k": 1}));
    cluster.delete("kv/data/a").unwrap();
    let reply = cluster
        .request("kv/data/a", TestRequest::Read(b""))
        .unwrap();
    assert!(reply.deleted);
    let read = reply_json(reply);
    assert_eq!(
        (&read["data"], &read["metadata"]["version"]),
        (&Value::Null, &json!(1))
    );
    assert_ne!(read["metadata"]["deletion_time"], json!(""));
    assert_eq!(
        cluster.read("kv/subkeys/a").unwrap()["subkeys"],
        Value::Null
    );
    assert_eq!(
        reason(cluster.patch("kv/data/a", json!({"data": {}}))),
        "SECRET_NOT_FOUND"
    );
    cluster
        .write("kv/undelete/a", json!({"versions": [1]}))
        .unwrap();
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], json!({"k": 1}));
    cluster
        .write("kv/delete/a", json!({"versions": ["1", 7]}))
        .unwrap();
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], Value::Null);
    // The next write continues the version numbering.
    assert_eq!(put(&mut cluster, "a", json!({}))["version"], json!(2));
    for action in ["delete", "undelete", "destroy"] {
        cluster
            .write(&format!("kv/{action}/none"), json!({"versions": [1]}))
            .unwrap();
        let missing = cluster.write(&format!("kv/{action}/a"), json!({}));
        assert_eq!(reason(missing), "INVALID_ARGUMENT", "{action}");
    }
}

/// Destroying a version must remove its data from the store.
#[test]
fn destroy_is_permanent() {
    let mut cluster = kv2_cluster(5);
    put(&mut cluster, "a", json!({"k": 1}));
    put(&mut cluster, "a", json!({"k": 2}));
    cluster
        .write("kv/destroy/a", json!({"versions": [2]}))
        .unwrap();
    assert_eq!(cluster.rows::<KvVersions>().len(), 1);
    cluster
        .write("kv/undelete/a", json!({"versions": [2]}))
        .unwrap();
    let reply = cluster
        .request("kv/data/a", TestRequest::Read(b""))
        .unwrap();
    assert!(reply.deleted);
    assert_eq!(reply_json(reply)["metadata"]["destroyed"], json!(true));
    let first = cluster
        .read_with("kv/data/a", json!({"version": 1}))
        .unwrap();
    assert_eq!(reply_json(first)["data"], json!({"k": 1}));
}

#[test]
fn deleting_the_metadata_deletes_everything() {
    let mut cluster = kv2_cluster(6);
    put(&mut cluster, "a/b", json!({"k": 1}));
    put(&mut cluster, "a/b", json!({"k": 2}));
    cluster.delete("kv/metadata/a/b").unwrap();
    cluster.delete("kv/metadata/a/b").unwrap();
    assert_eq!(reason(cluster.read("kv/data/a/b")), "SECRET_NOT_FOUND");
    assert_eq!(reason(cluster.read("kv/metadata/a/b")), "SECRET_NOT_FOUND");
    assert!(cluster.rows::<KvVersions>().is_empty() && cluster.rows::<KvMetadatas>().is_empty());
    assert!(cluster.rows::<SecretNames>().is_empty());
    assert_eq!(put(&mut cluster, "a/b", json!({}))["version"], json!(1));
}

#[test]
fn paths_of_kv_2() {
    let mut cluster = kv2_cluster(7);
    put(&mut cluster, "a/b", json!({}));
    put(&mut cluster, "c", json!({}));
    assert_eq!(cluster.list("kv/metadata/").unwrap(), ["a/", "c"]);
    assert_eq!(cluster.list("kv/metadata/a").unwrap(), ["b"]);
    assert_eq!(reason(cluster.list("kv/metadata/none")), "SECRET_NOT_FOUND");
    assert_eq!(cluster.scan("kv/metadata/").unwrap(), ["a/b", "c"]);
    for listed in [cluster.list("kv/data/"), cluster.scan("kv/data/")] {
        assert_eq!(reason(listed), "UNSUPPORTED_OPERATION");
    }
    assert_eq!(reason(cluster.read("kv/a/b")), "NOT_A_VERSIONED_PATH");
    assert_eq!(
        reason(cluster.write("kv/c", json!({"k": 1}))),
        "NOT_A_VERSIONED_PATH"
    );
    assert_eq!(reason(cluster.list("kv/")), "NOT_A_VERSIONED_PATH");
    assert_eq!(reason(cluster.read("kv/config/x")), "NOT_A_VERSIONED_PATH");
    assert_eq!(
        reason(cluster.write("kv/data", json!({"data": {}}))),
        "NOT_A_VERSIONED_PATH"
    );
    for nameless in ["kv/data", "kv/metadata", "kv/subkeys"] {
        assert_eq!(reason(cluster.read(nameless)), "NOT_A_VERSIONED_PATH");
    }
    assert_eq!(
        reason(cluster.write("kv/data/c", json!({"k": 1}))),
        "INVALID_ARGUMENT"
    );
    assert!(
        cluster.exists("kv/data/c") && cluster.exists("kv/config") && !cluster.exists("kv/data/d")
    );
}

/// The oldest version must be pruned by the write that exceeds the limit.
#[test]
fn max_versions_prunes_old_versions() {
    let mut cluster = kv2_cluster(8);
    let retained = |cluster: &mut TestCluster, name: &str| {
        let metadata = cluster.read(&format!("kv/metadata/{name}")).unwrap();
        let versions = metadata["versions"].as_object().unwrap().len();
        (versions, metadata["oldest_version"].clone())
    };
    for number in 0..12 {
        put(&mut cluster, "ten", json!({"k": number}));
    }
    assert_eq!(retained(&mut cluster, "ten"), (10, json!(3)));
    cluster
        .write("kv/metadata/two", json!({"max_versions": 2}))
        .unwrap();
    for number in 1..=3 {
        put(&mut cluster, "two", json!({"k": number}));
    }
    assert_eq!(retained(&mut cluster, "two"), (2, json!(2)));
    let pruned = cluster.read_with("kv/data/two", json!({"version": 1}));
    assert_eq!(reason(pruned), "SECRET_NOT_FOUND");
    cluster
        .write("kv/config", json!({"max_versions": 1}))
        .unwrap();
    put(&mut cluster, "one", json!({}));
    put(&mut cluster, "one", json!({}));
    assert_eq!(retained(&mut cluster, "one"), (1, json!(2)));
    assert_eq!(cluster.rows::<KvVersions>().len(), 13);
    let over_limit = json!({"max_versions": 1001});
    assert_eq!(
        reason(cluster.write("kv/config", over_limit)),
        "INVALID_ARGUMENT"
    );
}

#[test]
fn custom_metadata_is_kept_and_patched() {
    let mut cluster = kv2_cluster(9);
    let metadata = json!({"max_versions": 5, "custom_metadata": {"a": "1"}});
    cluster.write("kv/metadata/a", metadata).unwrap();
    let written = put(&mut cluster, "a", json!({"k": 1}));
    assert_eq!(written["custom_metadata"], json!({"a": "1"}));
    let patch = json!({"custom_metadata": {"b": "2"}});
    cluster.patch("kv/metadata/a", patch).unwrap();
    let data = cluster.read("kv/metadata/a").unwrap();
    assert_eq!(data["custom_metadata"], json!({"a": "1", "b": "2"}));
    assert_eq!(data["max_versions"], json!(5));
    cluster
        .patch("kv/metadata/a", json!({"custom_metadata": {"a": null}}))
        .unwrap();
    assert_eq!(
        cluster.read("kv/metadata/a").unwrap()["custom_metadata"],
        json!({"b": "2"})
    );
    cluster
        .write("kv/metadata/a", json!({"custom_metadata": {}}))
        .unwrap();
    assert_eq!(
        cluster.read("kv/metadata/a").unwrap()["custom_metadata"],
        Value::Null
    );
    for invalid in [
        json!({"n": {"x": 1}}),
        json!({"n": [1]}),
        json!("x"),
        json!({"k".repeat(129): "v"}),
    ] {
        let written = cluster.write("kv/metadata/b", json!({"custom_metadata": invalid}));
        assert_eq!(reason(written), "INVALID_ARGUMENT");
    }
    assert_eq!(
        reason(cluster.patch("kv/metadata/b", json!({}))),
        "SECRET_NOT_FOUND"
    );
    let numbers = br#"{"custom_metadata": {"n": 1.50, "t": true}}"#;
    cluster
        .request("kv/metadata/b", TestRequest::Write(numbers))
        .unwrap();
    let data = cluster.read("kv/metadata/b").unwrap();
    assert_eq!(data["custom_metadata"], json!({"n": "1.50", "t": "1"}));
}

#[test]
fn custom_metadata_is_validated_as_in_vault() {
    let mut cluster = TestCluster::with_kv(40, 2);
    let valid = json!({"owner é": "e\u{301} 😀, <a@b>"});
    cluster
        .write("kv/metadata/a", json!({ "custom_metadata": valid }))
        .unwrap();
    for (invalid, expected) in [
        (json!({"a": ""}), "empty value"),
        (json!({"a": "x\n"}), "unprintable"),
        (json!({"a": "x\u{a0}y"}), "unprintable"),
        (json!({"a\u{200b}": "x"}), "unprintable"),
        (json!({"a": "x".repeat(513)}), "512 bytes"),
        (json!({"": "x"}), "128 bytes"),
    ] {
        let data = json!({ "custom_metadata": invalid });
        let written = cluster.write("kv/metadata/a", data.clone());
        for result in [written, cluster.patch("kv/metadata/a", data)] {
            let error = result.unwrap_err().to_string();
            assert!(
                error.starts_with("custom_metadata validation failed"),
                "{error}"
            );
            assert!(error.contains(expected), "{error}");
        }
    }
    assert_eq!(
        cluster.read("kv/metadata/a").unwrap()["custom_metadata"],
        valid
    );
}

/// An empty `cas` value means 0, so it must not overwrite an existing secret.
#[test]
fn empty_cas_means_version_zero() {
    let mut cluster = kv2_cluster(13);
    for (name, empty) in ["a", "b", "c"]
        .iter()
        .zip([json!(null), json!(""), json!("0")])
    {
        let body = json!({"data": {"by": "first"}, "options": {"cas": empty}});
        let path = format!("kv/data/{name}");
        cluster.write(&path, body).unwrap();
        let body = json!({"data": {"by": "second"}, "options": {"cas": empty}});
        assert_eq!(reason(cluster.write(&path, body.clone())), "CAS_MISMATCH");
        assert_eq!(reason(cluster.patch(&path, body)), "CAS_MISMATCH");
        assert_eq!(cluster.read(&path).unwrap()["data"]["by"], json!("first"));
    }
    // Empty options request no check-and-set.
    for options in [json!(null), json!({})] {
        let body = json!({"data": {"by": "third"}, "options": options});
        cluster.write("kv/data/a", body).unwrap();
    }
}

/// Checks how many of 13 versions are kept for each combination of mount and secret settings, where
/// 0 means unset. The results match Vault and OpenBao.
#[test]
fn greater_max_versions_applies() {
    let mut cluster = kv2_cluster(14);
    for (mount, secret_max, retained) in [
        (0, 0, 10),
        (0, 1, 1),
        (0, 12, 12),
        (1, 0, 1),
        (1, 6, 6),
        (6, 0, 6),
        (6, 2, 6),
        (6, 12, 12),
        (12, 3, 12),
    ] {
        let config = json!({"max_versions": mount});
        cluster.write("kv/config", config).unwrap();
        let secret_config = json!({"max_versions": secret_max});
        cluster.write("kv/metadata/a", secret_config).unwrap();
        for number in 0..13 {
            put(&mut cluster, "a", json!({"k": number}));
        }
        let metadata = cluster.read("kv/metadata/a").unwrap();
        let versions = metadata["versions"].as_object().unwrap().len();
        assert_eq!(versions, retained, "{mount} {secret_max}");
        cluster.delete("kv/metadata/a").unwrap();
    }
}

#[test]
fn metadata_cas_checks_metadata_version() {
    let mut cluster = kv2_cluster(15);
    let write = |cluster: &mut TestCluster, body| reason(cluster.write("kv/metadata/a", body));
    let version = |cluster: &mut TestCluster| {
        let data = cluster.read("kv/metadata/a").unwrap();
        data["current_metadata_version"].clone()
    };
    put(&mut cluster, "a", json!({}));
    assert_eq!(version(&mut cluster), json!(0));
    let required = json!({"metadata_cas_required": true});
    cluster.write("kv/config", required.clone()).unwrap();
    assert_eq!(
        write(&mut cluster, json!({"max_versions": 3})),
        "CAS_REQUIRED"
    );
    let first = json!({"max_versions": 3, "metadata_cas": 0});
    assert_eq!(write(&mut cluster, first.clone()), "OK");
    assert_eq!(write(&mut cluster, first), "CAS_MISMATCH");
    let null_cas = json!({"max_versions": 4, "metadata_cas": null});
    assert_eq!(write(&mut cluster, null_cas), "CAS_MISMATCH");
    let patched = cluster.patch(
        "kv/metadata/a",
        json!({"max_versions": 4, "metadata_cas": 1}),
    );
    assert_eq!(reason(patched), "OK");
    // Writing the secret's data does not change the metadata version.
    put(&mut cluster, "a", json!({}));
    assert_eq!(version(&mut cluster), json!(2));
    let not_required = json!({"metadata_cas_required": false});
    cluster.write("kv/config", not_required).unwrap();
    assert_eq!(write(&mut cluster, required), "OK");
    assert_eq!(
        write(&mut cluster, json!({"max_versions": 5})),
        "CAS_REQUIRED"
    );
}

/// A negative `delete_version_after` on the mount disables automatic deletion.
#[test]
fn mount_can_disable_delete_version_after() {
    let mut cluster = kv2_cluster(16);
    let metadata = json!({"delete_version_after": "1h"});
    cluster.write("kv/metadata/a", metadata).unwrap();
    let config = |cluster: &mut TestCluster, after: Value| {
        let written = json!({"delete_version_after": after});
        cluster.write("kv/config", written).unwrap();
        cluster.read("kv/config").unwrap()["delete_version_after"].clone()
    };
    let has_deletion_time =
        |cluster: &mut TestCluster| put(cluster, "a", json!({}))["deletion_time"] != json!("");
    for negative in [json!("-1s"), json!(-5), json!("-2h")] {
        assert_eq!(config(&mut cluster, negative), json!("-1s"));
        assert!(!has_deletion_time(&mut cluster));
    }
    assert_eq!(config(&mut cluster, json!("0s")), json!("0s"));
    assert!(has_deletion_time(&mut cluster));
    let metadata = json!({"delete_version_after": "-1s"});
    assert_eq!(
        reason(cluster.write("kv/metadata/a", metadata)),
        "INVALID_ARGUMENT"
    );
}

#[test]
fn a_patch_merges() {
    let mut cluster = kv2_cluster(10);
    put(
        &mut cluster,
        "a",
        json!({"a": "1", "b": "2", "n": {"x": "1", "y": "2"}, "l": [1, {"z": null}]}),
    );
    let patch = json!({"b": null, "c": "3", "n": {"y": "9"}, "new": {"in": {"gone": null, "is": 1}}, "a": {"o": 1}});
    let patched = cluster.patch("kv/data/a", json!({"data": patch})).unwrap();
    assert_eq!(patched["version"], json!(2));
    let expected = json!({"a": {"o": 1}, "c": "3", "n": {"x": "1", "y": "9"},
        "new": {"in": {"is": 1}}, "l": [1, {"z": null}]});
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], expected);
    assert_eq!(
        reason(cluster.patch("kv/data/none", json!({"data": {}}))),
        "SECRET_NOT_FOUND"
    );
    let stale = cluster.patch("kv/data/a", json!({"data": {}, "options": {"cas": 1}}));
    assert_eq!(reason(stale), "CAS_MISMATCH");
}

/// A version becomes unreadable at its deletion time, without waiting for a cleanup.
#[test]
fn versions_are_deleted_after_configured_time() {
    let mut cluster = kv2_cluster(11);
    cluster
        .write("kv/config", json!({"delete_version_after": "10s"}))
        .unwrap();
    cluster
        .write("kv/metadata/a", json!({"delete_version_after": "2s"}))
        .unwrap();
    cluster
        .write("kv/metadata/b", json!({"delete_version_after": "1h"}))
        .unwrap();
    let time = |written: Value| written["deletion_time"].as_str().unwrap().to_owned();
    assert_eq!(
        time(put(&mut cluster, "a", json!({}))),
        "2023-11-14T22:13:22Z"
    );
    // The mount's setting caps the secret's.
    assert_eq!(
        time(put(&mut cluster, "b", json!({}))),
        "2023-11-14T22:13:30Z"
    );
    assert_eq!(
        cluster.read("kv/metadata/b").unwrap()["delete_version_after"],
        json!("1h0m0s")
    );
    cluster.advance_seconds(1);
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], json!({}));
    cluster.advance_seconds(1);
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], Value::Null);
    cluster
        .write("kv/undelete/a", json!({"versions": [1]}))
        .unwrap();
    cluster.advance_seconds(3600);
    assert_eq!(cluster.read("kv/data/a").unwrap()["data"], json!({}));
}

#[test]
fn subkeys_show_no_values() {
    let mut cluster = kv2_cluster(12);
    put(
        &mut cluster,
        "a",
        json!({"a": "1", "n": {"x": "1", "d": {"e": 1}}, "l": [1], "o": {}}),
    );
    let read = cluster.read("kv/subkeys/a").unwrap();
    let expected = json!({"a": null, "n": {"x": null, "d": {"e": null}}, "l": null, "o": null});
    assert_eq!(read["subkeys"], expected);
    assert_eq!(read["metadata"]["version"], json!(1));
    let flat = cluster
        .read_with("kv/subkeys/a", json!({"depth": 1}))
        .unwrap();
    assert_eq!(
        reply_json(flat)["subkeys"],
        json!({"a": null, "n": null, "l": null, "o": null})
    );
}
