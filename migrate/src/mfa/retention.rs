//! Keeps the second factor of auth methods and entities that only Tenure still has.

use std::collections::{BTreeSet, HashSet};

use tenure_access_model::Enforcement;

use super::{
    EnforcementPair, LoginMfa, inheritance,
    view::{TargetView, read_mounts},
};
use crate::{
    compare::Fields, error::Result, identity::owner_path, migration::Migration, mounts::Mount,
    report::Level, server::Server,
};

/// Returns whether Tenure's enforcement covers a login to an auth method that the source lacks.
pub(crate) async fn covers_retained_mount(
    migration: &Migration,
    originals: &[Mount],
    copy: &Fields,
) -> Result<bool> {
    let server = Server::Target(&migration.target);
    let mut mounts = read_mounts(server).await?;
    for original in originals {
        if let Some(accessor) = migration.ids.borrow().get(&original.accessor) {
            mounts.remove(&accessor);
        }
    }

    let copy = Enforcement::from_response(copy);
    if mounts.values().any(|mount| copy.covers_method(mount))
        || !inheritance::types_in_use(migration, &copy.types)
            .await?
            .is_empty()
    {
        return Ok(true);
    }

    let directory = server.read_identities(migration, |_| false).await?;
    let members = directory.members(&copy);
    Ok(members
        .entities
        .iter()
        .filter_map(|id| directory.entities.get(*id))
        .map(|entity| &entity.profile)
        .chain(members.groups.values().map(|group| &group.profile))
        .flat_map(|owner| &owner.aliases)
        .any(|alias| mounts.contains_key(&alias.accessor)))
}

/// Records the entities that an enforcement's copy covers before any group is updated. They are
/// stored in the state file, so that an interruption does not lose them.
pub(super) fn record_members(
    migration: &Migration,
    view: &TargetView<'_>,
    enforcement: &EnforcementPair,
) -> Result<()> {
    let members = view.directory.members(&enforcement.copy).entities;
    let mut ids = load(migration, enforcement);
    ids.extend(members.into_iter().map(str::to_owned));

    store(migration, enforcement, ids)
}

/// Returns the recorded entities that have an alias and no original, and that `copy` misses.
pub(super) fn dropped_members(
    mfa: &LoginMfa<'_>,
    view: &TargetView<'_>,
    enforcement: &EnforcementPair,
    copy: &Enforcement,
) -> BTreeSet<String> {
    let originals = mfa.directory.entities.keys();
    let copies: HashSet<String> = originals.filter_map(|id| view.translate(id)).collect();
    let covered = view.directory.members(copy).entities;

    let mut ids = load(mfa.migration, enforcement);
    ids.retain(|id| {
        let entity = view.directory.entities.get(id);
        let has_alias = entity.is_some_and(|entity| !entity.profile.aliases.is_empty());
        has_alias && !copies.contains(id) && !covered.contains(id.as_str())
    });
    ids
}

/// Reports the dropped members that could not be added to the copy, and forgets all others.
pub(super) fn settle_members(
    mfa: &LoginMfa<'_>,
    view: &TargetView<'_>,
    enforcement: &EnforcementPair,
) -> Result<()> {
    let migration = mfa.migration;
    let path = &enforcement.path;
    let level = if migration.options.allow_missing_mfa {
        Level::DifferentAccess
    } else {
        Level::MoreAccess
    };

    let ids = dropped_members(mfa, view, enforcement, &enforcement.copy);
    for entity in ids.iter().filter_map(|id| view.directory.entities.get(id)) {
        migration.note_even_if_excluded(
            level,
            &owner_path("entity", &entity.profile.name),
            &format!("It exists only in Tenure, where {path} no longer targets it."),
            "Add it to the enforcement, or delete its users and the entity.",
        );
    }

    store(migration, enforcement, ids)
}

fn entry_name(enforcement: &EnforcementPair) -> String {
    format!("MFA members {}", enforcement.path)
}

fn load(migration: &Migration, enforcement: &EnforcementPair) -> BTreeSet<String> {
    let entry = migration.state.get(&entry_name(enforcement));
    let ids = entry.unwrap_or_default().target;

    ids.split_whitespace().map(str::to_owned).collect()
}

fn store(
    migration: &Migration,
    enforcement: &EnforcementPair,
    ids: BTreeSet<String>,
) -> Result<()> {
    let ids = Vec::from_iter(ids).join(" ");
    migration.remember(&entry_name(enforcement), "", &ids, None)
}
