//! Tests that matching, precedence, merging and capabilities behave as in Vault and OpenBao.

use super::*;
use crate::policy::Operation::*;

fn allows_read(rules: &str, path: &str) -> bool {
    allows(&acl(&[rules]), Read, path)
}

/// Returns a rule that grants `read` on `path`.
fn read_rule(path: &str) -> String {
    format!("path \"{path}\" {{ capabilities = [\"read\"] }}\n")
}
fn deny_rule(path: &str) -> String {
    format!("path \"{path}\" {{ capabilities = [\"deny\"] }}\n")
}

#[test]
fn nothing_is_allowed_by_default() {
    let acl = acl(&[]);
    for operation in Operation::ALL {
        let decision = acl.decide("a", operation, None);
        assert!(!decision.allowed() && !decision.sudo());
        assert_eq!(decision.deny_reason(), Some(DenyReason::NoRule));
    }
    assert_eq!(acl.capabilities("a"), ["deny"]);
}

#[test]
fn root_may_do_everything_on_canonical_paths() {
    let other = parse(&deny_rule("*")).unwrap();
    for policies in [vec![&Policy::root()], vec![&other, &Policy::root()]] {
        let acl = Acl::compile(&policies, None, UnixMillis::new(0));
        for operation in Operation::ALL {
            let permit = acl
                .decide("sys/raw/x", operation, None)
                .into_permit()
                .unwrap();
            assert!(permit.sudo() && permit.operation() == operation);
            assert_eq!(permit.path(), "sys/raw/x");
            assert!(!allows(&acl, operation, "sys//raw"));
        }
        assert_eq!(acl.capabilities("anything"), ["root"]);
    }
}

#[test]
fn paths_match_exactly_by_prefix_and_by_segment() {
    for (pattern, matching, non_matching) in [
        (
            "s/a",
            &["s/a"][..],
            &["s/b", "s/a/b", "s/ab", "s", "S/a", "s/a/"][..],
        ),
        ("/s/a", &["s/a"], &["s/b"]),
        (
            "s/foo*",
            &["s/foo", "s/foobar", "s/foo/x/y"],
            &["s/fo", "s/a"],
        ),
        ("s/*", &["s/x", "s/x/y", "s/"], &["s", "sx"]),
        ("*", &["a", "a/b"], &[]),
        (
            "s/+/a",
            &["s/dir/a", "s/+/a"],
            &["s/a", "s/dir/sub/a", "s/dir/b", "x/dir/a"],
        ),
        ("+", &["a"], &["a/b", "a/"]),
        ("+/+", &["a/b", "a/"], &["a", "a/b/c"]),
        ("s/+", &["s/x"], &["s", "s/x/y"]),
        (
            "s/+/sub/*",
            &["s/d/sub/a", "s/d/sub/a/b", "s/d/sub/"],
            &["s/d/a", "s/d/sub", "s/d/e/sub/a"],
        ),
        (
            "s/+/b*",
            &["s/d/b", "s/d/bc", "s/d/bc/x"],
            &["s/d/c", "s/d/e/b"],
        ),
        ("+/x", &["a/x"], &["x", "a/b/x"]),
        // In other positions, `*` and `+` are literal.
        ("s/*/a", &["s/*/a"], &["s/x/a"]),
        ("s/a*b", &["s/a*b"], &["s/axb"]),
        ("s/a+", &["s/a+"], &["s/ab", "s/a"]),
        ("s/+a", &["s/+a"], &["s/ba"]),
        ("s/+a/+", &["s/+a/x"], &["s/ba/x"]),
        ("s/**", &["s/*", "s/*x"], &["s/x"]),
        ("ü/+/ä*", &["ü/x/äö"], &["ü/x/a"]),
        ("", &[], &["a"]),
    ] {
        for path in matching {
            assert!(allows_read(&read_rule(pattern), path), "{pattern} {path}");
        }
        for path in non_matching {
            assert!(!allows_read(&read_rule(pattern), path), "{pattern} {path}");
        }
    }
}

/// In each pair the first rule wins, regardless of rule order and of which one grants.
#[test]
fn only_the_most_specific_rule_applies() {
    for (winner, loser, path) in [
        ("s/a", "s/*", "s/a"),
        ("s/a", "s/a*", "s/a"),
        ("s/a", "s/+", "s/a"),
        ("s/a/*", "s/*", "s/a/b"),
        ("s/ab*", "s/a*", "s/abc"),
        // The pattern whose first wildcard comes later wins.
        ("s/dir/*", "s/+/a", "s/dir/a"),
        ("s/b/+/c", "s/+/b/c", "s/b/b/c"),
        ("s/a*", "s/+", "s/ab"),
        ("s/d/+", "s/+/*", "s/d/e"),
        ("s/+/*", "*", "s/d/e"),
        ("s/*", "+/a/b/c", "s/a/b/c"),
        // A pattern that does not end in `*` wins.
        ("s/+", "s/*", "s/a"),
        ("s/+/b", "s/+/b*", "s/a/b"),
        ("s/+/+", "s/+/b*", "s/a/bc"),
        ("s/+/+/+", "s/*", "s/a/b/c"),
        // The pattern with fewer `+` wildcards wins.
        ("s/+/b/c", "s/+/+/c", "s/a/b/c"),
        ("s/*", "s/+/*", "s/a/b"),
        ("s/+/b*", "s/+/+/c*", "s/a/b/cd"),
        // The longer pattern wins.
        ("s/+/ba*", "s/+/b*", "s/x/bar"),
        ("s/+/longer/+", "s/+/+/z", "s/x/longer/z"),
        ("s/+/+/longer", "s/+/b/+", "s/x/b/longer"),
        // The lexically larger pattern wins.
        ("s/+/b/+/x", "s/+/+/c/x", "s/a/b/c/x"),
    ] {
        for order in [false, true] {
            let both = |a: String, b: String| if order { a + &b } else { b + &a };
            assert!(
                allows_read(&both(read_rule(winner), deny_rule(loser)), path),
                "{winner} {loser}"
            );
            assert!(
                !allows_read(&both(deny_rule(winner), read_rule(loser)), path),
                "{winner} {loser}"
            );
        }
    }
}

#[test]
fn a_more_specific_rule_may_grant_less() {
    let acl = acl(&[
        "path \"s/*\" { capabilities = [\"read\", \"update\", \"sudo\"] }",
        "path \"s/a\" { capabilities = [\"read\"] }",
        "path \"s/b\" { capabilities = [] }",
    ]);
    assert!(allows(&acl, Update, "s/x") && acl.decide("s/x", Update, None).sudo());
    assert!(allows(&acl, Read, "s/a") && !allows(&acl, Update, "s/a"));
    assert!(!acl.decide("s/a", Read, None).sudo());
    assert_eq!(
        acl.decide("s/b", Read, None).deny_reason(),
        Some(DenyReason::Operation)
    );
    assert_eq!(acl.capabilities("s/b"), ["deny"]);
}

#[test]
fn rules_on_the_same_path_merge_and_deny_wins() {
    let (r, u) = (
        read_rule("s/a"),
        "path \"/s/a\" { capabilities = [\"update\"] }",
    );
    let both = acl(&[&r, u]);
    assert!(allows(&both, Read, "s/a") && allows(&both, Update, "s/a"));
    assert!(!allows(&both, Delete, "s/a"));
    let denying = deny_rule("s/a");
    for texts in [
        [&*r, u, &*denying],
        [&*denying, &*r, u],
        [&*r, &*denying, u],
    ] {
        let acl = acl(&texts);
        let decision = acl.decide("s/a", Read, None);
        assert_eq!(decision.deny_reason(), Some(DenyReason::Denied));
        assert_eq!(acl.capabilities("s/a"), ["deny"]);
    }
    // This also holds for wildcards and within one policy. A deny on a different pattern is not
    // merged.
    assert!(!allows_read(
        &(read_rule("s/+/a*") + &deny_rule("s/+/a*")),
        "s/x/a"
    ));
    assert!(!allows_read(&(deny_rule("s/*") + &read_rule("s/*")), "s/x"));
    assert!(allows_read(&(deny_rule("s/*") + &read_rule("s/a")), "s/a"));
}

#[test]
fn each_operation_needs_its_capability() {
    for operation in Operation::ALL {
        let name = operation.required_capability().as_str();
        let acl = acl(&[&format!("path \"s/\" {{ capabilities = [\"{name}\"] }}")]);
        for requested in Operation::ALL {
            assert_eq!(allows(&acl, requested, "s/"), requested == operation);
        }
        assert_eq!(acl.capabilities("s/"), [name]);
    }
    // `sudo` alone allows no operation.
    let acl = acl(&["path \"s\" { capabilities = [\"sudo\"] }"]);
    for operation in Operation::ALL {
        let decision = acl.decide("s", operation, None);
        assert!(!decision.allowed() && decision.sudo());
    }
}

#[test]
fn trailing_slash_is_optional_for_lists() {
    let list =
        |path: &str| format!("path \"{path}\" {{ capabilities = [\"list\", \"scan\", \"read\"] }}");
    for (pattern, matching, non_matching) in [
        (
            "s/dir",
            &["s/dir", "s/dir/"][..],
            &["s", "s/", "s/dir/x"][..],
        ),
        ("s/dir/", &["s/dir", "s/dir/"], &["s/"]),
        (
            "s/dir/*",
            &["s/dir", "s/dir/", "s/dir/x/"],
            &["s/", "s/dirx"],
        ),
        ("s/+", &["s/dir/", "s/dir", "s/", "s"], &["s/dir/x"]),
        ("s/+/", &["s/dir", "s/dir/"], &["s/", "s/a/b"]),
        ("s/di*", &["s/dir", "s/dir/"], &["s/"]),
    ] {
        let acl = acl(&[&list(pattern)]);
        for operation in [List, Scan] {
            assert!(
                matching.iter().all(|path| allows(&acl, operation, path)),
                "{pattern}"
            );
            assert!(
                !non_matching
                    .iter()
                    .any(|path| allows(&acl, operation, path)),
                "{pattern}"
            );
        }
    }
    // This applies only to lists: for a read, "s/dir/" and "s/dir" are different paths.
    assert!(!allows(&acl(&[&list("s/dir")]), Read, "s/dir/"));
    assert!(!allows(&acl(&[&list("s/dir/")]), Read, "s/dir"));
    // An exact match wins over a wildcard, and a match with the slash over one without.
    let acl = acl(&[
        &list("s/*"),
        &deny_rule("s/dir"),
        &list("t/dir"),
        &deny_rule("t/dir/"),
    ]);
    assert!(!allows(&acl, List, "s/dir/") && !allows(&acl, List, "t/dir"));
    assert!(allows(&acl, List, "s/other"));
}

#[test]
fn capabilities_are_sorted() {
    let acl = acl(&[
        "path \"s/*\" { capabilities = [\"update\", \"sudo\", \"scan\", \"read\", \"patch\", \"list\", \"delete\", \"create\"] }",
        "path \"d/\" { capabilities = [\"list\"] }",
    ]);
    let expected = [
        "create", "delete", "list", "patch", "read", "scan", "sudo", "update",
    ];
    assert_eq!(acl.capabilities("s/x"), expected);
    assert_eq!(acl.capabilities("/s/x"), expected);
    assert_eq!(acl.capabilities("d/"), ["list"]);
    for path in ["d", "x", "", "/", "s//x", "s/../x", "s/./x"] {
        assert_eq!(acl.capabilities(path), ["deny"], "{path}");
    }
}

#[test]
fn legacy_policy_key_maps_to_capabilities() {
    for (word, expected) in [
        ("read", &["list", "read"][..]),
        ("write", &["create", "delete", "list", "read", "update"]),
        (
            "sudo",
            &["create", "delete", "list", "read", "sudo", "update"],
        ),
        ("deny", &["deny"]),
        ("", &["deny"]),
    ] {
        let acl = acl(&[&format!("path \"a\" {{ policy = \"{word}\" }}")]);
        assert_eq!(acl.capabilities("a"), expected);
    }
    let both = acl(&["path \"a\" { policy = \"read\" capabilities = [\"patch\"] }"]);
    assert_eq!(both.capabilities("a"), ["list", "patch", "read"]);
}

#[test]
fn decision_carries_wrapping_bounds() {
    let rule = |bounds: &str| format!("path \"a\" {{ capabilities = [\"read\"] {bounds} }}");
    let ttl = |seconds| Some(crate::types::Ttl::from_seconds(seconds).unwrap());
    let bounds = |texts: &[&str]| {
        let acl = acl(texts);
        acl.decide("a", Read, None)
            .into_permit()
            .unwrap()
            .wrapping()
    };
    let one = bounds(&[&rule("min_wrapping_ttl = 60 max_wrapping_ttl = \"1h\"")]);
    assert_eq!((one.min, one.max), (ttl(60), ttl(3600)));
    assert!(one.allows(ttl(60)) && one.allows(ttl(3600)));
    assert!(!one.allows(None) && !one.allows(ttl(59)) && !one.allows(ttl(3601)));
    let none = bounds(&[&rule("min_wrapping_ttl = 0 max_wrapping_ttl = \"\"")]);
    assert!(none.allows(None) && none.allows(ttl(1)));
    // Each bound takes the shorter value, so the merged bounds may allow no TTL.
    let merged = bounds(&[
        &rule("min_wrapping_ttl = 100"),
        &rule("min_wrapping_ttl = 50 max_wrapping_ttl = 70"),
        &rule("max_wrapping_ttl = 20"),
    ]);
    assert_eq!((merged.min, merged.max), (ttl(50), ttl(20)));
    assert!((0..200).all(|seconds| !merged.allows(ttl(seconds))));
}

#[test]
fn default_policy_lets_a_token_manage_itself() {
    let policy = parse(DEFAULT_POLICY_TEXT).unwrap();
    assert_eq!(policy.rule_count(), 17);
    let identity = Identity {
        id: "e1".into(),
        name: "joe".into(),
        ..Identity::default()
    };
    let acl = Acl::compile(&[&policy], Some(&identity), UnixMillis::new(0));
    for (operation, path) in [
        (Read, "auth/token/lookup-self"),
        (Update, "auth/token/renew-self"),
        (Update, "auth/token/revoke-self"),
        (Update, "sys/capabilities-self"),
        (Read, "identity/entity/id/e1"),
        (Read, "identity/entity/name/joe"),
        (Read, "sys/internal/ui/resultant-acl"),
        (Update, "sys/leases/renew"),
        (Update, "sys/leases/lookup"),
        (Read, "sys/leases/watch-self"),
        (Create, "cubbyhole/a"),
        (List, "cubbyhole"),
        (Update, "sys/wrapping/wrap"),
        (Update, "sys/wrapping/lookup"),
        (Update, "sys/wrapping/unwrap"),
        (Update, "sys/tools/hash"),
        (Update, "sys/tools/hash/sha2-256"),
        (Read, "identity/oidc/provider/p/authorize"),
    ] {
        assert!(allows(&acl, operation, path), "{path}");
    }
    for path in [
        "sys/mounts",
        // `default` has no rule here, so another policy's sudo on sys/leases/* still applies.
        "sys/leases/watch/a",
        "sys/policies/acl/default",
        "secret/a",
        "identity/entity/id/e2",
    ] {
        assert_eq!(acl.capabilities(path), ["deny"], "{path}");
    }
    let sudo = |path| acl.decide(path, Read, None).sudo();
    assert!(!sudo("cubbyhole/a") && !sudo("auth/token/lookup-self"));
    assert_eq!(fmt(DEFAULT_POLICY_TEXT).unwrap(), DEFAULT_POLICY_TEXT);
}

#[test]
fn debug_shows_counts_only() {
    let text = "path \"canary\" { capabilities = [\"read\"] allowed_parameters = { canary = [\"canary\"] } }";
    let policy = parse(text).unwrap();
    let acl = Acl::compile(&[&policy], None, UnixMillis::new(0));
    let parameters: Parameters<'_> = [("canary", Value::from("canary"))].into_iter().collect();
    let error = parse("path \"canary\" { canary = 1 }").unwrap_err();
    let output = format!(
        "{policy:?} {acl:?} {parameters:?} {:?} {error:?}",
        acl.decide("canary", Read, Some(&parameters))
    );
    assert!(!output.contains("canary"), "{output}");
}

/// Guards against counting a deny rule as access under a prefix.
#[test]
fn any_capability_under_a_prefix_counts_as_access() {
    for (rules, matching, non_matching) in [
        (
            read_rule("kv/a"),
            &["kv", "kv/"][..],
            &["k", "kv2", "kv/a/b"][..],
        ),
        (read_rule("kv"), &["kv"], &["kv2", "k"]),
        (read_rule("kv/*"), &["kv", "kv/a"], &["kv2", "k"]),
        (read_rule("k*"), &["k", "kv", "kv/a"], &["j", "l"]),
        (read_rule("*"), &["kv", "a/b/c"], &[]),
        (
            read_rule("+/data/x"),
            &["kv", "kv/data", "a"],
            &["kv/metadata", "a/b"],
        ),
        (
            read_rule("a/+/c*"),
            &["a", "a/b", "a/b/cd"],
            &["a/b/d", "b"],
        ),
        (read_rule("+"), &["kv"], &["kv/a"]),
        (deny_rule("kv/*"), &[], &["kv", "kv/a"]),
        (
            read_rule("*") + &deny_rule("kv/*"),
            &["a", "kv2"],
            &["kv", "kv/a"],
        ),
        (
            read_rule("*") + &deny_rule("kv/*") + &read_rule("kv/a"),
            &["kv", "kv/a"],
            &["kv/b"],
        ),
        (read_rule("+/a") + &deny_rule("kv/a"), &["b"], &["kv"]),
        (
            read_rule("*") + &deny_rule("kv/+") + &deny_rule("kv/+/+/*"),
            &["kv", "kv/a"],
            &["kv/a/b"],
        ),
    ] {
        let acl = acl(&[&rules]);
        for prefix in matching {
            assert!(acl.allows_any_under(prefix), "{rules} {prefix}");
        }
        for prefix in non_matching {
            assert!(!acl.allows_any_under(prefix), "{rules} {prefix}");
        }
    }
    assert!(Acl::compile(&[&Policy::root()], None, UnixMillis::new(0)).allows_any_under("kv"));
}

/// Guards against the limit on examined rules never taking effect.
#[test]
fn shadowing_check_is_bounded() {
    use crate::types::limits::ACL_SHADOW_CHECKS_MAX;
    let shadowed = |count: usize| {
        let grants: String = (0..count)
            .map(|n| read_rule(&format!("kv/+/a{n}x*")))
            .collect();
        let denials: String = (2..=10)
            .map(|depth| deny_rule(&format!("kv{}", "/+".repeat(depth))))
            .collect();
        acl(&[&(grants + &denials)])
    };
    assert!(!shadowed(ACL_SHADOW_CHECKS_MAX).allows_any_under("kv"));
    // A rule beyond the limit is assumed to apply.
    assert!(shadowed(ACL_SHADOW_CHECKS_MAX + 1).allows_any_under("kv"));
}
