//! The answers of `who` and `what`, and the holders of access that both evaluate.

use std::collections::{BTreeMap, BTreeSet};

use tenure_core::policy::{Acl, Permissions, Policy};

use super::{
    DEFAULT, admission,
    compare::has_built_in,
    engine::Engine,
    existing,
    principals::{Principals, Role},
    second_factor::{InheritedMfa, SecondFactor, SecondFactors},
    token::Token,
};
use crate::{
    error::printable,
    model::namespace_path::describe,
    reading::tokens::{Tally, TokenGroup},
};

/// The answer to a question about access.
#[derive(Default)]
pub struct AccessReview {
    /// The namespaces whose principals were evaluated. The root is an empty string.
    pub namespaces: Vec<String>,
    /// The rules that apply to new logins, sorted by namespace and principal. Any rows of ACME
    /// clients come first.
    pub access: Vec<Access>,
    /// The rules that apply to existing service tokens, or `None` if those cannot be listed.
    pub tokens: Option<Vec<Access>>,
    /// The rules on other paths that lead an ancestor's logins and tokens to the same access.
    pub indirect: Vec<Access>,
    /// The reasons for which the answer may not be the one that was wanted.
    pub warnings: Vec<String>,
    /// The reasons for which entries may be missing or wrong. Empty if the answer is complete.
    pub incomplete: Vec<String>,
    /// The limits that also apply to a complete answer.
    pub not_covered: Vec<&'static str>,
}

impl AccessReview {
    /// What no answer includes.
    const NOT_COVERED: [&str; 4] = [
        "batch tokens that were issued earlier, which cannot be listed",
        "people who could grant themselves access by editing the configuration",
        "the external groups that an identity provider will report at the next login",
        "a kv secret's other routes, such as metadata/ and destroy/, unless the path names one",
    ];

    /// Combines the answers of single namespaces.
    pub(crate) fn combine(mut parts: Vec<Self>) -> Self {
        parts.sort_by(|one, other| one.namespaces.cmp(&other.namespaces));

        let mut all = Self {
            not_covered: Self::NOT_COVERED.into(),
            ..Self::default()
        };
        for part in parts {
            all.namespaces.extend(part.namespaces);
            all.access.extend(part.access);
            all.indirect.extend(part.indirect);
            if let Some(tokens) = part.tokens {
                all.tokens.get_or_insert_default().extend(tokens);
            }

            all.warnings.extend(part.warnings);
            all.incomplete.extend(part.incomplete);
        }

        all.namespaces.dedup();
        for messages in [&mut all.warnings, &mut all.incomplete] {
            let mut seen = BTreeSet::new();
            messages.retain(|message| seen.insert(message.clone()));
        }
        all
    }
}

/// What one rule allows one principal to do.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Access {
    /// The namespace of the principal, its policies and the rule. The root is an empty string.
    pub namespace: String,
    /// A login, an entity or a group, or two of them that one token combines.
    pub principal: String,
    /// The names under which the principal's entity logs in, as in "ann at auth/oidc".
    pub aliases: Vec<String>,
    /// Whether the rule is only in the built-in `default` policy.
    pub is_default: bool,
    /// The pattern of the deciding rule.
    pub rule: String,
    /// The path that was asked about, or an example of those that the rule decides on. It starts at
    /// the root namespace.
    pub path: String,
    /// The descendant namespaces in which the rule decides on some path. Only `what` lists them.
    pub reaches: Vec<String>,
    /// The capabilities, or only `deny`.
    pub capabilities: Vec<String>,
    /// The policies that have the rule.
    pub policies: Vec<String>,
    /// The logins, entities and groups that attach those policies.
    pub through: Vec<String>,
    /// What limits the access, or what it depends on.
    pub conditions: Vec<String>,
    /// Whether the logins need a one-time code. `None` for existing tokens and ACME clients.
    pub mfa: Option<SecondFactor>,
}

/// A token, with its description.
#[derive(Clone, Default)]
pub(super) struct Holder {
    pub label: String,
    aliases: Vec<String>,
    /// What it takes to get the token.
    conditions: Vec<String>,
    mfa: Option<SecondFactor>,
    pub token: Token,
    pub is_root: bool,
}

/// The principals of a cluster, each with its token.
pub(super) struct Holders<'e> {
    pub engine: &'e Engine<'e>,
    pub principals: Principals,
    /// In the order of the principals.
    pub all: Vec<Holder>,
    pub entities: BTreeMap<&'e str, usize>,
    second_factors: SecondFactors<'e>,
}

impl<'e> Holders<'e> {
    pub fn new(engine: &'e Engine<'e>, mfa: &'e InheritedMfa) -> Self {
        let principals = Principals::new(&[&engine.before]);
        let all = principals.all.iter().map(|principal| Holder {
            label: principal.label.clone(),
            aliases: principal.logins(),
            token: engine.token(&engine.before, principal).unwrap_or_default(),
            ..Holder::default()
        });

        let mut all = Vec::from_iter(all);
        let second_factors = SecondFactors::new(engine, mfa, &principals.all, &all);
        for (principal, holder) in principals.all.iter().zip(&mut all) {
            holder.mfa = Some(second_factors.describe(principal, &holder.token));
        }

        Self {
            engine,
            all,
            second_factors,
            entities: principals.entities_by_id(&engine.before),
            principals,
        }
    }

    /// Returns the answer for this namespace, with the gaps that its evaluation has found.
    pub fn review(&self, access: Vec<Access>, tokens: Vec<Access>) -> AccessReview {
        let snapshot = self.engine.snapshot;
        let unlisted = snapshot.tokens.unlisted;

        let mut incomplete = self.engine.located_gaps();
        // An unreadable namespace is a gap already.
        if let Some(reason) = unlisted.filter(|_| !snapshot.objects.is_empty()) {
            incomplete.push(printable(&format!(
                "the existing tokens of {} are omitted: {reason}",
                describe(&snapshot.namespace)
            )));
        }

        let mut warnings = Vec::new();
        if !access.is_empty() {
            let problem = "cannot tell which logins need a code";
            if let Some(reason) = self.second_factors.gap() {
                incomplete.push(printable(&format!(
                    "{problem} without list and read on identity/mfa/*: {reason}"
                )));
            } else if let Some(reason) = self.second_factors.unknown_ancestor() {
                warnings.push(printable(&format!("{problem}: {reason}")));
            }
        }

        AccessReview {
            namespaces: vec![printable(&snapshot.namespace)],
            access: merge(access),
            tokens: unlisted.is_none().then(|| merge(tokens)),
            indirect: Vec::new(),
            warnings,
            incomplete,
            not_covered: AccessReview::NOT_COVERED.into(),
        }
    }

    /// Returns the token that has both principals, if there can be one.
    pub fn pair(&self, one: usize, other: usize) -> Option<Holder> {
        self.principals.can_combine(one, other).then_some(())?;

        let first = &self.principals.all[one.min(other)];
        let second = &self.principals.all[one.max(other)];
        let conditions = if second.role == Role::Entity {
            admission::conditions(&self.engine.before, first, second)?
        } else {
            Vec::new()
        };

        let token = self.all[one].token.clone().with(&self.all[other].token);
        Some(Holder {
            label: self.principals.label(&[one, other]),
            aliases: [first.logins(), second.logins()].concat(),
            conditions,
            mfa: Some(self.second_factors.describe(first, &token)),
            token,
            is_root: false,
        })
    }

    /// Returns the existing tokens that are selected, merged by their entity and policies.
    pub fn existing(
        &self,
        is_selected: impl Fn(&TokenGroup, Option<usize>) -> bool,
    ) -> impl Iterator<Item = Holder> {
        let mut merged = BTreeMap::new();
        for (group, tally) in &self.engine.snapshot.tokens.groups {
            let entity = self.entities.get(group.entity_id.as_str()).copied();
            if is_selected(group, entity) {
                let (_, _, sum) = merged
                    .entry((&group.entity_id, &group.policies, group.is_confined))
                    .or_insert((group, entity, Tally::default()));
                sum.add(tally);
            }
        }

        merged.into_values().map(|(group, entity, tally)| {
            let principal = entity.map(|index| &self.principals.all[index]);
            let is_unknown = entity.is_none() && !group.entity_id.is_empty();
            let inherited = entity.map(|index| &self.all[index].token);
            let mut token = Token::existing(&group.policies, inherited, group.is_confined);
            token.is_existing = !is_unknown;

            Holder {
                label: existing::label(group, &tally, principal),
                aliases: principal.map(|one| one.logins()).unwrap_or_default(),
                conditions: Vec::from_iter(is_unknown.then(|| {
                    format!(
                        "if its entity {} exists, which was not found",
                        group.entity_id
                    )
                })),
                mfa: None,
                is_root: group.is_root() && !token.is_disabled,
                token,
            }
        })
    }
}

impl Engine<'_> {
    /// Returns the row of a root token.
    pub(super) fn root_access(&self, holder: &Holder, path: &str) -> Access {
        let acl = Acl::compile(&[&Policy::root()], None, self.now);
        self.access(holder, path, self.permissions(&acl, path))
    }

    pub(super) fn access(&self, holder: &Holder, path: &str, permissions: Permissions) -> Access {
        let policies: Vec<_> = permissions
            .policies
            .iter()
            .map(|name| name.as_str().to_owned())
            .collect();
        let sources = policies
            .iter()
            .filter_map(|name| holder.token.policies.get(name))
            .flatten();
        let constraints = permissions
            .is_constrained()
            .then_some("has parameter or wrapping constraints");

        Access {
            namespace: printable(&self.snapshot.namespace),
            principal: printable(&holder.label),
            aliases: holder
                .aliases
                .iter()
                .map(|alias| printable(alias))
                .collect(),
            is_default: policies == [DEFAULT] && has_built_in(&self.before, DEFAULT),
            rule: printable(&self.display(permissions.rule.as_deref().unwrap_or_default())),
            path: printable(&format!(
                "{}{}",
                self.snapshot.namespace,
                self.display(path)
            )),
            reaches: Vec::new(),
            capabilities: if permissions.is_denied {
                vec!["deny".to_owned()]
            } else {
                permissions
                    .privileges
                    .iter()
                    .map(|name| printable(name))
                    .collect()
            },
            through: BTreeSet::from_iter(sources)
                .into_iter()
                .map(|source| printable(source))
                .collect(),
            policies,
            mfa: holder.mfa.clone(),
            conditions: constraints
                .into_iter()
                .chain(holder.conditions.iter().map(String::as_str))
                .map(printable)
                .collect(),
        }
    }

    /// Returns the gaps for a report that can have several namespaces.
    pub(super) fn located_gaps(&self) -> Vec<String> {
        let namespace = &self.snapshot.namespace;
        let located = self.gaps().into_iter().map(|gap| {
            if namespace.is_empty() || gap.contains(&format!(" {namespace}")) {
                printable(&gap)
            } else {
                printable(&format!("in {namespace}, {gap}"))
            }
        });
        located.collect()
    }
}

/// Combines a holder's rows for the stored alias metadata with those for any metadata.
pub(super) fn with_next_login(
    holder: &Holder,
    mut rows: Vec<Access>,
    next: Vec<Access>,
) -> Vec<Access> {
    if !holder.token.is_existing {
        for row in rows.iter_mut().filter(|row| !is_among(row, &next)) {
            row.conditions
                .push("with the metadata of the last login".to_owned());
        }
    }

    let added = Vec::from_iter(next.into_iter().filter(|row| !is_among(row, &rows)));
    for mut row in added {
        row.conditions
            .push("after a login with other metadata".to_owned());
        rows.push(row);
    }

    rows
}

fn is_among(row: &Access, rows: &[Access]) -> bool {
    rows.iter().any(|other| {
        other.rule == row.rule
            && row
                .capabilities
                .iter()
                .all(|name| other.capabilities.contains(name))
    })
}

fn merge(access: Vec<Access>) -> Vec<Access> {
    // Lists and other operations are evaluated apart, but usually have the same rule.
    let mut merged = BTreeMap::<_, Access>::new();
    for one in access {
        let key = (
            one.principal.clone(),
            one.rule.clone(),
            one.path.trim_end_matches('/').to_owned(),
            one.policies.clone(),
            one.conditions.clone(),
        );
        let capabilities = one.capabilities.clone();
        let same = merged.entry(key).or_insert(one);
        same.capabilities.extend(capabilities);
        same.capabilities.sort();
        same.capabilities.dedup();
    }

    merged.into_values().collect()
}
