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
    model::{address::Address, names::role_of_alias, schema::Kind},
    reading::bars::StoredBar,
};

/// A barred login.
pub(super) struct Bar {
    label: String,
    /// Whether it is denied whichever groups its auth method reports.
    is_certain: bool,
}

/// The bars of a world.
#[derive(Default)]
pub(super) struct Bars {
    /// Those of logins without an alias, by their auth method and their name with its case folded.
    denying: BTreeMap<AliasKey, Bar>,
    /// The enforcements that the other logins keep, by their alias.
    kept: BTreeMap<AliasKey, BTreeSet<String>>,
}

impl Bars {
    /// Returns the stored bars that still apply in `world`, and those that its changes add.
    pub fn new(world: &World<'_>) -> Self {
        let removed = removed_aliases(world);
        if world.snapshot.bars.is_empty() && removed.is_empty() {
            return Self::default();
        }

        let coverage = Coverage::new(world);
        let stored_aliases = BTreeSet::from_iter(
            stored_aliases(world).map(|(alias, name)| world.alias_key(&alias.mount, name)),
        );

        let mut bars = Self::default();
        for bar in world.snapshot.bars.iter().chain(&removed) {
            let StoredBar { mount, name, .. } = bar;
            let applies = |names: &BTreeSet<String>| {
                names.iter().any(|name| coverage.is_avoidable(name, mount))
            };

            let is_certain = bar.is_disabled || applies(&bar.enforcements);
            let alias = world.alias_key(mount, name);

            if world.entities.contains_key(&alias) {
                // Creating the alias lifts the bar.
                if stored_aliases.contains(&alias) {
                    let kept = bars.kept.entry(alias).or_default();
                    kept.extend(bar.enforcements.iter().cloned());
                }
            } else if (is_certain || applies(&bar.group_enforcements))
                && world.mount(mount).is_some()
            {
                let label = label(world, bar);
                let key = (mount.clone(), fold_case(name));
                bars.denying.insert(key, Bar { label, is_certain });
            }
        }

        bars
    }

    /// Returns whether a login without an alias is certainly denied.
    pub fn denies(&self, mount: &str, name: &str) -> bool {
        let bar = self.denying.get(&(mount.to_owned(), fold_case(name)));
        bar.is_some_and(|bar| bar.is_certain)
    }

    /// Returns whether the login with this alias keeps an enforcement.
    pub fn keeps(&self, alias: &AliasKey, enforcement: &str) -> bool {
        self.kept
            .get(alias)
            .is_some_and(|kept| kept.contains(enforcement))
    }
}

/// Returns the entity aliases that exist before the plan, each with its name.
fn stored_aliases<'w>(world: &World<'w>) -> impl Iterator<Item = (&'w Address, &'w str)> + use<'w> {
    world
        .snapshot
        .objects
        .values()
        .filter(|stored| stored.address.kind() == Kind::EntityAlias)
        .filter_map(|stored| Some((&stored.address, stored.values.get("name")?.as_str()?)))
}

/// Returns the bars for the aliases that the world's changes remove. An entity is disabled before
/// its aliases are removed. The order of the other writes is not known, so an enforcement counts
/// only if the changes leave it in place.
fn removed_aliases(world: &World<'_>) -> Vec<StoredBar> {
    let removed = Vec::from_iter(stored_aliases(world).filter(|(alias, name)| {
        !world
            .entities
            .contains_key(&world.alias_key(&alias.mount, name))
    }));
    if removed.is_empty() {
        return Vec::new();
    }

    let before = World::without_bars(world.snapshot, []);
    let coverages = [&before, world].map(Coverage::new);

    let mut bars = Vec::new();
    for (alias, name) in removed {
        let Some(owner) = alias.owner().and_then(|owner| before.get(&owner)) else {
            continue;
        };
        let key = owner.address.key();
        let bar = |mount: &str, name: &str, enforcements| StoredBar {
            mount: mount.to_owned(),
            name: name.to_owned(),
            is_disabled: false,
            enforcements,
            group_enforcements: BTreeSet::new(),
        };

        let entity = world.get(owner.address).unwrap_or(owner);
        let is_disabled = entity.values.contains_key("disabled");
        let [old, new] = coverages
            .each_ref()
            .map(|coverage| coverage.lasting(&key, &alias.mount));
        bars.push(StoredBar {
            is_disabled,
            ..bar(&alias.mount, name, &old & &new)
        });

        // Disabling the auth method removes no alias from the server.
        if world.mount(&alias.mount).is_some() {
            let reported = before
                .directory
                .reported_groups(&key, &before.accessor(&alias.mount));
            let [old, new] = coverages
                .each_ref()
                .map(|coverage| coverage.for_reported(&reported));

            for ((mount, _), other) in world.aliases.get(&key).into_iter().flatten() {
                bars.push(bar(mount, other.text("name"), &old & &new));
            }
        }
    }

    bars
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
    let [before, after] = [&engine.before.bars.denying, &engine.after.bars.denying];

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
