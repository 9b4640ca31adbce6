//! The objects of a cluster at one time, with the indexes that a login uses.

use std::collections::{BTreeMap, BTreeSet};

pub(super) use tenure_access_model::{AliasKey, group_alias_key};
use tenure_access_model::{AliasOwners, Directory, alias_key, policy_name};
use tenure_backends::{AliasName, LoginSupport};

use super::{bars::Bars, directory};
use crate::{
    model::{
        address::Address,
        name_routes::AuthMount,
        names::auth_mount,
        schema::{self, Kind},
        stored::Stored,
        system::{ENTITY_ALIAS, GROUP_ALIAS, MEMBER_ENTITIES, MEMBER_GROUPS, string_map},
        value::{Values, names, strings, text},
    },
    planning::diff::Change,
    reading::snapshot::Snapshot,
};

#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub address: &'a Address,
    pub values: &'a Values,
    /// The object before the plan.
    pub stored: Option<&'a Stored>,
}

impl<'a> Entry<'a> {
    pub fn map(&self, field: &str) -> BTreeMap<String, String> {
        self.values.get(field).map(string_map).unwrap_or_default()
    }

    pub fn text(&self, field: &str) -> &'a str {
        self.values.get(field).map_or("", text)
    }

    /// Returns the policies that the object lists.
    pub fn policies(&self) -> impl Iterator<Item = String> + use<'a> {
        let field = match self.address.kind() {
            Kind::Entity | Kind::Group => "policies",
            _ => self.address.r#type.resource.policies_field,
        };
        names(self.values, field).map(policy_name)
    }

    /// Returns the stored alias, unless it now stands for another login or external group.
    pub fn unchanged_alias(&self) -> Option<&'a Stored> {
        let is_same = |stored: &Stored, field| stored.values.get(field) == self.values.get(field);
        self.stored
            .filter(|stored| is_same(stored, "name") && is_same(stored, "auth"))
    }
}

/// The objects of a cluster at one time. Its [`AliasKey`]s have the path of their auth method.
pub(super) struct World<'a> {
    pub snapshot: &'a Snapshot,
    pub objects: BTreeMap<String, Entry<'a>>,
    pub policies: BTreeMap<&'a str, &'a Values>,
    /// The paths of the children that the changes create, such as `shop/`.
    pub new_namespaces: BTreeSet<String>,
    pub directory: Directory,
    /// The aliases of each entity and group, by its key.
    pub aliases: BTreeMap<String, Vec<(AliasKey, Entry<'a>)>>,
    /// The key of each alias's entity.
    pub entities: AliasOwners,
    /// The key of each alias's external group.
    pub external_groups: AliasOwners,
    pub bars: Bars,
}

impl<'a> World<'a> {
    /// Returns the cluster after `changes`.
    pub fn new(snapshot: &'a Snapshot, changes: impl IntoIterator<Item = &'a Change>) -> Self {
        let mut world = Self::without_bars(snapshot, changes);
        world.bars = Bars::new(&world);
        world
    }

    /// Like [`Self::new`], for computing the bars.
    pub fn without_bars(
        snapshot: &'a Snapshot,
        changes: impl IntoIterator<Item = &'a Change>,
    ) -> Self {
        let mut objects = BTreeMap::new();
        for stored in snapshot.objects.values().chain(&snapshot.unmanaged) {
            let address = &stored.address;
            let values = &stored.values;
            let stored = Some(stored);
            objects.insert(
                address.key(),
                Entry {
                    address,
                    values,
                    stored,
                },
            );
        }

        for change in changes {
            let address = &change.address;
            let values = &change.after;
            let stored = change.before.as_ref();
            if let Some(displaced) = &change.displaced {
                objects.remove(&displaced.key());
            }

            if change.object.is_some() {
                objects.insert(
                    address.key(),
                    Entry {
                        address,
                        values,
                        stored,
                    },
                );
            } else if matches!(address.kind(), Kind::Mount(_)) {
                objects.retain(|_, entry| entry.address.mount != address.mount);
            } else {
                objects.remove(&address.key());
            }
        }

        let mut world = Self {
            snapshot,
            objects,
            policies: BTreeMap::new(),
            new_namespaces: BTreeSet::new(),
            directory: Directory::default(),
            aliases: BTreeMap::new(),
            entities: BTreeMap::new(),
            external_groups: BTreeMap::new(),
            bars: Bars::default(),
        };

        for entry in Vec::from_iter(world.objects.values().copied()) {
            match entry.address.kind() {
                Kind::Policy => drop(world.policies.insert(&entry.address.name, entry.values)),
                Kind::Namespace if entry.stored.is_none() => {
                    world
                        .new_namespaces
                        .insert(format!("{}/", entry.address.name));
                }
                _ => world.add_alias(entry),
            }
        }

        world.directory = directory::build(&world);
        world
    }

    /// Returns the members that logins have given an external group. A member leaves when its alias
    /// or the group's changes, but not when their auth method is disabled.
    pub fn external_members(&self, group: Entry<'_>) -> Vec<Address> {
        let Some(stored) = group.stored else {
            return Vec::new();
        };
        let mount = text(&stored.data["alias"]["mount_path"]).trim_end_matches('/');

        let has_same_alias = match self.get(&Address::new(&GROUP_ALIAS, "", &group.address.name)) {
            Some(alias) => alias.stored.is_some_and(|old| {
                old.values.get("auth") == alias.values.get("auth")
                    && text(&old.data["name"]).to_lowercase() == alias.text("name").to_lowercase()
            }),
            None => mount.is_empty(),
        };
        let stays = |member: &Address| {
            let alias = Address::new(&ENTITY_ALIAS, mount, &member.name);
            let key = |values: &Values| self.alias_key(mount, values.get("name").map_or("", text));
            let old = self.snapshot.objects.get(&alias.key());

            self.mount(mount).is_none()
                || old.is_none_or(|old| {
                    self.get(&alias)
                        .is_some_and(|new| key(new.values) == key(&old.values))
                })
        };

        strings(&stored.data["member_entity_ids"])
            .map(|id| Address::entity(self.snapshot.names.name(id)))
            .filter(|member| has_same_alias && stays(member))
            .collect()
    }

    /// Returns whether a group keeps the alias of a disabled auth method, and so only restricts.
    pub fn is_retired(&self, group: Entry<'_>) -> bool {
        let Some(alias) = group.stored.map(|stored| &stored.data["alias"]) else {
            return false;
        };
        let mount = text(&alias["mount_path"]).trim_end_matches('/');

        let is_retired = match self.get(&Address::new(&GROUP_ALIAS, "", &group.address.name)) {
            // A method that could not be read is in no world, but is not disabled.
            Some(new) => {
                new.unchanged_alias().is_some()
                    && self
                        .snapshot
                        .objects
                        .contains_key(&Address::for_mount(mount).key())
                    && self.mount(mount).is_none()
            }
            None => mount.is_empty() && alias["id"].is_string(),
        };
        is_retired && !self.snapshot.predates_version_10
    }

    fn add_alias(&mut self, alias: Entry<'a>) {
        let owner = alias.address.owner().and_then(|owner| self.get(&owner));
        let Some(owner) = owner else {
            return;
        };

        let (key, index) = match alias.address.kind() {
            Kind::EntityAlias => (
                self.alias_key(&alias.address.mount, alias.text("name")),
                &mut self.entities,
            ),
            _ => (
                group_alias_key(&auth_mount(alias.text("auth")).mount, alias.text("name")),
                &mut self.external_groups,
            ),
        };
        index.insert(key.clone(), owner.address.key());

        self.aliases
            .entry(owner.address.key())
            .or_default()
            .push((key, alias));
    }

    pub fn get(&self, address: &Address) -> Option<Entry<'a>> {
        self.objects.get(&address.key()).copied()
    }

    pub fn mount(&self, path: &str) -> Option<Entry<'a>> {
        self.get(&Address::for_mount(path))
    }

    /// Returns the accessor of an auth method, or a stand-in if the method is new.
    pub fn accessor(&self, path: &str) -> String {
        self.snapshot.names.id_or_sample(&Address::for_mount(path))
    }

    /// Returns the auth methods whose type is known.
    pub fn auth_mounts(&self) -> Vec<AuthMount> {
        self.objects
            .values()
            .filter(|entry| entry.address.mount.starts_with("auth/"))
            .filter_map(|entry| {
                let path = &entry.address.mount;
                Some(AuthMount {
                    backend: schema::backend(entry.address, entry.values)?,
                    path: path.clone(),
                    accessor: self.accessor(path),
                    keeps_case: self.keeps_case(path),
                })
            })
            .collect()
    }

    /// Returns the type of an auth method.
    pub fn method_type(&self, path: &str) -> &'a str {
        self.mount(path).map_or("", |mount| mount.text("type"))
    }

    /// Returns what an auth method declares, or `None` if its type is unknown.
    pub fn logins(&self, path: &str) -> Option<&'static LoginSupport> {
        LoginSupport::for_type(self.method_type(path))
    }

    /// Returns whether the names of an auth method's aliases have this source.
    pub fn has_alias_names(&self, path: &str, source: AliasName) -> bool {
        self.logins(path)
            .is_some_and(|logins| logins.alias_name == source)
    }

    /// Returns whether an alias belongs to an AppRole method, even if that method cannot be read.
    pub fn is_role_id(&self, alias: Entry<'_>) -> bool {
        self.has_alias_names(&alias.address.mount, AliasName::RoleId)
            || alias
                .stored
                .is_some_and(|stored| is_approle(text(&stored.data["mount_accessor"])))
    }

    /// Returns whether an LDAP auth method matches its mappings in one spelling only.
    pub fn keeps_case(&self, mount: &str) -> bool {
        let config = self.objects.get(&format!("{mount}/config"));
        config.is_some_and(|config| config.values.contains_key("case_sensitive_names"))
    }

    pub fn alias_key(&self, mount: &str, name: &str) -> AliasKey {
        // A directory decides on the spelling of an LDAP alias.
        let ignores_case = self.mount(mount).is_some_and(|entry| {
            entry.values.contains_key("case_insensitive_aliases")
                || (entry.text("type") == "ldap" && !self.keeps_case(mount))
        });

        alias_key(mount, name, ignores_case)
    }

    /// Returns the keys of the groups that directly contain an entity or a group.
    pub fn parents(&self, key: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.directory.parents(key)
    }

    /// Returns the groups with these keys, and those that contain them, directly or through others.
    pub fn with_ancestors<'k>(
        &'k self,
        keys: impl IntoIterator<Item = &'k String>,
    ) -> Vec<Entry<'a>> {
        let mut found = self
            .directory
            .with_ancestors(keys.into_iter().map(String::as_str));
        found.sort_unstable();

        found
            .into_iter()
            .filter_map(|key| self.objects.get(key).copied())
            .collect()
    }
}

pub(super) fn is_approle(accessor: &str) -> bool {
    accessor.starts_with("auth_approle_")
}

/// Returns the members that an internal group lists.
pub(super) fn names_of_members(group: Entry<'_>) -> Vec<Address> {
    names(group.values, MEMBER_ENTITIES)
        .map(Address::entity)
        .chain(names(group.values, MEMBER_GROUPS).map(Address::group))
        .collect()
}
