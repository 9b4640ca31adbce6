//! Policy names and sets. Names are canonicalized only here, so that no alternative spelling can
//! reach a policy that the canonical name does not.

use std::{fmt, sync::Arc};

use super::limits::{POLICIES_MAX, POLICY_NAME_BYTES_MAX};

const ROOT: &str = "root";
const DEFAULT: &str = "default";
/// The policy of wrapping tokens.
const RESPONSE_WRAPPING: &str = "response-wrapping";

/// A policy name in canonical form: trimmed, lower-case, printable ASCII.
///
/// Non-ASCII characters are rejected rather than folded, so that no Unicode spelling can become
/// `root`. As in Vault and OpenBao, a comma is not a separator: `a,b` is one policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PolicyName(Arc<str>);

/// An error from parsing a policy name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyNameError {
    /// The name is empty or only whitespace.
    #[error("a policy name must not be empty")]
    Empty,
    /// The name is too long.
    #[error("a policy name must not exceed {POLICY_NAME_BYTES_MAX} characters")]
    TooLong,
    /// The name is not printable ASCII.
    #[error("a policy name must contain only printable ASCII characters")]
    Characters,
}

impl PolicyName {
    /// Parses and canonicalizes a name.
    pub fn parse(text: &str) -> Result<Self, PolicyNameError> {
        let text = text.trim_matches(|c: char| c.is_ascii_whitespace());
        if text.is_empty() {
            return Err(PolicyNameError::Empty);
        }
        if text.len() > POLICY_NAME_BYTES_MAX {
            return Err(PolicyNameError::TooLong);
        }
        if !text
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
        {
            return Err(PolicyNameError::Characters);
        }
        Ok(Self(text.to_ascii_lowercase().into()))
    }

    /// Returns the name of the policy that allows everything.
    pub fn root() -> Self {
        Self(ROOT.into())
    }

    /// Returns the name of the policy that tokens get unless they opt out.
    pub fn default_policy() -> Self {
        Self(DEFAULT.into())
    }

    /// Returns the name of the policy that only wrapping tokens have.
    pub fn response_wrapping() -> Self {
        Self(RESPONSE_WRAPPING.into())
    }

    /// Returns whether this is `root`.
    pub fn is_root(&self) -> bool {
        self.as_str() == ROOT
    }

    /// Returns the canonical name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PolicyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A token's policies, sorted and deduplicated. If the set contains `root`, it contains nothing
/// else. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PolicySet(Arc<[PolicyName]>);

/// An error from building a policy set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicySetError {
    /// A name is invalid.
    #[error(transparent)]
    Name(#[from] PolicyNameError),
    /// There are too many policies.
    #[error("a token must not have more than {POLICIES_MAX} policies")]
    TooMany,
}

impl PolicySet {
    /// Creates a set from `names`.
    pub fn new(names: impl IntoIterator<Item = PolicyName>) -> Result<Self, PolicySetError> {
        let set = Self::normalized(names.into_iter().collect());
        if set.0.len() > POLICIES_MAX {
            Err(PolicySetError::TooMany)
        } else {
            Ok(set)
        }
    }

    fn normalized(mut names: Vec<PolicyName>) -> Self {
        names.sort();
        names.dedup();
        if names.iter().any(PolicyName::is_root) {
            Self::root()
        } else {
            Self(names.into())
        }
    }

    /// Returns the union of both sets. The result is not subject to the size limit.
    pub fn union(&self, other: &Self) -> Self {
        Self::union_all([self, other])
    }

    /// Like [`Self::union`], for any number of sets.
    pub fn union_all<'s>(sets: impl IntoIterator<Item = &'s Self>) -> Self {
        Self::normalized(sets.into_iter().flat_map(Self::iter).cloned().collect())
    }

    /// Parses the names and creates a set from them.
    pub fn parse<'t>(texts: impl IntoIterator<Item = &'t str>) -> Result<Self, PolicySetError> {
        let names: Result<Vec<_>, _> = texts.into_iter().map(PolicyName::parse).collect();
        Self::new(names?)
    }

    /// Returns the set that contains only `root`.
    pub fn root() -> Self {
        Self([PolicyName::root()].into())
    }

    /// Returns the policy set of wrapping tokens.
    pub fn response_wrapping() -> Self {
        Self([PolicyName::response_wrapping()].into())
    }

    /// Removes `default`.
    pub fn without_default(self) -> Self {
        let others = self.iter().filter(|name| name.as_str() != DEFAULT);
        Self(others.cloned().collect())
    }

    /// Adds `default`, unless the set is `root`.
    pub fn with_default(self) -> Result<Self, PolicySetError> {
        Self::new(self.iter().cloned().chain([PolicyName::default_policy()]))
    }

    /// Returns whether the set is `root`.
    pub fn is_root(&self) -> bool {
        self.0.first().is_some_and(PolicyName::is_root)
    }

    /// Returns the number of policies.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the set contains `name`.
    pub fn contains(&self, name: &PolicyName) -> bool {
        self.0.binary_search(name).is_ok()
    }

    /// Returns whether `other` contains all of these policies.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().all(|name| other.contains(name))
    }

    /// Iterates over the names in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &PolicyName> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn set(names: &[&str]) -> PolicySet {
        PolicySet::parse(names.iter().copied()).unwrap()
    }

    fn texts(set: &PolicySet) -> Vec<&str> {
        set.iter().map(PolicyName::as_str).collect()
    }

    #[test]
    fn every_spelling_of_root_is_root() {
        for text in ["root", "Root", "ROOT", " root ", "\troot\r\n", "rOoT"] {
            let name = PolicyName::parse(text).unwrap();
            assert!(name.is_root(), "{text:?}");
            assert_eq!(name, PolicyName::root());
        }
    }

    #[test]
    fn unicode_lookalikes_of_root_are_rejected() {
        // Full-width letters, Cyrillic o, accents, combining marks, no-break and zero-width spaces,
        // control characters, the Kelvin sign and the long s.
        for text in [
            "ｒｏｏｔ",
            "rооt",
            "ro\u{f6}t",
            "ro\u{308}ot",
            "\u{a0}root",
            "root\u{200b}",
            "ro\0ot",
            "\u{feff}root",
            "ro\tot",
            "root\u{2028}",
            "\u{212a}",
            "ſ",
        ] {
            assert_eq!(
                PolicyName::parse(text),
                Err(PolicyNameError::Characters),
                "{text:?}"
            );
        }
    }

    #[test]
    fn other_spellings_are_other_policies() {
        for text in [
            "%72oot", "root/", "./root", "root.", "r oot", "a,root", "\"root\"", "root,",
        ] {
            assert!(!PolicyName::parse(text).unwrap().is_root(), "{text:?}");
        }
        assert_eq!(texts(&set(&["a,b"])), ["a,b"]);
    }

    #[test]
    fn set_is_sorted_and_root_replaces_other_policies() {
        assert_eq!(texts(&set(&["b", "A", " a", "b "])), ["a", "b"]);
        assert_eq!(texts(&set(&["b", " ROOT"])), ["root"]);
        assert_eq!(texts(&set(&["root"]).with_default().unwrap()), ["root"]);
        assert_eq!(
            texts(&set(&["x"]).with_default().unwrap()),
            ["default", "x"]
        );
        assert!(set(&[]).is_subset(&set(&["a"])));
        assert!(set(&["a"]).is_subset(&set(&["a", "b"])));
        assert!(!set(&["c"]).is_subset(&set(&["a", "b"])));
        assert_eq!(
            texts(&set(&["b", "c"]).union(&set(&["a", "b"]))),
            ["a", "b", "c"]
        );
        assert_eq!(texts(&set(&["b"]).union(&set(&["root"]))), ["root"]);
    }

    #[test]
    fn limits_are_enforced() {
        assert_eq!(PolicyName::parse("  "), Err(PolicyNameError::Empty));
        assert_eq!(
            PolicyName::parse(&"a".repeat(257)),
            Err(PolicyNameError::TooLong)
        );
        let many: Vec<_> = (0..=POLICIES_MAX).map(|n| n.to_string()).collect();
        assert_eq!(
            PolicySet::parse(many.iter().map(String::as_str)),
            Err(PolicySetError::TooMany)
        );
    }

    proptest! {
        #[test]
        fn canonical_form_is_stable(text in ".{0,40}") {
            if let Ok(name) = PolicyName::parse(&text) {
                prop_assert_eq!(PolicyName::parse(name.as_str()), Ok(name.clone()));
                prop_assert_eq!(name.is_root(), text.trim().eq_ignore_ascii_case("root"));
            }
        }
    }
}
