//! Computes the policies of a token created with a role. The role's lists replace the rule that a
//! child's policies must be a subset of its parent's. Disallowed policies take precedence over
//! allowed ones.

use wildcard::WildcardBuilder;

use super::TokenError;
use crate::{
    state::TokenRoleRecord,
    types::{PolicyName, PolicySet},
};

/// Returns whether the role has any policy list. If not, the usual rules for child tokens apply.
pub(super) fn has_policy_lists(role: &TokenRoleRecord) -> bool {
    let lists = [
        &role.allowed,
        &role.disallowed,
        &role.allowed_globs,
        &role.disallowed_globs,
    ];
    lists.iter().any(|list| !list.is_empty())
}

/// Returns the policies for a token of this role: the requested ones or, if there are none, the
/// role's allowed policies, or else the parent's. `default` is added unless it is disallowed or to
/// be omitted.
pub(super) fn policies(
    role: &TokenRoleRecord,
    requested: &PolicySet,
    parent: &PolicySet,
    no_default: bool,
) -> Result<PolicySet, TokenError> {
    let has_allow_list = !role.allowed.is_empty() || !role.allowed_globs.is_empty();
    let default = PolicyName::default_policy();
    let with_default = !no_default && !role.no_default_policy && !is_disallowed(role, &default);
    let invalid = |problem: String| TokenError::argument("policies", problem);

    let candidates: Vec<PolicyName> = match (requested.is_empty(), has_allow_list) {
        (false, _) => requested.iter().cloned().collect(),
        (true, true) => role.allowed.clone(),
        (true, false) => parent.iter().cloned().collect(),
    };
    for name in &candidates {
        let is_added_default = with_default && *name == default;
        if has_allow_list && !requested.is_empty() && !is_added_default && !is_allowed(role, name) {
            return Err(invalid(format!(
                "policy \"{name}\" is not in the role's allowed policies"
            )));
        }
        if is_disallowed(role, name) {
            return Err(invalid(format!(
                "policy \"{name}\" is disallowed by the role"
            )));
        }
    }

    let granted = PolicySet::new(candidates).map_err(|error| invalid(error.to_string()))?;
    if !with_default {
        return Ok(granted);
    }
    granted
        .with_default()
        .map_err(|error| invalid(error.to_string()))
}

fn is_allowed(role: &TokenRoleRecord, name: &PolicyName) -> bool {
    role.allowed.contains(name)
        || role
            .allowed_globs
            .iter()
            .any(|glob| matches_policy(glob, name))
}

fn is_disallowed(role: &TokenRoleRecord, name: &PolicyName) -> bool {
    role.disallowed.contains(name)
        || role
            .disallowed_globs
            .iter()
            .any(|glob| matches_policy(glob, name))
}

fn matches_policy(glob: &PolicyName, name: &PolicyName) -> bool {
    matches_glob(glob.as_str(), name.as_str())
}

/// Returns whether a name matches a glob pattern, in which each "*" matches any string.
pub fn matches_glob(glob: &str, name: &str) -> bool {
    WildcardBuilder::new(glob.as_bytes())
        .without_one_metasymbol()
        .without_escape()
        .build()
        // Only an escape can make a pattern invalid.
        .is_ok_and(|glob| glob.is_match(name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::types::RoleName;

    fn names(texts: &[&str]) -> Vec<PolicyName> {
        texts
            .iter()
            .map(|text| PolicyName::parse(text).unwrap())
            .collect()
    }

    fn policy_set(texts: &[&str]) -> PolicySet {
        PolicySet::new(names(texts)).unwrap()
    }

    fn role(lists: [&[&str]; 4]) -> TokenRoleRecord {
        TokenRoleRecord {
            allowed: names(lists[0]),
            disallowed: names(lists[1]),
            allowed_globs: names(lists[2]),
            disallowed_globs: names(lists[3]),
            ..TokenRoleRecord::new(RoleName::parse("r").unwrap())
        }
    }

    fn resolve(lists: [&[&str]; 4], requested: &[&str]) -> Option<String> {
        let parent = policy_set(&["default", "parent"]);
        let resolved = policies(&role(lists), &policy_set(requested), &parent, false).ok()?;
        Some(
            resolved
                .iter()
                .map(PolicyName::as_str)
                .collect::<Vec<_>>()
                .join(","),
        )
    }

    #[test]
    fn role_lists_determine_token_policies() {
        for (lists, requested, expected) in [
            // Requested policies must be allowed. An empty request gets all allowed policies.
            (
                [&["p1", "p2"] as &[&str], &[], &[], &[]],
                &["p1"] as &[&str],
                Some("default,p1"),
            ),
            ([&["p1", "p2"], &[], &[], &[]], &[], Some("default,p1,p2")),
            ([&["p1"], &[], &[], &[]], &["p2"], None),
            ([&["p1"], &[], &[], &[]], &["p1", "p2"], None),
            ([&["p1"], &[], &[], &[]], &["default"], Some("default")),
            ([&["p1"], &[], &[], &[]], &["root"], None),
            ([&["root", "p1"], &[], &[], &[]], &["root"], Some("root")),
            // Patterns.
            (
                [&[], &[], &["dev-*"], &[]],
                &["dev-a"],
                Some("default,dev-a"),
            ),
            ([&[], &[], &["dev-*"], &[]], &["prod-a"], None),
            ([&[], &[], &["dev-*"], &[]], &["dev"], None),
            ([&[], &[], &["dev-*"], &[]], &[], Some("default")),
            (
                [&["x"], &[], &["dev-*"], &[]],
                &["x", "dev-1"],
                Some("default,dev-1,x"),
            ),
            // Disallowed policies take precedence.
            ([&[], &["bad"], &[], &["evil*"]], &["bad"], None),
            ([&[], &["bad"], &[], &["evil*"]], &["evil-1"], None),
            (
                [&[], &["bad"], &[], &["evil*"]],
                &["good"],
                Some("default,good"),
            ),
            ([&["bad", "p"], &["bad"], &[], &[]], &["bad"], None),
            ([&["bad", "p"], &["bad"], &[], &[]], &[], None),
            ([&[], &["root", "bad"], &[], &[]], &["bad"], None),
            ([&[], &["parent"], &[], &[]], &[], None),
            ([&[], &["bad"], &[], &[]], &[], Some("default,parent")),
            ([&[], &["default"], &[], &[]], &["p"], Some("p")),
            ([&[], &[], &[], &["def*"]], &["p"], Some("p")),
        ] {
            assert_eq!(
                resolve(lists, requested).as_deref(),
                expected,
                "{lists:?} {requested:?}"
            );
        }
        assert!(!has_policy_lists(&role([&[], &[], &[], &[]])));
        let without_default = TokenRoleRecord {
            no_default_policy: true,
            ..role([&["p"], &[], &[], &[]])
        };
        assert_eq!(
            policies(&without_default, &policy_set(&[]), &policy_set(&[]), false).unwrap(),
            policy_set(&["p"])
        );
        assert_eq!(
            policies(
                &role([&["p"], &[], &[], &[]]),
                &policy_set(&[]),
                &policy_set(&[]),
                true
            )
            .unwrap(),
            policy_set(&["p"])
        );
    }

    /// A naive reference implementation of glob matching.
    fn naive(glob: &[u8], name: &[u8]) -> bool {
        match glob.split_first() {
            None => name.is_empty(),
            Some((b'*', rest)) => (0..=name.len()).any(|at| naive(rest, &name[at..])),
            Some((first, rest)) => name
                .split_first()
                .is_some_and(|(c, left)| c == first && naive(rest, left)),
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(20_000))]

        /// Glob matching agrees with the reference implementation. In particular, a matcher that
        /// ignored the end of a pattern would allow too many policies.
        #[test]
        fn patterns_mean_what_the_naive_rule_says(glob in "[ab*]{1,8}", name in "[ab]{1,8}") {
            let parse = |text: &str| PolicyName::parse(text).unwrap();
            prop_assert_eq!(
                matches_policy(&parse(&glob), &parse(&name)),
                naive(glob.as_bytes(), name.as_bytes())
            );
        }
    }
}
