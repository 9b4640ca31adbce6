//! Tests of response wrapping.

use super::*;
use crate::{
    policy::{DeletePolicy, WritePolicy, delete, write},
    state::{CleanupQueue, CleanupTask},
    token::{
        Create, CreatePath, CreateRequest, Lookup, Target, authorize, identify, spend_use,
        tests::TestCluster,
    },
    types::{PolicyName, TtlRequest},
};

const ANSWER: &[u8] = br#"{"response":"{}"}"#;

fn seconds(seconds: u64) -> Ttl {
    Ttl::from_seconds(seconds).unwrap()
}

fn wrapped(world: &mut TestCluster) -> Wrapped {
    let answer = Secret::new(ANSWER.to_vec());
    let made =
        world.commit(|context, random| wrap(context, "secret/data/a", seconds(60), answer, random));
    made.unwrap()
}

fn opened(world: &mut TestCluster, id: &TokenId) -> Result<Vec<u8>, &'static str> {
    let opened = world.commit(|context, random| unwrap(context, id, random));
    let opened = opened.map_err(|refusal| refusal.reason)?;
    Ok(opened.expose().clone())
}

const NOTHING: Result<Vec<u8>, &str> = Err("INVALID_WRAPPING_TOKEN");

#[test]
fn an_answer_is_opened_once_and_leaves_nothing() {
    let (mut world, root) = TestCluster::with_root(1);
    let made = wrapped(&mut world);
    for _ in 0..2 {
        let shown = world.read(|context| lookup(context, &made.token)).unwrap();
        assert_eq!(shown, made.info);
    }
    assert_eq!(opened(&mut world, &root), NOTHING);
    assert_eq!(opened(&mut world, &made.token).unwrap(), ANSWER);
    assert_eq!(opened(&mut world, &made.token), NOTHING);
    assert!(!world.alive(&made.token));
    // The cubbyhole row is queued for cleanup.
    let hash = world.barrier.token_hash(&made.token);
    let left = world.read(|context| {
        let leftover = CleanupTask::Cubbyhole(hash);
        context.view.mod_revision::<CleanupQueue>(&leftover)
    });
    assert!(left.unwrap().is_some());
}

#[test]
fn nobody_opens_what_has_ended() {
    let (mut world, _) = TestCluster::with_root(2);
    let made = wrapped(&mut world);
    world.now = world.now.saturating_add(seconds(60));
    assert_eq!(opened(&mut world, &made.token), NOTHING);
    let shown = world.read(|context| lookup(context, &made.token));
    assert!(shown.is_err());
}

#[test]
fn a_new_token_takes_an_answer_over_as_it_was() {
    let (mut world, _) = TestCluster::with_root(3);
    let old = wrapped(&mut world);
    world.now = world.now.saturating_add(seconds(30));
    let new = world.commit(|context, random| rewrap(context, &old.token, random));
    let new = new.unwrap();
    let wanted = WrappingInfo {
        creation_time: world.now,
        ..old.info
    };
    assert_eq!(new.info, wanted);
    assert_eq!(opened(&mut world, &old.token), NOTHING);
    assert_eq!(opened(&mut world, &new.token).unwrap(), ANSWER);
}

/// The intended recipient can therefore detect that the token was intercepted.
#[test]
fn any_other_use_is_refused_and_spends_it() {
    let (mut world, _) = TestCluster::with_root(4);
    let made = wrapped(&mut world);
    let refused = world.commit(|context, random| {
        let caller = identify(context, &made.token)?;
        let spent = spend_use(context, &caller, random)?;
        let tried = authorize(context, &spent.response, Lookup(Target::Caller));
        assert_eq!(tried.err().unwrap().reason(), "PERMISSION_DENIED");
        Ok::<_, token::TokenError>(spent)
    });
    assert!(refused.is_ok());
    assert_eq!(opened(&mut world, &made.token), NOTHING);
}

#[test]
fn its_policy_is_for_no_other_token_and_cant_be_changed() {
    let (mut world, root) = TestCluster::with_root(5);
    let request = CreateRequest {
        policies: PolicySet::response_wrapping(),
        ..CreateRequest::default()
    };
    let made = world.create(&root, request);
    assert_eq!(made.err().unwrap().reason(), "INVALID_ARGUMENT");
    let name = PolicyName::response_wrapping;
    let written = world.commit(|context, random| {
        let caller = identify(context, &root)?;
        let text = r#"path "a" { capabilities = ["read"] }"#.to_owned();
        write(
            &authorize(context, &caller, WritePolicy(name(), text))?,
            random,
        )
    });
    assert_eq!(written.err().unwrap().reason(), "POLICY_BUILT_IN");
    let deleted = world.commit(|context, _| {
        let caller = identify(context, &root)?;
        delete(&authorize(context, &caller, DeletePolicy(name()))?)
    });
    assert_eq!(deleted.err().unwrap().reason(), "POLICY_BUILT_IN");
}

#[test]
fn a_policy_gives_an_answer_wrapped_within_its_bounds_alone() {
    let (mut world, root) = TestCluster::with_root(6);
    let rule = r#"path "auth/token/create" {
        capabilities = ["update"]
        min_wrapping_ttl = "1m"
        max_wrapping_ttl = "2m"
    }"#;
    world.write_policy("bounded", rule);
    let request = CreateRequest {
        policies: PolicySet::parse(["bounded"]).unwrap(),
        no_default_policy: true,
        ttl: TtlRequest::from(seconds(3600)),
        ..CreateRequest::default()
    };
    let token = world.create(&root, request).unwrap().id;
    for (ttl, is_given) in [
        (None, false),
        (Some(59), false),
        (Some(60), true),
        (Some(121), false),
    ] {
        let judged = world.read(|context| {
            let context = Context {
                wrap_ttl: ttl.map(seconds),
                ..context
            };
            let caller = identify(context, &token)?;
            authorize(context, &caller, Create(CreatePath::Child)).map(drop)
        });
        assert_eq!(judged.is_ok(), is_given, "{ttl:?}");
    }
}

#[test]
fn an_answer_is_bounded() {
    let (mut world, _) = TestCluster::with_root(7);
    let large = Secret::new(vec![b' '; CUBBYHOLE_BYTES_MAX]);
    let made = world.commit(|context, random| wrap(context, "a", seconds(1), large, random));
    assert_eq!(made.err().unwrap().reason, "TOO_LARGE");
}
