//! Resolves the group and entity targets of an enforcement on one server.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{ENTITY_IDS, GROUP_IDS};
use crate::{
    compare::{Fields, strings, text},
    error::Result,
    migration::Migration,
    server::Server,
};

/// The entities and groups of one server, by ID.
#[derive(Default)]
pub(super) struct Directory {
    pub entities: HashMap<String, Fields>,
    pub groups: HashMap<String, Fields>,
}

/// The identities that an enforcement applies to.
pub(super) struct Members<'a> {
    /// Its groups and their subgroups at any depth, by ID.
    pub groups: BTreeMap<&'a str, &'a Fields>,
    /// The IDs of its entities, and of the members of the internal ones among `groups`.
    pub entities: BTreeSet<&'a str>,
}

impl Directory {
    pub async fn read(migration: &Migration, server: Server<'_>) -> Result<Self> {
        let read = |directory| server.read_directory(migration, directory, |_| false);

        Ok(Self {
            entities: read("identity/entity/id/").await?,
            groups: read("identity/group/id/").await?,
        })
    }

    /// Returns the IDs of the entities that an enforcement names, also by an ID merged into them.
    pub fn named_entities(&self, enforcement: &Fields) -> BTreeSet<&str> {
        let named: BTreeSet<&str> = strings(enforcement, ENTITY_IDS).collect();

        self.entities
            .iter()
            .filter(|(id, entity)| {
                named.contains(id.as_str())
                    || strings(entity, "merged_entity_ids").any(|id| named.contains(id))
            })
            .map(|(id, _)| id.as_str())
            .collect()
    }

    pub fn members(&self, enforcement: &Fields) -> Members<'_> {
        let mut groups = BTreeMap::new();
        let mut entities = self.named_entities(enforcement);
        let mut pending: Vec<&str> = strings(enforcement, GROUP_IDS).collect();

        while let Some(id) = pending.pop() {
            if let Some((id, group)) = self.groups.get_key_value(id)
                && groups.insert(id.as_str(), group).is_none()
                && !is_external(group)
            {
                pending.extend(strings(group, "member_group_ids"));
                entities.extend(strings(group, "member_entity_ids"));
            }
        }

        Members { groups, entities }
    }
}

pub(super) fn is_external(group: &Fields) -> bool {
    text(group, "type") == "external"
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn members_follow_merges_and_subgroups_but_not_external_memberships() {
        let entities = json!({"ann": {"merged_entity_ids": ["old"]}, "bob": {}, "eve": {}});
        let groups = json!({
            "all": {"member_group_ids": ["ops", "sso"]},
            "ops": {"member_group_ids": ["all"], "member_entity_ids": ["bob"]},
            "sso": {"type": "external", "member_entity_ids": ["eve"]},
            "other": {"member_group_ids": ["ops"], "member_entity_ids": ["eve"]},
        });
        let directory = Directory {
            entities: from_value(entities).unwrap(),
            groups: from_value(groups).unwrap(),
        };

        let targets = json!({GROUP_IDS: ["all", "deleted"], ENTITY_IDS: ["old", "deleted"]});
        let members = directory.members(&from_value(targets).unwrap());

        assert_eq!(Vec::from_iter(members.entities), ["ann", "bob"]);
        assert_eq!(
            Vec::from_iter(members.groups.into_keys()),
            ["all", "ops", "sso"]
        );
    }
}
