//! Property tests: the index agrees with the reference implementation, and alternative spellings of
//! a path gain no access.

use proptest::prelude::*;

use super::reference::{Model, granted, to_hcl};
use super::*;
use crate::types::{Path, PolicyName};
use crate::{policy::acl_cache::CompiledPolicy, types::is_canonical_path};

/// Segments of the request paths. Every path of up to four segments is tested, with and without a
/// trailing slash.
const SEGMENTS: [&str; 5] = ["a", "b", "ab", "+", "*"];

/// The number of (policies, path, operation) triples to compare, unless `TENURE_POLICY_TRIPLES`
/// overrides it.
const TRIPLES_DEFAULT: usize = 1_000_000;

pub(super) fn paths() -> Vec<String> {
    let mut paths: Vec<String> = Vec::new();
    let mut level = vec![String::new()];
    for _ in 0..4 {
        level = level
            .iter()
            .flat_map(|path| SEGMENTS.map(|segment| format!("{path}{segment}/")))
            .collect();
        paths.extend(level.iter().cloned());
        paths.extend(
            level
                .iter()
                .map(|path| path.trim_end_matches('/').to_owned()),
        );
    }
    paths
}

fn pattern() -> impl Strategy<Value = String> {
    let segment = prop_oneof![
        4 => Just("+"), 3 => Just("a"), 2 => Just("b"), 2 => Just("ab"),
        1 => Just("a+"), 1 => Just("*"), 1 => Just("+a"),
    ];
    let segments = proptest::collection::vec(segment, 0..5);
    let end = prop_oneof![3 => Just(""), 2 => Just("*"), 2 => Just("/*"), 1 => Just("/")];
    let start = prop_oneof![8 => Just(""), 1 => Just("/")];
    (start, segments, end)
        .prop_map(|(start, segments, end)| start.to_owned() + &segments.join("/") + end)
        .prop_filter("+* is rejected", |pattern| !pattern.contains("+*"))
}

/// Generates patterns that all match the same path, so that many rules compete for it.
fn competing_pattern() -> impl Strategy<Value = String> {
    let path = ["ab", "a", "b", "ab"];
    let plus = proptest::array::uniform4(proptest::bool::weighted(0.4));
    let end = prop_oneof![3 => Just(""), 1 => Just("*"), 1 => Just("/*")];
    (plus, prop_oneof![2 => Just(4), 1 => 1..4_usize], end).prop_map(move |(plus, len, end)| {
        let mask = |(segment, plus)| if plus { "+" } else { segment };
        let segments: Vec<_> = path.into_iter().zip(plus).map(mask).take(len).collect();
        let end = if end == "*" && segments.last() == Some(&"+") {
            ""
        } else {
            end
        };
        segments.join("/") + end
    })
}

pub(super) fn models() -> impl Strategy<Value = Vec<Model>> {
    let capabilities = prop_oneof![
        9 => proptest::sample::subsequence(Capability::ALL.to_vec(), 0..=9)
            .prop_map(|chosen| chosen.into_iter().filter(|one| *one != Capability::Deny).collect()),
        1 => Just(vec![Capability::Deny, Capability::Read]),
    ];
    let rule = (prop_oneof![pattern(), competing_pattern()], capabilities);
    proptest::collection::vec(proptest::collection::vec(rule, 0..8), 1..4)
}

#[expect(
    clippy::disallowed_methods,
    reason = "the environment sets how long the test runs"
)]
fn triple_count() -> usize {
    let requested = std::env::var("TENURE_POLICY_TRIPLES").ok();
    requested.map_or(TRIPLES_DEFAULT, |text| text.parse().unwrap())
}

#[test]
#[ignore = "system: heavy load"]
fn index_agrees_with_the_reference() {
    let paths = paths();
    let per_case = paths.len() * Operation::ALL.len();
    let cases = u32::try_from(triple_count().div_ceil(per_case)).unwrap();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig::with_cases(cases));
    let outcome = runner.run(&models(), |models| {
        let texts: Vec<_> = models.iter().map(to_hcl).collect();
        let acl = acl(&texts.iter().map(String::as_str).collect::<Vec<_>>());
        for path in &paths {
            let (one, list) = (granted(&models, path, false), granted(&models, path, true));
            for operation in Operation::ALL {
                let granted = if operation.is_list() { &list } else { &one };
                let has = |one| {
                    granted
                        .as_ref()
                        .is_some_and(|capabilities| capabilities.contains(&one))
                };
                let decision = acl.decide(path, operation, None);
                prop_assert_eq!(
                    decision.allowed(),
                    has(operation.required_capability()),
                    "{} {:?}",
                    path,
                    operation
                );
                prop_assert_eq!(
                    decision.sudo(),
                    has(Capability::Sudo),
                    "{} {:?}",
                    path,
                    operation
                );
            }
            // The reported capabilities agree with the decisions.
            if !path.ends_with('/') {
                let mut names: Vec<_> = one.iter().flatten().map(|one| one.as_str()).collect();
                names.sort_unstable();
                names.dedup();
                let expected = if names.is_empty() {
                    vec!["deny"]
                } else {
                    names
                };
                prop_assert_eq!(acl.capabilities(path), expected);
            }
        }
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

/// Returns non-canonical spellings that could be mistaken for `path`.
fn spellings(path: &str) -> Vec<String> {
    vec![
        format!("/{path}"),
        format!("//{path}"),
        format!("./{path}"),
        format!("../{path}"),
        format!("x/../{path}"),
        path.replace('/', "//"),
        path.replace('/', "/./"),
        format!("{path}//"),
        format!("{path}/."),
        format!("{path}/.."),
        format!("{path}\0"),
        format!("{path}\n"),
        format!("{path}\u{85}"),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn sharing_a_policy_changes_no_result(models in models()) {
        let named = |(number, model)| {
            let name = PolicyName::parse(&format!("p{number}")).unwrap();
            parse(&to_hcl(model)).unwrap().named(name)
        };
        let policies: Vec<_> = models.iter().enumerate().map(named).collect();
        let policies: Vec<_> = policies.iter().collect();
        let now = UnixMillis::new(0);
        let whole = Acl::compile(&policies, None, now);
        let compiled = policies.iter().map(|policy| CompiledPolicy::new((*policy).clone(), now));
        let (split, _) = CompiledPolicy::combine(compiled.collect(), None, now);
        prop_assert_eq!(split.effective_rules(), whole.effective_rules());
        for path in paths().iter().step_by(3) {
            prop_assert_eq!(split.deciding_rule(path), whole.deciding_rule(path), "{}", path);
            prop_assert_eq!(split.allows_any_under(path), whole.allows_any_under(path), "{}", path);
        }
    }
}

/// Returns the text of a rule that may have a template, a restriction or an expiry time.
fn templated_rule() -> impl Strategy<Value = String> {
    let segment = prop::sample::select(vec![
        "a",
        "+",
        "{{identity.entity.name}}",
        "{{identity.entity.id}}",
    ]);
    let option = prop::sample::select(vec![
        "",
        "pagination_limit = 5",
        r#"required_parameters = ["x"]"#,
        r#"list_scan_response_keys_filter_path = "a/{{ .key }}""#,
        r#"list_scan_response_keys_filter_path = "b/{{ .key }}""#,
        r#"expiration = "2030-01-01T00:00:00Z""#,
    ]);
    let capabilities = r#""list"|"list", "read"|"list", "update"|"deny""#;

    (segment, r"(/a|/\*)?", capabilities, option).prop_map(
        |(segment, end, capabilities, option)| {
            format!(
                "path \"a/{segment}{end}\" {{\n capabilities = [{capabilities}]\n {option}\n}}\n"
            )
        },
    )
}

proptest! {
    #[test]
    fn separating_templated_rules_changes_no_result(
        texts in prop::collection::vec(prop::collection::vec(templated_rule(), 1..6), 1..4),
        name in r"a|b|a/a|\.\.|",
    ) {
        let policies = texts.iter().enumerate().map(|(number, rules)| {
            let valid = rules.iter().filter(|rule| !rule.contains("deny") || parse(rule).is_ok());
            let name = PolicyName::parse(&format!("p{number}")).unwrap();
            parse(&valid.cloned().collect::<String>()).unwrap().named(name)
        });
        let policies: Vec<_> = policies.collect();
        let identity = Identity { id: "a".to_owned(), name, ..Identity::default() };
        let now = UnixMillis::new(0);

        let whole = Acl::compile(&Vec::from_iter(&policies), Some(&identity), now);
        let compiled = policies.into_iter().map(|policy| CompiledPolicy::new(policy, now));
        let (split, _) = CompiledPolicy::combine(compiled.collect(), Some(&identity), now);

        prop_assert_eq!(split.expires(), whole.expires());
        prop_assert_eq!(split.effective_rules(), whole.effective_rules());
        for path in ["a/", "a/a", "a/a/", "a/b", "a/a/a", "a/b/a", "a/a/b/", "a/a/a/a"] {
            let is_list = path.ends_with('/');
            prop_assert!(split.grant(path, is_list) == whole.grant(path, is_list), "{}", path);
            prop_assert_eq!(split.deciding_rule(path), whole.deciding_rule(path), "{}", path);
            prop_assert_eq!(split.allows_any_under(path), whole.allows_any_under(path), "{}", path);
        }
    }

    #[test]
    fn non_canonical_paths_are_always_denied(models in models(), path in "[ab+*]{1,2}(/[ab+*]{1,2}){0,3}") {
        let texts: Vec<_> = models.iter().map(to_hcl).collect();
        let generated_acl = acl(&texts.iter().map(String::as_str).collect::<Vec<_>>());
        let root = Acl::compile(&[&Policy::root()], None, UnixMillis::new(0));
        let wildcard = acl(&["path \"*\" { capabilities = [\"read\", \"list\", \"sudo\"] }"]);
        for spelling in spellings(&path).iter().filter(|spelling| **spelling != path) {
            for operation in Operation::ALL {
                for acl in [&generated_acl, &root, &wildcard] {
                    let decision = acl.decide(spelling, operation, None);
                    prop_assert!(!decision.allowed() && !decision.sudo(), "{:?}", spelling);
                    prop_assert_eq!(decision.deny_reason(), Some(DenyReason::Path));
                }
            }
        }
        // A trailing slash makes no difference to a list.
        for operation in [Operation::List, Operation::Scan] {
            let allowed_with_slash = generated_acl.decide(&[&path, "/"].concat(), operation, None).allowed();
            prop_assert_eq!(allowed_with_slash, allows(&generated_acl, operation, &path));
        }
    }

    /// Guards against checking a `*` rule only one level down, where a deny on just that level
    /// would hide it.
    #[test]
    #[ignore = "system: heavy load"]
    fn access_to_a_path_counts_for_all_its_prefixes(models in models()) {
        let texts: Vec<_> = models.iter().map(to_hcl).collect();
        let acl = acl(&texts.iter().map(String::as_str).collect::<Vec<_>>());
        for path in paths() {
            let allowed = Operation::ALL.iter().any(|one| allows(&acl, *one, &path));
            let mut prefix = path.as_str();
            while let Some((parent, _)) = prefix.rsplit_once('/').filter(|_| allowed) {
                prop_assert!(acl.allows_any_under(parent), "{} {}", parent, path);
                prefix = parent;
            }
        }
    }

    #[test]
    fn case_and_escapes_are_not_normalized(path in "[a-d]{1,3}(/[a-d]{1,3}){0,3}") {
        let acl = acl(&[&format!("path {path:?} {{ capabilities = [\"read\"] }}")]);
        prop_assert!(allows(&acl, Operation::Read, &path));
        for other in [
            path.to_uppercase(),
            path.replace('a', "%61"),
            path.replace('/', "%2f"),
            path.replacen('b', "%2e", 1),
            path.replace('/', "\\"),
            format!("{path}%2f"),
            format!("{path} "),
            format!("{path}/"),
        ] {
            prop_assert!(other == path || !allows(&acl, Operation::Read, &other), "{}", other);
        }
    }

    #[test]
    fn is_canonical_agrees_with_path_parse(text in "[a./+*%\\n\u{85}ü ]{0,10}") {
        let is_path = Path::parse(&text).is_ok();
        prop_assert_eq!(is_canonical_path(&text) && !text.ends_with('/'), is_path);
        if is_path {
            prop_assert!(is_canonical_path(&(text + "/")));
        }
    }

    #[test]
    fn no_policy_text_grants_root(name in "[ \t]*[rR][oO][oO][tT][ \t]*", other in ".{0,12}") {
        for name in [&name, &other] {
            let texts = [
                format!("name = {name:?} path \"a\" {{ capabilities = [\"sudo\"] }}"),
                format!("path \"a\" {{ capabilities = [{name:?}] }}"),
                format!("path \"a\" {{ policy = {name:?} }}"),
                format!("{{\"name\": {name:?}}}"),
            ];
            for text in texts {
                let Ok(policy) = parse(&text) else { continue };
                prop_assert!(!policy.is_root());
                prop_assert!(!policy.name().is_some_and(PolicyName::is_root));
                let acl = Acl::compile(&[&policy], None, UnixMillis::new(0));
                prop_assert!(acl.capabilities("b") == ["deny"]);
            }
        }
    }

    #[test]
    fn no_input_panics(text in "\\PC{0,60}", hcl in "(path|name|\"|\\{|\\}|\\[|\\]|=|,|#|/\\*|\\*/|\n| |a|1|\\\\|\\{\\{|\\}\\}|:|null){0,30}") {
        for text in [text.as_str(), hcl.as_str(), &format!("{{{hcl}")] {
            let _ = parse(text);
            let _ = parse_base64(text);
            let _ = fmt(text);
            let everything = acl(&["path \"+/*\" { capabilities = [\"read\"] }"]);
            let _ = everything.decide(text, Operation::List, None).allowed();
            let _ = everything.capabilities(text);
        }
    }
}
