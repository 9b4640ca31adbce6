//! Classifies changes by their effect on login MFA, for ordering the writes.

use std::{cmp::Ordering, collections::BTreeSet};

use super::{
    changed_strength,
    coverage::{Coverage, enforcements, rule},
};
use crate::{
    model::{address::Address, schema::Kind},
    planning::{
        access::{
            Effect, Engine, Role, bindings,
            world::{World, names_of_members},
        },
        diff::Change,
    },
};

/// The part that a change has in login MFA.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MfaStep {
    /// A method or an enforcement becomes stricter.
    Tightens,
    /// An enforcement becomes stricter in one way, and looser in another.
    Shifts,
    /// A method or an enforcement becomes looser, or is deleted.
    Loosens,
    /// A member leaves an enforced group, and another change covers it again.
    MovesMember,
    /// An auth method admits new clients, and the plan adds a requirement to its logins.
    AdmitsClients,
    /// A user or a role is deleted, and the plan lifts a requirement at its auth method.
    RemovesClients,
}

/// Returns the part of each change, if it has one.
pub(crate) fn mfa_steps(engine: &Engine<'_>) -> Vec<Option<MfaStep>> {
    let before = Coverage::new(&engine.before);
    let after = Coverage::new(&engine.after);
    let moving = groups_with_moving_members(engine, &before, &after);
    let tightened = stricter_mounts(&after, &before);
    let loosened = stricter_mounts(&before, &after);

    let step = |change: &Change| match change.address.kind() {
        Kind::MfaMethod | Kind::MfaEnforcement if change.object.is_none() => Some(MfaStep::Loosens),
        Kind::MfaMethod if changed_strength(change, Ordering::Less).is_empty() => {
            Some(MfaStep::Tightens)
        }
        Kind::MfaMethod => Some(MfaStep::Loosens),
        Kind::MfaEnforcement => Some(enforcement_step(change, engine)),
        Kind::Group if moving.contains(&change.address.key()) => Some(MfaStep::MovesMember),
        _ if tightened.contains(&change.address.mount) && admits_clients(change, engine) => {
            Some(MfaStep::AdmitsClients)
        }
        _ if loosened.contains(&change.address.mount) && is_login_deletion(change) => {
            Some(MfaStep::RemovesClients)
        }
        _ => None,
    };

    engine.changes.iter().map(step).collect()
}

/// Returns the paths of the auth methods at which some login needs more in `one` than in `other`.
fn stricter_mounts(one: &Coverage<'_>, other: &Coverage<'_>) -> BTreeSet<String> {
    one.all_logins()
        .into_iter()
        .filter(|logins| !one.missing_from(other, logins).is_empty())
        .filter_map(|logins| Some(logins.mount?.0))
        .collect()
}

fn is_login_deletion(change: &Change) -> bool {
    let address = &change.address;

    // An LDAP or GitHub user can log in without a mapping, which has no token settings.
    change.object.is_none()
        && Role::for_address(address) == Some(Role::Login)
        && address.r#type.field("token_ttl").is_some()
}

/// Returns whether a write to a user, a role or an auth method's settings may admit a new client.
pub(super) fn admits_clients(change: &Change, engine: &Engine<'_>) -> bool {
    let address = &change.address;
    if address.kind() != Kind::Plain || change.object.is_none() {
        return false;
    }

    let is_new_login = change.before.is_none() && Role::for_address(address) == Some(Role::Login);
    is_new_login
        || bindings::changed(change, engine)
            .iter()
            .any(|binding| binding.effect != Effect::Loss)
}

fn enforcement_step(change: &Change, engine: &Engine<'_>) -> MfaStep {
    let Some(before) = &change.before else {
        return MfaStep::Tightens;
    };

    let old = rule(&engine.before, &before.values);
    let new = rule(&engine.after, &change.after);

    if new.is_as_strict_as(&old) {
        MfaStep::Tightens
    } else if old.is_as_strict_as(&new) {
        MfaStep::Loosens
    } else {
        MfaStep::Shifts
    }
}

/// Returns the keys of the groups whose changes would leave a member without MFA if they came first.
fn groups_with_moving_members(
    engine: &Engine<'_>,
    before: &Coverage<'_>,
    after: &Coverage<'_>,
) -> BTreeSet<String> {
    if enforcements(&engine.before).next().is_none() {
        return BTreeSet::new();
    }

    let removals: Vec<(&Change, Vec<Address>)> = engine
        .changes
        .iter()
        .filter(|change| change.address.kind() == Kind::Group)
        .filter(|change| {
            !before
                .matching(&before.object_logins(&change.address))
                .is_empty()
        })
        .map(|change| (change, leaving_members(&change.address, engine)))
        .filter(|(_, members)| !members.is_empty())
        .collect();

    let world = World::new(engine.snapshot, removals.iter().map(|(change, _)| *change));
    let interim = Coverage::new(&world);
    let is_exposed = |member: &Address| {
        let logins = before.object_logins(member);
        !before.missing_from(&interim, &logins).is_empty()
            && !after.missing_from(&interim, &logins).is_empty()
    };

    removals
        .iter()
        .filter(|(_, members)| members.iter().any(is_exposed))
        .map(|(change, _)| change.address.key())
        .collect()
}

fn leaving_members(group: &Address, engine: &Engine<'_>) -> Vec<Address> {
    let members = |world: &World<'_>| world.get(group).map(names_of_members).unwrap_or_default();
    let staying: BTreeSet<String> = members(&engine.after).iter().map(Address::key).collect();

    let mut leaving = members(&engine.before);
    leaving.retain(|member| !staying.contains(&member.key()));
    leaving
}
