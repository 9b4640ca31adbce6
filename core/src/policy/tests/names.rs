//! Tests of case-insensitive names in paths.

use proptest::prelude::*;

use super::*;
use crate::policy::acl_cache::CompiledPolicy;

const NAME: NameInPath = NameInPath {
    segment: 1,
    is_rest: false,
    is_ascii: false,
};

fn capabilities(acl: &Acl, path: &str) -> Vec<&'static str> {
    let normalized = acl.normalize_name(NAME, path);
    normalized.acl.capabilities(&normalized.path)
}

proptest! {
    /// The reference rewrites every rule, and compiles them together.
    #[test]
    fn normalizing_equals_rewriting_all_rules(
        rules in prop::collection::vec(
            ("[aA+](/([aAİ]{1,2}|\\+)){1,2}/?\\*?", "read|list|update|deny", any::<bool>()),
            0..40,
        ),
        path in "[aA](/[aAİ]{1,2}){1,2}/?",
        is_rest: bool,
    ) {
        let name = NameInPath { is_rest, ..NAME };
        let policy = |is_shared: bool, rewrite: &dyn Fn(&str) -> String| {
            let rules = rules.iter().filter(|rule| rule.2 == is_shared && !rule.0.contains("+*"));
            let rules = rules.map(|(path, capability, _)| {
                format!("path \"{}\" {{ capabilities = [\"{capability}\"] }}\n", rewrite(path))
            });
            let name = crate::types::PolicyName::parse(&is_shared.to_string()).unwrap();
            parse(&rules.collect::<String>()).unwrap().named(name)
        };
        let now = UnixMillis::new(0);
        let compiled = [false, true].map(|which| CompiledPolicy::new(policy(which, &str::to_owned), now));
        let (acl, _) = CompiledPolicy::combine(compiled.into(), None, now);
        let rewritten = [true, false].map(|which| policy(which, &|path| name.normalize(path)));
        let reference = Acl::compile(&rewritten.each_ref(), None, now);
        let Normalized { acl, path } = acl.normalize_name(name, &path);
        for operation in [Operation::Read, Operation::List] {
            prop_assert_eq!(
                acl.rule_for_operation(&path, operation),
                reference.rule_for_operation(&path, operation)
            );
        }
    }
}

#[test]
fn a_prefix_that_ends_in_a_sigma_still_matches() {
    let acl = acl(&[r#"path "a/*" { policy = "read" } path "a/ΟΔΟΣ*" { policy = "deny" }"#]);
    for path in ["a/ΟΔΟΣ", "a/ΟΔΟΣΑ", "a/οδος", "a/οδοσα"] {
        assert_eq!(capabilities(&acl, path), ["deny"], "{path}");
    }
}

#[test]
fn template_values_are_normalized() {
    let policy = parse(
        r#"path "a/*" { policy = "read" } path "a/{{identity.entity.name}}/x" { policy = "deny" }"#,
    )
    .unwrap();
    for (name, path) in [("Ann", "a/anN/x"), ("Ann/b", "a/anN/b/x")] {
        let identity = Identity {
            name: name.to_owned(),
            ..Identity::default()
        };
        let acl = Acl::compile(&[&policy], Some(&identity), UnixMillis::new(0));
        assert_eq!(capabilities(&acl, path), ["deny"]);
        assert_eq!(capabilities(&acl, "a/Ann/X"), ["list", "read"]);
    }
}
