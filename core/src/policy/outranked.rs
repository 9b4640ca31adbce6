//! Finds denials that a less obvious rule outranks. `secret/data/*` wins over
//! `secret/data/+/prod/*`, because its first wildcard comes no earlier and it has fewer `+`.

use std::collections::BTreeMap;

use super::{
    Acl, Capability, PathClasses, Policy,
    pattern::{SAMPLE_SEGMENT, Segment},
};
use crate::types::UnixMillis;

/// The work of one check. A step is about one comparison of a segment.
const STEPS_MAX: usize = 20_000;

impl Acl {
    /// Returns a warning for each denial that a grant outranks, unless that grant is an exception
    /// which lies entirely within the denial.
    pub fn outranked_denials(&self) -> Vec<String> {
        let mut patterns = Vec::new();
        let mut denials = Vec::new();
        for (pattern, grant) in self.merged_rules() {
            // Without a `+`, only an exception can outrank a rule.
            let is_suspect = grant.capabilities.contains(Capability::Deny)
                && pattern
                    .segments()
                    .iter()
                    .any(|segment| matches!(segment, Segment::Any));

            patterns.push((pattern.clone(), is_suspect));
            denials.extend(is_suspect.then_some(pattern));
        }
        if denials.is_empty() {
            return Vec::new();
        }

        let classes = PathClasses::search(patterns, &[], &mut { STEPS_MAX });
        let mut warnings = BTreeMap::new();
        for path in classes.paths.iter().filter(|path| !path.ends_with('/')) {
            let permissions = self.permissions(path, &[]);
            let Some(rule) = permissions.rule.filter(|_| !permissions.is_denied) else {
                continue;
            };

            let sample = rule.replace(['+', '*'], SAMPLE_SEGMENT);
            for denial in denials
                .iter()
                .filter(|denial| denial.matches(path) && !denial.matches(&sample))
            {
                warnings.entry(denial).or_insert_with(|| format!(
                    "the denial of {:?} does not apply to paths such as {path:?}, because the rule \
                     {rule:?} takes precedence; replace its + with names, or narrow that rule",
                    denial.to_string()
                ));
            }
        }

        let mut warnings = Vec::from_iter(warnings.into_values());
        if !classes.is_complete {
            warnings.push(
                "the rules overlap in too many ways to check that each denial applies".to_owned(),
            );
        }
        warnings
    }
}

impl Policy {
    /// Returns [`Acl::outranked_denials`] for the policy's rules that have no template.
    pub(super) fn outranked_denials(&self, now: UnixMillis) -> Vec<String> {
        Acl::compile(&[self], None, now).outranked_denials()
    }
}

#[cfg(test)]
mod tests {
    use crate::{policy::parse, types::UnixMillis};

    #[test]
    fn a_denial_is_reported_unless_it_applies_or_has_only_exceptions() {
        for (grant, denial, is_reported) in [
            ("kv/data/*", "kv/data/+/prod/*", true),
            ("kv/data/*", "kv/+/prod/*", true),
            ("kv/data/shop/*", "kv/data/+/prod/db", true),
            ("kv/data/*", "kv/data/shop/prod/*", false),
            ("kv/data/*", "kv/data/+/prod", false),
            ("kv/*", "kv/data/+/prod/*", false),
            ("kv/data/shop/prod/*", "kv/data/+/prod/*", false),
            ("kv/data/shop/*", "kv/*", false),
        ] {
            let text = format!(
                r#"path "{grant}" {{ capabilities = ["read"] }} path "{denial}" {{ capabilities = ["deny"] }}"#
            );
            let warnings = parse(&text).unwrap().outranked_denials(UnixMillis::new(0));
            assert_eq!(
                warnings.len(),
                usize::from(is_reported),
                "{text}: {warnings:?}"
            );
        }
    }
}
