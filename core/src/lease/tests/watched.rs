//! Tests of watches on behalf of named tokens.

use super::*;
use crate::{
    event::{TokenNotice, WatchLeases, WatchedTokens, page},
    state::{About, View},
    token::{CreateRequest, Target, TokenType},
};

/// Returns the events that the watch delivers after a revision, and its token notices.
fn told(
    world: &TestCluster,
    watched: &mut WatchedTokens,
    after: u64,
) -> (Vec<String>, Vec<(u32, TokenNotice)>) {
    let view = View::new(&world.store, &world.barrier);
    let mut shown = Vec::new();
    for (_, events) in page(&view, after, 99).unwrap() {
        for event in events {
            if !watched.shows(world.context(&view), &event).unwrap() {
                continue;
            }
            if let About::Lease(id) = &event.about {
                shown.push(format!("{:?} {}", event.kind, id.path().as_str()));
            }
        }
    }
    (shown, watched.notices())
}

/// Each token is authorized by its own policies and receives only its own leases' events, even with
/// `sudo`. A token's termination is reported once, and after that not even its earlier events are
/// delivered. Delivery resumes when a temporarily wrong policy is corrected.
#[test]
fn a_watch_of_named_tokens_shows_each_its_own_until_it_ends() {
    use TokenNotice::{Denied, Ended};
    let (mut world, root) = TestCluster::with_root(7);
    let watcher = r#"path "sys/leases/watch-self" { capabilities = ["read"] }"#;
    world.write_policy("watcher", watcher);
    let operator = r#"path "sys/leases/*" { capabilities = ["read", "update", "sudo"] }"#;
    world.write_policy("operator", operator);
    let parent = world.child(&root, "operator");
    let child = world.child(&parent, "operator");
    let (one, blind) = (world.child(&root, "watcher"), world.child(&root, "none"));
    let gone = world.child(&root, "watcher");
    world.revoke(&root, Target::Id(gone.clone())).unwrap();
    let watch = WatchLeases {
        prefix: None,
        accessor: None,
        readable: false,
        names_tokens: true,
        ends_only: true,
    };
    let mut ids = [&root, &one, &blind, &gone, &child]
        .map(|id| Some(id.clone()))
        .to_vec();
    ids.push(None);
    let named = world.read(|context| WatchedTokens::open(context, &watch, &ids));
    let mut named: WatchedTokens = named.unwrap();
    assert_eq!(named.notices(), [(2, Denied), (3, Ended), (5, Ended)]);

    let start = View::new(&world.store, &world.barrier).revision();
    for (token, path) in [(&one, "one"), (&blind, "blind"), (&child, "child")] {
        let id = world.granted(token, path);
        world.revoke_lease(token, &id).unwrap();
    }
    world.granted(&one, "kept");
    let shown = ["Revoked one", "Revoked child"].map(str::to_owned).to_vec();
    assert_eq!(told(&world, &mut named, start), (shown, Vec::new()));

    let now = View::new(&world.store, &world.barrier).revision();
    world.revoke(&root, Target::Id(parent)).unwrap();
    assert_eq!(
        told(&world, &mut named, now),
        (Vec::new(), vec![(4, Ended)])
    );
    // Past events are filtered by the current state.
    let shown = vec!["Revoked one".to_owned()];
    assert_eq!(told(&world, &mut named, start), (shown, Vec::new()));

    // A policy change emits no event. The round-robin check detects it.
    world.write_policy("watcher", "");
    let in_turn = |named: &mut WatchedTokens, world: &TestCluster| {
        let mut notices = Vec::new();
        for _ in 0..3 {
            let looked = world.read(|context| named.look_at_next(context, 2));
            looked.unwrap();
            notices.extend(named.notices());
        }
        notices
    };
    // A state that may be stale yields no notice.
    named.begin(false);
    assert!(
        world
            .read(|context| named.look_at_next(context, 6))
            .is_err()
    );
    assert_eq!(named.notices(), []);
    named.begin(true);
    assert_eq!(in_turn(&mut named, &world), [(1, Denied)]);
    world.write_policy("watcher", watcher);
    assert_eq!(in_turn(&mut named, &world), []);
    let now = View::new(&world.store, &world.barrier).revision();
    let id = world.granted(&one, "again");
    world.revoke_lease(&one, &id).unwrap();
    let shown = vec!["Revoked again".to_owned()];
    assert_eq!(told(&world, &mut named, now), (shown, Vec::new()));
    world.write_policy("watcher", "");
    assert_eq!(in_turn(&mut named, &world), [(1, Denied)]);
    let now = View::new(&world.store, &world.barrier).revision();
    world.revoke(&root, Target::Id(one)).unwrap();
    assert_eq!(
        told(&world, &mut named, now),
        (Vec::new(), vec![(1, Ended)])
    );
    assert_eq!(in_turn(&mut named, &world), []);
}

/// A batch token records only its parent, but is also revoked with that parent's ancestors.
#[test]
fn the_end_of_a_batch_token_by_its_grandparent_is_told_at_once() {
    let (mut world, root) = TestCluster::with_root(7);
    let grandparent = world.child(&root, "none");
    let parent = world.child(&grandparent, "none");
    let batch = CreateRequest {
        token_type: Some(TokenType::Batch),
        renewable: false,
        ..CreateRequest::default()
    };
    let batch = world.create(&parent, batch).unwrap().id;
    let watch = WatchLeases {
        prefix: None,
        accessor: None,
        readable: false,
        names_tokens: true,
        ends_only: true,
    };
    let named = world.read(|context| WatchedTokens::open(context, &watch, &[Some(batch)]));
    let mut named: WatchedTokens = named.unwrap();
    named.notices();
    let start = View::new(&world.store, &world.barrier).revision();
    world.revoke(&root, Target::Id(grandparent)).unwrap();
    let ended = vec![(0, TokenNotice::Ended)];
    assert_eq!(told(&world, &mut named, start), (Vec::new(), ended));
}

/// The `default` policy lets a token watch its own leases. It does not override a `sys/leases/*`
/// rule that grants access to other tokens' leases, nor an explicit deny.
#[test]
fn the_default_policy_grants_a_watch_of_ones_own_leases() {
    let (mut world, root) = TestCluster::with_root(8);
    world.write_policy("default", crate::policy::DEFAULT_POLICY_TEXT);
    let operator = r#"path "sys/leases/*" { capabilities = ["read", "sudo"] }"#;
    world.write_policy("operator", operator);
    let denied = r#"path "sys/leases/watch/*" { capabilities = ["deny"] }"#;
    world.write_policy("denied", denied);
    let wide = r#"path "sys/leases/watch/*" { capabilities = ["sudo"] }"#;
    world.write_policy("sudo", wide);
    let sudo = |world: &mut TestCluster, policy: &str| {
        let caller = world.child(&root, policy);
        let watch = WatchLeases {
            prefix: Some(path("db")),
            accessor: None,
            readable: false,
            names_tokens: false,
            ends_only: false,
        };
        let permitted: Result<bool, TokenError> = world.read(|context| {
            let caller = identify(context, &caller)?;
            Ok(authorize(context, &caller, watch)?.has_sudo())
        });
        permitted.ok()
    };
    assert_eq!(sudo(&mut world, "none"), Some(false));
    assert_eq!(sudo(&mut world, "operator"), Some(true));
    assert_eq!(sudo(&mut world, "denied"), None);
    // `sudo` has no effect on a rule that does not also allow the operation.
    assert_eq!(sudo(&mut world, "sudo"), Some(false));
}
