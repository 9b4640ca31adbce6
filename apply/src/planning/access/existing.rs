//! Compares the tokens that already exist. A token keeps the policy names that it was issued with,
//! but the text of those policies, and its entity's policies and values, apply to it at once.

use std::collections::{BTreeMap, BTreeSet};

use tenure_backends::AliasName;

use super::{
    Effect,
    compare::{Comparison, Tokens},
    engine::Engine,
    principals::{Principal, Role, is_user},
    report::{Line, Lines},
    similar::changed_policies,
    token::Token,
};
use crate::{
    limits::NAMED_HOLDERS_MAX,
    model::{
        address::auth_method,
        schema::Kind,
        stored::Stored,
        value::{strings, text},
    },
    reading::tokens::{Tally, TokenGroup},
};

const REVOKED: &str = "will be revoked with all children and leases, because of a deleted auth method, user or entity";
const BLOCKED: &str = "will be rejected, because of a disabled entity";

/// Returns the source paths of the tokens that are revoked with a deleted user.
fn removed_users(engine: &Engine<'_>) -> BTreeSet<String> {
    let removed = engine
        .changes
        .iter()
        .filter(|change| change.object.is_none());

    removed
        .map(|change| &change.address)
        .filter(|user| {
            is_user(user)
                && engine
                    .before
                    .has_alias_names(&user.mount, AliasName::StoredUser)
        })
        .map(|user| format!("{}/login/{}", user.mount, user.name.to_lowercase()))
        .collect()
}

/// Returns the entity IDs of the tokens that are revoked with a deleted entity.
fn removed_entities<'e>(engine: &Engine<'e>) -> BTreeSet<&'e str> {
    let removed = engine
        .changes
        .iter()
        .filter(|change| change.object.is_none() && change.address.kind() == Kind::Entity)
        .filter_map(|change| change.before.as_ref());

    let mut ids = BTreeSet::new();
    for Stored { data, .. } in removed {
        let earlier = data["earlier_entities"].as_array().into_iter().flatten();

        for entity in earlier
            .filter(|one| one["all_aliases_moved"] == true)
            .chain([data])
        {
            ids.insert(text(&entity["id"]));
            ids.extend(strings(&entity["merged_entity_ids"]));
        }
    }
    ids
}

/// Tokens that the plan affects alike.
struct Cohort<'s> {
    first: &'s TokenGroup,
    entity: Option<usize>,
    tally: Tally,
    /// The number of tokens that differ from the first group in ways that do not matter.
    others: u64,
}

/// Returns the label of a group of tokens.
pub(super) fn label(group: &TokenGroup, tally: &Tally, entity: Option<&Principal>) -> String {
    let owner = entity
        .map(|entity| format!(" of {}", entity.label))
        .unwrap_or_default();
    let confined = if group.is_confined {
        "confined to "
    } else {
        ""
    };

    format!(
        "{}{owner} ({confined}policies {}; {})",
        tally.noun(),
        group.policies.join(", "),
        tally.lifetime()
    )
}

/// Returns whether the tokens may have got their policies from a login or a mapping.
pub(super) fn is_issued_by(group: &TokenGroup, principal: &Principal) -> bool {
    let name = &principal.address.name;
    auth_method(&principal.address)
        .and_then(|mount| group.login_at(mount))
        .is_some_and(|login| {
            principal.role == Role::Mapping || name.is_empty() || login.eq_ignore_ascii_case(name)
        })
}

impl Comparison<'_> {
    /// Adds the differences of the listed tokens, and notes what they keep although new logins lose it.
    pub fn add_existing_tokens(&self, lines: &mut Lines) {
        let engine = self.engine;
        let groups = &engine.snapshot.tokens.groups;
        let entities = self.principals.entities_by_id(&engine.before);
        let removed_mounts: Vec<_> = engine
            .changes
            .iter()
            .filter(|change| {
                change.object.is_none() && matches!(change.address.kind(), Kind::Mount(_))
            })
            .map(|change| &change.address.mount)
            .collect();

        let removed_users = removed_users(engine);
        let removed_entities = removed_entities(engine);

        let mut cohorts = BTreeMap::new();
        let mut revoked = Tally::default();
        let mut blocked = Tally::default();
        let mut lasting = BTreeMap::<&str, Vec<_>>::new();
        for (group, tally) in groups.iter().filter(|(group, _)| !group.is_root()) {
            let entity = entities.get(group.entity_id.as_str()).copied();
            let is_revoked = removed_mounts
                .iter()
                .any(|mount| group.login_at(mount).is_some())
                || removed_users.contains(&group.path)
                || removed_entities.contains(group.entity_id.as_str());
            let [works, will_work] = [0, 1].map(|side| {
                entity.is_none_or(|index| {
                    self.tokens[index][side]
                        .as_ref()
                        .is_some_and(|part| !part.is_disabled)
                })
            });

            if is_revoked {
                revoked.add(tally);
                continue;
            }
            if !will_work {
                if works {
                    blocked.add(tally);
                }
                continue;
            }
            for name in &group.policies {
                lasting.entry(name).or_default().push((group, tally));
            }

            let is_merged = groups.len() > NAMED_HOLDERS_MAX && works;
            let policies = group
                .policies
                .iter()
                .filter(|name| !is_merged || self.similar.policies.contains(*name));
            let owner = entity.map(|index| {
                if is_merged {
                    self.similar.representative(index)
                } else {
                    index
                }
            });
            let kind = (group.entity_id.is_empty(), group.is_confined);
            let cohort = cohorts
                .entry((owner, kind, Vec::from_iter(policies)))
                .or_insert_with(|| Cohort {
                    first: group,
                    entity,
                    tally: Tally::default(),
                    others: 0,
                });

            if cohort.entity == entity && cohort.first.policies == group.policies {
                cohort.tally.add(tally);
            } else {
                cohort.others = cohort.others.saturating_add(tally.count);
            }
        }

        for cohort in cohorts.into_values() {
            let mut label = label(
                cohort.first,
                &cohort.tally,
                cohort.entity.map(|index| &self.principals.all[index]),
            );
            if cohort.others > 0 {
                label += &format!(", and likewise {} more", cohort.others);
            }

            let own = self.path_lines(&self.existing(cohort.first, cohort.entity), &label, false);
            lines.entry(label).or_default().extend(own);
        }

        for (tally, text) in [(revoked, REVOKED), (blocked, BLOCKED)] {
            if tally.count > 0 {
                let line = Line::new(Effect::Loss, text);
                lines.entry(tally.noun()).or_default().insert(line);
            }
        }
        self.add_kept_policies(&lasting, lines);
    }

    fn existing(&self, group: &TokenGroup, entity: Option<usize>) -> Tokens {
        let Some(entity) = entity else {
            // An entity that is newer than the snapshot can have any values.
            let mut token = Token::existing(&group.policies, None, false);
            token.is_existing = group.entity_id.is_empty();
            return vec![Some(token); 2];
        };

        self.tokens[entity]
            .iter()
            .map(|part| {
                Some(Token::existing(
                    &group.policies,
                    Some(part.as_ref()?),
                    group.is_confined,
                ))
            })
            .collect()
    }

    /// `lasting` has the tokens that outlive the plan, by each of their policies.
    fn add_kept_policies(
        &self,
        lasting: &BTreeMap<&str, Vec<(&TokenGroup, &Tally)>>,
        lines: &mut Lines,
    ) {
        for (principal, tokens) in self.principals.all.iter().zip(&self.tokens) {
            let ([Some(old), new], Some(_)) = (tokens.as_slice(), auth_method(&principal.address))
            else {
                continue;
            };
            let removed = old.policies.keys().filter(|name| {
                new.as_ref()
                    .is_none_or(|new| !new.policies.contains_key(*name))
                    && self.engine.after.policies.contains_key(name.as_str())
            });

            for name in removed {
                let mut kept = Tally::default();
                for (group, tally) in lasting.get(name.as_str()).into_iter().flatten() {
                    if is_issued_by(group, principal) {
                        kept.add(tally);
                    }
                }

                if kept.count > 0 {
                    let text = format!(
                        "the policy {name:?} stays on {} {}",
                        kept.noun(),
                        kept.lifetime()
                    );
                    lines
                        .entry(principal.label.clone())
                        .or_default()
                        .insert(Line::new(Effect::Loss, &text));
                }
            }
        }
    }

    /// Adds what tokens could gain if they cannot be listed, and so may have any policies.
    pub fn add_possible_tokens(&self, lines: &mut Lines) {
        for name in changed_policies(&self.worlds) {
            let gains = self.gains(&vec![Some(Token::with_policy(name)); 2], name, true);
            lines.insert(
                format!("any existing token that has the policy {name:?}"),
                BTreeSet::from_iter(gains),
            );
        }
        if lines
            .values()
            .flatten()
            .any(|line| line.effect != Effect::Loss)
        {
            return;
        }

        // A rule that is only removed may have overridden another policy's, and an entity's new
        // values can fill another policy's template.
        let policies = changed_policies(&self.worlds).into_iter().map(|name| {
            (
                format!("the policy {name:?}"),
                vec![Some(Token::with_policy(name)); 2],
            )
        });
        let entities = self
            .principals
            .all
            .iter()
            .enumerate()
            .filter(|(index, one)| {
                one.role == Role::Entity
                    && self.stays(*index)
                    && !self.similar.is_represented(*index)
            })
            .filter(|(index, _)| {
                let names = self.tokens[*index]
                    .iter()
                    .flatten()
                    .map(|part| Vec::from_iter(part.policies.keys()));
                self.has_new_identity(*index) || BTreeSet::from_iter(names).len() > 1
            })
            .map(|(index, one)| (one.label.clone(), self.tokens[index].clone()));

        for (part, tokens) in policies.chain(entities) {
            for name in self
                .similar
                .policies
                .iter()
                .take_while(|_| self.engine.spend(1))
            {
                let label = format!("any existing token that has {part} and the policy {name:?}");
                let both = tokens
                    .iter()
                    .flatten()
                    .map(|token| Some(Token::with_policy(name).with(token)));

                let gains = self.gains(&both.collect(), &label, false);
                lines.insert(label, BTreeSet::from_iter(gains));
            }
        }
    }

    pub fn gains(&self, tokens: &Tokens, label: &str, is_partial: bool) -> Vec<Line> {
        let mut lines = self.path_lines(tokens, label, is_partial);
        lines.retain(|line| line.effect != Effect::Loss);
        lines
    }
}
