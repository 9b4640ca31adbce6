//! Determines whose access, or which paths, each change can affect.
//!
//! Of several changes with disjoint footprints, at most one matters to a given token at a given
//! path. Whichever of them are applied, that token therefore has the access of some state in the
//! plan's order.

use std::{collections::BTreeSet, ops::Bound};

use tenure_access_model::policy_name;

use super::{
    engine::Engine,
    principals::Role,
    world::{Entry, names_of_members},
};
use crate::{
    model::{
        address::{Address, TOKEN_METHOD, affects_access, auth_method},
        schema::Kind,
        value::{Values, text},
    },
    planning::{conflicts::unique_value, diff::Change},
};

/// The part of all access that a change can affect. Footprints are comparable only for objects of
/// the same type.
#[derive(Default)]
pub(crate) struct Footprint {
    /// The keys of entities, and the names of aliases.
    subjects: BTreeSet<String>,
    /// The text before the first wildcard or variable of a policy's old and new rules.
    heads: BTreeSet<String>,
}

impl Footprint {
    pub fn is_disjoint(&self, other: &Self) -> bool {
        self.subjects.is_disjoint(&other.subjects)
            && !self.has_prefix_of(other)
            && !other.has_prefix_of(self)
    }

    fn has_prefix_of(&self, other: &Self) -> bool {
        self.heads.iter().any(|head| {
            let from = (Bound::Included(head.as_str()), Bound::Unbounded);
            let next = other.heads.range::<str, _>(from).next();
            next.is_some_and(|next| next.starts_with(head))
        })
    }
}

/// Returns the footprint of each change, or `None` if it is not known or may include the caller.
/// `callers` has the keys of the objects that the caller may depend on, if they are known.
pub(crate) fn footprints(
    engine: &Engine<'_>,
    callers: Option<&BTreeSet<String>>,
) -> Vec<Option<Footprint>> {
    let mut held = held_policies(engine);
    let mut has_caller_changed = false;
    let mut all = Vec::new();

    for change in engine.changes {
        let address = &change.address;
        let is_callers = callers.is_none_or(|callers| {
            let mut named = members(change).chain(address.owner());
            callers.contains(&address.key()) || named.any(|one| callers.contains(&one.key()))
        });

        all.push(match address.kind() {
            _ if !affects_access(address) => Some(Footprint::default()),
            _ if is_callers => None,
            // An earlier change may have given this policy to the caller.
            Kind::Policy if has_caller_changed => None,
            Kind::Policy => for_policy(engine, change, held.as_ref()),
            Kind::Group => for_group(change),
            Kind::EntityAlias => for_alias(change),
            // A token has at most one entity, and one login.
            Kind::Entity => Some(Footprint::default()),
            _ => is_single_login(address).then(Footprint::default),
        });

        has_caller_changed |= is_callers && matches!(address.kind(), Kind::Entity | Kind::Group);
        if let Some(held) = &mut held {
            held.extend(entry(change, &change.after).policies());
        }
    }

    all
}

/// Returns the policy names that objects and service tokens have, if all of those could be read.
fn held_policies(engine: &Engine<'_>) -> Option<BTreeSet<String>> {
    let snapshot = engine.snapshot;
    if snapshot.tokens.unlisted.is_some() || !snapshot.access_gaps.is_empty() {
        return None;
    }

    let by_objects = engine.before.objects.values().flat_map(Entry::policies);
    let by_tokens = snapshot.tokens.groups.keys().flat_map(|one| &one.policies);
    Some(by_objects.chain(by_tokens.cloned()).collect())
}

fn for_policy(
    engine: &Engine<'_>,
    change: &Change,
    held: Option<&BTreeSet<String>>,
) -> Option<Footprint> {
    let name = change.address.name.as_str();
    let mut footprint = Footprint::default();
    if change.before.is_none() && held.is_some_and(|held| !held.contains(&policy_name(name))) {
        return Some(footprint);
    }

    for world in [&engine.before, &engine.after] {
        if let Some(entry) = world.get(&change.address) {
            let parsed = engine.policy(world, &entry.address.name)?;
            footprint.heads.extend(parsed.heads.iter().cloned());
        }
    }
    Some(footprint)
}

fn for_group(change: &Change) -> Option<Footprint> {
    // Logins decide who is in an external group. A new one has no alias yet.
    let before = change.before.as_ref();
    let is_external = before.is_some_and(|group| text(&group.data["type"]) != "internal");
    if is_external || members(change).any(|member| member.kind() == Kind::Group) {
        return None;
    }

    Some(Footprint {
        subjects: members(change).map(|member| member.key()).collect(),
        ..Footprint::default()
    })
}

fn for_alias(change: &Change) -> Option<Footprint> {
    if change.displaced.is_some() {
        return None;
    }

    let names = versions(change).filter_map(|values| unique_value(&change.address, values));
    Some(Footprint {
        subjects: names.chain([change.address.owner()?.key()]).collect(),
        ..Footprint::default()
    })
}

/// Returns whether an object is one user or role. Token roles are excluded, because their tokens can
/// use other token roles.
fn is_single_login(address: &Address) -> bool {
    Role::for_address(address) == Some(Role::Login)
        && !address.name.is_empty()
        && auth_method(address) != Some(TOKEN_METHOD)
}

/// Returns the members that a group has before or after its change.
fn members(change: &Change) -> impl Iterator<Item = Address> {
    versions(change).flat_map(|values| names_of_members(entry(change, values)))
}

/// Returns an object's values before and after its change, where it exists.
fn versions(change: &Change) -> impl Iterator<Item = &Values> {
    let before = change.before.iter().map(|stored| &stored.values);
    before.chain(change.object.as_ref().map(|_| &change.after))
}

fn entry<'a>(change: &'a Change, values: &'a Values) -> Entry<'a> {
    Entry {
        address: &change.address,
        values,
        stored: change.before.as_ref(),
    }
}
