//! Finds everyone who has policies: roles, users, entities and groups.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tenure_core::{
    policy::{Alias, Group, Identity},
    token::matches_glob,
};

use super::DEFAULT;
use crate::{
    address::Address,
    diff::Change,
    names::{auth_mount, sample_id},
    schema::Kind,
    snapshot::{Snapshot, Stored},
    system::{GROUP_ALIAS, MEMBER_ENTITIES, MEMBER_GROUPS, string_map},
    value::{Values, names, strings, text},
};

/// Someone who has policies.
#[derive(Clone)]
pub(super) struct Principal {
    pub label: String,
    /// The auth method of a role or a user, or those of an entity's or a group's aliases.
    pub mounts: Vec<String>,
    pub policies: BTreeSet<String>,
    /// The identity that fills templates, if it is known.
    pub identity: Option<Identity>,
    /// Differs between two identities that may fill a template differently.
    pub fingerprint: Value,
}

#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    address: &'a Address,
    pub values: &'a Values,
    /// The object before the plan.
    stored: Option<&'a Stored>,
}

impl Entry<'_> {
    fn map(&self, field: &str) -> BTreeMap<String, String> {
        self.values.get(field).map(string_map).unwrap_or_default()
    }

    fn policies(&self, field: &str) -> impl Iterator<Item = String> {
        names(self.values, field).map(str::to_lowercase)
    }

    fn id(&self) -> String {
        self.stored
            .map_or_else(|| "<new ID>".to_owned(), |stored| stored.id.clone())
    }
}

/// The objects of a cluster at one time.
pub(super) struct World<'a> {
    pub objects: BTreeMap<String, Entry<'a>>,
    /// The keys of the groups that directly contain each entity or group.
    parents: BTreeMap<String, Vec<String>>,
    /// The aliases of each entity.
    aliases: BTreeMap<String, Vec<Entry<'a>>>,
}

impl<'a> World<'a> {
    /// Returns the cluster after `changes`.
    pub fn new(snapshot: &'a Snapshot, changes: &'a [Change]) -> Self {
        let mut objects = BTreeMap::new();
        for (key, stored) in &snapshot.objects {
            let (address, values, stored) = (&stored.address, &stored.values, Some(stored));
            objects.insert(
                key.clone(),
                Entry {
                    address,
                    values,
                    stored,
                },
            );
        }
        for change in changes {
            let (address, values, stored) =
                (&change.address, &change.after, change.before.as_ref());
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
        let (mut parents, mut aliases) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for (key, entry) in &objects {
            if entry.address.kind() == Kind::EntityAlias {
                aliases
                    .entry(Address::entity(&entry.address.name).key())
                    .or_default()
                    .push(*entry);
            } else if entry.address.kind() == Kind::Group {
                // Logins set the members of an external group.
                let is_external = entry.values.contains_key("type");
                let logins = entry.stored.filter(|_| is_external).into_iter();
                let logins = logins.flat_map(|stored| strings(&stored.data["member_entity_ids"]));
                let entities = logins.map(|id| snapshot.names.name(id));
                let entities = entities.chain(names(entry.values, MEMBER_ENTITIES));
                let groups = names(entry.values, MEMBER_GROUPS).map(Address::group);
                for member in entities.map(Address::entity).chain(groups) {
                    parents.entry(member.key()).or_default().push(key.clone());
                }
            }
        }
        Self {
            objects,
            parents,
            aliases,
        }
    }

    /// Returns the principals, by the key of their object.
    pub fn principals(&self) -> BTreeMap<String, Principal> {
        let mut all = BTreeMap::new();
        let mut users = BTreeMap::new();
        for (key, entry) in &self.objects {
            if matches!(entry.address.kind(), Kind::Entity | Kind::Group) {
                all.insert(key.clone(), self.member(key, entry));
                for alias in self.aliases.get(key).into_iter().flatten() {
                    let name = alias.values.get("name").map_or("", text);
                    users.insert(
                        format!("{}/users/{}", alias.address.mount, name.to_lowercase()),
                        key,
                    );
                }
            }
        }
        for (key, entry) in &self.objects {
            let Some(mut role) = self.role(entry) else {
                continue;
            };
            // A user's tokens have the policies of the user's entity too.
            if let Some(entity) = users.get(key).and_then(|entity| all.get(*entity)) {
                let inherited = entity.policies.iter().filter(|name| *name != DEFAULT);
                role.policies.extend(inherited.cloned());
                if entity.policies.is_empty() {
                    role.policies.clear();
                }
                (role.identity, role.fingerprint) =
                    (entity.identity.clone(), entity.fingerprint.clone());
            }
            all.insert(key.clone(), role);
        }
        all
    }

    /// Returns the principal of an object that issues tokens.
    fn role(&self, entry: &Entry<'_>) -> Option<Principal> {
        let r#type = entry.address.r#type;
        let field = r#type.field(r#type.resource.policies_field)?;
        let mut policies: BTreeSet<_> = entry.policies(field.name).collect();
        let matches =
            |field, name: &str| entry.policies(field).any(|glob| matches_glob(&glob, name));
        if entry.values.contains_key("allowed_policies_glob") {
            let all = self
                .objects
                .values()
                .filter(|one| one.address.kind() == Kind::Policy);
            let all = all.map(|policy| policy.address.name.clone());
            policies.extend(all.filter(|name| matches("allowed_policies_glob", name)));
        }
        if !entry.values.contains_key("token_no_default_policy") {
            policies.insert(DEFAULT.to_owned());
        }
        policies.retain(|name| {
            !matches("disallowed_policies", name) && !matches("disallowed_policies_glob", name)
        });
        Some(Principal {
            label: entry.address.path(),
            mounts: vec![entry.address.mount.clone()],
            policies,
            identity: None,
            fingerprint: Value::Null,
        })
    }

    /// Returns the principal of an entity or a group. A disabled entity has no policies.
    fn member(&self, key: &str, entry: &Entry<'_>) -> Principal {
        let groups = self.groups(key);
        let inherited = groups.iter().flat_map(|group| group.policies("policies"));
        let mut policies: BTreeSet<_> = entry.policies("policies").chain(inherited).collect();
        let mut label = entry.address.to_string();
        if !groups.is_empty() {
            let names: Vec<_> = groups
                .iter()
                .map(|group| group.address.name.as_str())
                .collect();
            label += &format!(" (in {})", names.join(", "));
        }
        if entry.address.kind() == Kind::Group {
            let alias = Address::new(&GROUP_ALIAS, "", &entry.address.name);
            let alias = self.objects.get(&alias.key()).into_iter();
            let mounts = alias.flat_map(|alias| names(alias.values, "auth"));
            return Principal {
                label,
                mounts: mounts.map(|name| auth_mount(name).mount).collect(),
                policies,
                identity: None,
                fingerprint: Value::Null,
            };
        }
        policies.insert(DEFAULT.to_owned());
        if entry.values.contains_key("disabled") {
            policies.clear();
        }
        let aliases = self.aliases.get(key).map_or(&[][..], Vec::as_slice);
        let alias = |alias: &Entry<'_>| {
            let metadata = alias
                .stored
                .map(|stored| string_map(&stored.data["metadata"]));
            let details = Alias {
                id: alias.id(),
                name: alias.values.get("name").map_or("", text).to_owned(),
                metadata: metadata.unwrap_or_default(),
                custom_metadata: alias.map("custom_metadata"),
            };
            (
                sample_id(&Address::for_mount(&alias.address.mount)),
                details,
            )
        };
        let group = |group: &Entry<'_>| Group {
            id: sample_id(group.address),
            name: group.address.name.clone(),
            metadata: group.map("metadata"),
        };
        let identity = Identity {
            id: entry.id(),
            name: entry.address.name.clone(),
            metadata: entry.map("metadata"),
            aliases: aliases.iter().map(alias).collect(),
            groups: groups.iter().map(group).collect(),
        };
        let parts = [entry].into_iter().chain(aliases).chain(&groups);
        let parts = parts.map(|part| {
            let fields = ["name", "metadata", "custom_metadata"].map(|name| part.values.get(name));
            json!([part.address.mount, part.address.name, fields])
        });
        Principal {
            label,
            mounts: aliases
                .iter()
                .map(|alias| alias.address.mount.clone())
                .collect(),
            policies,
            identity: Some(identity),
            fingerprint: parts.collect(),
        }
    }

    /// Returns the groups that contain an entity or a group, directly or through others.
    fn groups(&self, key: &str) -> Vec<Entry<'a>> {
        let (mut found, mut pending) = (BTreeSet::new(), vec![key]);
        while let Some(member) = pending.pop() {
            let parents = self.parents.get(member).into_iter().flatten();
            pending.extend(
                parents
                    .filter(|parent| found.insert(*parent))
                    .map(String::as_str),
            );
        }
        found
            .into_iter()
            .filter_map(|key| self.objects.get(key).copied())
            .collect()
    }
}
