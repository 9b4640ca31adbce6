//! Describes how a plan changes the certificates that ACME clients get without a token.

use std::cmp::Ordering;

use super::{Effect, engine::Engine, report::Line};
use crate::{
    model::{
        acme::{CONFIG, Exposure, config_key, is_config},
        address::{Address, join},
    },
    planning::diff::Change,
};

/// Returns whether [`changed`] reports every effect that a change has through this field.
pub(super) fn is_modelled(change: &Change, field: &str) -> bool {
    let mut versions = change.before.iter().map(|one| &one.values);
    is_config(&change.address)
        && (matches!(field, "allowed_roles" | "eab_policy")
            || !change.after.contains_key("enabled")
            || versions.any(|values| !values.contains_key("enabled")))
}

/// Returns the clients' lines for the mount of a change.
pub(super) fn changed(change: &Change, engine: &Engine<'_>) -> Vec<Line> {
    let Address { mount, name, .. } = &change.address;
    let key = join(mount, CONFIG);
    let settings = [&engine.before, &engine.after].map(|world| world.objects.get(&key));
    let [old, new] = settings.map(|one| one.map_or_default(|one| Exposure::new(one.values)));

    let mut lines = Vec::new();
    let mut add = |effect, verb: &str, role: &str, rest: &str| {
        let text = format!("{verb} certificates from {mount}/roles/{role} {rest}");
        lines.push(Line::new(effect, text.trim_end()));
    };
    for role in old.roles.iter().filter(|role| !new.allows(role)) {
        add(Effect::Loss, "can no longer get", role, "");
    }
    for role in &new.roles {
        match new.compare(&old, role) {
            Ordering::Equal => {}
            Ordering::Less => add(Effect::Loss, "can now only get", role, new.binding()),
            Ordering::Greater => add(Effect::Gain, "can now get", role, new.binding()),
        }
    }

    let is_role = config_key(&change.address).is_some();
    if is_role && super::engines::changed(change).is_some_and(|one| one.1.effect != Effect::Loss) {
        if old.allows(name) && new.allows(name) {
            add(Effect::Unknown, "may get more", name, new.binding());
        } else if engine.snapshot.is_denied(&key) {
            let reason = format!("(unknown without read on {key})");
            add(Effect::Unknown, "may get", name, &reason);
        }
    }
    lines
}
