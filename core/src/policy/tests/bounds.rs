//! Tests of ACLs that have a bound.

use proptest::prelude::*;

use super::{
    properties::{models, paths},
    reference::to_hcl,
    *,
};
use crate::{token::tests::TestCluster, types::Ttl};

/// Returns the ACL to which only `own` grants.
fn bounded(own: &str, other: &str) -> Acl {
    acl(&[own]).bounded_by(acl(&[own, other]))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn every_query_allows_only_what_both_acls_allow(models in models()) {
        let texts = Vec::from_iter(models.iter().map(to_hcl));
        let texts = Vec::from_iter(texts.iter().map(String::as_str));
        let parts = [acl(&texts[..1]), acl(&texts)];
        let both = parts[0].clone().bounded_by(parts[1].clone());

        for path in paths().iter().step_by(3) {
            for operation in Operation::ALL {
                let decisions = parts.each_ref().map(|acl| acl.decide(path, operation, None));
                let decision = both.decide(path, operation, None);

                prop_assert_eq!(decision.allowed(), decisions.iter().all(Decision::allowed));
                prop_assert_eq!(decision.sudo(), decisions.iter().all(Decision::sudo));
            }

            let [own, all] = parts.each_ref().map(|acl| acl.privileges(path));
            prop_assert_eq!(both.privileges(path), &own & &all);

            let [own, all] = parts.each_ref().map(|acl| acl.permissions(path, &[]).privileges);
            prop_assert_eq!(both.permissions(path, &[]).privileges, &own & &all);
        }
    }
}

#[test]
fn constraints_and_wrapping_of_either_acl_apply() {
    let acl = bounded(
        r#"path "kv/*" { capabilities = ["read", "update"] max_wrapping_ttl = "1h" }"#,
        r#"path "kv/a" { capabilities = ["update"] required_parameters = ["ticket"] }
           path "kv/b" { capabilities = ["read"] min_wrapping_ttl = "1m" }"#,
    );

    assert!(acl.constrains_parameters("kv/a", Operation::Update));
    let decision = acl.decide("kv/a", Operation::Update, None);
    assert_eq!(decision.deny_reason(), Some(DenyReason::Parameters));

    let permit = acl.decide("kv/b", Operation::Read, None).into_permit();
    let wrapping = permit.unwrap().wrapping();
    let allowed = [1, 60, 7200].map(|seconds| wrapping.allows(Ttl::from_seconds(seconds).ok()));
    assert_eq!(allowed, [false, true, false]);
}

#[test]
fn list_filters_and_page_limits_of_either_acl_apply() {
    let acl = bounded(
        r#"path "kv/*" { capabilities = ["read", "list"] pagination_limit = 5 }"#,
        r#"path "kv/a/" {
             capabilities = ["list"]
             list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
           }
           path "kv/a/hidden" { capabilities = ["deny"] }"#,
    );
    let cluster = TestCluster::new(1);
    let view = cluster.view();

    let rules = acl
        .list_rules(cluster.context(&view), "kv/a")
        .unwrap()
        .unwrap();

    assert_eq!(rules.page_rows().map(u32::from), Some(5));
    assert!(rules.is_visible("shown") && !rules.is_visible("hidden"));
}

#[test]
fn the_bound_applies_to_events_prefixes_and_descendants() {
    let acl = bounded(
        r#"path "shop/*" { capabilities = ["read", "subscribe"] subscribe_event_types = ["*"] }"#,
        r#"path "shop/kv/*" { capabilities = ["deny"] }
           path "other/*" { capabilities = ["read"] }"#,
    );
    assert!(!acl.allows_any_under("other"));

    let acl = acl.for_descendant("shop/");
    assert!(acl.allows_event("db/a", "x") && !acl.allows_event("kv/a", "x"));
    assert!(acl.allows_any_under("db") && !acl.allows_any_under("kv"));
    assert!(!allows(&acl, Operation::Read, "kv/a"));
}

#[test]
fn the_bound_applies_to_every_spelling_of_a_name() {
    let acl = bounded(
        r#"path "sys/policies/acl/*" { capabilities = ["read"] }"#,
        r#"path "sys/policies/acl/Secret" { capabilities = ["deny"] }"#,
    );
    let cluster = TestCluster::new(1);
    let view = cluster.view();

    for (name, expected) in [("secret", false), ("SECRET", false), ("Other", true)] {
        let path = format!("sys/policies/acl/{name}");
        assert_eq!(
            acl.allows(cluster.context(&view), &path, Operation::Read),
            expected
        );
    }
}

#[test]
fn the_acl_is_outdated_when_a_rule_of_the_bound_expires() {
    let acl = bounded(
        r#"path "kv/*" { capabilities = ["read"] }"#,
        r#"path "kv/a" { capabilities = ["deny"] expiration = "1970-01-01T00:00:01Z" }"#,
    );

    assert_eq!(acl.expires(), Some(UnixMillis::new(1000)));
    assert!(!acl.is_current(UnixMillis::new(1000)));
}

#[test]
fn effective_rules_have_the_restrictions_of_the_bound_but_not_its_grants() {
    let acl = bounded(
        r#"path "kv/*" { capabilities = ["read", "list"] }"#,
        r#"path "kv/*" { capabilities = ["update"] }
           path "kv/hr/*" { capabilities = ["deny"] }
           path "kv/prod/*" { capabilities = ["list", "delete"] }
           path "sys/*" { capabilities = ["read"] }"#,
    );

    let rules = acl.effective_rules().unwrap().into_iter();
    let rules = rules.map(|rule| format!("{} {}", rule.path, rule.capabilities.join(",")));

    assert_eq!(
        Vec::from_iter(rules),
        ["kv/* list,read", "kv/hr/* deny", "kv/prod/* list"]
    );
}
