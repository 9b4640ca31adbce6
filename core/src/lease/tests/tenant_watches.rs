//! Tests of lease watches in namespaces.

use super::*;
use crate::{
    event::{TokenNotice, WatchFilter, WatchLeases, WatchedTokens, page, resume_floor},
    state::{Event, EventSubject},
    token::TokenTarget,
    types::{Accessor, Namespace},
};

const ADMIN: &str = r#"path "*" { capabilities = ["create", "read", "update", "sudo"] }"#;
const WATCHER: &str = r#"path "sys/leases/watch-self" { capabilities = ["read"] }"#;

const EVERYTHING: WatchLeases = WatchLeases {
    prefix: None,
    accessor: None,
    readable: false,
    names_tokens: false,
    ends_only: false,
};

fn open(
    cluster: &TestCluster,
    caller: &TokenId,
    watch: WatchLeases,
) -> Result<WatchFilter, LeaseError> {
    cluster.read(|context| {
        let caller = identify(context, caller)?;
        WatchFilter::open(&authorize(context, &caller, watch)?)
    })
}

fn stored_events(cluster: &TestCluster) -> Vec<Event> {
    let rows = page(&cluster.view(), 0, 99).unwrap();
    rows.into_iter().flat_map(|(_, events)| events).collect()
}

/// Returns the subjects of the events that a watch delivers, and checks that each one wakes it.
fn delivered(cluster: &TestCluster, filter: &WatchFilter) -> Vec<EventSubject> {
    let mut subjects = Vec::new();
    for event in stored_events(cluster) {
        if cluster
            .read(|context| filter.matches(context, &event))
            .unwrap()
        {
            let mut wakes = false;
            event.for_each_topic(|topic| wakes |= filter.topics().contains(&topic));
            assert!(wakes, "{event:?}");

            subjects.push(filter.localize(&event).subject.clone());
        }
    }

    subjects
}

fn accessor(cluster: &TestCluster, token: &TokenId) -> Accessor {
    let caller = cluster.read(|context| identify(context, token)).unwrap();
    caller.entry().record().accessor.clone().unwrap()
}

#[test]
fn a_watch_delivers_only_the_events_of_its_namespace() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let namespaces = [
        Namespace::ROOT,
        cluster.create_namespace("a"),
        cluster.create_namespace("b"),
    ];

    let mut expected = Vec::new();
    for namespace in &namespaces {
        cluster.namespace = namespace.clone();
        let token = cluster.child(&root, "any");
        expected.push([
            EventSubject::Lease(cluster.grant_default(&root, "db")),
            EventSubject::Token(accessor(&cluster, &token)),
            EventSubject::Prefix(path("db")),
        ]);
        cluster.revoke(&root, TokenTarget::Id(token)).unwrap();
        cluster.revoke_leases(&root, "db").unwrap();
    }

    for (namespace, expected) in namespaces.into_iter().zip(expected) {
        cluster.namespace = namespace;
        let filter = open(&cluster, &root, EVERYTHING).unwrap();

        assert_eq!(delivered(&cluster, &filter), expected);
    }
}

#[test]
fn payloads_follow_the_policies_of_the_callers_own_namespace() {
    let (mut cluster, root) = TestCluster::with_root(2);
    let policy = r#"
        path "a/sys/leases/watch" { capabilities = ["read"] }
        path "a/sys/leases/payload/open*" { capabilities = ["read"] }
        path "sys/leases/payload/*" { capabilities = ["read"] }"#;
    cluster.write_policy("reader", policy);
    let reader = cluster.child(&root, "reader");

    cluster.namespace = cluster.create_namespace("a");
    cluster.write_policy("reader", ADMIN);
    let readable = cluster.grant_default(&root, "open");
    cluster.grant_default(&root, "closed");

    let watch = WatchLeases {
        readable: true,
        ..EVERYTHING
    };
    let filter = open(&cluster, &reader, watch).unwrap();
    assert_eq!(
        delivered(&cluster, &filter),
        [EventSubject::Lease(readable)]
    );
}

#[test]
fn a_watch_learns_of_a_revoked_parent_in_an_ancestor() {
    let (mut cluster, root) = TestCluster::with_root(3);
    cluster.write_policy("admin", ADMIN);
    let parent = cluster.child(&root, "admin");
    let tenant = cluster.create_namespace("a");

    cluster.namespace = tenant.clone();
    cluster.write_policy("watcher", WATCHER);
    let child = cluster.child(&parent, "watcher");
    let own_accessor = accessor(&cluster, &child);
    let filter = open(&cluster, &child, EVERYTHING).unwrap();
    let named = cluster.read(|context| WatchedTokens::open(context, &EVERYTHING, &[Some(child)]));
    let mut named = named.unwrap();
    assert_eq!(named.take_notices(), []);

    cluster.namespace = Namespace::ROOT;
    cluster.revoke(&root, TokenTarget::Id(parent)).unwrap();

    cluster.namespace = tenant;
    for event in stored_events(&cluster) {
        cluster
            .read(|context| named.matches(context, &event))
            .unwrap();
    }
    assert_eq!(named.take_notices(), [(0, TokenNotice::Ended)]);
    assert_eq!(
        delivered(&cluster, &filter),
        [EventSubject::Token(own_accessor)]
    );
}

#[test]
fn a_watch_that_reaches_into_a_child_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(4);
    cluster.write_policy("watcher", WATCHER);
    let outsider = cluster.child(&root, "watcher");

    cluster.namespace = cluster.create_namespace("a");
    cluster.write_policy("watcher", WATCHER);
    let token = cluster.child(&root, "watcher");
    let by_accessor = WatchLeases {
        accessor: Some(accessor(&cluster, &token)),
        ..EVERYTHING
    };
    let by_prefix = WatchLeases {
        prefix: Some(path("a/db")),
        ..EVERYTHING
    };

    cluster.namespace = Namespace::ROOT;
    for watch in [by_accessor, by_prefix.clone()] {
        let error = open(&cluster, &root, watch).unwrap_err();
        assert!(error.to_string().contains("child namespace"), "{error}");
    }

    // An error would reveal the namespace to a caller without access to it.
    assert_eq!(reason(open(&cluster, &outsider, by_prefix)), "OK");

    let named = cluster.read(|context| WatchedTokens::open(context, &EVERYTHING, &[Some(token)]));
    assert_eq!(named.unwrap().take_notices(), [(0, TokenNotice::Denied)]);
}

#[test]
fn a_watch_cannot_resume_from_before_its_namespace() {
    let (mut cluster, _) = TestCluster::with_root(5);
    let tenant = cluster.create_namespace("a");
    let created = cluster.view().revision();
    cluster.create_namespace("b");
    assert_eq!(resume_floor(&cluster.view()).unwrap(), 0);

    cluster.namespace = tenant;
    assert_eq!(resume_floor(&cluster.view()).unwrap(), created);
}
