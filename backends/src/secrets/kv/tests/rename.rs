//! Tests of `move/`: the data that arrives, and the requests that are rejected. The model test covers
//! its interaction with other requests, and the watch tests cover its events.

use tenure_core::{
    request_error::RequestError,
    state::{KvVersions, Secrets, Txn},
    token::Plan,
    types::limits::{KV_VERSIONS_MAX, SECRET_DATA_BYTES_MAX},
};

use crate::testing::*;

pub(super) fn put(cluster: &mut TestCluster, name: &str, value: &str) {
    let data = json!({"data": {"v": value}});
    cluster.write(&format!("kv/data/{name}"), data).unwrap();
}

fn rename(cluster: &mut TestCluster, source: &str, destination: &str) {
    let data = json!({"destination": destination});
    cluster.write(&format!("kv/move/{source}"), data).unwrap();
}

/// Returns the error of a move, after checking that a dry run predicts it and nothing is written.
fn rejection(cluster: &mut TestCluster, source: &str, destination: &str) -> RequestError {
    let before = cluster.store.records().clone();

    let [predicted, error] = [true, false].map(|dry_run| {
        let data = json!({"destination": destination, "dry_run": dry_run});
        cluster
            .write(&format!("kv/move/{source}"), data)
            .unwrap_err()
    });

    assert_eq!(predicted.message, error.message);
    assert!(*cluster.store.records() == before, "{destination}");
    error
}

#[test]
fn versions_and_metadata_arrive_unchanged() {
    let cluster = &mut TestCluster::with_kv(1, 2);
    for value in ["one", "two", "three"] {
        put(cluster, "app/old", value);
        cluster.advance_seconds(1);
    }

    let settings = json!({
        "cas_required": true,
        "metadata_cas_required": true,
        "max_versions": 7,
        "delete_version_after": "1h",
        "custom_metadata": {"owner": "shop"},
    });
    for (path, data) in [
        ("kv/destroy/app/old", json!({"versions": [1]})),
        ("kv/delete/app/old", json!({"versions": [2]})),
        ("kv/metadata/app/old", settings),
        ("kv/config", json!({"cas_required": true})),
    ] {
        cluster.write(path, data).unwrap();
    }
    let metadata = cluster.read("kv/metadata/app/old").unwrap();

    cluster.advance_seconds(1);
    rename(cluster, "app/old", "app/new");

    assert_eq!(cluster.read("kv/metadata/app/new").unwrap(), metadata);
    assert_eq!(cluster.scan("kv/metadata").unwrap(), ["app/new"]);
    assert_eq!(cluster.rows::<KvVersions>().len(), 2);

    let restore = json!({"versions": [2]});
    cluster.write("kv/undelete/app/new", restore).unwrap();
    let restored = cluster.read_with("kv/data/app/new", json!({"version": 2}));
    assert_eq!(reply_json(restored.unwrap())["data"]["v"], "two");
}

#[test]
fn a_dry_run_writes_nothing() {
    let cluster = &mut TestCluster::with_kv(2, 2);
    cluster.stores_events = true;
    put(cluster, "a", "one");
    let before = cluster.store.records().clone();

    let data = json!({"destination": "b", "dry_run": true});
    cluster.write("kv/move/a", data).unwrap();

    assert!(*cluster.store.records() == before);
}

#[test]
fn a_taken_or_invalid_name_is_rejected() {
    let cluster = &mut TestCluster::with_kv(3, 1);
    cluster.write("kv/upgraded", json!({"v": "old"})).unwrap();
    cluster.upgrade("kv");
    for name in ["a", "live", "deleted"] {
        put(cluster, name, "one");
    }
    cluster.delete("kv/data/deleted").unwrap();
    cluster.write("kv/metadata/empty", json!({})).unwrap();

    for (destination, problem) in [
        ("live", "already exists"),
        ("deleted", "already exists"),
        ("empty", "already exists"),
        ("upgraded", "already exists"),
        ("a", "must differ"),
        ("", "1 to 32 segments"),
        (&["x"; 33].join("/"), "1 to 32 segments"),
        (&"x".repeat(257), "must not exceed"),
        ("/b", "slash"),
        ("b/", "slash"),
        ("b//c", "slash"),
        ("../other/b", "\"..\""),
        ("b\n", "control characters"),
    ] {
        let message = rejection(cluster, "a", destination).message;
        assert!(message.starts_with("destination: "), "{message}");
        assert!(message.contains(problem), "{message}");
    }

    assert_eq!(rejection(cluster, "none", "b").reason, "SECRET_NOT_FOUND");
    assert_eq!(rejection(cluster, "a/", "b").reason, "INVALID_ARGUMENT");
}

#[test]
fn a_secret_from_version_1_is_converted() {
    let cluster = &mut TestCluster::with_kv(4, 1);
    cluster.write("kv/a", json!({"v": "old"})).unwrap();
    cluster.upgrade("kv");
    let secret = cluster.read("kv/data/a").unwrap();

    cluster.advance_seconds(1);
    rename(cluster, "a", "b");

    assert_eq!(cluster.read("kv/data/b").unwrap(), secret);
    assert_eq!(cluster.scan("kv/metadata").unwrap(), ["b"]);
    assert!(cluster.rows::<Secrets>().is_empty());
}

#[test]
fn a_history_must_fit_in_one_commit_and_one_version_always_does() {
    let cluster = &mut TestCluster::with_kv(5, 2);
    let largest = "x".repeat(SECRET_DATA_BYTES_MAX - r#"{"data":{"v":""}}"#.len());
    for _ in 0..2 {
        put(cluster, "a", &largest);
    }

    assert_eq!(rejection(cluster, "a", "b").reason, "TOO_LARGE");

    let oldest = json!({"versions": [1]});
    cluster.write("kv/destroy/a", oldest).unwrap();
    rename(cluster, "a", "b");

    assert!(cluster.read("kv/data/b").unwrap()["data"]["v"] == largest);
}

/// Each timed deletion has an index row, whose key grows with the depth of the name.
#[test]
#[ignore = "system: heavy load"]
fn the_rows_of_timed_deletions_count_towards_the_size() {
    let cluster = &mut TestCluster::with_kv(6, 2);
    let config = json!({"max_versions": KV_VERSIONS_MAX, "delete_version_after": "1h"});
    cluster.write("kv/config", config).unwrap();
    for _ in 0..KV_VERSIONS_MAX {
        put(cluster, "a", &"x".repeat(1_500));
    }

    let deep = ["b"; 32].join("/");
    assert_eq!(rejection(cluster, "a", &deep).reason, "TOO_LARGE");

    rename(cluster, "a", "b");
}

#[test]
fn a_version_without_its_row_stops_the_move() {
    let cluster = &mut TestCluster::with_kv(7, 2);
    put(cluster, "a", "one");

    let mut txn = Txn::default();
    txn.delete::<KvVersions>(&cluster.rows::<KvVersions>()[0].key);
    let removed = cluster.commit(|_, _| Ok::<_, RequestError>(Plan { txn, response: () }));
    removed.unwrap();

    assert_eq!(rejection(cluster, "a", "b").reason, "STORAGE");
}
