//! Finds the people whom a change affects alike, so that one of them can be compared with each role
//! in place of thousands. Two people are similar if they have the same logins and the same policies
//! near the changed rules, and if none of those rules tells their template values apart.

use std::{
    collections::{BTreeMap, BTreeSet},
    ptr,
};

use tenure_core::{token::matches_glob, types::is_canonical_path};

use super::{
    compare::Tokens,
    engine::Engine,
    principals::{Principal, Principals, Role, is_user},
    token::{self, Token},
    world::World,
};
use crate::{
    limits::NAMED_HOLDERS_MAX,
    model::{address::TOKEN_METHOD, names::role_of_alias},
};

#[derive(Default)]
pub(super) struct Similar {
    /// The policies that have a rule near a changed one.
    pub policies: BTreeSet<String>,
    /// The first similar principal, for each principal that has one before it.
    representatives: BTreeMap<usize, usize>,
    /// The number of others that each representative stands for.
    counts: BTreeMap<usize, usize>,
    /// The variables of those policies.
    variables: BTreeSet<String>,
    /// Their literal segments in lower case, each after a slash.
    segments: String,
    /// Every suffix of the text before one of their `*`, in lower case.
    glob_ends: BTreeSet<String>,
}

impl Similar {
    pub fn new(
        engine: &Engine<'_>,
        worlds: &[&World<'_>],
        principals: &Principals,
        tokens: &[Tokens],
    ) -> Self {
        let mut similar = Self::default();
        similar.add_policies(engine, worlds, &changed_heads(engine, worlds, tokens));

        let is_person = |one: &Principal| {
            one.role == Role::Entity || (one.role == Role::Login && is_user(&one.address))
        };
        let people = Vec::from_iter(
            principals
                .all
                .iter()
                .enumerate()
                .filter(|(_, one)| is_person(one)),
        );
        if people.len() <= NAMED_HOLDERS_MAX {
            return similar;
        }

        let logins = principals.all.iter().filter(|one| one.role.is_login());
        let allowed_aliases = BTreeSet::from_iter(
            logins
                .flat_map(|one| &one.aliases)
                .map(|(_, pattern)| pattern),
        );

        let mut firsts = BTreeMap::new();
        for (index, person) in people {
            let Some(access) = similar.signature(&tokens[index]) else {
                continue;
            };
            let logins = person.aliases.iter().map(|(mount, name)| {
                let is_allowed = |pattern: &&&String| {
                    mount == TOKEN_METHOD && matches_glob(pattern, &name.to_lowercase())
                };
                (
                    mount,
                    role_of_alias(name).is_some(),
                    Vec::from_iter(allowed_aliases.iter().filter(is_allowed)),
                )
            });

            let first = *firsts
                .entry((person.role, Vec::from_iter(logins), access))
                .or_insert(index);
            if first != index {
                similar.representatives.insert(index, first);
                *similar.counts.entry(first).or_default() += 1;
            }
        }

        similar
    }

    /// Returns the principal that stands for this one, which may be itself.
    pub fn representative(&self, index: usize) -> usize {
        self.representatives.get(&index).copied().unwrap_or(index)
    }

    pub fn is_represented(&self, index: usize) -> bool {
        self.representatives.contains_key(&index)
    }

    /// Returns the addition to the label of a combination that stands for others.
    pub fn suffix(&self, parts: &[usize]) -> String {
        let count = parts.iter().find_map(|part| self.counts.get(part));
        count
            .map(|count| format!(", and likewise {count} more"))
            .unwrap_or_default()
    }

    fn add_policies(
        &mut self,
        engine: &Engine<'_>,
        worlds: &[&World<'_>],
        heads: &BTreeSet<String>,
    ) {
        let is_near = |head: &String| {
            (0..head.len())
                .filter_map(|end| head.get(..end))
                .any(|start| heads.contains(start))
                || heads
                    .range::<String, _>(head..)
                    .next()
                    .is_some_and(|next| next.starts_with(head))
        };

        // A template's value can name a new namespace.
        let mut segments = BTreeSet::from_iter(new_namespace_heads(worlds));
        for (name, parsed) in worlds.iter().flat_map(|world| engine.all_policies(world)) {
            if parsed.heads.iter().any(is_near) {
                self.policies.insert(name.to_owned());
                self.variables.extend(parsed.variables.iter().cloned());
                segments.extend(parsed.segments.iter().map(|segment| segment.to_lowercase()));
            }
        }

        for segment in segments {
            self.segments.extend(["/", &segment]);

            let start = segment.strip_suffix('*').unwrap_or_default();
            self.glob_ends.extend(
                (0..start.len())
                    .filter_map(|at| start.get(at..))
                    .map(str::to_owned),
            );
        }
    }

    /// Returns a value that is equal for similar tokens, or `None` if a token is added, removed or
    /// disabled in one of the worlds, which affects all of its policies.
    fn signature(&self, tokens: &Tokens) -> Option<Vec<String>> {
        let tokens: Vec<&Token> = tokens.iter().map(Option::as_ref).collect::<Option<_>>()?;
        let is_disabled = tokens.first()?.is_disabled;
        let mut signature = vec![is_disabled.to_string()];
        let mut values = Vec::new();

        for token in tokens {
            (token.is_disabled == is_disabled).then_some(())?;

            let policies = token
                .policies
                .keys()
                .filter(|name| self.policies.contains(*name));
            signature.push(format!(
                "{:?}",
                (
                    Vec::from_iter(policies),
                    token.identity.aliases.keys(),
                    &token.restricting,
                    &token.restricting_groups
                )
            ));
            values.extend(
                self.variables
                    .iter()
                    .map(|name| token::value(&token.identity, name)),
            );
        }

        for (index, value) in values.iter().enumerate() {
            let Some(value) = value else {
                continue;
            };
            signature.push(format!("{index} {}", self.distinguished_part(value)));

            // One variable's rule can overlap that of another.
            for (other, part) in values.iter().enumerate() {
                let around = part.as_ref().and_then(|part| value.split_once(part));
                signature.extend(around.map(|around| format!("{other} {around:?}")));
            }
        }

        Some(signature)
    }

    /// Returns as much of a value as the rules can tell apart from other values.
    fn distinguished_part(&self, value: &str) -> String {
        if value.contains(['/', '*', '+'])
            || !is_canonical_path(value)
            || self.segments.contains(&value.to_lowercase())
        {
            return format!("={value}");
        }

        let mut starts = (1..value.len()).rev().filter_map(|end| value.get(..end));
        let longest = starts.find(|start| self.glob_ends.contains(&start.to_lowercase()));
        format!("^{}", longest.unwrap_or_default())
    }
}

/// Returns the policies whose text or options differ between the worlds.
pub(super) fn changed_policies<'w>(worlds: &[&World<'w>]) -> BTreeSet<&'w str> {
    let is_same = |name, values| {
        worlds.iter().all(|other| {
            other
                .policies
                .get(name)
                .is_some_and(|same| ptr::eq(*same, values))
        })
    };

    worlds
        .iter()
        .flat_map(|world| &world.policies)
        .filter(|(name, values)| !is_same(**name, **values))
        .map(|(name, _)| *name)
        .collect()
}

/// Returns the heads of the rules that a token may have in one world, but not in another.
fn changed_heads(
    engine: &Engine<'_>,
    worlds: &[&World<'_>],
    tokens: &[Tokens],
) -> BTreeSet<String> {
    let mut changed = changed_policies(worlds);
    let mut has_new_identity = false;

    for tokens in tokens {
        for one in tokens.iter().flatten() {
            for other in tokens
                .iter()
                .flatten()
                .filter(|other| !ptr::eq(one, *other))
            {
                let own = one.policies.keys().filter(|name| {
                    !other.policies.contains_key(*name)
                        || one.is_granted(name) != other.is_granted(name)
                });
                changed.extend(own.map(String::as_str));
                has_new_identity |= one.fingerprint() != other.fingerprint();
            }
        }
    }

    worlds
        .iter()
        .flat_map(|world| engine.all_policies(world))
        .filter(|(name, parsed)| {
            changed.contains(name) || (has_new_identity && !parsed.variables.is_empty())
        })
        .flat_map(|(_, parsed)| parsed.heads.clone())
        .chain(new_namespace_heads(worlds))
        .collect()
}

fn new_namespace_heads(worlds: &[&World<'_>]) -> Vec<String> {
    let paths = worlds.iter().flat_map(|world| &world.new_namespaces);
    paths.map(|path| path.to_lowercase()).collect()
}
