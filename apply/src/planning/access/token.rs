//! Builds the policies and the identity that a principal contributes to a token, as a login does.

use std::collections::{BTreeMap, BTreeSet};

use tenure_access_model::{Subject, login_policies};
use tenure_backends::AliasName;
use tenure_core::policy::{Alias, Group, Identity};

use super::{
    DEFAULT,
    methods::fixed_metadata,
    principals::{Principal, Role, is_user, token_role},
    unify::Assignment,
    world::{Entry, World, group_alias_key},
};
use crate::model::{
    address::{Address, TOKEN_METHOD, auth_method},
    names::alias_for_role,
    value::names,
};

/// Stands for the name of an AppRole's alias, which is a credential.
pub(super) const ROLE_ID: &str = "<role ID>";

/// A token, or the part of one that a principal contributes.
#[derive(Clone, Default)]
pub(super) struct Token {
    /// The policies, each with the objects that attach it.
    pub policies: BTreeMap<String, BTreeSet<String>>,
    /// The policies that only restrict the token.
    pub restricting: BTreeSet<String>,
    /// Whether the policies of its entity and groups only restrict the token.
    is_confined: bool,
    pub identity: Identity,
    /// The IDs of the groups in `identity` that fill only the templates of restrictions.
    pub restricting_groups: BTreeSet<String>,
    /// The key of the entity.
    pub entity: Option<String>,
    /// The keys of the entity and of all groups.
    pub holders: Vec<String>,
    /// Whether the token is known to have this entity, or a new one if there is none.
    is_identified: bool,
    pub is_disabled: bool,
    /// Whether the token exists, so that its variables have no unknown values.
    pub is_existing: bool,
    /// The values that are tried in place of some placeholders.
    tried_values: Assignment,
    /// The metadata that every login gives an alias, by accessor, if logins can change the rest.
    fixed_metadata: BTreeMap<String, BTreeMap<String, String>>,
    /// Whether the rest has been removed, to be filled with placeholders.
    is_after_next_login: bool,
}

impl Token {
    /// Returns a token that has only one policy.
    pub fn with_policy(name: &str) -> Self {
        let mut token = Self::default();
        token.attach([name.to_owned()], "");
        token
    }

    /// Returns an existing token with these policies, and with its entity's part if it has one.
    pub fn existing(policies: &[String], entity: Option<&Self>, is_confined: bool) -> Self {
        let mut token = entity.cloned().unwrap_or_default();
        if is_confined {
            token.restricting = token.policies.keys().cloned().collect();
        }

        token.attach(policies.iter().cloned(), "the token");
        token.is_existing = true;
        token
    }

    /// Returns whether the token has a policy that grants to it.
    pub fn is_granted(&self, policy: &str) -> bool {
        self.policies.contains_key(policy) && !self.restricting.contains(policy)
    }

    fn is_granted_group(&self, id: &str) -> bool {
        self.identity.groups.iter().any(|group| group.id == id)
            && !self.restricting_groups.contains(id)
    }

    /// Returns the token with these values in place of its placeholders. A new login also replaces
    /// the metadata of the last one, even for the entity's existing tokens.
    pub fn with_values(&self, values: &Assignment) -> Self {
        let mut token = self.clone();
        token.tried_values.clone_from(values);
        token.is_after_next_login = true;

        for (accessor, alias) in &mut token.identity.aliases {
            if let Some(role_id) = values.get(ROLE_ID).filter(|_| alias.name == ROLE_ID) {
                alias.name.clone_from(role_id);
            }
            if let Some(fixed) = self.fixed_metadata.get(accessor) {
                alias.metadata.clone_from(fixed);
            }
        }

        token
    }

    /// Returns the token with placeholders for the metadata that each login replaces, if it has any.
    pub fn after_next_login(&self) -> Option<Self> {
        (!self.fixed_metadata.is_empty()).then(|| self.with_values(&Assignment::new()))
    }

    /// Returns the token that has both parts.
    pub fn with(mut self, other: &Self) -> Self {
        let is_granted = |name: &&String| {
            (self.is_granted(name) && !other.is_confined)
                || (other.is_granted(name) && !self.is_confined)
        };
        let names = self.policies.keys().chain(other.policies.keys());
        self.restricting = names.filter(|name| !is_granted(name)).cloned().collect();
        self.is_confined |= other.is_confined;

        let restricting = &self.restricting_groups | &other.restricting_groups;
        self.restricting_groups = restricting
            .into_iter()
            .filter(|id| !self.is_granted_group(id) && !other.is_granted_group(id))
            .collect();

        for (name, sources) in &other.policies {
            self.policies
                .entry(name.clone())
                .or_default()
                .extend(sources.iter().cloned());
        }
        let mut identity = other.identity.clone();
        if other.is_identified {
            std::mem::swap(&mut self.identity, &mut identity);
            (self.entity, self.is_identified) = (other.entity.clone(), true);
            self.fixed_metadata.clone_from(&other.fixed_metadata);
        }
        self.identity.groups.extend(identity.groups);
        self.holders.extend_from_slice(&other.holders);
        self.is_disabled |= other.is_disabled;
        self
    }

    /// Returns a value that differs between identities that may fill a template differently.
    pub fn fingerprint(&self) -> impl PartialEq + use<'_> {
        let Identity {
            id,
            name,
            metadata,
            aliases,
            groups,
        } = &self.identity;
        let aliases = aliases
            .iter()
            .map(|(mount, one)| (mount, &one.name, &one.metadata, &one.custom_metadata));
        let groups = groups.iter().map(|group| (&group.id, &group.metadata));
        (
            id,
            name,
            metadata,
            Vec::from_iter(aliases),
            Vec::from_iter(groups),
            &self.restricting_groups,
        )
    }

    fn attach(&mut self, policies: impl IntoIterator<Item = String>, source: &str) {
        for name in policies {
            self.restricting.remove(&name);
            self.policies
                .entry(name)
                .or_default()
                .insert(source.to_owned());
        }
    }

    /// Returns the identity. Each of `variables` whose value is not known before a login has its own
    /// name in angle brackets as its value.
    pub fn identity_for<'v>(&self, variables: impl Iterator<Item = &'v String>) -> Identity {
        let mut identity = self.identity.clone();
        let variables = variables
            .filter(|variable| self.is_open(variable) && value(&self.identity, variable).is_none());
        for variable in variables {
            self.add_placeholder(&mut identity, variable);
        }
        identity
    }

    /// Returns whether a login can still give a variable its value.
    fn is_open(&self, variable: &str) -> bool {
        !self.is_existing
            || (self.is_after_next_login
                && metadata_accessor(variable)
                    .is_some_and(|accessor| self.fixed_metadata.contains_key(accessor)))
    }

    fn add_placeholder(&self, identity: &mut Identity, variable: &str) -> Option<()> {
        let placeholder = format!("<{}>", variable.replace('/', ":"));
        let (field, id, name, metadata) =
            if let Some(rest) = variable.strip_prefix("identity.entity.aliases.") {
                let (accessor, field) = rest.split_once('.')?;
                let is_custom = field.starts_with("custom_");
                if self.is_identified && (is_custom || !identity.aliases.contains_key(accessor)) {
                    return None;
                }

                let alias = identity.aliases.entry(accessor.to_owned()).or_default();
                let metadata = if is_custom {
                    &mut alias.custom_metadata
                } else {
                    &mut alias.metadata
                };
                (field, &mut alias.id, &mut alias.name, metadata)
            } else if let Some(field) = variable.strip_prefix("identity.entity.") {
                if self.is_identified && field.starts_with("metadata.") {
                    return None;
                }
                (
                    field,
                    &mut identity.id,
                    &mut identity.name,
                    &mut identity.metadata,
                )
            } else {
                let (index, rest) = variable.strip_prefix("identity.groups.")?.split_once('.')?;
                let (key, field) = rest.split_once('.')?;
                let is_match = |group: &Group| {
                    key == if index == "ids" {
                        &group.id
                    } else {
                        &group.name
                    }
                };
                if self.is_identified || self.identity.groups.iter().any(is_match) {
                    return None;
                }

                if !identity.groups.iter().any(is_match) {
                    let mut group = Group::default();
                    key.clone_into(if index == "ids" {
                        &mut group.id
                    } else {
                        &mut group.name
                    });
                    identity.groups.push(group);
                }

                let group = identity.groups.iter_mut().find(|group| is_match(group))?;
                (field, &mut group.id, &mut group.name, &mut group.metadata)
            };

        let value = match field.split_once('.') {
            Some((_, key)) => metadata.entry(key.to_owned()).or_default(),
            None if field == "id" => id,
            None => name,
        };
        let tried = self.tried_values.get(&placeholder).cloned();
        value
            .is_empty()
            .then(|| *value = tried.unwrap_or(placeholder))
    }
}

/// Returns the value of a template variable.
pub(super) fn value(identity: &Identity, variable: &str) -> Option<String> {
    identity.fill(&["{{", variable, "}}"].concat(), |_| true)
}

/// Returns the accessor of the alias whose login metadata a variable names.
pub(super) fn metadata_accessor(variable: &str) -> Option<&str> {
    let (accessor, field) = variable
        .strip_prefix("identity.entity.aliases.")?
        .split_once('.')?;
    field.starts_with("metadata.").then_some(accessor)
}

/// Builds the tokens of one world.
pub(super) struct Issuer<'w> {
    pub world: &'w World<'w>,
}

impl Issuer<'_> {
    /// Returns `None` if the principal does not exist in this world.
    pub fn token(&self, principal: &Principal) -> Option<Token> {
        let world = self.world;
        let address = &principal.address;
        let mut token = Token::default();
        let alias = principal.aliases.first();

        match principal.role {
            Role::Login => token = self.log_in(address)?,
            Role::Request => {
                let is_issued = token_role(world.get(address)?.values).issues(&principal.policy);
                (is_issued && world.policies.contains_key(principal.policy.as_str()))
                    .then_some(())?;
                token.attach([principal.policy.clone()], &address.path());
            }
            Role::Entity => self.add_entity(&mut token, world.get(address)?, &[]),
            Role::EntityAlias => {
                if let Some(entity) = world
                    .entities
                    .get(alias?)
                    .and_then(|key| world.objects.get(key))
                {
                    self.add_entity(&mut token, *entity, &[]);
                } else if let Some((mount, name)) = alias
                    && world.mount(mount).is_some()
                {
                    self.add_new_entity(&mut token, mount, name);
                }
            }
            Role::Group => self.add_groups(&mut token, [&world.get(address)?.address.key()]),
            Role::GroupAlias => self.add_groups(&mut token, world.external_groups.get(alias?)),
            Role::Mapping => self.add_mapping(&mut token, &address.path()),
        }

        // With an alias, the role's tokens get that entity's grants instead.
        if principal.role.is_login()
            && auth_method(address) == Some(TOKEN_METHOD)
            && let Some(role) = world.get(address)
        {
            token.is_confined = token_role(role.values).has_policy_lists()
                && !role.values.contains_key("allowed_entity_aliases")
                && !world.snapshot.predates_version_10;
        }

        let aliases = token.entity.as_ref().and_then(|key| world.aliases.get(key));
        for ((mount, _), alias) in aliases.into_iter().flatten() {
            if let Some(fixed) = fixed_metadata(world, *alias) {
                token
                    .fixed_metadata
                    .insert(self.world.accessor(mount), fixed);
            }
        }

        Some(token)
    }

    /// Adds the entity that a first login creates, which has only that login's alias.
    fn add_new_entity(&self, token: &mut Token, mount: &str, name: &str) {
        let is_role_id = self.world.has_alias_names(mount, AliasName::RoleId);
        let alias = Alias {
            name: if is_role_id { ROLE_ID } else { name }.to_owned(),
            ..Alias::default()
        };

        token
            .identity
            .aliases
            .insert(self.world.accessor(mount), alias);
        token.is_identified = true;
        token.is_disabled = self.world.bars.denies(mount, name);
    }

    fn log_in(&self, address: &Address) -> Option<Token> {
        let world = self.world;
        let mount = auth_method(address)?;
        let mut token = Token::default();
        let method = address
            .r#type
            .backend
            .map_or("token", |backend| backend.name);
        world.mount(mount)?;

        let own = world.get(address);
        let config = format!("{mount}/config");
        let settings = match world.logins(mount) {
            Some(logins) if logins.admits_without_role => world.objects.get(&config).copied(),
            _ => Some(own?),
        };

        let listed = own.iter().flat_map(Entry::policies);
        let no_default =
            settings.is_some_and(|entry| entry.values.contains_key("token_no_default_policy"));
        token.attach(login_policies(listed, no_default), &address.path());
        if let Some(entry) = settings {
            token.attach(entry.policies(), &entry.address.path());
        }
        if let Some(role) = own.map(|entry| token_role(entry.values)) {
            token.policies.retain(|name, _| !role.disallows(name));
        }

        if method == "github" {
            self.add_mapping(&mut token, &format!("{mount}/map/teams/{DEFAULT}"));
            self.add_mapping(&mut token, &format!("{mount}/map/users/{DEFAULT}"));
        }

        let alias = match method {
            _ if world.has_alias_names(mount, AliasName::RoleId) => alias_for_role(&address.name),
            "ldap" if is_user(address) => address.name.clone(),
            _ if is_user(address) => address.name.to_lowercase(),
            _ => return Some(token),
        };

        let external = |name: &str| world.external_groups.get(&group_alias_key(mount, name));
        match world
            .entities
            .get(&world.alias_key(mount, &alias))
            .and_then(|key| world.objects.get(key))
        {
            Some(entity) => {
                // The next login replaces the groups that came from the user's mapping.
                let old = world.snapshot.objects.get(&address.key()).into_iter();
                let old = old
                    .flat_map(|old| names(&old.values, "groups"))
                    .filter_map(external);
                self.add_entity(&mut token, *entity, &Vec::from_iter(old));
            }
            None => self.add_new_entity(&mut token, mount, &alias),
        }

        for group in own.iter().flat_map(|user| names(user.values, "groups")) {
            self.add_mapping(&mut token, &format!("{mount}/groups/{group}"));
            self.add_groups(&mut token, external(group));
        }

        Some(token)
    }

    fn add_mapping(&self, token: &mut Token, path: &str) {
        let world = self.world;
        // A key has the mapping's name in lower case.
        let found = path.match_indices('/').find_map(|(index, _)| {
            let (parent, name) = path.split_at(index);
            world
                .objects
                .get(&format!("{parent}{}", name.to_lowercase()))
        });
        if let Some(entry) = found
            .filter(|entry| !world.keeps_case(&entry.address.mount) || entry.address.path() == path)
        {
            token.attach(entry.policies(), &entry.address.path());
        }
    }

    /// Adds an entity and its groups, apart from the direct groups in `left`.
    fn add_entity(&self, token: &mut Token, entity: Entry<'_>, left: &[&String]) {
        let key = entity.address.key();
        let directory = &self.world.directory;
        let groups = directory
            .parents(&key)
            .filter(|group| !left.contains(group));
        let subject = directory.subject_with_groups(Some(&key), groups.map(String::as_str));

        self.add_holders(token, &subject);
        token.identity = subject.identity;
        token.is_disabled = entity.values.contains_key("disabled");
        (token.entity, token.is_identified) = (Some(key), true);
    }

    fn add_groups<'k>(&'k self, token: &mut Token, keys: impl IntoIterator<Item = &'k String>) {
        let keys = keys.into_iter().map(String::as_str);
        let subject = self.world.directory.subject_with_groups(None, keys);

        self.add_holders(token, &subject);
        token.identity.groups.extend(subject.identity.groups);
    }

    fn add_holders(&self, token: &mut Token, subject: &Subject<'_>) {
        for &(key, holder) in &subject.holders {
            let Some(entry) = self.world.objects.get(key) else {
                continue;
            };

            let restricting = Vec::from_iter(
                holder
                    .policies
                    .iter()
                    .filter(|name| subject.restricting.contains(key) && !token.is_granted(name)),
            );
            token.attach(holder.policies.iter().cloned(), &entry.address.to_string());
            token.restricting.extend(restricting.into_iter().cloned());
            token.holders.push(key.to_owned());

            if !subject.restricting.contains(key) {
                token.restricting_groups.remove(&holder.id);
            } else if !token.is_granted_group(&holder.id) {
                token.restricting_groups.insert(holder.id.clone());
            }
        }
    }
}
