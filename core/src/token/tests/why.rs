//! Tests of denial messages, root token warnings and token tree listings.

use super::*;
use crate::{
    policy::{Acl, Operation, Parameters, Refusal, parse},
    types::Accessor,
};

/// Returns the denial for the caller's attempt to renew a token by accessor.
fn denied(world: &TestCluster, caller: &TokenId, by: TtlRequest) -> Denial {
    let refused = world.read(|context| {
        let caller = identify(context, caller)?;
        let accessor = Accessor::parse(&"x".repeat(24)).unwrap();
        authorize(context, &caller, Renew(Target::Accessor(accessor), by)).map(drop)
    });
    let error = refused.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    // The denial can be recovered from a wrapping error.
    let wrapped = crate::mount::MountError::from(error);
    Denial::of(&wrapped).unwrap().clone()
}

#[test]
fn a_denial_names_path_capability_and_for_who_may_know_the_rule() {
    let (mut world, root) = TestCluster::with_root(1);
    world.write_policy(
        "blind",
        r#"path "auth/token/*" { capabilities = ["read"] }"#,
    );
    let token = world.child(&root, "blind");
    let denial = denied(&world, &token, TtlRequest::Default);
    assert_eq!(
        denial.to_string(),
        "permission denied: update on auth/token/renew-accessor"
    );
    assert_eq!(
        denial.because(),
        r#"the deciding rule, path "auth/token/*" in policy blind, grants read"#
    );
    assert!(denial.accessor.is_some() && !denial.shows_rule);

    // A caller that may read the policy also sees the rule.
    let text = r#"path "auth/token/*" { capabilities = ["read"] }
        path "sys/policies/acl/seeing" { capabilities = ["read"] }"#;
    world.write_policy("seeing", text);
    let token = world.child(&root, "seeing");
    let told = denied(&world, &token, TtlRequest::Default).to_string();
    assert!(told.ends_with("in policy seeing, grants read)"), "{told}");
}

#[test]
fn a_denial_names_the_parameter_that_the_rule_names_and_no_other() {
    let mut parameters = Parameters::default();
    parameters.push("increment", "1h".into());
    parameters.push("secret-name", "x".into());
    for (rule, wanted) in [
        (r#"required_parameters = ["why"]"#, "why is required"),
        (
            r#"denied_parameters = { "increment" = [] }"#,
            "this value of increment is not allowed",
        ),
        (
            r#"allowed_parameters = { "increment" = [] }"#,
            "a parameter is not in allowed_parameters",
        ),
    ] {
        let text = format!(r#"path "a" {{ capabilities = ["update"] {rule} }}"#);
        let policy = parse(&text).unwrap();
        let acl = Acl::compile(&[&policy], None, UnixMillis::new(0));
        let decision = acl.decide("a", Operation::Update, Some(&parameters));
        assert_eq!(decision.refusal(), Some(Refusal::Parameters), "{rule}");
        let refused = acl.refused_parameter("a", Operation::Update, &parameters);
        assert_eq!(refused.as_deref(), Some(wanted));
    }
}

#[test]
fn a_token_that_stands_in_a_path_is_not_logged() {
    let (mut world, root) = TestCluster::with_root(3);
    let token = world.child(&root, "default");
    let refused = world.read(|context| {
        let caller = identify(context, &token)?;
        let name = crate::types::PolicyName::parse("hvs.canary").unwrap();
        let read = crate::policy::ReadPolicy(name);
        authorize(context, &caller, read).map(drop)
    });
    let error = refused.unwrap_err();
    let denial = Denial::of(&error).unwrap();
    assert_eq!(denial.path_for_logs(), "sys/policies/acl/(a token)");
}

#[test]
fn who_lacks_sudo_is_told_how_to_get_a_root_token_back() {
    let (mut world, root) = TestCluster::with_root(4);
    world.write_policy("seals", r#"path "sys/seal" { capabilities = ["update"] }"#);
    let token = world.child(&root, "seals");
    let refused = world.read(|context| {
        let caller = identify(context, &token)?;
        authorize(context, &caller, Administer::Seal).map(drop)
    });
    let error = refused.unwrap_err();
    assert_eq!(error.reason(), "SUDO_REQUIRED");
    assert!(
        error.to_string().contains("tenure operator generate-root"),
        "{error}"
    );
}

/// Only revoking the last root token causes the warning. It is absent while another root token
/// stays valid, whatever descendants are revoked.
#[test]
fn the_end_of_the_last_root_token_is_warned_of() {
    let (mut world, root) = TestCluster::with_root(5);
    let asks = |no_parent| CreateRequest {
        policies: policies(&["root"]),
        no_parent,
        ..CreateRequest::default()
    };
    let below = world.create(&root, asks(false)).unwrap().id;
    let beside = world.create(&root, asks(true)).unwrap().id;
    let revoked = world.revoke(&root, Target::Id(below)).unwrap();
    assert_eq!(revoked.warnings, [""; 0]);
    world.create(&root, asks(false)).unwrap();
    let revoked = world.revoke(&beside, Target::Id(root)).unwrap();
    assert_eq!(revoked.warnings, [""; 0]);
    let revoked = world.revoke(&beside, Target::Caller).unwrap();
    assert_eq!(revoked.warnings.len(), 1, "{revoked:?}");
    assert!(revoked.warnings[0].contains("generate-root"), "{revoked:?}");
}

/// Lists a tree page by page, round-tripping the cursor through its encoding.
fn walk(world: &TestCluster, by: &TokenId, top: &Accessor, limit: usize) -> Vec<TokenInfo> {
    let (mut tokens, mut after) = (Vec::new(), None);
    loop {
        let page = world.read(|context| {
            let caller = identify(context, by)?;
            let permit = authorize(context, &caller, ListTokens)?;
            let after = after
                .as_ref()
                .map(|after: &Place| Place::from_slice(&after.to_bytes()));
            tree(&permit, top, &Filter::default(), after.flatten(), limit)
        });
        let page = page.unwrap();
        tokens.extend(page.tokens);
        after = page.next;
        if after.is_none() {
            return tokens;
        }
    }
}

#[test]
fn a_tree_is_shown_whole_with_parents_before_their_children() {
    let (mut world, root) = TestCluster::with_root(6);
    let top = world.child(&root, "default");
    let mut made = vec![top.clone()];
    for number in 0..40 {
        let parent = made[number / 3].clone();
        made.push(world.child(&parent, "default"));
    }
    let other = world.child(&root, "default");
    let accessor = |world: &TestCluster, id: &TokenId| {
        let info = world.lookup(&root, Target::Id(id.clone())).unwrap();
        (info.accessor.unwrap(), info.parent)
    };
    // Orphaned children stay valid, but they and their descendants leave the tree.
    world
        .revoke_orphan(&root, Target::Id(made[1].clone()))
        .unwrap();
    world.revoke(&root, Target::Id(made[2].clone())).unwrap();
    let (top_accessor, top_parent) = accessor(&world, &top);
    assert_eq!(top_parent, Some(accessor(&world, &root).0));
    let mut wanted: Vec<_> = made
        .iter()
        .filter(|id| world.alive(id))
        .filter(|id| {
            let mut at = accessor(&world, id);
            while at.0 != top_accessor {
                let Some(parent) = at.1 else { return false };
                let info = world.lookup(&root, Target::Accessor(parent)).unwrap();
                at = (info.accessor.unwrap(), info.parent);
            }
            true
        })
        .map(|id| accessor(&world, id).0.as_str().to_owned())
        .collect();
    wanted.sort();
    assert!(wanted.len() > 10, "{}", wanted.len());
    for limit in [1, 3, 500] {
        let shown = walk(&world, &root, &top_accessor, limit);
        for (at, token) in shown.iter().enumerate().skip(1) {
            let before = &shown[..at];
            assert!(before.iter().any(|one| one.accessor == token.parent));
        }
        let mut ids: Vec<_> = shown
            .iter()
            .map(|token| token.accessor.as_ref().unwrap().as_str().to_owned())
            .collect();
        ids.sort();
        assert_eq!(ids, wanted, "by {limit}");
    }
    let place = Place::from_slice(&[7; 32]).unwrap();
    let elsewhere = world.read(|context| {
        let caller = identify(context, &root)?;
        let permit = authorize(context, &caller, ListTokens)?;
        tree(
            &permit,
            &accessor(&world, &other).0,
            &Filter::default(),
            Some(place),
            1,
        )
    });
    assert_eq!(reason(elsewhere), "INVALID_ARGUMENT");
    for bytes in [&[][..], &[1; 31], &[1; 32 * 66]] {
        assert_eq!(Place::from_slice(bytes), None);
    }
}
