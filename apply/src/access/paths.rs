//! Finds the paths on which two ACLs differ.
//!
//! One rule decides on a path before, and one after. Every difference therefore shows on a rule's
//! own pattern or on the intersection of two patterns, and the ACLs are asked about a typical path
//! of each.

use std::collections::BTreeSet;

use tenure_core::policy::Acl;

/// A segment that no rule is expected to name.
const ANY: &str = "~~";

/// Describes how access differs between two ACLs. `touched` holds the rules that may differ.
pub(super) fn differences(acls: &[Acl; 2], touched: &[Acl; 2]) -> Vec<String> {
    let (all, touched) = (patterns(acls), patterns(touched));
    let mut lines = BTreeSet::new();
    for one in &touched {
        for other in &all {
            let Some(region) = intersect(one, other) else {
                continue;
            };
            for path in samples(&region) {
                let [before, after] = acls;
                let deciders = [before, after].map(|acl| acl.deciding_rule(&path).path);
                let decides =
                    |pattern: &String| deciders.iter().flatten().any(|rule| rule == pattern);
                let is_root = acls.iter().any(|acl| acl.capabilities(&path) == ["root"]);
                if is_root || (decides(one) && decides(other)) {
                    lines.extend(
                        describe(acls, &path)
                            .into_iter()
                            .map(|line| (region.clone(), line)),
                    );
                }
            }
        }
    }
    let lines = lines
        .into_iter()
        .map(|(region, line)| format!("{line} on {region}"));
    lines.collect()
}

fn patterns(acls: &[Acl; 2]) -> BTreeSet<String> {
    let patterns = acls.iter().flat_map(|acl| match acl.effective_rules() {
        Some(rules) => rules.into_iter().map(|rule| rule.path).collect(),
        None => vec!["*".to_owned()],
    });
    patterns.collect()
}

fn describe([before, after]: &[Acl; 2], path: &str) -> Vec<String> {
    let [old, new] = [before, after].map(|acl| acl.privileges(path));
    let mut lines = Vec::new();
    for (verb, one, other) in [("gains", &new, &old), ("loses", &old, &new)] {
        let names: Vec<_> = one.difference(other).map(String::as_str).collect();
        if !names.is_empty() && !other.contains("root") {
            lines.push(format!("{verb} {}", names.join(", ")));
        }
    }
    if !old.is_disjoint(&new) && !before.has_same_constraints(after, path) {
        lines.push("has other parameter or wrapping constraints".to_owned());
    }
    lines
}

/// Returns typical paths of a pattern. A final `*` gets one that is short and one that is deep.
fn samples(pattern: &str) -> Vec<String> {
    let segments = pattern
        .split('/')
        .map(|segment| if segment == "+" { ANY } else { segment });
    let path = segments.collect::<Vec<_>>().join("/");
    match path.strip_suffix('*') {
        Some(prefix) => vec![
            [prefix, ANY].concat(),
            [prefix, &[ANY; 8].join("/")].concat(),
        ],
        None => vec![path],
    }
}

/// Returns a pattern of paths that both patterns match, if there are any.
fn intersect(one: &str, other: &str) -> Option<String> {
    let [(head, tail), (other_head, other_tail)] =
        [one, other].map(|pattern| match pattern.split_once('/') {
            Some((head, tail)) => (head, Some(tail)),
            None => (pattern, None),
        });
    let prefix = head.strip_suffix('*').filter(|_| tail.is_none());
    let other_prefix = other_head
        .strip_suffix('*')
        .filter(|_| other_tail.is_none());
    let head = match (prefix, other_prefix) {
        (Some(prefix), Some(longer)) if longer.starts_with(prefix) => {
            return Some(other.to_owned());
        }
        (Some(prefix), Some(shorter)) => {
            return prefix.starts_with(shorter).then(|| one.to_owned());
        }
        (None, Some(_)) => return intersect(other, one),
        (Some(prefix), None) if other_head.starts_with(prefix) => return Some(other.to_owned()),
        // No pattern means "one segment with this prefix", so the prefix itself stands for it.
        (Some(prefix), None) => return (other_head == "+").then(|| other.replacen('+', prefix, 1)),
        (None, None) if head == "+" => other_head,
        (None, None) if other_head == "+" || other_head == head => head,
        (None, None) => return None,
    };
    match (tail, other_tail) {
        (None, None) => Some(head.to_owned()),
        (Some(tail), Some(other_tail)) => Some(format!("{head}/{}", intersect(tail, other_tail)?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_event_types_is_reported() {
        let acls = ["kv-v1/*", "kv*"].map(|pattern| {
            let rule =
                format!(r#"capabilities = ["subscribe"] subscribe_event_types = ["{pattern}"]"#);
            let policy =
                tenure_core::policy::parse(&format!(r#"path "a/*" {{ {rule} }}"#)).unwrap();
            Acl::compile(&[&policy], None, Default::default())
        });
        let expected = [
            "gains subscribe(kv*) on a/*",
            "loses subscribe(kv-v1/*) on a/*",
        ];
        assert_eq!(differences(&acls, &acls), expected);
    }

    #[test]
    fn patterns_intersect() {
        for (one, other, expected) in [
            ("a/*", "a/b/c", Some("a/b/c")),
            ("a/+/c", "a/b/*", Some("a/b/c")),
            ("+/b/+", "a/+/+", Some("a/b/+")),
            ("a/b*", "a/bc*", Some("a/bc*")),
            ("a/b*", "a/+/c", Some("a/b/c")),
            ("*", "+/x", Some("+/x")),
            ("a/*", "a", None),
            ("a/b*", "a/c*", None),
            ("a/+", "a/b/c", None),
        ] {
            assert_eq!(intersect(one, other).as_deref(), expected, "{one} {other}");
            assert_eq!(intersect(other, one).as_deref(), expected, "{other} {one}");
        }
    }
}
