//! Finds everyone who has policies, and which of them can be parts of one token.
//!
//! A token has one login, at most one entity, and any number of groups. A single rule decides on a
//! path, so whatever such a token gains or loses, two of its parts together gain or lose too: the
//! one with the old rule, and the one with the new. Single principals and pairs are therefore enough,
//! apart from the entity that fills their templates.

use std::collections::{BTreeMap, BTreeSet};

use tenure_access_model::TokenRole;
use tenure_backends::{AliasName, LoginSupport};
use tenure_core::{policy::DEFAULT_POLICY_TEXT, token::matches_glob};

use super::{
    DEFAULT,
    world::{AliasKey, Entry, World},
};
use crate::model::{
    address::{Address, TOKEN_METHOD, auth_method},
    names::role_of_alias,
    schema::Kind,
    value::{Values, names, strings, text},
};

/// The part that a principal has in a token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// A user or a role, or the `config` that applies to all of an auth method's users.
    Login,
    /// A token role, with the one policy that a caller requests from it.
    Request,
    Entity,
    /// Whichever entity an alias has, if that changes.
    EntityAlias,
    Group,
    /// Whichever external group an alias has, if that changes.
    GroupAlias,
    /// The mapping of an LDAP group or a GitHub team.
    Mapping,
}

impl Role {
    /// Returns the part of an object that has policies.
    pub fn for_address(address: &Address) -> Option<Self> {
        let r#type = address.r#type;
        match address.kind() {
            Kind::Entity => return Some(Self::Entity),
            Kind::Group => return Some(Self::Group),
            _ => auth_method(address).and(r#type.field(r#type.resource.policies_field))?,
        };

        // GitHub applies the mapping named `default` to every user.
        let is_default = r#type.resource.parent() == Some("map/users") && address.name == DEFAULT;
        if is_default || is_in(address, |logins| logins.group_directory) {
            Some(Self::Mapping)
        } else {
            Some(Self::Login)
        }
    }

    pub(super) fn is_login(self) -> bool {
        self <= Self::Request
    }

    pub(super) fn is_entity(self) -> bool {
        matches!(self, Self::Entity | Self::EntityAlias)
    }
}

/// Someone who has policies in at least one of the compared worlds.
pub(super) struct Principal {
    pub role: Role,
    pub address: Address,
    pub label: String,
    /// The policy of a [`Role::Request`].
    pub policy: String,
    /// An entity's or a group's aliases. A login or a mapping has its auth method, with each pattern
    /// of the aliases that a token role allows.
    pub aliases: BTreeSet<AliasKey>,
    /// The names under which an entity logs in, each with its auth method. They include no role ID.
    pub login_names: Vec<(String, String)>,
    /// Whether this is a token role whose tokens have their creator's entity.
    inherits_entity: bool,
}

impl Principal {
    /// Returns the login names in the form "ann at auth/oidc".
    pub fn logins(&self) -> Vec<String> {
        self.login_names
            .iter()
            .map(|(name, mount)| format!("{name} at {mount}"))
            .collect()
    }

    pub fn mounts(&self) -> impl Iterator<Item = &String> {
        self.aliases.iter().map(|(mount, _)| mount)
    }

    /// Returns whether a client of this login can have the entity with this alias, unless the
    /// login's own token already has it.
    fn admits(&self, (mount, name): &AliasKey) -> bool {
        let method = self
            .address
            .r#type
            .backend
            .and_then(|backend| backend.alias_name());
        self.inherits_entity
            || self.aliases.iter().any(|(own, pattern)| {
                own == mount
                    && match method {
                        None => matches_glob(pattern, &name.to_lowercase()),
                        Some(AliasName::RoleId) => role_of_alias(name).is_none(),
                        Some(AliasName::StoredUser | AliasName::External) => {
                            !is_user(&self.address)
                        }
                    }
            })
    }
}

/// Returns whether a login is that of one user, whose alias has the same name.
pub(crate) fn is_user(address: &Address) -> bool {
    is_in(address, |logins| logins.user_directory)
}

/// Returns whether an object is in a directory that its auth method declares.
fn is_in(address: &Address, directory: fn(&LoginSupport) -> Option<&'static str>) -> bool {
    let r#type = address.r#type;
    let logins = r#type.backend.and_then(|backend| backend.logins.as_ref());
    let directory = logins.and_then(directory);
    directory.is_some_and(|directory| directory.strip_suffix('/') == r#type.resource.parent())
}

/// Returns whether a policy is the built-in `default`, which only lets a token manage itself.
pub(super) fn is_built_in_default(name: &str, values: &Values) -> bool {
    let source = values.get("policy").map_or("", text);
    name == DEFAULT && source.trim_end() == DEFAULT_POLICY_TEXT.trim_end()
}

/// Returns the policy lists in the fields of a token role.
pub(super) fn token_role(values: &Values) -> TokenRole {
    TokenRole::from_fields(|name| values.get(name))
}

/// The principals of several worlds.
pub(super) struct Principals {
    /// Sorted by role.
    pub all: Vec<Principal>,
    /// The indexes of the principals at each auth method.
    by_mount: BTreeMap<String, BTreeSet<usize>>,
    /// The auth methods that share an entity with each one. The entity keeps its external groups.
    linked: BTreeMap<String, BTreeSet<String>>,
}

type Found = BTreeMap<(Role, String, String), Principal>;

impl Principals {
    /// Labels come from the last world that has the principal.
    pub fn new(worlds: &[&World<'_>]) -> Self {
        let mut found = Found::new();
        for world in worlds {
            for (key, entry) in &world.objects {
                add_object(&mut found, world, key, *entry);
            }
            add_moved_aliases(&mut found, world, worlds);
        }
        let all: Vec<_> = found.into_values().collect();

        let mut by_mount = BTreeMap::<_, BTreeSet<_>>::new();
        let mut linked = BTreeMap::<_, BTreeSet<_>>::new();
        for (index, principal) in all.iter().enumerate() {
            for mount in principal.mounts() {
                by_mount.entry(mount.clone()).or_default().insert(index);
                linked
                    .entry(mount.clone())
                    .or_default()
                    .extend(principal.mounts().cloned());
            }
        }

        if all.iter().any(|principal| principal.inherits_entity) {
            for near in linked.values_mut() {
                near.insert(TOKEN_METHOD.to_owned());
            }
            linked.insert(TOKEN_METHOD.to_owned(), by_mount.keys().cloned().collect());
        }

        Self {
            all,
            by_mount,
            linked,
        }
    }

    /// Leaves a principal out of [`Self::neighbours`].
    pub fn hide(&mut self, index: usize) {
        for mount in self.all[index].mounts() {
            self.by_mount
                .entry(mount.clone())
                .or_default()
                .remove(&index);
        }
    }

    /// Returns the index of each entity, by its ID and by those that were merged into it.
    pub fn entities_by_id<'w>(&self, world: &World<'w>) -> BTreeMap<&'w str, usize> {
        let mut entities = BTreeMap::new();
        for (index, principal) in self
            .all
            .iter()
            .enumerate()
            .filter(|(_, one)| one.role == Role::Entity)
        {
            if let Some(stored) = world.get(&principal.address).and_then(|entry| entry.stored) {
                let ids = strings(&stored.data["merged_entity_ids"]).chain([stored.id.as_str()]);
                entities.extend(ids.map(|id| (id, index)));
            }
        }
        entities
    }

    /// Returns the indexes of the principals that may satisfy [`Self::can_combine`].
    pub fn neighbours(&self, principal: &Principal) -> BTreeSet<usize> {
        let mounts = principal
            .mounts()
            .filter_map(|mount| self.linked.get(mount));
        mounts
            .flatten()
            .filter_map(|mount| self.by_mount.get(mount))
            .flatten()
            .copied()
            .collect()
    }

    /// Returns whether one token can have the policies of both principals.
    pub fn can_combine(&self, one: usize, other: usize) -> bool {
        let first = &self.all[one.min(other)];
        let second = &self.all[one.max(other)];
        let is_near = |mount: &String| match second.role {
            Role::Mapping if first.role.is_login() => second.mounts().any(|own| own == mount),
            _ => self
                .linked
                .get(mount)
                .is_some_and(|near| second.mounts().any(|own| near.contains(own))),
        };
        match second.role {
            _ if one == other => false,
            Role::Login | Role::Request => false,
            Role::Entity | Role::EntityAlias => {
                first.role.is_login() && second.aliases.iter().any(|alias| first.admits(alias))
            }
            Role::Group | Role::GroupAlias | Role::Mapping => first.mounts().any(is_near),
        }
    }

    /// Returns the label of a token with these parts.
    pub fn label(&self, parts: &[usize]) -> String {
        let labels = BTreeSet::from_iter(parts)
            .into_iter()
            .map(|part| self.all[*part].label.as_str());
        Vec::from_iter(labels).join(" with ")
    }
}

fn add(found: &mut Found, key: String, mut principal: Principal) {
    let key = (principal.role, key, principal.policy.clone());
    if let Some(old) = found.remove(&key) {
        principal.aliases.extend(old.aliases);
        principal.inherits_entity |= old.inherits_entity;
    }
    found.insert(key, principal);
}

fn add_object(found: &mut Found, world: &World<'_>, key: &str, entry: Entry<'_>) {
    let address = entry.address;
    let Some(role) = Role::for_address(address) else {
        return;
    };

    let mut aliases: BTreeSet<_> = world
        .aliases
        .get(key)
        .into_iter()
        .flatten()
        .map(|(alias, _)| alias.clone())
        .collect();
    let mut label = address.to_string();
    if let Some(mount) = auth_method(address) {
        let patterns = names(entry.values, "allowed_entity_aliases").chain([""]);
        aliases.extend(patterns.map(|pattern| (mount.to_owned(), pattern.to_lowercase())));
        label = address.path();
    }

    let groups = world.with_ancestors(world.parents(key));
    if !groups.is_empty() {
        let names: Vec<_> = groups
            .iter()
            .map(|group| group.address.name.as_str())
            .collect();
        label += &format!(" (in {})", names.join(", "));
    }

    let principal = |role, policy: &str| Principal {
        role,
        address: address.clone(),
        label: label.clone(),
        policy: policy.to_owned(),
        aliases: aliases.clone(),
        login_names: login_names(world, key),
        inherits_entity: auth_method(address) == Some(TOKEN_METHOD)
            && !entry.values.contains_key("orphan"),
    };
    add(found, key.to_owned(), principal(role, ""));

    if auth_method(address) == Some(TOKEN_METHOD) {
        let lists = token_role(entry.values);

        // A caller can leave out the policies that restrict another one.
        for (name, values) in &world.policies {
            if lists.issues(name) && !is_built_in_default(name, values) {
                add(found, key.to_owned(), principal(Role::Request, name));
            }
        }
    }
}

fn login_names(world: &World<'_>, key: &str) -> Vec<(String, String)> {
    let aliases = world.aliases.get(key).into_iter().flatten();
    let names = aliases
        .filter(|(_, alias)| alias.address.kind() == Kind::EntityAlias)
        .filter_map(|((mount, _), alias)| {
            let name = if world.is_role_id(*alias) {
                role_of_alias(alias.text("name"))?
            } else {
                alias.text("name")
            };
            Some((name.to_owned(), mount.clone()))
        });
    names.collect()
}

/// Returns the label of the login or the external group that an alias stands for.
pub(super) fn alias_label(world: &World<'_>, (mount, name): &AliasKey, alias: Entry<'_>) -> String {
    if world.is_role_id(alias) {
        // A role ID is a credential.
        role_of_alias(name).map_or_else(
            || alias.address.to_string(),
            |role| format!("{mount}/role/{role}"),
        )
    } else if alias.address.kind() == Kind::EntityAlias {
        format!("the login {name:?} of {mount}")
    } else {
        format!("the external group {name:?} of {mount}")
    }
}

/// Adds the aliases of `world` that have another owner, or none, in one of `worlds`.
fn add_moved_aliases(found: &mut Found, world: &World<'_>, worlds: &[&World<'_>]) {
    for (owner, aliases) in &world.aliases {
        for (alias @ (mount, name), entry) in aliases {
            let is_entity = entry.address.kind() == Kind::EntityAlias;
            let is_moved = worlds.iter().any(|other| {
                let owners = if is_entity {
                    &other.entities
                } else {
                    &other.external_groups
                };
                owners.get(alias) != Some(owner)
            });

            // The login's own token has these entities.
            let is_known = is_entity
                && (world.has_alias_names(mount, AliasName::StoredUser)
                    || role_of_alias(name).is_some());
            if is_moved && !is_known {
                let principal = Principal {
                    role: if is_entity {
                        Role::EntityAlias
                    } else {
                        Role::GroupAlias
                    },
                    address: entry.address.clone(),
                    label: alias_label(world, alias, *entry),
                    policy: String::new(),
                    aliases: BTreeSet::from([alias.clone()]),
                    login_names: Vec::new(),
                    inherits_entity: false,
                };
                add(found, format!("{mount}\n{name}"), principal);
            }
        }
    }
}
