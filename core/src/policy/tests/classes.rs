//! The enumeration of paths, against an evaluation of every short path.

use proptest::prelude::*;

use crate::{
    policy::{self, Acl, Difference, NameRoute, Operation, PathClasses},
    token::matches_glob,
    types::UnixMillis,
};

/// Compiles rules that are written as `path=capability`.
fn acl(rules: &str) -> Acl {
    let rules = rules.split_whitespace().map(|rule| {
        let (path, name) = rule.split_once('=').unwrap();
        format!("path \"{path}\" {{ capabilities = [\"{name}\"] }}\n")
    });
    let policy = policy::parse(&format!("# rules\n{}", rules.collect::<String>())).unwrap();
    Acl::compile(&[&policy], None, UnixMillis::default())
}

fn differences(acls: &[Acl; 2]) -> Vec<Difference> {
    let names = Vec::from_iter(NameRoute::system());
    let classes = PathClasses::between(acls, &names, &mut 100_000);
    assert!(classes.is_complete);
    policy::differences(&classes.paths, |path| {
        acls.each_ref().map(|acl| acl.permissions(path, &names))
    })
}

#[test]
fn each_difference_has_a_pattern_and_an_example() {
    for (old, new, expected) in [
        ("+=read +/+/*=read", "+=read *=read", "Gains * x/x"),
        (
            "+/db-*=read prod/+=deny",
            "+/db-*=read",
            "NoLongerDenied prod/+ prod/x, Gains prod/db-* prod/db-x",
        ),
        (
            "a/b*=read",
            "a/b*=read a/+/c=deny",
            "NewlyDenied a/+/c a/x/c",
        ),
        (
            "a/*=read a/x=read a/y*=read",
            "a/x=read a/y*=read",
            "Loses a/* a/z",
        ),
        (
            "a/b/*=list a/b=read",
            "a/b/*=list",
            "Loses a/b a/b, Gains a/b/ a/b/",
        ),
        (
            "sys/policies/acl/Prod=read",
            "sys/policies/acl/prod=read",
            "",
        ),
        (
            "sys/policies/acl/prod=read sys/+/acl/PROD=read sys/policies/acl/Prod=deny",
            "sys/policies/acl/prod=read sys/+/acl/PROD=read",
            "Gains sys/policies/acl/prod sys/policies/acl/prod",
        ),
    ] {
        let found = differences(&[acl(old), acl(new)]).into_iter();
        let found = found.map(|one| format!("{:?} {} {}", one.kind, one.pattern, one.example));
        assert_eq!(Vec::from_iter(found).join(", "), expected, "{old}");
    }
}

#[test]
fn exponentially_many_classes_exhaust_the_steps() {
    let rules =
        (0..30).map(|depth| format!("{}a/{}z=read ", "+/".repeat(depth), "+/".repeat(30 - depth)));
    let acls = [acl(""), acl(&rules.collect::<String>())];
    assert!(!PathClasses::between(&acls, &[], &mut 10_000).is_complete);
}

fn rules() -> impl Strategy<Value = String> {
    let rule = "((a|ab|x|\\+)/){0,2}(a|ab|x|\\+|\\*|a\\*|a/)=(read|list|deny) ";
    prop::collection::vec(rule, 0..5).prop_map(|rules| rules.concat())
}

proptest! {
    #![proptest_config(crate::testing::cases(200))]

    #[test]
    fn no_decision_changes_without_a_difference(shared in rules(), old in rules(), new in rules()) {
        let acls = [old, new].map(|rules| acl(&(rules + &shared)));
        let found = differences(&acls);
        let mut paths = vec![String::new()];
        for _ in 0..4 {
            let children = |parent| ["a", "ab", "ac", "x"].map(|name| format!("{parent}/{name}"));
            paths = paths.into_iter().flat_map(children).collect();
            for path in paths.iter().map(|path| &path[1..]) {
                for (operation, name) in [(Operation::Read, "read"), (Operation::List, "list")] {
                    let [old, new] = acls.each_ref().map(|acl| acl.decide(path, operation, None).allowed());
                    let is_covered = found.iter().any(|one| {
                        let glob = one.pattern.replace('+', "*");
                        one.privileges.contains(name)
                            && (one.kind == policy::DifferenceKind::Gains) == new
                            && (matches_glob(&glob, path) || matches_glob(&glob, &format!("{path}/")))
                    });
                    prop_assert!(old == new || is_covered, "{} {}: {:?}", name, path, found);
                }
            }
        }
    }
}
