//! Tests of policies in namespaces, and of a parent's access to its descendants.

use proptest::prelude::*;

use super::*;
use crate::{
    state::PolicyRecord,
    token::{
        Action, Permit, TokenError, TokenTarget, authorize, identify,
        tests::{TestCluster, policies},
    },
    types::{Namespace, PolicyName, TokenId},
};

const GRANTS: [&str; 5] = [
    r#"capabilities = ["read", "list"]"#,
    r#"capabilities = ["deny"]"#,
    r#"capabilities = ["update", "sudo"]"#,
    r#"capabilities = ["update"] required_parameters = ["x"]"#,
    r#"capabilities = ["subscribe"] subscribe_event_types = ["*"]"#,
];

const OPERATOR: &str = r#"
    path "sys/capabilities-self" { capabilities = ["update"] }
    path "shop/*" { capabilities = ["read", "update"] }
    path "shop/sys/policies/acl/Fixed" { capabilities = ["deny"] }
    path "shop/kv/hidden" { capabilities = ["deny"] }
    path "shop/kv/" {
      capabilities = ["list"]
      pagination_limit = 3
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }
"#;

/// Returns the results of all queries on a path.
fn queries(acl: &Acl, path: &str) -> String {
    let decisions = [Operation::Read, Operation::Update, Operation::List].map(|operation| {
        (
            acl.decide(path, operation, None),
            acl.rule_for_operation(path, operation),
            acl.constrains_parameters(path, operation),
            acl.rejected_parameter(path, operation, &Parameters::default()),
        )
    });
    let others = (
        acl.capabilities(path),
        acl.privileges(path),
        acl.deciding_rule(path),
        acl.allows_any_under(path),
        acl.allows_event(path, "write"),
    );

    format!("{decisions:?} {others:?}")
}

proptest! {
    #[test]
    fn a_query_in_a_descendant_equals_that_for_the_prefixed_path(
        rules in prop::collection::vec(("[aA+](/[aA+T]){0,3}/?\\*?", 0..GRANTS.len()), 0..20),
        prefix in "([aA]/){1,2}",
        path in "[aA](/[aA]){0,2}/?",
        is_rest: bool,
    ) {
        let rules: Vec<_> = rules
            .iter()
            .filter(|(pattern, _)| !pattern.contains("+*"))
            .map(|(pattern, grant)| format!("path {pattern:?} {{ {} }}", GRANTS[*grant]))
            .collect();
        let policy = parse(&rules.join("\n").replace('T', "{{identity.entity.name}}")).unwrap();
        // The slash makes each templated rule a rejected one.
        let identity = Identity { name: "a/A".to_owned(), ..Identity::default() };
        let parent = Acl::compile(&[&policy], Some(&identity), UnixMillis::new(0));
        let child = parent.clone().for_descendant(&prefix);
        let full = format!("{prefix}{path}");

        prop_assert_eq!(queries(&child, &path), queries(&parent, &full));

        let name = NameInPath { segment: 1, is_rest, is_ascii: true };
        let shifted = NameInPath { segment: 1 + prefix.matches('/').count(), ..name };
        let child = child.normalize_name(name, &path);
        let parent = parent.normalize_name(shifted, &full);

        prop_assert_eq!(queries(&child.acl, &child.path), queries(&parent.acl, &parent.path));
    }
}

/// A cluster whose current namespace is `shop`. Both namespaces have a policy `ops`.
struct Shop {
    cluster: TestCluster,
    root: TokenId,
    /// A token of the root namespace, with [`OPERATOR`].
    operator: TokenId,
    /// A token of `shop` that reads everything.
    tenant: TokenId,
}

impl Shop {
    fn new() -> Self {
        let (mut cluster, root) = TestCluster::with_root(1);
        cluster.write_policy("ops", OPERATOR);
        let operator = cluster.child(&root, "ops");

        cluster.namespace = cluster.create_namespace("shop");
        cluster.write_policy("ops", r#"path "*" { capabilities = ["read"] }"#);
        let tenant = cluster.child(&root, "ops");

        Self {
            cluster,
            root,
            operator,
            tenant,
        }
    }

    fn run<A: Action, T>(
        &self,
        token: &TokenId,
        action: A,
        operation: impl FnOnce(&Permit<'_, A>) -> Result<T, ManagePolicyError>,
    ) -> Result<T, ManagePolicyError> {
        self.cluster.read(|context| {
            let caller = identify(context, token)?;
            operation(&authorize(context, &caller, action)?)
        })
    }

    fn read_policy(&self, token: &TokenId, name: &str) -> Result<(), ManagePolicyError> {
        self.run(token, ReadPolicy(PolicyName::parse(name).unwrap()), read)
            .map(drop)
    }

    fn capabilities(&self, token: &TokenId, path: &str) -> Vec<&'static str> {
        let action = ShowCapabilities(TokenTarget::Id(token.clone()), vec![path.to_owned()]);
        let reports = self.run(&self.root, action, |permit| capabilities(permit, true));

        reports.unwrap().remove(0).capabilities
    }

    fn check_draft(&self, target: TokenTarget) -> Result<DraftReport, ManagePolicyError> {
        let draft = PolicyRecord::new(PolicyName::parse("new").unwrap(), OPERATOR.to_owned());
        let action = ShowCapabilities(target, vec!["kv/app".to_owned()]);

        self.run(&self.root, action, |permit| {
            check_draft(permit, &draft, &policies(&["root"]))
        })
    }
}

#[test]
fn a_denial_covers_every_spelling_and_hides_the_parents_rule() {
    let shop = Shop::new();
    shop.read_policy(&shop.operator, "ops").unwrap();

    for name in ["fixed", "Fixed", "FIXED"] {
        let error = shop.read_policy(&shop.operator, name).unwrap_err();

        assert_eq!(
            error.to_string(),
            "permission denied: read on shop/sys/policies/acl/fixed"
        );
    }
}

#[test]
fn reading_a_namesake_does_not_allow_an_explanation() {
    let shop = Shop::new();

    for explain in [false, true] {
        let action = ShowCapabilities(TokenTarget::Caller, vec!["kv/app".to_owned()]);
        let reports = shop.run(&shop.operator, action, |permit| {
            capabilities(permit, explain)
        });

        assert_eq!(reports.is_err(), explain);
    }
}

#[test]
fn capabilities_follow_a_path_into_its_namespace() {
    let mut shop = Shop::new();
    let lease = shop
        .cluster
        .namespace
        .id()
        .qualify("sys/leases/revoke/a/b".to_owned());
    shop.cluster.namespace = Namespace::ROOT;

    for (token, path, expected) in [
        (&shop.operator, "/shop/kv/app", "read update"),
        (&shop.operator, "shop/sys/policies/acl/FIXED", "deny"),
        (&shop.operator, "shop/sys/policy/fixed", "deny"),
        (&shop.operator, lease.as_str(), "read update"),
        (&shop.tenant, "shop/kv/app", "read"),
        (&shop.tenant, "kv/app", "deny"),
        (&shop.tenant, "auth/token/renew-self", "update"),
    ] {
        assert_eq!(shop.capabilities(token, path).join(" "), expected, "{path}");
    }
}

#[test]
fn a_parents_list_rules_apply_in_the_child() -> Result<(), TokenError> {
    let shop = Shop::new();

    shop.cluster.read(|context| {
        let acl = identify(context, &shop.operator)?.entry().acl(context)?;
        let rules = acl.list_rules(context, "kv")?.unwrap();

        assert_eq!(rules.page_rows().unwrap().get(), 3);
        assert!(rules.is_visible("app"));
        assert!(!rules.is_visible("hidden"));
        Ok(())
    })
}

#[test]
fn effective_rules_start_at_the_root_and_omit_other_namespaces() {
    let shop = Shop::new();

    for token in [&shop.operator, &shop.tenant] {
        let rules = shop
            .run(token, ShowEffectiveRules, effective_rules)
            .unwrap()
            .unwrap();

        assert!(rules.iter().any(|rule| rule.path == "shop/*"));
        assert!(rules.iter().all(|rule| rule.path.starts_with("shop/")));
    }
}

#[test]
fn a_tenant_has_no_root_policy() {
    let shop = Shop::new();

    let page = shop
        .run(&shop.root, ListPolicies, |permit| list(permit, None, 10))
        .unwrap();
    let names: Vec<_> = page.names.iter().map(PolicyName::as_str).collect();
    assert_eq!(names, ["default", "ops"]);

    let error = shop.read_policy(&shop.root, "root").unwrap_err();
    assert_eq!(error.reason(), "POLICY_NOT_FOUND");

    let report = shop.check_draft(TokenTarget::Caller).unwrap();
    assert_eq!(report.paths[0].capabilities, ["deny"]);
}

#[test]
fn a_draft_is_not_combined_with_another_namespaces_token() {
    let mut shop = Shop::new();
    shop.cluster.namespace = Namespace::ROOT;

    let report = shop.check_draft(TokenTarget::Id(shop.tenant.clone()));

    assert!(matches!(report, Err(ManagePolicyError::OtherNamespace)));
}
