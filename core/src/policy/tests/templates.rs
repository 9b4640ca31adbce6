//! Tests of templated paths, including hostile identity values.

use super::*;
use crate::{
    policy::Operation::{List, Read, Update},
    state::TemplateOptions,
};

fn identity(name: &str) -> Identity {
    Identity {
        id: "e1".into(),
        name: name.into(),
        metadata: [("team/x".into(), "red".into())].into(),
        aliases: [(
            "auth_k8s_1".into(),
            Alias {
                id: "a1".into(),
                name: name.into(),
                metadata: [("ns".into(), "prod".into())].into(),
                custom_metadata: [("cost".into(), "c9".into())].into(),
            },
        )]
        .into(),
        groups: vec![Group {
            id: "g1".into(),
            name: "ops".into(),
            metadata: [("region".into(), "eu".into())].into(),
        }],
    }
}

fn allows_read(template: &str, identity: Option<&Identity>, path: &str) -> bool {
    let policy = parse(&format!(
        "path \"{template}\" {{ capabilities = [\"read\"] }}"
    ))
    .unwrap();
    allows(
        &Acl::compile(&[&policy], identity, UnixMillis::new(0)),
        Read,
        path,
    )
}

#[test]
fn directives_are_filled() {
    let joe = identity("joe");
    for (template, path) in [
        ("s/{{identity.entity.id}}/*", "s/e1/x"),
        ("s/{{ identity.entity.name }}", "s/joe"),
        ("{{identity.entity.name}}/+/x", "joe/y/x"),
        ("s/{{identity.entity.aliases.auth_k8s_1.name}}-x", "s/joe-x"),
        ("s/{{identity.entity.aliases.auth_k8s_1.id}}", "s/a1"),
        (
            "s/{{identity.entity.aliases.auth_k8s_1.metadata.ns}}",
            "s/prod",
        ),
        ("s/{{identity.entity.metadata.team/x}}", "s/red"),
        (
            "s/{{identity.entity.aliases.auth_k8s_1.custom_metadata.cost}}",
            "s/c9",
        ),
        ("s/{{identity.groups.names.ops.id}}/*", "s/g1/x"),
        ("s/{{identity.groups.names.ops.metadata.region}}", "s/eu"),
        ("s/{{identity.groups.ids.g1.name}}", "s/ops"),
        (
            "s/{{identity.entity.id}}{{identity.entity.name}}",
            "s/e1joe",
        ),
        ("/{{identity.entity.name}}*", "joey"),
    ] {
        assert!(allows_read(template, Some(&joe), path), "{template}");
        assert!(!allows_read(template, None, path), "{template}");
    }
}

#[test]
fn rules_that_cannot_be_filled_are_skipped() {
    let joe = identity("joe");
    let empty = Identity::default();
    for template in [
        "s/{{identity.entity.metadata.none}}*",
        "s/{{identity.entity.aliases.none.name}}*",
        "s/{{identity.entity.aliases.auth_k8s_1.metadata.none}}*",
        "s/{{identity.groups.names.others.id}}*",
        "s/{{identity.groups.ids.ops.name}}*",
        // Unknown directives are accepted.
        "s/{{identity.entity.nme}}*",
        "s/{{time.now}}*",
        "s/{{}}*",
    ] {
        assert!(!allows_read(template, Some(&joe), "s/"), "{template}");
        assert!(!allows_read(template, Some(&joe), "s/x"), "{template}");
    }
    assert!(!allows_read(
        "s/{{identity.entity.name}}*",
        Some(&empty),
        "s/x"
    ));
    // The policy's other rules still apply.
    let text = "path \"s/{{identity.entity.id}}\" { capabilities = [\"read\"] } path \"a\" { capabilities = [\"read\"] }";
    assert!(allows(&acl(&[text]), Read, "a"));
}

#[test]
fn substituted_values_are_literal() {
    // Wildcard characters in a substituted value are literal in every position.
    for (name, template, allowed_path, denied_path) in [
        ("+", "s/{{identity.entity.name}}/a", "s/+/a", "s/x/a"),
        ("+", "{{identity.entity.name}}", "+", "x"),
        ("*", "s/{{identity.entity.name}}", "s/*", "s/x"),
        ("x*", "s/{{identity.entity.name}}", "s/x*", "s/xy"),
        ("+", "s/{{identity.entity.name}}*", "s/+x", "s/x"),
        ("+", "s/+/{{identity.entity.name}}/b", "s/q/+/b", "s/q/x/b"),
        (
            "joe+tag",
            "s/{{identity.entity.name}}/*",
            "s/joe+tag/x",
            "s/joe/x",
        ),
        (
            "{{identity.entity.id}}",
            "s/{{identity.entity.name}}",
            "s/{{identity.entity.id}}",
            "s/e1",
        ),
    ] {
        let someone = identity(name);
        assert!(
            allows_read(template, Some(&someone), allowed_path),
            "{template} {name}"
        );
        assert!(
            !allows_read(template, Some(&someone), denied_path),
            "{template} {name}"
        );
    }
    // A value that is not a single segment grants nothing.
    for name in ["a/b", "/", "a/", "../a", "a\nb", "a\0"] {
        let someone = identity(name);
        for path in ["s/a/b", "s/a", "s/x", "s/a/b/x", "a"] {
            assert!(
                !allows_read("s/{{identity.entity.name}}*", Some(&someone), path),
                "{name:?}"
            );
        }
    }
    // ".." can be substituted, but matches no canonical path.
    assert!(!allows_read(
        "s/{{identity.entity.name}}/a",
        Some(&identity("..")),
        "s/../a"
    ));
    // A substituted "+" and a wildcard "+" are different patterns, so their rules are not merged.
    let text = "path \"s/{{identity.entity.name}}\" { capabilities = [\"deny\"] } path \"s/+\" { capabilities = [\"read\"] }";
    let policy = parse(text).unwrap();
    let acl = Acl::compile(&[&policy], Some(&identity("+")), UnixMillis::new(0));
    assert!(allows(&acl, Read, "s/x") && !allows(&acl, Read, "s/+"));
}

const STRICT: TemplateOptions = TemplateOptions {
    allow_slashes: false,
    allow_wildcards: false,
};
const SLASHES: TemplateOptions = TemplateOptions {
    allow_slashes: true,
    ..STRICT
};
const WILDCARDS: TemplateOptions = TemplateOptions {
    allow_wildcards: true,
    ..STRICT
};

/// Compiles a policy that grants read, update and list on `s/*` with another policy that has one
/// rule. `NAME` in its path stands for the entity's name.
fn with_broad_grant(path: &str, rule: &str, name: &str, options: TemplateOptions) -> Acl {
    let broad = parse(r#"path "s/*" { capabilities = ["read", "update", "list"] }"#).unwrap();
    let path = path.replace("NAME", "{{identity.entity.name}}");
    let templated = parse(&format!("path \"{path}\" {{ {rule} }}")).unwrap();
    let templated = templated.with_template_options(options);
    Acl::compile(
        &[&broad, &templated],
        Some(&identity(name)),
        UnixMillis::new(0),
    )
}

#[test]
fn a_value_that_cannot_be_used_never_lifts_a_restriction() {
    for rule in [
        r#"capabilities = ["deny"]"#,
        r#"capabilities = []"#,
        r#"capabilities = ["read"]"#,
        r#"policy = "write" required_parameters = ["x"]"#,
        r#"policy = "write" mfa_methods = ["x"]"#,
    ] {
        for options in [STRICT, SLASHES, WILDCARDS] {
            let acl = with_broad_grant("s/NAME/*", rule, "eu/pay", options);
            assert!(!allows(&acl, Update, "s/eu/pay/x"), "{rule}");
            assert!(allows(&acl, Update, "s/eu/other"), "{rule}");
            // These form no valid path, so a restriction covers everything from the value on.
            for name in [
                "/eu", "eu/", "eu//pay", "us/../eu", "..", ".", "eu\n", "\u{85}",
            ] {
                let acl = with_broad_grant("s/r/NAME/*", rule, name, options);
                let only_grants = rule == r#"capabilities = ["read"]"#;
                assert_eq!(
                    allows(&acl, Update, "s/r/eu/pay/x"),
                    only_grants,
                    "{rule} {name:?}"
                );
                assert!(allows(&acl, Update, "s/other"), "{rule} {name:?}");
            }
            // An absent value drops the rule.
            let acl = with_broad_grant("s/NAME/*", rule, "", options);
            assert!(allows(&acl, Update, "s/eu/pay/x"), "{rule}");
        }
    }
    let acl = with_broad_grant("s/+/NAME", r#"policy = "deny""#, "a/b", STRICT);
    assert!(!allows(&acl, List, "s/x/a/b") && allows(&acl, Read, "s/x/a/b/c"));
    assert_eq!(acl.capabilities("s/x/a/b"), ["deny"]);
    let explanation = acl.deciding_rule("s/x/a/b").to_string();
    assert!(explanation.contains("allow_slashes_in_identity_templates"));
    let rules = acl.effective_rules().unwrap();
    let denied = rules.iter().find(|rule| rule.path == "s/+/a/b").unwrap();
    assert_eq!(denied.capabilities, ["deny"]);
}

#[test]
fn a_rejected_rule_that_only_grants_more_changes_nothing() {
    for name in ["a/b", "a//b"] {
        let acl = with_broad_grant("s/NAME/*", r#"policy = "sudo""#, name, STRICT);
        assert_eq!(acl.capabilities("s/a/b/c"), ["list", "read", "update"]);
    }
}

#[test]
fn a_rejected_rule_without_constraints_leaves_an_exact_rule_alone() {
    let allows_update = |rule: &str| {
        let text = format!(
            r#"path "s/a/b" {{ capabilities = ["update"] }}
               path "s/{{{{identity.entity.name}}}}/*" {{ {rule} }}"#
        );
        let policy = parse(&text).unwrap();
        let acl = Acl::compile(&[&policy], Some(&identity("..")), UnixMillis::new(0));
        allows(&acl, Update, "s/a/b")
    };
    assert!(allows_update(r#"capabilities = ["read"]"#));
    assert!(!allows_update(r#"capabilities = ["deny"]"#));
}

/// Earlier releases stored such rules.
#[test]
fn constraints_under_an_unknown_variable_deny() {
    let constrained = r#"policy = "write" required_parameters = ["x"]"#;
    for path in ["s/r/{{typo}}/x", "s/r/NAME/{{identity.entity.nme}}"] {
        let acl = with_broad_grant(path, constrained, "eu", STRICT);
        assert!(!allows(&acl, Update, "s/r/eu/x"), "{path}");
        assert!(allows(&acl, Update, "s/other"), "{path}");
        let acl = with_broad_grant(path, r#"policy = "read""#, "eu", STRICT);
        assert!(allows(&acl, Update, "s/r/eu/x"), "{path}");
    }
}

#[test]
fn options_let_values_contain_slashes_and_wildcards() {
    for (options, template, name, path, expected) in [
        (STRICT, "t/NAME/*", "a/b", "t/a/b/c", false),
        (WILDCARDS, "t/NAME/*", "a/b", "t/a/b/c", false),
        (SLASHES, "t/NAME/*", "a/b", "t/a/b/c", true),
        (SLASHES, "t/NAME/*", "a/b", "t/a/c", false),
        (SLASHES, "tNAME/*", "/a/b", "t/a/b/c", true),
        (SLASHES, "t/NAME*", "a/", "t/a/c", true),
        // Slashes do not turn a `+` into a wildcard.
        (SLASHES, "t/NAME", "a/+/b", "t/a/x/b", false),
        (SLASHES, "t/NAME", "a/+/b", "t/a/+/b", true),
        (SLASHES, "t/NAME+", "a/", "t/a/x", false),
        (SLASHES, "t/+NAME", "/a", "t/x/a", false),
        (SLASHES, "t/+/NAME/+", "a/b", "t/x/a/b/y", true),
        (SLASHES, "t/NAME", "a/*", "t/a/x", false),
        (WILDCARDS, "t/NAME/b", "+", "t/x/b", true),
        (WILDCARDS, "t/NAME", "a*", "t/ab/c", true),
        (WILDCARDS, "t/NAME/b", "a*", "t/ax/b", false),
    ] {
        let acl = with_broad_grant(template, r#"policy = "read""#, name, options);
        assert_eq!(
            allows(&acl, Read, path),
            expected,
            "{template} {name} {path}"
        );
    }
}

#[test]
fn invalid_templates_are_rejected() {
    for (path, part) in [
        ("a/{{identity.entity.id", "unbalanced braces"),
        ("a/identity.entity.id}}", "unbalanced braces"),
        ("{{identity.entity.id}}}}", "unbalanced braces"),
        ("{{{{identity.entity.id}}}}", "unbalanced braces"),
        // Deny rules that could never apply.
        ("{{}}", "restricts access"),
        ("{{identity.entity.idd}}", "restricts access"),
        ("{{identity.entity.aliases.x}}", "restricts access"),
        ("{{identity.entity.metadata.}}", "restricts access"),
        (
            "{{identity.entity.aliases.x.custom_metadata.}}",
            "restricts access",
        ),
        ("{{identity.groups.names.x}}", "restricts access"),
        ("{{time.now}}", "restricts access"),
    ] {
        let text = format!("\npath \"{path}\" {{ capabilities = [\"deny\"] }}");
        let error = parse(&text).unwrap_err();
        assert_eq!((error.line(), error.path()), (Some(2), Some(path)));
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn ineffective_rules_produce_warnings() {
    let warnings = |text: &str| parse(text).unwrap().warnings().join("|");
    for (text, part) in [
        (
            "path \"a/{{identity.groups.x}}\" {}",
            "line 1, column 6: path \"a/{{identity.groups.x}}\": unknown template variable",
        ),
        ("path \"a/{{foo}}\" {}", "unknown template variable {{foo}}"),
        (
            "path \"a\" \"b\" {}",
            "\"b\" is ignored: a rule takes only one path",
        ),
        (
            "path \"a\" { mfa_methods = [\"x\"] }",
            "mfa_methods and control_group are not supported",
        ),
    ] {
        assert!(warnings(text).contains(part), "{text}: {}", warnings(text));
    }
    for text in [
        "path \"a\" { capabilities = [\"read\"] }",
        "path \"a/{{identity.entity.id}}\" { capabilities = [\"read\"] }",
        "path \"a/{{identity.groups.names.x.id}}\" { capabilities = [\"read\"] }",
    ] {
        assert_eq!(warnings(text), "");
    }
}
