//! Resolves group memberships. Objects that were read during a change can form a cycle or name a
//! missing member, so neither is an error.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Alias, Entity, Group, Profile, response::Fields};

/// The entities and groups of one server at one time.
#[derive(Default)]
pub struct Directory {
    /// The entities, by key.
    pub entities: BTreeMap<String, Entity>,
    groups: BTreeMap<String, Group>,
    /// The keys of the groups that directly contain each entity or group.
    parents: BTreeMap<String, Vec<String>>,
}

impl Directory {
    /// Converts the data of read responses. The keys are the IDs.
    pub fn from_responses<'a>(
        entities: impl IntoIterator<Item = &'a Fields>,
        groups: impl IntoIterator<Item = &'a Fields>,
    ) -> Self {
        let mut directory = Self::default();

        for entity in entities.into_iter().map(Entity::from_response) {
            directory.entities.insert(entity.profile.id.clone(), entity);
        }
        for group in groups.into_iter().map(Group::from_response) {
            directory.insert_group(group.profile.id.clone(), group);
        }

        directory
    }

    /// Adds a group, or replaces one together with its members.
    pub fn insert_group(&mut self, key: String, group: Group) {
        for member in self.groups.get(&key).into_iter().flat_map(Group::members) {
            if let Some(parents) = self.parents.get_mut(member) {
                parents.retain(|parent| *parent != key);
            }
        }

        for member in group.members() {
            let parents = self.parents.entry(member.clone()).or_default();
            parents.push(key.clone());
        }

        self.groups.insert(key, group);
    }

    /// Returns the groups, by key.
    pub fn groups(&self) -> &BTreeMap<String, Group> {
        &self.groups
    }

    /// Returns the profile of each entity.
    pub fn entity_profiles(&self) -> impl Iterator<Item = &Profile> {
        self.entities.values().map(|entity| &entity.profile)
    }

    /// Returns the profile of each group.
    pub fn group_profiles(&self) -> impl Iterator<Item = &Profile> {
        self.groups.values().map(|group| &group.profile)
    }

    /// Returns the keys of the groups that directly contain an entity or a group.
    pub fn parents(&self, key: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.parents.get(key).into_iter().flatten()
    }

    /// Returns these keys, and those of the groups that contain them at any depth, each once.
    pub fn with_ancestors<'a>(&'a self, keys: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending = Vec::from_iter(keys);

        while let Some(key) = pending.pop() {
            if seen.insert(key) {
                pending.extend(self.parents(key).map(String::as_str));
                found.push(key);
            }
        }

        found
    }

    /// Returns all groups of a direct member of these groups, each with its key.
    pub fn effective_groups<'a>(
        &'a self,
        direct: impl IntoIterator<Item = &'a str>,
    ) -> Vec<(&'a str, &'a Group)> {
        let existing = direct
            .into_iter()
            .filter(|key| self.groups.contains_key(*key));

        self.with_ancestors(existing)
            .into_iter()
            .filter_map(|key| Some((key, self.groups.get(key)?)))
            .collect()
    }

    /// Returns the alias of a group, if the auth method with this accessor determines its members.
    pub fn group_alias(&self, group: &str, accessor: &str) -> Option<&Alias> {
        self.groups.get(group)?.profile.alias_at(accessor)
    }

    /// Returns the groups that an auth method last reported for an entity, each with its alias.
    pub fn reported_groups(&self, entity: &str, accessor: &str) -> Vec<(&str, &Alias)> {
        self.parents(entity)
            .filter_map(|group| Some((group.as_str(), self.group_alias(group, accessor)?)))
            .collect()
    }

    /// Returns an entity's direct groups after a login, which replaces those of its auth method with
    /// the `reported` ones. A first login has no entity.
    pub fn groups_after_login<'a>(
        &'a self,
        entity: Option<&str>,
        accessor: &str,
        reported: impl IntoIterator<Item = &'a str>,
    ) -> Vec<&'a str> {
        entity
            .into_iter()
            .flat_map(|key| self.parents(key))
            .map(String::as_str)
            .filter(|group| self.group_alias(group, accessor).is_none())
            .chain(reported)
            .collect()
    }
}
