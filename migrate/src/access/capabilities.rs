//! Finds the paths on which one login has other capabilities in Tenure than on the source.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tenure_access_model::Subject;
use tenure_core::{
    policy::{self, Acl, DifferenceKind, Identity, NameRoute, PathClasses, Policy},
    types::UnixMillis,
};

use super::{
    paths::{IdPairs, names_identity},
    snapshot::Snapshot,
};

/// The paths on which the built-in `default` policies differ, because only some servers have them.
const SERVER_SPECIFIC_PATHS: [&str; 4] = [
    "sys/control-group/request",
    "sys/leases/lookup",
    "sys/leases/watch-self",
    "sys/renew",
];

/// The work of comparing the paths of one login.
const COMPARISON_STEPS_MAX: usize = 500_000;

/// A difference in access.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Difference {
    /// Capabilities on a path that only Tenure grants.
    Gains(String, String),
    /// Capabilities on a path that only the source grants.
    Loses(String, String),
    /// Tenure cannot parse this policy of the source.
    Unparsed(String),
    /// A template of this policy gets a value that the servers treat differently.
    SpecialValue(String),
    /// The rules overlap in too many ways to compare all paths.
    Incomplete,
}

/// The differences of one login, with the policies that cause them.
#[derive(Default)]
pub(super) struct Findings {
    pub differences: BTreeSet<Difference>,
    pub policies: BTreeSet<String>,
}

/// Compares one subject on the source with its counterpart in Tenure. Each array has the source's
/// value and then Tenure's.
pub(super) struct Comparer<'a> {
    pub servers: [&'a Snapshot; 2],
    pub ids: &'a IdPairs,
    pub names: &'a [NameRoute],
    /// `None` for the tokens of a role, whichever entity they have.
    pub subjects: [Option<Subject<'a>>; 2],
    /// Whether a policy has the same rules for both subjects, by name.
    pub is_same: HashMap<String, bool>,
    pub findings: Findings,
}

impl Comparer<'_> {
    /// Adds the differences of a token that also has these policies from its role.
    pub fn add(&mut self, role_policies: [&BTreeSet<String>; 2]) {
        let names = [0, 1].map(|side| {
            role_policies[side]
                .iter()
                .chain(
                    self.subjects[side]
                        .iter()
                        .flat_map(|subject| subject.policies()),
                )
                .filter(|name| self.servers[side].policies.contains_key(*name))
                .cloned()
                .collect::<BTreeSet<_>>()
        });

        let mut causes = &names[0] ^ &names[1];
        for name in &names[0] & &names[1] {
            if !self.has_same_rules(&name) {
                causes.insert(name);
            }
        }

        let obstacles: Vec<_> = names[0]
            .iter()
            .filter_map(|name| self.obstacle(name))
            .collect();
        let differences = if causes.is_empty() || !obstacles.is_empty() {
            obstacles
        } else {
            differences(
                &[0, 1].map(|side| self.compile(side, &names[side])),
                self.ids,
                self.names,
            )
        };

        if !differences.is_empty() {
            self.findings.differences.extend(differences);
            self.findings.policies.extend(causes);
        }
    }

    fn identity(&self, side: usize) -> Option<&Identity> {
        Some(&self.subjects[side].as_ref()?.identity)
    }

    /// Returns why the source's policy cannot be evaluated for this subject.
    fn obstacle(&self, name: &str) -> Option<Difference> {
        let policy = self.servers[0].policies.get(name)?;
        if policy.parsed.is_none() {
            return Some(Difference::Unparsed(name.to_owned()));
        }
        let identity = self.identity(0)?;
        let is_special = |value: &str| value.contains(policy.special_characters.as_slice());
        let mut directives = policy.directives.iter();
        let found = directives.any(|directive| identity.fill(directive, is_special).is_some());
        found.then(|| Difference::SpecialValue(name.to_owned()))
    }

    fn compile<'n>(&self, side: usize, names: impl IntoIterator<Item = &'n String>) -> Acl {
        let parsed = |name: &String| self.servers[side].policies.get(name)?.parsed.as_ref();
        let policies: Vec<&Policy> = names.into_iter().filter_map(parsed).collect();
        Acl::compile(&policies, self.identity(side), now())
    }

    fn has_same_rules(&mut self, name: &String) -> bool {
        if let Some(is_same) = self.is_same.get(name) {
            return *is_same;
        }
        let [source, target] = [0, 1].map(|side| rules(&self.compile(side, [name])));
        let expected = source
            .into_iter()
            .map(|(path, grant)| (self.ids.target_path(&path), grant));
        let is_same = expected.collect::<BTreeMap<_, _>>() == target;
        self.is_same.insert(name.clone(), is_same);
        is_same
    }
}

fn now() -> UnixMillis {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    UnixMillis::new(elapsed.as_millis().try_into().unwrap_or_default())
}

/// Returns the capabilities and event types of each rule, by its pattern.
fn rules(acl: &Acl) -> BTreeMap<String, (Vec<&'static str>, Vec<String>)> {
    acl.effective_rules()
        .unwrap_or_default()
        .into_iter()
        .filter(|rule| !SERVER_SPECIFIC_PATHS.contains(&rule.path.as_str()))
        .map(|rule| (rule.path, (rule.capabilities, rule.event_types)))
        .collect()
}

/// Evaluates both ACLs on every class of paths, with the source's IDs.
fn differences([source, target]: &[Acl; 2], ids: &IdPairs, names: &[NameRoute]) -> Vec<Difference> {
    let copied = rules(target).into_keys().map(|path| ids.source_path(&path));
    let patterns = rules(source).into_keys().chain(copied).collect();
    let mut steps = COMPARISON_STEPS_MAX;
    let mut classes = PathClasses::for_patterns(&patterns, names, &mut steps);
    classes
        .paths
        .retain(|path| !SERVER_SPECIFIC_PATHS.contains(&path.trim_end_matches('/')));

    let found = policy::differences(&classes.paths, |path| {
        let old = source.permissions(path, names);
        // A policy can name an ID in the path of a secret, and then keeps it.
        let is_kept =
            !names_identity(path) && target.permissions(path, names).privileges == old.privileges;
        let mut new = if is_kept {
            old.clone()
        } else {
            target.permissions(&ids.target_path(path), names)
        };
        new.rule = new.rule.map(|rule| ids.source_path(&rule));
        [old, new]
    });

    let found = found.into_iter().filter_map(|one| {
        let privileges = Vec::from_iter(one.privileges).join(", ");
        match one.kind {
            DifferenceKind::Gains => Some(Difference::Gains(privileges, one.pattern)),
            DifferenceKind::Loses => Some(Difference::Loses(privileges, one.pattern)),
            _ => None,
        }
    });
    found
        .chain((!classes.is_complete).then_some(Difference::Incomplete))
        .collect()
}

#[cfg(test)]
mod tests {
    use tenure_core::policy::parse;

    use super::*;

    /// Compiles rules that are written as `path=capability`.
    fn acl(rules: &str) -> Acl {
        let rules = rules.split(' ').map(|rule| rule.split_once('=').unwrap());
        let rules = rules
            .map(|(path, name)| format!("path \"{path}\" {{ capabilities = [\"{name}\"] }}\n"));
        Acl::compile(&[&parse(&rules.collect::<String>()).unwrap()], None, now())
    }

    #[test]
    fn other_event_types_are_a_difference() {
        let acls = [r#""kv-v1/*""#, r#""kv-v1/*", "kv-v2/*""#].map(|types| {
            let text = format!(
                r#"path "a" {{ capabilities = ["subscribe"] subscribe_event_types = [{types}] }}"#
            );
            Acl::compile(&[&parse(&text).unwrap()], None, now())
        });
        let expected = Difference::Gains("subscribe(kv-v2/*)".into(), "a".into());
        assert_eq!(
            differences(
                &acls,
                &IdPairs::default(),
                &Vec::from_iter(NameRoute::system())
            ),
            [expected]
        );
    }

    #[test]
    fn only_rules_that_change_a_decision_are_differences() {
        for (source, target, expected) in [
            ("a/*=read a/b=deny", "a/*=read", r#"[Gains("read", "a/b")]"#),
            ("a/*=read b/c=deny", "a/*=read", "[]"),
            ("a/*=read a/b/*=read", "a/*=read", "[]"),
            (
                "a/*=update a/b/*=read",
                "a/*=update",
                r#"[Gains("update", "a/b/*"), Loses("read", "a/b/*")]"#,
            ),
            ("a/+=read a/*=read", "a/+=read", r#"[Loses("read", "a/*")]"#),
            (
                "+/b/*=read a/+/x=deny",
                "+/b/*=read",
                r#"[Gains("read", "a/b/x")]"#,
            ),
            ("+/+/*=read +=read", "*=read", r#"[Gains("read", "*")]"#),
            ("sys/policies/acl/A=read", "sys/policies/acl/a=read", "[]"),
            ("a=read sys/renew=update", "a=read", "[]"),
        ] {
            let found = differences(
                &[acl(source), acl(target)],
                &IdPairs::default(),
                &Vec::from_iter(NameRoute::system()),
            );
            assert_eq!(format!("{found:?}"), expected, "{source}");
        }
    }
}
