//! Tests of the `subscribe` capability and `subscribe_event_types`.

use super::*;

const WRITE: &str = "kv-v2/data-write";
const ALL_EVENTS: &str =
    r#"path "a/*" { capabilities = ["subscribe"] subscribe_event_types = ["*"] }"#;

fn rule(path: &str, capability: &str, types: &str) -> String {
    format!(
        r#"path "{path}" {{ capabilities = ["{capability}"] subscribe_event_types = {types} }}"#
    )
}

#[test]
fn an_event_needs_the_capability_and_a_matching_type() {
    for (capability, types, expected, warnings) in [
        ("subscribe", r#"["*"]"#, true, 0),
        ("subscribe", r#"["kv-v1/*", "kv*write"]"#, true, 0),
        ("subscribe", r#"["kv-v2/data-write"]"#, true, 0),
        ("subscribe", r#"["kv-v2", "kv-v2/data-delete"]"#, false, 0),
        ("subscribe", r#"["", " ", " *", "KV*", "x,*"]"#, false, 0),
        ("subscribe", "[]", false, 1),
        ("read", r#"["*"]"#, false, 1),
        ("deny", r#"["*"]"#, false, 0),
    ] {
        let text = rule("a/*", capability, types);
        assert_eq!(acl(&[&text]).allows_event("a/b", WRITE), expected, "{text}");
        assert!(!acl(&[&text]).allows_event("b", WRITE), "{text}");
        assert_eq!(parse(&text).unwrap().warnings().len(), warnings, "{text}");
    }
    let acl = acl(&[ALL_EVENTS]);
    assert!(!acl.allows_event("a/../b", WRITE));
    assert!(
        !Operation::ALL
            .into_iter()
            .any(|one| allows(&acl, one, "a/b"))
    );
}

#[test]
fn malformed_event_types_are_rejected() {
    for types in [r#""*""#, "[1]", r#"[["*"]]"#, "{}", "true"] {
        assert!(parse(&rule("a", "subscribe", types)).is_err(), "{types}");
    }
}

#[test]
fn types_are_merged_and_only_the_deciding_rule_applies() {
    let [v1, v2] = [r#"["kv-v1/*"]"#, r#"["kv-v2/*"]"#].map(|one| rule("a/*", "subscribe", one));
    let merged = acl(&[&v1, &v2]);
    assert!(merged.allows_event("a/b", WRITE) && merged.allows_event("a/b", "kv-v1/write"));
    let expected = ["subscribe", "subscribe(kv-v1/*)", "subscribe(kv-v2/*)"];
    assert_eq!(Vec::from_iter(merged.privileges("a/b")), expected);
    for other in [
        r#"path "a/*" { capabilities = ["deny"] }"#,
        r#"path "a/b" { capabilities = ["read"] }"#,
        r#"path "a/b" { capabilities = ["subscribe"] }"#,
        r#"path "a/*" { mfa_methods = ["totp"] }"#,
    ] {
        assert!(
            !acl(&[ALL_EVENTS, other]).allows_event("a/b", WRITE),
            "{other}"
        );
    }
}

#[test]
fn fewer_types_on_a_path_that_never_matches_are_rejected() {
    for (types, is_accepted) in [(r#"["*"]"#, true), (r#"["kv-v1/*"]"#, false)] {
        let narrower = rule("a/{{typo}}/*", "subscribe", types);
        let policy = parse(&format!("{ALL_EVENTS}\n{narrower}")).unwrap();
        assert_eq!(policy.check_restrictions_apply().is_ok(), is_accepted);
    }
}
