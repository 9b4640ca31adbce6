//! Reports the changes to login MFA. A weaker requirement is a gain of access, whichever object's
//! change causes it.

mod coverage;
mod enrollment;
mod order;
mod other_case;

use std::{cmp::Ordering, collections::BTreeSet};

use tenure_backends::{MountKind, fields::Field};

pub(super) use self::coverage::Coverage;
use self::coverage::{LoginSet, Logins, enforcements, methods, rule};
pub(crate) use self::order::{MfaStep, mfa_steps};
use super::{
    Effect,
    engine::Engine,
    report::Line,
    world::{Entry, World},
};
use crate::{
    model::{
        mfa,
        names::role_of_alias,
        schema::Kind,
        value::{self, Values, quote, strings, text},
    },
    planning::diff::Change,
};

/// Lines of a report, each with its label.
type LabeledLines = Vec<(String, Line)>;

/// Returns the differences that all changes cause together.
pub(super) fn changed(engine: &Engine<'_>) -> LabeledLines {
    let before = Coverage::new(&engine.before);
    let after = Coverage::new(&engine.after);

    let mut lines = enrollment::losses(engine, &before, &after);
    lines.extend(other_case::gains(&before, &after));
    for (from, to, effect, verb) in [
        (&before, &after, Effect::Gain, "no longer needs"),
        (&after, &before, Effect::Loss, "now needs"),
    ] {
        for (logins, enforcement) in lifted(from, to) {
            let line = requirement_line(effect, verb, enforcement);
            lines.push(labeled(engine, &logins, line));
        }
    }

    for change in engine.changes {
        let own = match change.address.kind() {
            Kind::MfaMethod => method_lines(change, engine),
            Kind::Mount(MountKind::Auth) if change.before.is_none() => {
                recreated_mount_lines(change, engine, &after)
            }
            _ => continue,
        };
        lines.extend(
            own.into_iter()
                .map(|line| (change.address.to_string(), line)),
        );
    }

    lines
}

/// Returns whether any login escapes an enforcement between two worlds.
pub(super) fn is_weakened(before: &World<'_>, after: &World<'_>) -> bool {
    !lifted(&Coverage::new(before), &Coverage::new(after)).is_empty()
}

/// Returns the logins that need less in `world`, which follows the `applied` changes, than both
/// before and after the plan.
pub(super) fn excess<'c>(
    engine: &Engine<'_>,
    world: &World<'_>,
    applied: impl Iterator<Item = &'c Change>,
) -> LabeledLines {
    if enforcements(&engine.after).next().is_none() {
        return Vec::new();
    }

    let before = Coverage::new(&engine.before);
    let after = Coverage::new(&engine.after);
    let interim = Coverage::new(world);
    let opened: BTreeSet<&String> = applied
        .filter(|change| order::admits_clients(change, engine))
        .map(|change| &change.address.mount)
        .collect();

    let mut lines = LabeledLines::new();
    for logins in after.all_logins() {
        let is_new = match (&logins.set, &logins.mount) {
            // An AppRole's alias cannot be written before its role.
            (LoginSet::EntityAlias((_, name)), _) if role_of_alias(name).is_some() => false,
            // An LDAP user's mapping has no logins of its own until it exists.
            (LoginSet::Object(key), _) if !world.objects.contains_key(key) => false,
            (_, mount) => mount
                .as_ref()
                .is_some_and(|(path, _)| opened.contains(path)),
        };

        if is_new || !before.missing_from(&interim, &logins).is_empty() {
            for enforcement in after.missing_from(&interim, &logins) {
                let line = requirement_line(Effect::Gain, "does not need", enforcement);
                lines.push(labeled(engine, &logins, line));
            }
        }
    }

    lines
}

/// Returns the enforcements of `from` that have no equivalent in `to`, each with the affected logins.
/// A group or an auth method stands for everything in it.
fn lifted<'w>(from: &Coverage<'w>, to: &Coverage<'_>) -> Vec<(Logins, Entry<'w>)> {
    let all = from.all_logins();

    let mut found: Vec<(&Logins, Entry<'w>)> = Vec::new();
    for logins in &all {
        let missing = from.missing_from(to, logins);
        found.extend(missing.into_iter().map(|enforcement| (logins, enforcement)));
    }

    let affected: BTreeSet<(&LoginSet, &String)> = found
        .iter()
        .map(|(logins, enforcement)| (&logins.set, &enforcement.address.name))
        .collect();

    found
        .iter()
        .filter(|(logins, enforcement)| {
            !from.supersets(logins).iter().any(|set| {
                *set != logins.set && affected.contains(&(set, &enforcement.address.name))
            })
        })
        .map(|(logins, enforcement)| (Logins::clone(logins), *enforcement))
        .collect()
}

fn labeled(engine: &Engine<'_>, logins: &Logins, mut line: Line) -> (String, Line) {
    if matches!(logins.set, LoginSet::AuthType(_)) {
        line.text.extend(inheritance_note(engine));
    }

    (logins.label.clone(), line)
}

/// Names the descendants, which inherit every enforcement on a type of auth method.
fn inheritance_note(engine: &Engine<'_>) -> Option<String> {
    Some(format!("; also in {}", engine.descendants.names()?))
}

fn requirement_line(effect: Effect, verb: &str, enforcement: Entry<'_>) -> Line {
    let names: Vec<String> = methods(enforcement.values).into_iter().map(quote).collect();
    let text = format!(
        "{verb} a code from {} to log in ({})",
        names.join(" or "),
        enforcement.address
    );

    Line::new(effect, &text)
}

/// A new auth method may replace a deleted one. Only the type in the stale accessor links the two.
fn recreated_mount_lines(change: &Change, engine: &Engine<'_>, after: &Coverage<'_>) -> Vec<Line> {
    let logins = after.object_logins(&change.address);
    let prefix = format!("auth_{}_", engine.after.method_type(&change.address.mount));
    let is_replaced =
        |id: &str| id.starts_with(&prefix) && engine.snapshot.names.stale.contains(id);
    let verb = "may replace a deleted auth method, but does not need";

    enforcements(&engine.before)
        .filter(|enforcement| {
            enforcement
                .stored
                .is_some_and(|stored| strings(&stored.data[mfa::MOUNTS.api_field]).any(is_replaced))
        })
        .filter(|enforcement| !after.implies(&logins, &rule(&engine.before, enforcement.values)))
        .map(|enforcement| requirement_line(Effect::Unknown, verb, enforcement))
        .collect()
}

/// Describes the update of a method that is in use both before and after the plan.
fn method_lines(change: &Change, engine: &Engine<'_>) -> Vec<Line> {
    let name = change.address.name.as_str();
    let is_used =
        |world: &World<'_>| enforcements(world).any(|one| methods(one.values).contains(name));
    if !is_used(&engine.before) || !is_used(&engine.after) {
        return Vec::new();
    }

    let is_inherited = enforcements(&engine.after)
        .any(|one| one.values.contains_key(mfa::AUTH_TYPES) && methods(one.values).contains(name));
    let note = inheritance_note(engine)
        .filter(|_| is_inherited)
        .unwrap_or_default();

    let mut lines = Vec::new();
    for (direction, effect, adjective) in [
        (Ordering::Less, Effect::Gain, "weaker"),
        (Ordering::Greater, Effect::Loss, "stronger"),
    ] {
        let fields = changed_strength(change, direction).join(", ");
        if !fields.is_empty() {
            let text = format!("is {adjective}, because of {fields}{note}");
            lines.push(Line::new(effect, &text));
        }
    }

    lines
}

/// Returns the fields of a method whose new strength compares to the old one as `direction`.
fn changed_strength(change: &Change, direction: Ordering) -> Vec<&'static str> {
    let Some(before) = &change.before else {
        return Vec::new();
    };

    change
        .changed_fields()
        .filter(|field| {
            strength(field, &change.after).cmp(&strength(field, &before.values)) == direction
        })
        .map(|field| field.name)
        .collect()
}

/// Ranks the value of a method's field. A higher rank is stronger.
fn strength(field: &Field, method: &Values) -> i128 {
    let value = value::get(method, field);
    let number = i128::from(value.as_u64().unwrap_or(0));

    match field.name {
        "digits" | "key_size" => number,
        "period" | "skew" | mfa::ATTEMPTS => -number,
        "algorithm" => text(&value).trim_start_matches("SHA").parse().unwrap_or(0),
        _ => 0,
    }
}
