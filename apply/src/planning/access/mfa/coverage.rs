//! Finds the login enforcements that apply to each auth method, group, entity and alias.

use std::{collections::BTreeSet, ptr};

use tenure_access_model::{Alias, Enforcement, LoginScope};
use tenure_backends::MountKind;

use crate::{
    model::{
        address::{Address, TOKEN_METHOD},
        mfa::{self, AUTH_TYPES, IdList},
        schema::Kind,
        value::{Values, names},
    },
    planning::access::{
        token::Token,
        world::{AliasKey, Entry, World, group_alias_key},
    },
};

/// Identifies a set of logins in any world.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LoginSet {
    AuthType(String),
    /// An auth method, an entity, a group or an LDAP user's mapping, by its key.
    Object(String),
    EntityAlias(AliasKey),
    GroupAlias(AliasKey),
    /// A target that could not be read.
    Id(String),
}

/// A set of logins, as one world has it.
#[derive(Clone)]
pub(super) struct Logins {
    pub set: LoginSet,
    pub label: String,
    /// The path and type of their auth method, if they all have the same one.
    pub mount: Option<(String, String)>,
}

/// An enforcement of one world.
pub(super) struct Enforced<'w> {
    pub entry: Entry<'w>,
    pub rule: Enforcement,
}

/// The enforcements of one world.
pub(in crate::planning::access) struct Coverage<'w> {
    pub(super) world: &'w World<'w>,
    all: Vec<Enforced<'w>>,
}

impl<'w> Coverage<'w> {
    pub fn new(world: &'w World<'w>) -> Self {
        let all = enforcements(world)
            .map(|entry| Enforced {
                entry,
                rule: rule(world, entry.values),
            })
            .collect();

        Self { world, all }
    }

    /// Returns the names of the enforcements on every login with the entity and groups of `token` at
    /// the auth method `mount`. Without a mount, only the entity and the groups count.
    pub fn required(&self, mount: Option<&str>, token: &Token) -> Vec<&str> {
        if mount == Some(TOKEN_METHOD) {
            return Vec::new();
        }

        let entity = token.entity.as_deref();
        let holders = token.holders.iter().map(String::as_str);
        let groups = holders.filter(|key| Some(*key) != entity);

        let mut found = self.for_login(mount, entity, groups.collect());
        self.add_kept(&mut found, entity, mount);

        found
            .into_iter()
            .map(|enforced| enforced.entry.address.name.as_str())
            .collect()
    }

    /// Returns the names of the enforcements that cover an entity whichever groups `mount` reports.
    pub fn lasting(&self, entity: &str, mount: &str) -> BTreeSet<String> {
        let accessor = self.world.accessor(mount);
        let groups = self
            .world
            .directory
            .groups_after_login(Some(entity), &accessor, []);

        self.for_login(None, Some(entity), groups)
            .into_iter()
            .filter(|_| mount != TOKEN_METHOD)
            .map(|enforced| enforced.entry.address.name.clone())
            .collect()
    }

    /// Returns the names of the enforcements that cover these external groups, if they have their alias.
    pub fn for_reported(&self, groups: &[(&str, &Alias)]) -> BTreeSet<String> {
        let groups = groups.iter().filter_map(|(group, alias)| {
            let current = self.world.directory.group_alias(group, &alias.accessor)?;
            (current.name() == alias.name()).then_some(*group)
        });

        self.for_login(None, None, groups.collect())
            .into_iter()
            .map(|enforced| enforced.entry.address.name.clone())
            .collect()
    }

    /// Adds the enforcements that bars keep on an entity's login at `mount`, or on all of its logins.
    fn add_kept<'s>(
        &'s self,
        found: &mut Vec<&'s Enforced<'w>>,
        entity: Option<&str>,
        mount: Option<&str>,
    ) {
        let aliases = entity.and_then(|key| self.world.aliases.get(key));
        let logins = aliases
            .into_iter()
            .flatten()
            .map(|(alias, _)| alias)
            .filter(|(own, _)| own != TOKEN_METHOD && mount.is_none_or(|mount| mount == own));
        if logins.clone().next().is_none() {
            return;
        }

        for enforced in &self.all {
            let name = &enforced.entry.address.name;
            if logins
                .clone()
                .all(|alias| self.world.bars.keeps(alias, name))
                && !found.iter().any(|other| ptr::eq(*other, enforced))
            {
                found.push(enforced);
            }
        }
    }

    /// Returns whether an enforcement exists, but does not cover every login at `mount`.
    pub fn is_avoidable(&self, name: &str, mount: &str) -> bool {
        self.all.iter().any(|Enforced { entry, rule }| {
            entry.address.name == name && !rule.covers_mount(mount, self.world.method_type(mount))
        })
    }

    /// Returns the enforcements on a login with this entity and exactly these direct groups.
    pub(super) fn for_login(
        &self,
        mount: Option<&str>,
        entity: Option<&str>,
        groups: Vec<&str>,
    ) -> Vec<&Enforced<'w>> {
        let mount = mount.map(|path| (path, self.world.method_type(path)));
        self.covering(&self.world.directory.login_scope(mount, entity, groups))
    }

    fn covering(&self, scope: &LoginScope<'_>) -> Vec<&Enforced<'w>> {
        self.all
            .iter()
            .filter(|enforced| enforced.rule.covers(scope))
            .collect()
    }

    /// Returns the sets of logins that an enforcement may apply to.
    pub(super) fn all_logins(&self) -> Vec<Logins> {
        let mut all = Vec::new();
        if self.all.is_empty() {
            return all;
        }

        for Enforced { rule, .. } in &self.all {
            for name in &rule.types {
                let label = format!("every auth method of type {name}");
                all.push(self.logins(LoginSet::AuthType(name.clone()), label, ""));
            }

            let identities = rule.entities.iter().chain(&rule.groups);
            for id in identities.filter(|key| !self.world.objects.contains_key(*key)) {
                all.push(self.logins(LoginSet::Id(id.clone()), format!("the target {id}"), ""));
            }
        }

        for entry in self.world.objects.values() {
            let is_included = match entry.address.kind() {
                Kind::Mount(MountKind::Auth) | Kind::Entity | Kind::Group => true,
                _ => mapped_groups(entry).next().is_some(),
            };
            all.extend(is_included.then(|| self.object_logins(entry.address)));
        }

        for (key, alias) in self.world.aliases.values().flatten() {
            let set = match alias.address.kind() {
                Kind::EntityAlias => LoginSet::EntityAlias(key.clone()),
                _ => LoginSet::GroupAlias(key.clone()),
            };
            // The label omits the alias's name, which can be a role ID.
            all.push(self.logins(set, alias.address.to_string(), &key.0));
        }

        all
    }

    pub(super) fn object_logins(&self, address: &Address) -> Logins {
        let label = match address.kind() {
            Kind::Plain => address.path(),
            _ => address.to_string(),
        };

        self.logins(LoginSet::Object(address.key()), label, &address.mount)
    }

    fn logins(&self, set: LoginSet, label: String, mount: &str) -> Logins {
        let mount = (!mount.is_empty())
            .then(|| (mount.to_owned(), self.world.method_type(mount).to_owned()));

        Logins { set, label, mount }
    }

    /// Returns the keys of the objects that all logins of a set have.
    fn owners<'s>(&'s self, set: &'s LoginSet) -> Vec<&'s String> {
        let world = self.world;

        match set {
            LoginSet::EntityAlias(alias) => Vec::from_iter(world.entities.get(alias)),
            LoginSet::GroupAlias(alias) => Vec::from_iter(world.external_groups.get(alias)),
            LoginSet::Object(key) => match world.objects.get(key) {
                Some(entry) => mapped_groups(entry)
                    .filter_map(|alias| world.external_groups.get(&alias))
                    .chain([key])
                    .collect(),
                None => Vec::new(),
            },
            LoginSet::Id(id) => vec![id],
            LoginSet::AuthType(_) => Vec::new(),
        }
    }

    /// Returns the sets that contain all of `logins`, including their own.
    pub(super) fn supersets(&self, logins: &Logins) -> BTreeSet<LoginSet> {
        let mut sets = BTreeSet::from([logins.set.clone()]);
        for owner in self.world.with_ancestors(self.owners(&logins.set)) {
            sets.insert(LoginSet::Object(owner.address.key()));
        }

        if let Some((path, auth_type)) = &logins.mount {
            sets.insert(LoginSet::Object(Address::for_mount(path).key()));
            sets.insert(LoginSet::AuthType(auth_type.clone()));
        }

        sets
    }

    /// Returns the enforcements that apply to all of `logins`.
    pub(super) fn matching(&self, logins: &Logins) -> Vec<&Enforced<'w>> {
        let mount = match (&logins.set, &logins.mount) {
            (LoginSet::AuthType(name), _) => Some(("", name.as_str())),
            (_, Some((path, name))) => Some((path.as_str(), name.as_str())),
            (_, None) => None,
        };

        // Entities and groups share no key, so an owner can be tried as both.
        let owners = self.owners(&logins.set);
        let entity = owners.last().map(|key| key.as_str());
        let groups = owners.iter().map(|key| key.as_str());

        let mut found = self.covering(&self.world.directory.login_scope(mount, entity, groups));
        self.add_kept(&mut found, entity, mount.map(|(path, _)| path));
        found
    }

    /// Returns whether `logins` need a code that would also satisfy `rule`.
    pub(super) fn implies(&self, logins: &Logins, rule: &Enforcement) -> bool {
        self.matching(logins)
            .iter()
            .any(|own| own.rule.implies(rule))
    }

    /// Returns the enforcements on `logins` that have no equivalent in `other`.
    pub(super) fn missing_from(&self, other: &Coverage<'_>, logins: &Logins) -> Vec<Entry<'w>> {
        if let LoginSet::EntityAlias(alias @ (mount, name)) = &logins.set
            && !other.world.entities.contains_key(alias)
            && other.world.bars.denies(mount, name)
        {
            return Vec::new();
        }

        self.matching(logins)
            .into_iter()
            .filter(|enforced| !other.implies(logins, &enforced.rule))
            .map(|enforced| enforced.entry)
            .collect()
    }
}

pub(super) fn enforcements<'w>(world: &'w World<'w>) -> impl Iterator<Item = Entry<'w>> {
    let entries = world.objects.values().copied();
    entries.filter(|entry| entry.address.kind() == Kind::MfaEnforcement)
}

pub(super) fn methods(enforcement: &Values) -> BTreeSet<&str> {
    names(enforcement, mfa::METHODS.field).collect()
}

/// Converts an enforcement to the shared model, without the targets that do not exist in `world`.
/// The key of an MFA method is its name, and that of an auth method is its path.
pub(super) fn rule(world: &World<'_>, enforcement: &Values) -> Enforcement {
    Enforcement {
        methods: methods(enforcement)
            .into_iter()
            .map(str::to_owned)
            .collect(),
        types: names(enforcement, AUTH_TYPES).map(str::to_owned).collect(),
        mounts: names(enforcement, mfa::MOUNTS.field)
            .filter_map(|name| world.get(&(mfa::MOUNTS.to_address)(name)))
            .map(|mount| mount.address.mount.clone())
            .collect(),
        groups: identity_keys(world, enforcement, mfa::GROUPS),
        entities: identity_keys(world, enforcement, mfa::ENTITIES),
    }
}

fn identity_keys(world: &World<'_>, enforcement: &Values, list: IdList) -> BTreeSet<String> {
    names(enforcement, list.field)
        .filter_map(|entry| match world.get(&(list.to_address)(entry)) {
            Some(object) => Some(object.address.key()),
            None => key_for_id(world, mfa::id_in_entry(entry)?),
        })
        .collect()
}

/// A target that could not be read has its ID as its key.
fn key_for_id(world: &World<'_>, id: &str) -> Option<String> {
    let snapshot = world.snapshot;

    match snapshot.unmanaged.iter().find(|stored| stored.id == id) {
        Some(stored) => Some(stored.address.key()),
        None if snapshot.names.stale.contains(id) => None,
        None => Some(id.to_owned()),
    }
}

/// Returns the group aliases that an LDAP user's mapping adds to the user's logins.
fn mapped_groups(entry: &Entry<'_>) -> impl Iterator<Item = AliasKey> {
    let mount = &entry.address.mount;

    names(entry.values, "groups")
        .filter(move |_| mount.starts_with("auth/"))
        .map(move |name| group_alias_key(mount, name))
}
