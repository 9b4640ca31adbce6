//! Finds the logins that a world bars from creating an entity, and reports how a plan changes them.

use std::collections::{BTreeMap, BTreeSet};

use tenure_backends::AliasName;
use tenure_core::identity::fold_case;

use super::{
    Effect,
    engine::Engine,
    mfa::Coverage,
    report::Line,
    world::{AliasKey, World},
};
use crate::{
    model::{names::role_of_alias, schema::Kind},
    reading::bars::StoredBar,
};

/// A barred login.
pub(super) struct Bar {
    label: String,
    /// Whether it is denied whichever groups its auth method reports.
    is_certain: bool,
}

/// The bars of a world, by their auth method and their name with its case folded.
#[derive(Default)]
pub(super) struct Bars(BTreeMap<AliasKey, Bar>);

impl Bars {
    /// Returns the stored bars that still apply in `world`, and those that its changes add.
    pub fn new(world: &World<'_>) -> Self {
        let removed = removed_aliases(world);
        if world.snapshot.bars.is_empty() && removed.is_empty() {
            return Self::default();
        }

        let coverage = Coverage::new(world);
        let mut bars = Self::default();
        for bar in world.snapshot.bars.iter().chain(&removed) {
            let StoredBar { mount, name, .. } = bar;
            let applies = |names: &BTreeSet<String>| {
                names.iter().any(|name| coverage.is_avoidable(name, mount))
            };

            let is_certain = bar.is_disabled || applies(&bar.enforcements);
            if (is_certain || applies(&bar.group_enforcements))
                && world.mount(mount).is_some()
                && !world.entities.contains_key(&world.alias_key(mount, name))
            {
                let label = label(world, bar);
                let key = (mount.clone(), fold_case(name));
                bars.0.insert(key, Bar { label, is_certain });
            }
        }

        bars
    }

    /// Returns whether a login without an alias is certainly denied.
    pub fn denies(&self, mount: &str, name: &str) -> bool {
        let bar = self.0.get(&(mount.to_owned(), fold_case(name)));
        bar.is_some_and(|bar| bar.is_certain)
    }
}

/// Returns a bar for each alias that the world's changes remove from a restricted entity. The order of
/// the writes is not known, so a restriction counts only if the changes leave it in place.
fn removed_aliases(world: &World<'_>) -> Vec<StoredBar> {
    let snapshot = world.snapshot;
    let removed = Vec::from_iter(snapshot.objects.values().filter_map(|stored| {
        let address = &stored.address;
        let name = stored.values.get("name")?.as_str()?;

        let is_removed = address.kind() == Kind::EntityAlias
            && !world
                .entities
                .contains_key(&world.alias_key(&address.mount, name));
        is_removed.then_some((address, name))
    }));
    if removed.is_empty() {
        return Vec::new();
    }

    let before = World::without_bars(snapshot, []);
    let coverages = [&before, world].map(Coverage::new);

    let bars = removed.into_iter().filter_map(|(alias, name)| {
        let owner = alias.owner()?;
        let is_disabled = [Some(before.get(&owner)?), world.get(&owner)]
            .iter()
            .flatten()
            .all(|entity| entity.values.contains_key("disabled"));
        let [old, new] = coverages
            .each_ref()
            .map(|coverage| coverage.lasting(&owner.key(), &alias.mount));

        Some(StoredBar {
            mount: alias.mount.clone(),
            name: name.to_owned(),
            is_disabled,
            enforcements: &old & &new,
            group_enforcements: BTreeSet::new(),
        })
    });
    bars.collect()
}

fn label(world: &World<'_>, StoredBar { mount, name, .. }: &StoredBar) -> String {
    if !world.has_alias_names(mount, AliasName::RoleId) {
        return format!("the login {name:?} of {mount}");
    }

    // A role ID is a credential.
    match role_of_alias(name) {
        Some(role) => format!("{mount}/role/{role}"),
        None => format!("a role ID of {mount}"),
    }
}

/// Returns a line for each bar that the plan adds or lifts, with its label.
pub(super) fn changed(engine: &Engine<'_>) -> Vec<(String, Line)> {
    let [Bars(before), Bars(after)] = [&engine.before.bars, &engine.after.bars];

    let barred = if engine.snapshot.predates_version_10 {
        "must be barred, so the plan fails until the cluster version is raised"
    } else {
        "is barred until it has an alias again"
    };

    let added = after
        .iter()
        .filter(|(key, _)| !before.contains_key(key))
        .map(|(_, bar)| (bar, Effect::Loss, barred));
    let lifted = before
        .iter()
        .filter(|(key, _)| !after.contains_key(key) && engine.after.mount(&key.0).is_some())
        .map(|(_, bar)| (bar, Effect::Gain, "is no longer barred"));

    added
        .chain(lifted)
        .map(|(bar, effect, text)| (bar.label.clone(), Line::new(effect, text)))
        .collect()
}
