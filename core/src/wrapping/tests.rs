//! Tests of response wrapping.

use super::*;
use crate::{
    policy::{DeletePolicy, WritePolicy, delete, write},
    state::{CleanupQueue, CleanupTask},
    token::{
        Create, CreatePath, CreateRequest, Lookup, TokenTarget, authorize, identify, spend_use,
        tests::TestCluster,
    },
    types::{PolicyName, TtlRequest},
};

const RESPONSE_JSON: &[u8] = br#"{"response":"{}"}"#;

fn seconds(seconds: u64) -> Ttl {
    Ttl::from_seconds(seconds).unwrap()
}

fn wrap_sample(cluster: &mut TestCluster) -> WrappingToken {
    let response = Secret::new(RESPONSE_JSON.to_vec());
    let created = cluster
        .commit(|context, random| wrap(context, "secret/data/a", seconds(60), response, random));
    created.unwrap()
}

fn unwrap_bytes(cluster: &mut TestCluster, id: &TokenId) -> Result<Vec<u8>, &'static str> {
    let result = cluster.commit(|context, random| unwrap(context, id, random));
    let result = result.map_err(|error| error.reason)?;
    Ok(result.expose().clone())
}

const INVALID_TOKEN: Result<Vec<u8>, &str> = Err("INVALID_WRAPPING_TOKEN");

#[test]
fn response_is_unwrapped_once_and_cleaned_up() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let created = wrap_sample(&mut cluster);
    for _ in 0..2 {
        let looked_up = cluster
            .read(|context| lookup(context, &created.token))
            .unwrap();
        assert_eq!(looked_up, created.info);
    }
    assert_eq!(unwrap_bytes(&mut cluster, &root), INVALID_TOKEN);
    assert_eq!(
        unwrap_bytes(&mut cluster, &created.token).unwrap(),
        RESPONSE_JSON
    );
    assert_eq!(unwrap_bytes(&mut cluster, &created.token), INVALID_TOKEN);
    assert!(!cluster.is_valid(&created.token));
    // The cubbyhole row is queued for cleanup.
    let hash = cluster.barrier.token_hash(&created.token);
    let queued = cluster.read(|context| {
        let task = CleanupTask::Cubbyhole(hash);
        context.view.mod_revision::<CleanupQueue>(&task)
    });
    assert!(queued.unwrap().is_some());
}

#[test]
fn expired_wrapping_token_is_rejected() {
    let (mut cluster, _) = TestCluster::with_root(2);
    let created = wrap_sample(&mut cluster);
    cluster.now = cluster.now.saturating_add(seconds(60));
    assert_eq!(unwrap_bytes(&mut cluster, &created.token), INVALID_TOKEN);
    let looked_up = cluster.read(|context| lookup(context, &created.token));
    assert!(looked_up.is_err());
}

#[test]
fn rewrap_preserves_the_response_and_its_ttl() {
    let (mut cluster, _) = TestCluster::with_root(3);
    let old = wrap_sample(&mut cluster);
    cluster.now = cluster.now.saturating_add(seconds(30));
    let new = cluster.commit(|context, random| rewrap(context, &old.token, random));
    let new = new.unwrap();
    let expected = WrappingInfo {
        namespace: Namespace::ROOT,
        creation_time: cluster.now,
        ..old.info
    };
    assert_eq!(new.info, expected);
    assert_eq!(unwrap_bytes(&mut cluster, &old.token), INVALID_TOKEN);
    assert_eq!(
        unwrap_bytes(&mut cluster, &new.token).unwrap(),
        RESPONSE_JSON
    );
}

/// Using a wrapping token for anything but unwrapping consumes it, so the intended recipient can
/// detect that the token was intercepted.
#[test]
fn any_other_use_is_denied_and_spends_the_token() {
    let (mut cluster, _) = TestCluster::with_root(4);
    let created = wrap_sample(&mut cluster);
    let committed = cluster.commit(|context, random| {
        let caller = identify(context, &created.token)?;
        let spent = spend_use(context, &caller, random)?;
        let tried = authorize(context, &spent.response, Lookup(TokenTarget::Caller));
        assert_eq!(tried.err().unwrap().reason(), "PERMISSION_DENIED");
        Ok::<_, token::TokenError>(spent)
    });
    assert!(committed.is_ok());
    assert_eq!(unwrap_bytes(&mut cluster, &created.token), INVALID_TOKEN);
}

#[test]
fn wrapping_policy_cannot_be_assigned_or_changed() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let request = CreateRequest {
        policies: PolicySet::response_wrapping(),
        ..CreateRequest::default()
    };
    let created = cluster.create(&root, request);
    assert_eq!(created.err().unwrap().reason(), "INVALID_ARGUMENT");
    let name = PolicyName::response_wrapping;
    let written = cluster.commit(|context, random| {
        let caller = identify(context, &root)?;
        let text = r#"path "a" { capabilities = ["read"] }"#.to_owned();
        write(
            &authorize(
                context,
                &caller,
                WritePolicy(crate::state::PolicyRecord::new(name(), text)),
            )?,
            random,
        )
    });
    assert_eq!(written.err().unwrap().reason(), "POLICY_BUILT_IN");
    let deleted = cluster.commit(|context, _| {
        let caller = identify(context, &root)?;
        delete(&authorize(context, &caller, DeletePolicy(name()))?)
    });
    assert_eq!(deleted.err().unwrap().reason(), "POLICY_BUILT_IN");
}

#[test]
fn policy_enforces_wrapping_ttl_limits() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let rule = r#"path "auth/token/create" {
        capabilities = ["update"]
        min_wrapping_ttl = "1m"
        max_wrapping_ttl = "2m"
    }"#;
    cluster.write_policy("bounded", rule);
    let request = CreateRequest {
        policies: PolicySet::parse(["bounded"]).unwrap(),
        no_default_policy: true,
        ttl: TtlRequest::from(seconds(3600)),
        ..CreateRequest::default()
    };
    let token = cluster.create(&root, request).unwrap().id;
    for (ttl, is_allowed) in [
        (None, false),
        (Some(59), false),
        (Some(60), true),
        (Some(121), false),
    ] {
        let result = cluster.read(|context| {
            let context = Context {
                wrap_ttl: ttl.map(seconds),
                ..context
            };
            let caller = identify(context, &token)?;
            authorize(context, &caller, Create(CreatePath::Child)).map(drop)
        });
        assert_eq!(result.is_ok(), is_allowed, "{ttl:?}");
    }
}

#[test]
fn oversized_response_is_rejected() {
    let (mut cluster, _) = TestCluster::with_root(7);
    let large = Secret::new(vec![b' '; CUBBYHOLE_BYTES_MAX]);
    let created = cluster.commit(|context, random| wrap(context, "a", seconds(1), large, random));
    assert_eq!(created.err().unwrap().reason, "TOO_LARGE");
}
