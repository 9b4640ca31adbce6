//! Reports the access that comes from sharing an entity with another login. Each login writes its
//! external groups to the entity, where they apply to the tokens of all its aliases.
//!
//! Only the identity provider knows a login's groups, so every group of its auth method counts. A
//! group's rules are reported in full, because they may override a denial in any other part of a token.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Effect,
    compare::Comparison,
    methods::{reports_groups, reports_metadata},
    principals::{Role, alias_label},
    report::{Line, Lines},
    token::{self, Token},
    world::{AliasKey, World},
};
use crate::{limits::NAMED_HOLDERS_MAX, reading::tokens::Tally};

/// What decides on the gains of a login, or of an entity's tokens, through one new alias.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Link<'c> {
    /// The auth method of the new alias.
    mount: &'c str,
    /// Whether the alias takes the place of another one at that auth method.
    is_replacement: bool,
    /// The policies of external groups that the holder has anyway, or cannot gain.
    held: BTreeSet<&'c String>,
}

/// Collects the links that only the last world of a comparison has.
pub(super) struct NewLinks<'c> {
    comparison: &'c Comparison<'c>,
    world: &'c World<'c>,
    older_worlds: &'c [&'c World<'c>],
    /// The label and the part of each external group, by its auth method.
    groups: BTreeMap<&'c str, Vec<(&'c str, &'c Token)>>,
    group_policies: BTreeSet<&'c String>,
    /// The labels of those who have each link.
    holders: BTreeMap<Link<'c>, Vec<String>>,
}

impl<'c> NewLinks<'c> {
    /// Adds the gains of new logins to `lines`.
    pub fn report_logins(comparison: &'c Comparison<'c>, lines: &mut Lines) {
        let Some(mut links) = Self::new(comparison) else {
            return;
        };
        let world = links.world;

        for (_, key, part) in parts(comparison, Role::Entity) {
            for (alias, entry) in world.aliases.get(&key).into_iter().flatten() {
                let mut known = BTreeSet::from([alias]);
                for older in links.older_worlds {
                    if let Some(owner) = older.entities.get(alias) {
                        known.extend(aliases(older, owner));
                    }
                }

                links.add(&alias_label(world, alias, *entry), &key, Some(part), &known);
            }
        }

        links.finish(lines);
    }

    /// Adds the gains of existing tokens, which stay with their entity when their alias moves.
    pub fn report_tokens(comparison: &'c Comparison<'c>, lines: &mut Lines) {
        let Some(mut links) = Self::new(comparison) else {
            return;
        };
        let before = &comparison.engine.before;
        let tokens = &comparison.engine.snapshot.tokens;

        let entities = comparison.principals.entities_by_id(before);
        let mut tallies = BTreeMap::<(usize, bool), Tally>::new();
        for (group, tally) in &tokens.groups {
            if let Some(index) = entities.get(group.entity_id.as_str()) {
                tallies
                    .entry((*index, group.is_confined))
                    .or_default()
                    .add(tally);
            }
        }

        for (index, key, part) in parts(comparison, Role::Entity) {
            let owner = &comparison.principals.all[index].label;
            let known = aliases(before, &key);

            if tokens.unlisted.is_some() && comparison.stays(index) {
                links.add(
                    &format!("any existing token of {owner}"),
                    &key,
                    Some(part),
                    &known,
                );
            }
            for (&(_, is_confined), tally) in tallies.range((index, false)..=(index, true)) {
                let kind = if is_confined { "confined; " } else { "" };
                let label = format!("{} of {owner} ({kind}{})", tally.noun(), tally.lifetime());
                links.add(&label, &key, (!is_confined).then_some(part), &known);
            }
        }

        links.finish(lines);
    }

    fn new(comparison: &'c Comparison<'c>) -> Option<Self> {
        let (world, older_worlds) = comparison.worlds.split_last()?;
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        let mut group_policies = BTreeSet::new();

        for (index, key, part) in parts(comparison, Role::Group) {
            let label = comparison.principals.all[index].label.as_str();
            for (mount, _) in aliases(world, &key) {
                if reports_groups(world, mount) {
                    groups
                        .entry(mount.as_str())
                        .or_default()
                        .push((label, part));
                    group_policies.extend(part.policies.keys());
                }
            }
        }

        Some(Self {
            comparison,
            world,
            older_worlds,
            groups,
            group_policies,
            holders: BTreeMap::new(),
        })
    }

    /// Records a link to each alias of `entity` that is not among the `known` ones.
    fn add(
        &mut self,
        label: &str,
        entity: &str,
        part: Option<&Token>,
        known: &BTreeSet<&AliasKey>,
    ) {
        for alias @ (mount, _) in aliases(self.world, entity) {
            if known.contains(alias) {
                continue;
            }

            // Without a part, the holder is confined, and gains no group's policy.
            let held = self
                .group_policies
                .iter()
                .copied()
                .filter(|name| part.is_none_or(|part| part.is_granted(name)));
            let link = Link {
                mount,
                is_replacement: known.iter().any(|(other, _)| other == mount),
                held: held.collect(),
            };
            self.holders.entry(link).or_default().push(label.to_owned());
        }
    }

    /// Keeps one link for each auth method, with only the policies that all of its holders have.
    fn merge_holders(&mut self) {
        let mut merged = BTreeMap::<_, (Link<'c>, Vec<String>)>::new();

        for (link, labels) in std::mem::take(&mut self.holders) {
            let key = (link.mount, link.is_replacement);
            if let Some((common, all)) = merged.get_mut(&key) {
                common.held.retain(|name| link.held.contains(name));
                all.extend(labels);
            } else {
                merged.insert(key, (link, labels));
            }
        }

        self.holders = merged.into_values().collect();
    }

    fn finish(mut self, lines: &mut Lines) {
        if self.holders.values().map(Vec::len).sum::<usize>() > NAMED_HOLDERS_MAX {
            self.merge_holders();
        }

        for (link, labels) in &self.holders {
            let mut own = self.group_lines(link);
            own.extend(self.template_lines(link));

            let labels = match labels.as_slice() {
                [first, others @ ..] if labels.len() > NAMED_HOLDERS_MAX => {
                    vec![format!("{first}, and likewise {} more", others.len())]
                }
                all => all.to_vec(),
            };
            for label in labels {
                if self.comparison.engine.spend(own.len()) {
                    lines.entry(label).or_default().extend(own.iter().cloned());
                }
            }
        }
    }

    /// Describes the rules of the external groups that the new alias can bring.
    fn group_lines(&self, link: &Link<'_>) -> Vec<Line> {
        let mut lines = Vec::new();

        for (label, group) in self.groups.get(link.mount).into_iter().flatten() {
            let mut added = Token::clone(group);
            added.policies.retain(|name, _| !link.held.contains(name));

            let mut tokens = vec![Some(Token::default()); self.older_worlds.len()];
            tokens.push(Some(added));

            for mut line in self.comparison.path_lines(&tokens, label, true) {
                line.text += &format!(", if its linked login at {} is in {label}", link.mount);
                line.is_conditional = true;
                lines.push(line);
            }
        }

        lines
    }

    /// Names the policies whose templates the link can fill in ways that tokens do not show.
    fn template_lines(&self, link: &Link<'_>) -> Vec<Line> {
        let mut policies = self.comparison.engine.all_policies(self.world);
        policies.retain(|(_, parsed)| {
            parsed.grants
                && parsed
                    .variables
                    .iter()
                    .any(|variable| self.fills(link, variable))
        });

        let lines = policies.into_iter().map(|(name, _)| {
            let text = format!(
                "may gain access if it has the policy {name:?}, whose template its linked login at {} can fill",
                link.mount
            );
            Line::new(Effect::Unknown, &text)
        });
        lines.collect()
    }

    fn fills(&self, link: &Link<'_>, variable: &str) -> bool {
        if variable.starts_with("identity.groups.") {
            let mut groups = self.groups.get(link.mount).into_iter().flatten();
            return groups.any(|(_, group)| token::value(&group.identity, variable).is_some());
        }

        // The metadata of the old and the new alias have the same placeholder.
        let mount = self.world.mount(link.mount).and_then(|mount| mount.stored);
        link.is_replacement
            && reports_metadata(self.world, link.mount)
            && mount.is_some_and(|mount| token::metadata_accessor(variable) == Some(&mount.id))
    }
}

/// Returns the index, the key and the part of each enabled entity or group in the last world.
fn parts<'c>(
    comparison: &'c Comparison<'c>,
    role: Role,
) -> impl Iterator<Item = (usize, String, &'c Token)> {
    let principals = comparison.principals.all.iter().enumerate();

    principals
        .filter(move |(_, principal)| principal.role == role)
        .filter_map(|(index, principal)| {
            let part = comparison.tokens[index].last()?.as_ref()?;
            (!part.is_disabled).then(|| (index, principal.address.key(), part))
        })
}

fn aliases<'w>(world: &'w World<'_>, owner: &str) -> BTreeSet<&'w AliasKey> {
    let aliases = world.aliases.get(owner).into_iter().flatten();
    aliases.map(|(alias, _)| alias).collect()
}
