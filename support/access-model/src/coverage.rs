//! Lists the identities and aliases that an enforcement covers through its entities and groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Alias, Directory, Enforcement, Group, Profile};

/// The identities that an enforcement applies to.
pub struct Members<'a> {
    directory: &'a Directory,
    /// Its groups and their subgroups at any depth, by key.
    pub groups: BTreeMap<&'a str, &'a Group>,
    /// The keys of its entities, and of the members of the internal ones among `groups`.
    pub entities: BTreeSet<&'a str>,
}

impl Directory {
    /// Returns the keys of the entities that an enforcement names, also by a key merged into them.
    pub fn named_entities(&self, enforcement: &Enforcement) -> BTreeSet<&str> {
        self.entities
            .keys()
            .map(String::as_str)
            .filter(|key| enforcement.covers(&self.login_scope(None, Some(key), [])))
            .collect()
    }

    /// Returns the identities that an enforcement applies to.
    pub fn members(&self, enforcement: &Enforcement) -> Members<'_> {
        let groups: BTreeMap<&str, &Group> = self
            .groups()
            .iter()
            .map(|(key, group)| (key.as_str(), group))
            .filter(|(key, _)| enforcement.covers(&self.login_scope(None, None, [*key])))
            .collect();

        let mut entities = self.named_entities(enforcement);
        for group in groups.values().filter(|group| !group.is_external) {
            entities.extend(group.entities.iter().map(String::as_str));
        }

        Members {
            directory: self,
            groups,
            entities,
        }
    }
}

impl<'a> Members<'a> {
    /// Returns the entity aliases whose logins are covered whichever groups their auth method
    /// reports, each with its entity. An alias can repeat.
    pub fn entity_aliases(&self) -> Vec<(&'a Profile, &'a Alias)> {
        let mut found = Vec::from_iter(self.entities.iter().flat_map(|key| self.aliases_of(key)));

        // A membership also applies to the member's logins through other auth methods.
        for group in self.groups.values().filter(|group| group.is_external) {
            let all = group.entities.iter().flat_map(|key| self.aliases_of(key));
            found
                .extend(all.filter(|(_, alias)| group.profile.alias_at(&alias.accessor).is_none()));
        }

        found
    }

    /// Returns the group aliases that cover each login which reports them, each with its group.
    pub fn group_aliases(&self) -> Vec<(&'a Profile, &'a Alias)> {
        self.groups
            .values()
            .copied()
            .filter(|group| group.is_external)
            .flat_map(|group| with_aliases(&group.profile))
            .collect()
    }

    /// Returns `entities`, and the current members of the external groups.
    pub fn current_entities(&self) -> BTreeSet<&'a str> {
        self.groups
            .values()
            .copied()
            .flat_map(|group| &group.entities)
            .map(String::as_str)
            .chain(self.entities.iter().copied())
            .collect()
    }

    fn aliases_of(&self, key: &str) -> impl Iterator<Item = (&'a Profile, &'a Alias)> + use<'a> {
        let entity = self.directory.entities.get(key).into_iter();
        entity.flat_map(|entity| with_aliases(&entity.profile))
    }
}

fn with_aliases(owner: &Profile) -> impl Iterator<Item = (&Profile, &Alias)> {
    owner.aliases.iter().map(move |alias| (owner, alias))
}
