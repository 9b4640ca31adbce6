//! Tests of watches that follow the leases of a list of tokens, which the request names.

use super::*;
use crate::{
    event::{TokenNotice, WatchLeases, WatchedTokens, page},
    state::{EventSubject, View},
    token::{CreateRequest, TokenTarget, TokenType},
};

/// Returns the events that the watch delivers after a revision, and its token notices.
fn deliveries(
    cluster: &TestCluster,
    watched: &mut WatchedTokens,
    after: u64,
) -> (Vec<String>, Vec<(u32, TokenNotice)>) {
    let view = View::root(&cluster.store, &cluster.barrier);
    let mut delivered = Vec::new();
    for (_, events) in page(&view, after, 99).unwrap() {
        for event in events {
            if !watched.matches(cluster.context(&view), &event).unwrap() {
                continue;
            }
            if let EventSubject::Lease(id) = &event.subject {
                delivered.push(format!("{:?} {}", event.kind, id.path().as_str()));
            }
        }
    }
    (delivered, watched.take_notices())
}

/// Each token is authorized by its own policies and receives only its own leases' events, even with
/// `sudo`. A token's termination is reported once, and after that not even its earlier events are
/// delivered. Delivery resumes when a temporarily wrong policy is corrected.
#[test]
fn each_named_token_receives_its_own_events_while_valid() {
    use TokenNotice::{Denied, Ended};
    let (mut cluster, root) = TestCluster::with_root(7);
    let watcher = r#"path "sys/leases/watch-self" { capabilities = ["read"] }"#;
    cluster.write_policy("watcher", watcher);
    let operator = r#"path "sys/leases/*" { capabilities = ["read", "update", "sudo"] }"#;
    cluster.write_policy("operator", operator);
    let parent = cluster.child(&root, "operator");
    let child = cluster.child(&parent, "operator");
    let (watcher_token, unauthorized) = (
        cluster.child(&root, "watcher"),
        cluster.child(&root, "none"),
    );
    let revoked = cluster.child(&root, "watcher");
    cluster
        .revoke(&root, TokenTarget::Id(revoked.clone()))
        .unwrap();
    let watch = WatchLeases {
        prefix: None,
        accessor: None,
        readable: false,
        names_tokens: true,
        ends_only: true,
    };
    let mut ids = [&root, &watcher_token, &unauthorized, &revoked, &child]
        .map(|id| Some(id.clone()))
        .to_vec();
    ids.push(None);
    let watched_tokens = cluster.read(|context| WatchedTokens::open(context, &watch, &ids));
    let mut watched_tokens: WatchedTokens = watched_tokens.unwrap();
    assert_eq!(
        watched_tokens.take_notices(),
        [(2, Denied), (3, Ended), (5, Ended)]
    );

    let start = View::root(&cluster.store, &cluster.barrier).revision();
    for (token, path) in [
        (&watcher_token, "one"),
        (&unauthorized, "blind"),
        (&child, "child"),
    ] {
        let id = cluster.grant_default(token, path);
        cluster.revoke_lease(token, &id).unwrap();
    }
    cluster.grant_default(&watcher_token, "kept");
    let delivered = ["Revoked one", "Revoked child"].map(str::to_owned).to_vec();
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, start),
        (delivered, Vec::new())
    );

    let now = View::root(&cluster.store, &cluster.barrier).revision();
    cluster.revoke(&root, TokenTarget::Id(parent)).unwrap();
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, now),
        (Vec::new(), vec![(4, Ended)])
    );
    // Past events are filtered by the current state.
    let delivered = vec!["Revoked one".to_owned()];
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, start),
        (delivered, Vec::new())
    );

    // A policy change emits no event. The round-robin check detects it.
    cluster.write_policy("watcher", "");
    let recheck_all = |watched_tokens: &mut WatchedTokens, cluster: &TestCluster| {
        let mut notices = Vec::new();
        for _ in 0..3 {
            let result = cluster.read(|context| watched_tokens.recheck_next(context, 2));
            result.unwrap();
            notices.extend(watched_tokens.take_notices());
        }
        notices
    };
    // A state that may be stale yields no notice.
    watched_tokens.begin(false);
    assert!(
        cluster
            .read(|context| watched_tokens.recheck_next(context, 6))
            .is_err()
    );
    assert_eq!(watched_tokens.take_notices(), []);
    watched_tokens.begin(true);
    assert_eq!(recheck_all(&mut watched_tokens, &cluster), [(1, Denied)]);
    cluster.write_policy("watcher", watcher);
    assert_eq!(recheck_all(&mut watched_tokens, &cluster), []);
    let now = View::root(&cluster.store, &cluster.barrier).revision();
    let id = cluster.grant_default(&watcher_token, "again");
    cluster.revoke_lease(&watcher_token, &id).unwrap();
    let delivered = vec!["Revoked again".to_owned()];
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, now),
        (delivered, Vec::new())
    );
    cluster.write_policy("watcher", "");
    assert_eq!(recheck_all(&mut watched_tokens, &cluster), [(1, Denied)]);
    let now = View::root(&cluster.store, &cluster.barrier).revision();
    cluster
        .revoke(&root, TokenTarget::Id(watcher_token))
        .unwrap();
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, now),
        (Vec::new(), vec![(1, Ended)])
    );
    assert_eq!(recheck_all(&mut watched_tokens, &cluster), []);
}

/// A batch token records only its parent, but is also revoked with that parent's ancestors.
#[test]
fn batch_token_revoked_through_its_grandparent_is_reported_immediately() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let grandparent = cluster.child(&root, "none");
    let parent = cluster.child(&grandparent, "none");
    let batch = CreateRequest {
        token_type: Some(TokenType::Batch),
        renewable: false,
        ..CreateRequest::default()
    };
    let batch = cluster.create(&parent, batch).unwrap().id;
    let watch = WatchLeases {
        prefix: None,
        accessor: None,
        readable: false,
        names_tokens: true,
        ends_only: true,
    };
    let watched_tokens =
        cluster.read(|context| WatchedTokens::open(context, &watch, &[Some(batch)]));
    let mut watched_tokens: WatchedTokens = watched_tokens.unwrap();
    watched_tokens.take_notices();
    let start = View::root(&cluster.store, &cluster.barrier).revision();
    cluster.revoke(&root, TokenTarget::Id(grandparent)).unwrap();
    let expected = vec![(0, TokenNotice::Ended)];
    assert_eq!(
        deliveries(&cluster, &mut watched_tokens, start),
        (Vec::new(), expected)
    );
}

/// The next check of a named batch token is due when its parent expires, and a renewal of the
/// parent changes that time. A time in the past would make the watch poll.
#[test]
fn next_check_of_a_batch_token_follows_the_renewals_of_its_parent() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let parent = cluster.child(&root, "none");
    let batch = CreateRequest {
        token_type: Some(TokenType::Batch),
        renewable: false,
        ..CreateRequest::default()
    };
    let batch = cluster.create(&parent, batch).unwrap().id;
    let watch = WatchLeases {
        prefix: None,
        accessor: None,
        readable: false,
        names_tokens: true,
        ends_only: true,
    };
    let watched = cluster.read(|context| WatchedTokens::open(context, &watch, &[Some(batch)]));
    let mut watched: WatchedTokens = watched.unwrap();
    for increment in ["1m", "10m"] {
        let increment = increment.parse().unwrap();
        let target = TokenTarget::Id(parent.clone());
        (cluster.renew(&root, target, TtlRequest::Explicit(increment))).unwrap();
        watched.begin(true);
        let next_check = cluster.read(|context| watched.recheck_next(context, 1));
        let parent_expires = cluster.now.saturating_add(increment);
        assert_eq!(next_check.unwrap(), Some(parent_expires));
    }
}

/// The `default` policy lets a token watch its own leases. It does not override a `sys/leases/*`
/// rule that grants access to other tokens' leases, nor an explicit deny.
#[test]
fn default_policy_allows_watching_own_leases() {
    let (mut cluster, root) = TestCluster::with_root(8);
    cluster.write_policy("default", crate::policy::DEFAULT_POLICY_TEXT);
    let operator = r#"path "sys/leases/*" { capabilities = ["read", "sudo"] }"#;
    cluster.write_policy("operator", operator);
    let denied = r#"path "sys/leases/watch/*" { capabilities = ["deny"] }"#;
    cluster.write_policy("denied", denied);
    let wide = r#"path "sys/leases/watch/*" { capabilities = ["sudo"] }"#;
    cluster.write_policy("sudo", wide);
    let has_sudo_with_policy = |cluster: &mut TestCluster, policy: &str| {
        let caller = cluster.child(&root, policy);
        let watch = WatchLeases {
            prefix: Some(path("db")),
            accessor: None,
            readable: false,
            names_tokens: false,
            ends_only: false,
        };
        let permitted: Result<bool, TokenError> = cluster.read(|context| {
            let caller = identify(context, &caller)?;
            Ok(authorize(context, &caller, watch)?.has_sudo())
        });
        permitted.ok()
    };
    assert_eq!(has_sudo_with_policy(&mut cluster, "none"), Some(false));
    assert_eq!(has_sudo_with_policy(&mut cluster, "operator"), Some(true));
    assert_eq!(has_sudo_with_policy(&mut cluster, "denied"), None);
    // `sudo` has no effect on a rule that does not also allow the operation.
    assert_eq!(has_sudo_with_policy(&mut cluster, "sudo"), Some(false));
}
