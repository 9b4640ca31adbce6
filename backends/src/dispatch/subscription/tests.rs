//! Tests of the events that a subscriber receives, for each kind of change and policy.

use tenure_core::{
    event,
    state::{SecretEvent, Txn},
    token::{Plan, identify},
    types::{Namespace, TokenId, UnixMillis},
};

use super::*;
use crate::testing::{TestCluster, json, reason};

/// Returns the type and metadata values of every stored event that a token may receive.
fn received(
    cluster: &mut TestCluster,
    token: &TokenId,
    pattern: &str,
) -> Result<Vec<String>, RequestError> {
    cluster.commit(|context, _| {
        let subscriber = Subscriber::authorize(context, &identify(context, token)?, pattern)?;
        let rows = event::secret_page(context.view, (0, u64::MAX), 999)?;
        let mut response = Vec::new();
        for event in rows.into_iter().flat_map(|(_, events)| events) {
            if subscriber.is_interrupted_by(&event) {
                response.push("interrupted".to_owned());
            }
            if let SecretEvent::Changed(change) = event
                && let Some(one) = subscriber.notification(&change)?
            {
                let values = one.metadata.into_iter().skip(2).map(|(_, value)| value);
                response.push(format!(
                    "{} {}",
                    one.event_type,
                    Vec::from_iter(values).join(" ")
                ));
            }
        }
        Ok(Plan {
            txn: Txn::default(),
            response,
        })
    })
}

fn cluster_with_changes() -> TestCluster {
    let mut cluster = TestCluster::with_kv(1, 2);
    cluster.mount("old", &crate::secrets::kv::V1);
    cluster.stores_events = true;
    for (path, body) in [
        ("old/a", json!({"n": 1})),
        ("kv/metadata/a", json!({"max_versions": 2})),
        ("kv/data/a", json!({"data": {"n": 1}})),
        ("kv/data/a", json!({"data": {"n": 2}})),
        // This write also prunes version 1, which has no event.
        ("kv/data/a", json!({"data": {"n": 3}})),
        ("kv/delete/a", json!({"versions": [2]})),
        ("kv/undelete/a", json!({"versions": [2]})),
        ("kv/destroy/a", json!({"versions": [2]})),
    ] {
        cluster.write(path, body).unwrap();
    }
    for path in ["kv/data/a", "kv/metadata/a", "old/a"] {
        cluster.delete(path).unwrap();
    }
    cluster
}

#[test]
fn changes_have_the_types_and_paths_of_vault() {
    let mut cluster = cluster_with_changes();
    let root = cluster.root.clone();
    let expected = [
        "kv-v1/write old/a old/a",
        "kv-v2/metadata-write kv/metadata/a kv/metadata/a",
        "kv-v2/data-write kv/data/a kv/data/a 1",
        "kv-v2/data-write kv/data/a kv/data/a 2",
        "kv-v2/data-write kv/data/a kv/data/a 3",
        "kv-v2/delete kv/delete/a 3 [2]",
        "kv-v2/undelete kv/undelete/a kv/data/a 3 [2]",
        "kv-v2/destroy kv/destroy/a 3 [2]",
        "kv-v2/data-delete kv/data/a 3",
        "kv-v2/metadata-delete kv/metadata/a",
        "kv-v1/delete old/a",
    ];
    assert_eq!(received(&mut cluster, &root, "*").unwrap(), expected);
    assert_eq!(
        received(&mut cluster, &root, "kv-v1/d*").unwrap(),
        expected[10..]
    );
    for pattern in ["database/*", "KV*", " kv*", "kv-v2"] {
        assert_eq!(
            reason(received(&mut cluster, &root, pattern)),
            "INVALID_ARGUMENT"
        );
    }
}

#[test]
fn each_event_is_authorized_on_the_path_of_its_data() {
    let mut cluster = cluster_with_changes();
    let token = cluster.child();
    for (path, types, expected) in [
        ("kv/data/a", "*", 7),
        ("kv/data/a", "*delete", 3),
        ("kv/metadata/*", "*", 2),
        ("old/*", "kv*", 2),
        ("old/*", "kv-v2/*", 0),
        ("kv/destroy/*", "*", 0),
        ("kv/data/b", "*", 0),
    ] {
        let policy = format!(
            r#"path "sys/events/subscribe/kv*" {{ capabilities = ["read"] }}
            path "*" {{ capabilities = ["read", "list"] }}
            path "sys/events/subscribe/*" {{ capabilities = ["subscribe"] }}
            path "{path}" {{ capabilities = ["subscribe"] subscribe_event_types = ["{types}"] }}"#
        );
        cluster.write_policy("maker", &policy);
        let events = received(&mut cluster, &token, "kv*").unwrap();
        assert_eq!(events.len(), expected, "{path} {types}: {events:?}");
        assert_eq!(
            reason(received(&mut cluster, &token, "*")),
            "PERMISSION_DENIED"
        );
    }
}

#[test]
fn a_subscriber_receives_only_its_namespaces_events() {
    let mut cluster = TestCluster::with_kv(1, 1);
    cluster.stores_events = true;
    let root = cluster.root.clone();
    let tenant = cluster.create_namespace("a");

    cluster.namespace = tenant.clone();
    cluster.mount("kv", &crate::secrets::kv::V2);
    cluster
        .write("kv/config", json!({"delete_version_after": "60s"}))
        .unwrap();
    cluster
        .write("kv/data/a", json!({"data": {"n": 1}}))
        .unwrap();

    // The job that reports scheduled deletions runs in the root.
    cluster.namespace = Namespace::ROOT;
    cluster.write("kv/a", json!({"n": 1})).unwrap();
    cluster.mount("old", &crate::secrets::kv::V1);
    cluster.upgrade("old");
    cluster.advance_seconds(61);
    cluster
        .commit(|context, _| event::report_due_deletions(context, UnixMillis::default(), 9))
        .unwrap();

    let expected = ["kv-v1/write kv/a kv/a", "interrupted"];
    assert_eq!(received(&mut cluster, &root, "*").unwrap(), expected);

    cluster.namespace = tenant;
    let expected = [
        "kv-v2/data-write kv/data/a kv/data/a 1",
        "kv-v2/data-delete kv/data/a 1",
    ];
    assert_eq!(received(&mut cluster, &root, "*").unwrap(), expected);
}
