//! Tests of the events that a watcher receives, for each way that a secret changes and each kind of
//! policy.

use tenure_core::{
    event,
    state::{KvDeletions, SecretEvent, SecretEvents, Txn, View},
    token::{Plan, identify},
    types::{ClusterVersion, TokenId, UnixMillis},
};

use super::*;
use crate::{
    Page,
    testing::{TestCluster, json, reason},
};

fn cluster(version: u32) -> TestCluster {
    let mut cluster = TestCluster::with_kv(1, version);
    cluster.stores_events = true;
    cluster
}

fn put(cluster: &mut TestCluster, name: &str, value: u32) {
    let path = format!("kv/data/{name}");
    (cluster.write(&path, json!({"data": {"n": value}}))).unwrap();
}

fn revision(cluster: &TestCluster) -> u64 {
    View::root(&cluster.store, &cluster.barrier).revision()
}

/// Returns a token with only this policy.
fn token(cluster: &mut TestCluster, policy: &str) -> TokenId {
    let token = cluster.child();
    cluster.write_policy("maker", policy);
    token
}

/// Describes what a watch on the mount `kv` delivers: the state, or the changes after a revision. A
/// path that is empty or ends in "/" is a prefix, and "*" marks the events of the latest version.
fn watch(
    cluster: &mut TestCluster,
    token: &TokenId,
    path: &str,
    after: Option<u64>,
) -> Result<Vec<String>, RequestError> {
    let request = WatchRequest {
        mount: "kv",
        path,
        is_prefix: path.is_empty() || path.ends_with('/'),
    };
    cluster.commit(|context, random| {
        let caller = identify(context, token)?;
        let (target, _) = WatchTarget::authorize(context, &caller, request)?;
        let (mut events, mut lines) = (Vec::new(), Vec::new());
        match after {
            None => {
                let mut next = String::new();
                loop {
                    let page = Page {
                        after: &next,
                        limit: 2,
                    };
                    let (state, token) = target.state(context, page, random)?;
                    events.extend(state);
                    next = token;
                    if next.is_empty() {
                        break;
                    }
                }
                events.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
            }
            Some(after) => {
                for (revision, row) in event::secret_page(context.view, (after, u64::MAX), 999)? {
                    for event in &row {
                        if target.is_interrupted_by(event) {
                            return Err(RequestError::new(ErrorKind::Storage, "INTERRUPTED", ""));
                        }
                        if let SecretEvent::Changed(change) = event {
                            events.extend(target.events(change, revision));
                        }
                    }
                }
            }
        }
        for event in events {
            if !target.is_visible(context, &caller, &event.name)? {
                continue;
            }
            let operation = match event.operation {
                Some(operation) => format!("{operation:?}"),
                None if event.is_deleted => "Deleted".to_owned(),
                None => "Current".to_owned(),
            };
            let value = target.value(context, &caller, &event, random)?;
            let value = value.map(|value| format!(" {}", String::from_utf8_lossy(&value.data)));
            let (name, latest) = (event.name.as_str(), if event.is_latest { "*" } else { "" });
            let (version, value) = (event.version, value.unwrap_or_default());
            lines.push(format!("{operation} {name} {version}{latest}{value}"));
        }
        Ok(Plan {
            txn: Txn::default(),
            response: lines,
        })
    })
}

/// Returns the changes that `change` causes in the whole mount.
fn changes(cluster: &mut TestCluster, change: impl FnOnce(&mut TestCluster)) -> Vec<String> {
    let (root, before) = (cluster.root.clone(), revision(cluster));
    change(cluster);
    watch(cluster, &root, "", Some(before)).unwrap()
}

/// Runs the deletion job until it has no work.
fn run_job(cluster: &mut TestCluster) {
    let mut cursor = None;
    loop {
        let next = cluster.commit(|context, _| {
            let step = event::backfill_deletions(context, cursor.as_ref(), 2)?;
            Ok::<_, RequestError>(step.unwrap_or(Plan {
                txn: Txn::default(),
                response: None,
            }))
        });
        cursor = next.unwrap();
        if cursor.is_none() {
            break;
        }
    }
    let from = UnixMillis::default();
    while (cluster.commit(|context, _| event::report_due_deletions(context, from, 2)))
        .unwrap()
        .is_some()
    {}
}

#[test]
fn every_change_to_a_versioned_secret_has_an_event() {
    let cluster = &mut cluster(2);
    let mut check = |method: &str, path: &str, data, expected: &[&str]| {
        let seen = changes(cluster, |cluster| match method {
            "write" => drop(cluster.write(path, data).unwrap()),
            "patch" => drop(cluster.patch(path, data).unwrap()),
            _ => cluster.delete(path).unwrap(),
        });
        assert_eq!(seen, expected, "{method} {path}");
    };
    let (data, versions) = (
        |n| json!({"data": {"n": n}}),
        |list: &[u64]| json!({"versions": list}),
    );
    check(
        "write",
        "kv/metadata/a",
        json!({"max_versions": 2}),
        &["Metadata a 0"],
    );
    check("write", "kv/data/a", data(1), &[r#"Write a 1* {"n":1}"#]);
    check("patch", "kv/data/a", data(2), &[r#"Write a 2* {"n":2}"#]);
    check(
        "write",
        "kv/data/a",
        data(3),
        &[r#"Write a 3* {"n":3}"#, "Prune a 1"],
    );
    check("delete", "kv/data/a", json!({}), &["Delete a 3*"]);
    check("delete", "kv/data/a", json!({}), &[]);
    check(
        "write",
        "kv/delete/a",
        versions(&[2, 3, 9]),
        &["Delete a 2"],
    );
    let restored = ["Undelete a 2", r#"Undelete a 3* {"n":3}"#];
    check("write", "kv/undelete/a", versions(&[2, 3]), &restored);
    check(
        "write",
        "kv/destroy/a",
        versions(&[2, 3]),
        &["Destroy a 2", "Destroy a 3*"],
    );
    check(
        "patch",
        "kv/metadata/a",
        json!({"max_versions": 3}),
        &["Metadata a 0"],
    );
    check("delete", "kv/metadata/a", json!({}), &["Remove a 0*"]);
    check("delete", "kv/metadata/a", json!({}), &[]);
}

#[test]
fn an_event_never_carries_the_value_of_another_write() {
    let v1 = changes(&mut cluster(1), |cluster| {
        cluster.write("kv/a", json!({"n": 1})).unwrap();
        cluster.delete("kv/a").unwrap();
        cluster.write("kv/a", json!({"n": 2})).unwrap();
        cluster.write("kv/a", json!({"n": 3})).unwrap();
    });
    let last = r#"Write a 0* {"n":3}"#;
    assert_eq!(v1, ["Write a 0*", "Remove a 0*", "Write a 0*", last]);

    let v2 = changes(&mut cluster(2), |cluster| {
        put(cluster, "a", 1);
        cluster.delete("kv/metadata/a").unwrap();
        (2..=4).for_each(|n| put(cluster, "a", n));
        (cluster.write("kv/destroy/a", json!({"versions": [2]}))).unwrap();
        cluster.delete("kv/data/a").unwrap();
    });
    let expected = [
        "Write a 1*",
        "Remove a 0*",
        r#"Write a 1* {"n":2}"#,
        "Write a 2*",
        "Write a 3*",
        "Destroy a 2",
        "Delete a 3*",
    ];
    assert_eq!(v2, expected);
}

#[test]
fn the_state_has_the_latest_version_of_each_secret_below_the_prefix() {
    let cluster = &mut cluster(1);
    cluster.write("kv/app/old", json!({"n": 0})).unwrap();
    let (root, before) = (cluster.root.clone(), revision(cluster));
    cluster.upgrade("kv");
    for name in ["app", "apple/a", "app/a", "app/a", "app/b/c", "app/gone"] {
        put(cluster, name, 1);
    }
    cluster.delete("kv/data/app/gone").unwrap();
    cluster.write("kv/metadata/app/empty", json!({})).unwrap();
    let expected = [
        r#"Current app/a 2* {"n":1}"#,
        r#"Current app/b/c 1* {"n":1}"#,
        "Deleted app/gone 1*",
        r#"Current app/old 1* {"n":0}"#,
    ];
    assert_eq!(watch(cluster, &root, "app/", None).unwrap(), expected);
    assert_eq!(watch(cluster, &root, "app/a", None).unwrap(), expected[..1]);
    assert!(watch(cluster, &root, "none/", None).unwrap().is_empty());
    assert_eq!(
        reason(watch(cluster, &root, "app/", Some(before))),
        "INTERRUPTED"
    );
}

#[test]
fn a_version_that_is_deleted_by_time_has_one_event() {
    let cluster = &mut cluster(2);
    let config = json!({"delete_version_after": "60s", "max_versions": 2});
    cluster.write("kv/config", config).unwrap();
    for name in ["a/b", "a/b", "a/b", "kept", "deleted", "removed"] {
        put(cluster, name, 1);
    }
    (cluster.write("kv/undelete/kept", json!({"versions": [1]}))).unwrap();
    cluster.delete("kv/data/deleted").unwrap();
    cluster.delete("kv/metadata/removed").unwrap();
    assert_eq!(cluster.rows::<KvDeletions>().len(), 2);
    cluster.advance_seconds(59);
    assert!(changes(cluster, run_job).is_empty());
    cluster.advance_seconds(1);
    assert_eq!(changes(cluster, run_job), ["Delete a/b 2", "Delete a/b 3*"]);
    assert!(cluster.rows::<KvDeletions>().is_empty());
}

fn rename(cluster: &mut TestCluster, old: &str, new: &str) {
    let path = format!("kv/move/{old}");
    (cluster.write(&path, json!({"destination": new}))).unwrap();
}

#[test]
fn a_move_is_one_revision_and_takes_its_timed_deletions_along() {
    let cluster = &mut cluster(2);
    (cluster.write("kv/config", json!({"delete_version_after": "60s"}))).unwrap();
    put(cluster, "a", 1);
    put(cluster, "a", 2);

    let before = revision(cluster);
    let moved = changes(cluster, |cluster| {
        rename(cluster, "a", "b");
        assert_eq!(revision(cluster), before + 1);
    });
    assert_eq!(
        moved,
        ["Remove a 0*", "Metadata b 0", r#"Write b 2* {"n":2}"#]
    );
    assert_eq!(cluster.rows::<KvDeletions>().len(), 2);

    cluster.advance_seconds(60);
    assert_eq!(changes(cluster, run_job), ["Delete b 1", "Delete b 2*"]);

    let moved = changes(cluster, |cluster| rename(cluster, "b", "c"));
    assert_eq!(moved, ["Remove b 0*", "Metadata c 0"]);
}

#[test]
fn earlier_events_of_a_name_do_not_get_the_value_that_moved_there() {
    let cluster = &mut cluster(2);
    put(cluster, "a", 1);

    let seen = changes(cluster, |cluster| {
        put(cluster, "b", 2);
        cluster.delete("kv/metadata/b").unwrap();
        rename(cluster, "a", "b");
    });

    assert_eq!(seen[0], "Write b 1*");
}

#[test]
fn recording_starts_with_the_raise_and_covers_earlier_deletion_times() {
    let cluster = &mut cluster(2);
    cluster.store.set_old_cluster_version(2);
    cluster.stores_events = false;
    (cluster.write("kv/config", json!({"delete_version_after": "60s"}))).unwrap();
    for name in ["a", "b/c", "b/d"] {
        put(cluster, name, 1);
    }

    // Data of that version has neither events nor an index of deletion times.
    let mut unindexed = Txn::default();
    for row in cluster.rows::<KvDeletions>() {
        unindexed.delete::<KvDeletions>(&row.key);
    }
    cluster.store.commit(unindexed.into_ops());
    cluster.stores_events = true;
    assert!(cluster.rows::<SecretEvents>().is_empty());

    let (root, before) = (cluster.root.clone(), revision(cluster));
    let raised = cluster.commit(|context, _| {
        assert_eq!(event::secret_resume_floor(context.view).unwrap(), before);

        let txn = event::start_recording(context.view);
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    raised.unwrap();
    cluster.store.set_cluster_version(ClusterVersion::MINIMUM);

    assert_eq!(
        reason(watch(cluster, &root, "a", Some(before))),
        "INTERRUPTED"
    );
    assert!(changes(cluster, run_job).is_empty());
    cluster.advance_seconds(60);
    let mut deleted = changes(cluster, run_job);
    deleted.sort();
    assert_eq!(deleted, ["Delete a 1*", "Delete b/c 1*", "Delete b/d 1*"]);
    assert!(cluster.rows::<KvDeletions>().is_empty());
}

#[test]
fn a_prefix_shows_only_what_the_caller_may_list_and_read() {
    let cluster = &mut cluster(2);
    let before = revision(cluster);
    for name in [
        "app/a",
        "app/denied",
        "app/wrapped",
        "app/sub/b",
        "app/private/c/d",
        "app/filtered/e",
    ] {
        put(cluster, name, 1);
    }
    let token = token(
        cluster,
        r#"
        path "kv/metadata/app/*" { capabilities = ["list"] }
        path "kv/metadata/app/private/" { capabilities = ["deny"] }
        path "kv/metadata/app/filtered/" {
          capabilities = ["list"]
          list_scan_response_keys_filter_path = "other/{{ .key }}"
        }
        path "kv/data/*" { capabilities = ["read"] }
        path "kv/data/app/denied" { capabilities = ["deny"] }
        path "kv/data/app/wrapped" {
          capabilities = ["read"]
          min_wrapping_ttl = "1m"
        }"#,
    );
    for (after, operation) in [(None, "Current"), (Some(before), "Write")] {
        let expected =
            ["app/a", "app/sub/b"].map(|name| format!(r#"{operation} {name} 1* {{"n":1}}"#));
        assert_eq!(watch(cluster, &token, "app/", after).unwrap(), expected);
    }
    for path in ["", "app/private/", "app/denied", "app/wrapped"] {
        let error = watch(cluster, &token, path, None).unwrap_err();
        assert_eq!(error.kind, ErrorKind::PermissionDenied, "{path}");
    }
}

#[test]
fn parameter_constraints_apply_to_older_versions() {
    let cluster = &mut cluster(2);
    let before = revision(cluster);
    (1..=2).for_each(|n| put(cluster, "a", n));
    let policy = r#"
        path "kv/data/a" {
          capabilities = ["read"]
          denied_parameters = { "version" = [] }
        }
        path "kv/data/b" {
          capabilities = ["read"]
          required_parameters = ["version"]
        }"#;
    let token = token(cluster, policy);
    let seen = watch(cluster, &token, "a", Some(before)).unwrap();
    assert_eq!(seen, ["Write a 1*", r#"Write a 2* {"n":2}"#]);
    let error = watch(cluster, &token, "b", None).unwrap_err();
    assert_eq!(error.kind, ErrorKind::PermissionDenied);
}

#[test]
fn bad_paths_are_explained_only_to_callers_with_access() {
    let cluster = &mut cluster(2);
    cluster.mount("db", &crate::secrets::database::BACKEND);
    let (root, unprivileged) = (cluster.root.clone(), cluster.child());
    for (mount, path, is_prefix, expected) in [
        ("kv/", "a", false, "OK"),
        ("", "kv/data/a", false, "OK"),
        ("", "kv/data/", true, "OK"),
        ("db", "role", false, "OK"),
        ("", "db/static-creds", true, "OK"),
        ("kv", "", false, "INVALID_ARGUMENT"),
        ("db", "a/b", false, "INVALID_ARGUMENT"),
        ("db", "a", true, "INVALID_ARGUMENT"),
        ("", "kv/metadata/a", false, "NOT_WATCHABLE"),
        ("", "db/creds/role", false, "NOT_WATCHABLE"),
        ("", "sys/audit", false, "NOT_WATCHABLE"),
        ("none", "a", false, MountError::NotFound.reason()),
        ("kv/a", "b", false, MountError::NotFound.reason()),
    ] {
        let request = WatchRequest {
            mount,
            path,
            is_prefix,
        };
        let mut open = |token: &TokenId| {
            cluster.commit(|context, _| {
                WatchTarget::authorize(context, &identify(context, token)?, request)?;
                Ok::<_, RequestError>(Plan {
                    txn: Txn::default(),
                    response: (),
                })
            })
        };
        assert_eq!(reason(open(&root)), expected, "{mount} {path}");
        let error = open(&unprivileged).unwrap_err();
        assert_eq!(error.kind, ErrorKind::PermissionDenied, "{mount} {path}");
        assert!(path.contains("data") || !error.message.contains("kv/data"));
    }
}

#[test]
fn a_watch_ignores_the_same_mount_path_in_another_namespace() {
    let cluster = &mut cluster(2);
    let tenant = cluster.create_namespace("a");

    let seen = changes(cluster, |cluster| {
        cluster.namespace = tenant;
        cluster.mount("kv", &crate::secrets::kv::V1);
        cluster.upgrade("kv");
        put(cluster, "a", 1);

        cluster.namespace = Namespace::ROOT;
        put(cluster, "a", 2);
    });

    assert_eq!(seen, [r#"Write a 1* {"n":2}"#]);
}

#[test]
fn a_path_in_a_child_namespace_is_explained_only_to_callers_with_access() {
    let cluster = &mut TestCluster::new(1);
    cluster.create_namespace("kv");
    let root = cluster.root.clone();
    let outsider = cluster.child();

    let error = watch(cluster, &root, "secret/a", None).unwrap_err();
    assert!(error.message.contains("child namespace"), "{error}");

    let error = watch(cluster, &outsider, "secret/a", None).unwrap_err();
    assert_eq!(error.kind, ErrorKind::PermissionDenied);
}
