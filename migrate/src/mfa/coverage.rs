//! Finds the logins that an enforcement covers on the source.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    ACCESSORS, TYPES,
    directory::{Directory, Members, is_external},
};
use crate::{
    aliases::aliases,
    compare::{Fields, strings, text},
    mounts::Mount,
};

/// The logins to one auth method that resolve to an entity, or that join an external group.
pub(super) struct Login<'a> {
    pub mount: &'a Mount,
    /// The entity or group.
    pub owner: &'a Fields,
    pub alias: &'a Fields,
}

/// The logins that an enforcement covers.
pub(super) struct Coverage<'a> {
    /// The auth methods whose every login is covered. The other lists omit their logins.
    pub mounts: Vec<&'a Mount>,
    /// The logins that are covered whichever groups their auth method reports.
    pub entity_logins: Vec<Login<'a>>,
    pub group_logins: Vec<Login<'a>>,
    pub members: Members<'a>,
}

impl<'a> Coverage<'a> {
    pub fn new(enforcement: &Fields, mounts: &[&'a Mount], directory: &'a Directory) -> Self {
        let (mounts, others): (Vec<&Mount>, Vec<&Mount>) = mounts
            .iter()
            .partition(|mount| matches_mount(enforcement, &mount.accessor, mount.exact_type()));
        let members = directory.members(enforcement);

        let logins_of = |id: &str| {
            let entity = directory.entities.get(id);
            entity.map_or_else(Vec::new, |entity| logins(entity, &others))
        };
        let mut entity_logins: Vec<Login<'a>> = members
            .entities
            .iter()
            .copied()
            .flat_map(logins_of)
            .collect();
        let mut group_logins = Vec::new();

        for group in members.groups.values().filter(|group| is_external(group)) {
            group_logins.extend(logins(group, &others));

            // A membership also applies to the member's logins through other auth methods.
            let accessor = aliases(group)
                .next()
                .map(|alias| text(alias, "mount_accessor"));
            let elsewhere = strings(group, "member_entity_ids")
                .flat_map(logins_of)
                .filter(|login| Some(login.mount.accessor.as_str()) != accessor);
            entity_logins.extend(elsewhere);
        }

        Self {
            mounts,
            entity_logins,
            group_logins,
            members,
        }
    }

    /// Returns a value that changes with the covered logins of a mount, and with the groups through
    /// which they are covered. Returns `None` if the mount has no covered login.
    pub fn describe(&self, mount: &Mount) -> Option<Value> {
        if self.mounts.iter().any(|covered| covered.path == mount.path) {
            return Some("all".into());
        }

        let logins: BTreeSet<[&str; 2]> = self
            .entity_logins
            .iter()
            .chain(&self.group_logins)
            .filter(|login| login.mount.path == mount.path)
            .map(|login| [text(login.owner, "name"), text(login.alias, "name")])
            .collect();

        let groups = self.members.groups.values().map(|group| {
            let members: BTreeSet<&str> = strings(group, "member_entity_ids")
                .filter(|_| !is_external(group))
                .chain(strings(group, "member_group_ids"))
                .collect();
            json!([text(group, "name"), members])
        });

        (!logins.is_empty()).then(|| json!([logins, Vec::from_iter(groups)]))
    }
}

/// Returns whether an enforcement covers every login to an auth method.
pub(super) fn matches_mount(enforcement: &Fields, accessor: &str, exact_type: &str) -> bool {
    strings(enforcement, ACCESSORS).any(|listed| listed == accessor)
        || strings(enforcement, TYPES).any(|listed| listed == exact_type)
}

/// Returns the logins of an entity or group to these auth methods.
pub(super) fn logins<'a>(owner: &'a Fields, mounts: &[&'a Mount]) -> Vec<Login<'a>> {
    let login = |alias: &'a Fields| {
        let accessor = text(alias, "mount_accessor");
        let mount = mounts.iter().find(|mount| mount.accessor == accessor)?;
        Some(Login {
            mount,
            owner,
            alias,
        })
    };

    aliases(owner).filter_map(login).collect()
}
