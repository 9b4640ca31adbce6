//! Entities, groups and aliases. None implements `Debug`, because an alias's name can be a role ID.

use std::collections::{BTreeMap, BTreeSet};

use tenure_core::policy;

use crate::{
    policy_name,
    response::{Fields, aliases, flag, owned_strings, string_map, strings, text},
};

/// The name of an entity or an external group at one auth method.
#[derive(Clone, Default)]
pub struct Alias {
    /// The accessor of the auth method, which may have been disabled.
    pub accessor: String,
    /// The ID, name and metadata.
    pub details: policy::Alias,
}

/// The fields that entities and groups have in common.
#[derive(Clone, Default)]
pub struct Profile {
    /// The ID that fills policy templates.
    pub id: String,
    /// The name, as the server spells it.
    pub name: String,
    /// The metadata.
    pub metadata: BTreeMap<String, String>,
    /// The policies, in the form of [`policy_name`].
    pub policies: BTreeSet<String>,
    /// The aliases. A group has at most one.
    pub aliases: Vec<Alias>,
}

/// One client, across all auth methods.
#[derive(Clone, Default)]
pub struct Entity {
    /// The name, policies and aliases.
    pub profile: Profile,
    /// Whether its logins and tokens are rejected.
    pub is_disabled: bool,
    /// The keys of the entities that were merged into this one.
    pub merged: Vec<String>,
}

/// An identity group.
#[derive(Clone, Default)]
pub struct Group {
    /// The name, policies and alias.
    pub profile: Profile,
    /// Whether logins determine its members.
    pub is_external: bool,
    /// Whether its auth method is disabled, so that it only restricts its members. A response does not
    /// show that.
    pub is_retired: bool,
    /// The keys of the entities that are direct members.
    pub entities: Vec<String>,
    /// The keys of the groups that are direct members.
    pub subgroups: Vec<String>,
}

impl Alias {
    /// Converts an alias in the read response of an entity or group.
    pub fn from_response(fields: &Fields) -> Self {
        Self {
            accessor: text(fields, "mount_accessor").to_owned(),
            details: policy::Alias {
                id: text(fields, "id").to_owned(),
                name: text(fields, "name").to_owned(),
                metadata: string_map(fields, "metadata"),
                custom_metadata: string_map(fields, "custom_metadata"),
            },
        }
    }

    /// Returns the name that the auth method reports.
    pub fn name(&self) -> &str {
        &self.details.name
    }
}

impl Profile {
    fn from_response(fields: &Fields) -> Self {
        Self {
            id: text(fields, "id").to_owned(),
            name: text(fields, "name").to_owned(),
            metadata: string_map(fields, "metadata"),
            policies: strings(fields, "policies").map(policy_name).collect(),
            aliases: aliases(fields).map(Alias::from_response).collect(),
        }
    }

    /// Returns the alias at the auth method with this accessor.
    pub fn alias_at(&self, accessor: &str) -> Option<&Alias> {
        self.aliases.iter().find(|alias| alias.accessor == accessor)
    }
}

impl Entity {
    /// Converts the data of a read response.
    pub fn from_response(fields: &Fields) -> Self {
        Self {
            profile: Profile::from_response(fields),
            is_disabled: flag(fields, "disabled"),
            merged: owned_strings(fields, "merged_entity_ids"),
        }
    }
}

impl Group {
    /// Converts the data of a read response.
    pub fn from_response(fields: &Fields) -> Self {
        Self {
            profile: Profile::from_response(fields),
            is_external: text(fields, "type") == "external",
            is_retired: false,
            entities: owned_strings(fields, "member_entity_ids"),
            subgroups: owned_strings(fields, "member_group_ids"),
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &String> {
        self.entities.iter().chain(&self.subgroups)
    }
}
