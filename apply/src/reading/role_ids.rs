//! Reads AppRole role IDs, in order to translate the names of aliases. They are never printed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tenure_backends::AliasName;

use super::{
    api::{Api, concurrently},
    cluster::BoxFuture,
    snapshot::Snapshot,
};
use crate::{
    error::Result,
    model::{
        address::{Address, join},
        object::Objects,
        schema::Kind,
        value::text,
    },
};

impl Snapshot {
    /// Reads the role IDs of the AppRole mounts that have aliases, which are named after them.
    pub async fn read_role_ids(
        &mut self,
        api: Api<'_>,
        found: &[(Address, Value)],
        declared: &Objects,
    ) -> Result<()> {
        let aliases: Vec<_> = found
            .iter()
            .filter_map(|(_, data)| data["aliases"].as_array())
            .flatten()
            .collect();

        let stored = aliases
            .iter()
            .copied()
            .map(|alias| text(&alias["mount_path"]).trim_end_matches('/'));
        let declared = declared
            .values()
            .filter(|one| one.address.kind() == Kind::EntityAlias);
        let mut mounts: BTreeSet<_> = stored
            .chain(declared.map(|one| one.address.mount.as_str()))
            .collect();
        mounts.retain(|mount| {
            self.mounts
                .0
                .get(*mount)
                .is_some_and(|backend| backend.alias_name() == Some(AliasName::RoleId))
        });

        let roles: Vec<_> = found
            .iter()
            .map(|(address, _)| address)
            .filter(|one| mounts.contains(one.mount.as_str()))
            .collect();
        let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
        for role in &roles {
            reads.push(Box::pin(role_id(api, role.path())));
        }

        self.names.roles.extend(
            mounts
                .iter()
                .map(|mount| ((*mount).to_owned(), BTreeMap::new())),
        );

        for (role, id) in roles.iter().zip(concurrently(reads).await?) {
            let known = self.names.roles.entry(role.mount.clone()).or_default();
            let ids = match id {
                Ok(id) => Vec::from_iter(id),
                // An alias that has logged in names its role. Any other counts as that of any role.
                Err(error) => {
                    self.role_id_denial = Some(error.to_string());
                    let is_own = |alias: &&Value| {
                        text(&alias["mount_path"]).trim_end_matches('/') == role.mount
                            && alias["metadata"]["role_name"] == role.name
                    };
                    aliases
                        .iter()
                        .copied()
                        .filter(is_own)
                        .map(|alias| text(&alias["name"]).to_owned())
                        .collect()
                }
            };
            known.extend(ids.into_iter().map(|id| (id, role.name.clone())));
        }

        Ok(())
    }
}

/// Returns the role ID of the AppRole at `path`, or `None` if the role does not exist.
pub(crate) async fn role_id(api: Api<'_>, path: String) -> Result<Option<String>> {
    let data = api.get(&join(&path, "role-id")).await?;
    Ok(data["role_id"].as_str().map(str::to_owned))
}
