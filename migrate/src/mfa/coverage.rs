//! Relates the logins that an enforcement covers on the source to the mounts that are copied.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_access_model::{Alias, Directory, Enforcement, Members, Profile};

use crate::mounts::Mount;

/// The logins to one auth method that resolve to an entity, or that join an external group.
pub(super) struct Login<'a> {
    pub mount: &'a Mount,
    /// The entity or group.
    pub owner: &'a Profile,
    pub alias: &'a Alias,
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
    pub fn new(enforcement: &Enforcement, mounts: &[&'a Mount], directory: &'a Directory) -> Self {
        let (mounts, others): (Vec<&Mount>, Vec<&Mount>) = mounts
            .iter()
            .partition(|mount| enforcement.covers_mount(&mount.accessor, mount.exact_type()));
        let members = directory.members(enforcement);

        Self {
            mounts,
            entity_logins: at_mounts(members.entity_aliases(), &others),
            group_logins: at_mounts(members.group_aliases(), &others),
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
            .map(|login| [login.owner.name.as_str(), login.alias.name()])
            .collect();

        let groups = self.members.groups.values().map(|group| {
            let entities = group.entities.iter().filter(|_| !group.is_external);
            let members: BTreeSet<&String> = entities.chain(&group.subgroups).collect();
            json!([group.profile.name, members])
        });

        (!logins.is_empty()).then(|| json!([logins, Vec::from_iter(groups)]))
    }
}

/// Returns the logins of an entity or group to these auth methods.
pub(super) fn logins<'a>(owner: &'a Profile, mounts: &[&'a Mount]) -> Vec<Login<'a>> {
    at_mounts(owner.aliases.iter().map(|alias| (owner, alias)), mounts)
}

fn at_mounts<'a>(
    aliases: impl IntoIterator<Item = (&'a Profile, &'a Alias)>,
    mounts: &[&'a Mount],
) -> Vec<Login<'a>> {
    aliases
        .into_iter()
        .filter_map(|(owner, alias)| {
            let mount = mounts.iter().find(|one| one.accessor == alias.accessor)?;
            Some(Login {
                mount,
                owner,
                alias,
            })
        })
        .collect()
}
