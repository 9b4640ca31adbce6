//! Tests of denial messages, root token warnings and token tree listings.

use super::*;
use crate::{
    policy::{Acl, DenyReason, Operation, Parameters, parse},
    types::Accessor,
};

/// Returns the denial for the caller's attempt to renew a token by accessor.
fn renewal_denial(cluster: &TestCluster, caller: &TokenId, increment: TtlRequest) -> Denial {
    let rejected = cluster.read(|context| {
        let caller = identify(context, caller)?;
        let accessor = Accessor::parse(&"x".repeat(24)).unwrap();
        authorize(
            context,
            &caller,
            Renew(TokenTarget::Accessor(accessor), increment),
        )
        .map(drop)
    });
    let error = rejected.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    // The denial can be recovered from another error that contains it.
    let wrapped = crate::mount::MountError::from(error);
    Denial::from_error(&wrapped).unwrap().clone()
}

#[test]
fn denial_shows_the_rule_only_if_the_caller_may_read_it() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.write_policy(
        "blind",
        r#"path "auth/token/*" { capabilities = ["read"] }"#,
    );
    let token = cluster.child(&root, "blind");
    let denial = renewal_denial(&cluster, &token, TtlRequest::Default);
    assert_eq!(
        denial.to_string(),
        "permission denied: update on auth/token/renew-accessor"
    );
    assert_eq!(
        denial.explanation(),
        r#"the deciding rule, path "auth/token/*" in policy blind, grants read"#
    );
    assert!(denial.accessor.is_some() && !denial.shows_rule);

    // A caller that may read the policy also sees the rule.
    let text = r#"path "auth/token/*" { capabilities = ["read"] }
        path "sys/policies/acl/seeing" { capabilities = ["read"] }"#;
    cluster.write_policy("seeing", text);
    let token = cluster.child(&root, "seeing");
    let message = renewal_denial(&cluster, &token, TtlRequest::Default).to_string();
    assert!(
        message.ends_with("in policy seeing, grants read)"),
        "{message}"
    );
}

#[test]
fn denial_names_only_parameters_that_the_rule_names() {
    let mut parameters = Parameters::default();
    parameters.push("increment", "1h".into());
    parameters.push("secret-name", "x".into());
    for (rule, expected) in [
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
        assert_eq!(
            decision.deny_reason(),
            Some(DenyReason::Parameters),
            "{rule}"
        );
        let rejected = acl.rejected_parameter("a", Operation::Update, &parameters);
        assert_eq!(rejected.as_deref(), Some(expected));
    }
}

#[test]
fn token_in_a_path_is_redacted_for_logs() {
    let (mut cluster, root) = TestCluster::with_root(3);
    let token = cluster.child(&root, "default");
    let rejected = cluster.read(|context| {
        let caller = identify(context, &token)?;
        let name = crate::types::PolicyName::parse("hvs.canary").unwrap();
        let read = crate::policy::ReadPolicy(name);
        authorize(context, &caller, read).map(drop)
    });
    let error = rejected.unwrap_err();
    let denial = Denial::from_error(&error).unwrap();
    assert_eq!(denial.path_for_logs(), "sys/policies/acl/(a token)");
}

#[test]
fn missing_sudo_error_explains_generate_root() {
    let (mut cluster, root) = TestCluster::with_root(4);
    cluster.write_policy("seals", r#"path "sys/seal" { capabilities = ["update"] }"#);
    let token = cluster.child(&root, "seals");
    let rejected = cluster.read(|context| {
        let caller = identify(context, &token)?;
        authorize(context, &caller, Administer::Seal).map(drop)
    });
    let error = rejected.unwrap_err();
    assert_eq!(error.reason(), "SUDO_REQUIRED");
    assert!(
        error.to_string().contains("tenure operator generate-root"),
        "{error}"
    );
}

/// Only revoking the last root token causes the warning. It is absent while another root token
/// stays valid, whatever descendants are revoked.
#[test]
fn revoking_the_last_root_token_warns() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let root_request = |no_parent| CreateRequest {
        policies: policies(&["root"]),
        no_parent,
        ..CreateRequest::default()
    };
    let child = cluster.create(&root, root_request(false)).unwrap().id;
    let orphan = cluster.create(&root, root_request(true)).unwrap().id;
    let revoked = cluster.revoke(&root, TokenTarget::Id(child)).unwrap();
    assert_eq!(revoked.warnings, [""; 0]);
    cluster.create(&root, root_request(false)).unwrap();
    let revoked = cluster.revoke(&orphan, TokenTarget::Id(root)).unwrap();
    assert_eq!(revoked.warnings, [""; 0]);
    let revoked = cluster.revoke(&orphan, TokenTarget::Caller).unwrap();
    assert_eq!(revoked.warnings.len(), 1, "{revoked:?}");
    assert!(revoked.warnings[0].contains("generate-root"), "{revoked:?}");
}

/// Lists a tree page by page, round-tripping the cursor through its encoding.
fn list_tree(
    cluster: &TestCluster,
    caller_id: &TokenId,
    tree_root: &Accessor,
    limit: usize,
) -> Vec<TokenInfo> {
    let (mut tokens, mut after) = (Vec::new(), None);
    loop {
        let page = cluster.read(|context| {
            let caller = identify(context, caller_id)?;
            let permit = authorize(context, &caller, ListTokens)?;
            let after = after
                .as_ref()
                .map(|after: &TreePosition| TreePosition::from_slice(&after.to_bytes()));
            tree(
                &permit,
                tree_root,
                &TokenFilter::default(),
                after.flatten(),
                limit,
            )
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
fn tree_listing_is_complete_with_parents_first() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let tree_root = cluster.child(&root, "default");
    let mut tokens = vec![tree_root.clone()];
    for number in 0..40 {
        let parent = tokens[number / 3].clone();
        tokens.push(cluster.child(&parent, "default"));
    }
    let other = cluster.child(&root, "default");
    let accessor = |cluster: &TestCluster, id: &TokenId| {
        let info = cluster.lookup(&root, TokenTarget::Id(id.clone())).unwrap();
        (info.accessor.unwrap(), info.parent)
    };
    // Orphaned children stay valid, but they and their descendants leave the tree.
    cluster
        .revoke_orphan(&root, TokenTarget::Id(tokens[1].clone()))
        .unwrap();
    cluster
        .revoke(&root, TokenTarget::Id(tokens[2].clone()))
        .unwrap();
    let (tree_root_accessor, tree_root_parent) = accessor(&cluster, &tree_root);
    assert_eq!(tree_root_parent, Some(accessor(&cluster, &root).0));
    let mut expected: Vec<_> = tokens
        .iter()
        .filter(|id| cluster.is_valid(id))
        .filter(|id| {
            let mut at = accessor(&cluster, id);
            while at.0 != tree_root_accessor {
                let Some(parent) = at.1 else { return false };
                let info = cluster
                    .lookup(&root, TokenTarget::Accessor(parent))
                    .unwrap();
                at = (info.accessor.unwrap(), info.parent);
            }
            true
        })
        .map(|id| accessor(&cluster, id).0.as_str().to_owned())
        .collect();
    expected.sort();
    assert!(expected.len() > 10, "{}", expected.len());
    for limit in [1, 3, 500] {
        let listed = list_tree(&cluster, &root, &tree_root_accessor, limit);
        for (at, token) in listed.iter().enumerate().skip(1) {
            let before = &listed[..at];
            assert!(before.iter().any(|one| one.accessor == token.parent));
        }
        let mut ids: Vec<_> = listed
            .iter()
            .map(|token| token.accessor.as_ref().unwrap().as_str().to_owned())
            .collect();
        ids.sort();
        assert_eq!(ids, expected, "page size {limit}");
    }
    let position = TreePosition::from_slice(&[7; 32]).unwrap();
    let with_foreign_cursor = cluster.read(|context| {
        let caller = identify(context, &root)?;
        let permit = authorize(context, &caller, ListTokens)?;
        tree(
            &permit,
            &accessor(&cluster, &other).0,
            &TokenFilter::default(),
            Some(position),
            1,
        )
    });
    assert_eq!(reason(with_foreign_cursor), "INVALID_ARGUMENT");
    for bytes in [&[][..], &[1; 31], &[1; 32 * 66]] {
        assert_eq!(TreePosition::from_slice(bytes), None);
    }
}
