//! Finds the login enforcements that apply to each auth method, group, entity and alias.

use std::collections::{BTreeMap, BTreeSet};

use tenure_backends::MountKind;

use crate::{
    model::{
        address::Address,
        mfa::{self, AUTH_TYPES},
        schema::Kind,
        value::{Values, names},
    },
    planning::access::world::{AliasKey, Entry, World, group_alias_key},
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
pub(super) struct Logins {
    pub set: LoginSet,
    pub label: String,
    /// The path and type of their auth method, if they all have the same one.
    pub mount: Option<(String, String)>,
}

/// The enforcements of one world.
pub(super) struct Coverage<'w> {
    pub world: &'w World<'w>,
    by_target: BTreeMap<LoginSet, Vec<Entry<'w>>>,
}

impl<'w> Coverage<'w> {
    pub fn new(world: &'w World<'w>) -> Self {
        let mut by_target = BTreeMap::<_, Vec<_>>::new();
        for enforcement in enforcements(world) {
            for target in targets(world, enforcement.values) {
                by_target.entry(target).or_default().push(enforcement);
            }
        }

        Self { world, by_target }
    }

    /// Returns the sets of logins that an enforcement may apply to.
    pub fn all_logins(&self) -> Vec<Logins> {
        if self.by_target.is_empty() {
            return Vec::new();
        }

        let mut all = Vec::new();
        for target in self.by_target.keys() {
            let label = match target {
                LoginSet::AuthType(name) => format!("every auth method of type {name}"),
                LoginSet::Id(id) => format!("the target {id}"),
                _ => continue,
            };
            all.push(self.logins(target.clone(), label, ""));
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

    pub fn object_logins(&self, address: &Address) -> Logins {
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

    /// Returns the sets that contain all of `logins`, including their own.
    pub fn supersets(&self, logins: &Logins) -> BTreeSet<LoginSet> {
        let world = self.world;
        let owners: Vec<&String> = match &logins.set {
            LoginSet::EntityAlias(alias) => Vec::from_iter(world.entities.get(alias)),
            LoginSet::GroupAlias(alias) => Vec::from_iter(world.external_groups.get(alias)),
            LoginSet::Object(key) => match world.objects.get(key) {
                Some(entry) => mapped_groups(entry)
                    .filter_map(|alias| world.external_groups.get(&alias))
                    .chain([key])
                    .collect(),
                None => Vec::new(),
            },
            LoginSet::AuthType(_) | LoginSet::Id(_) => Vec::new(),
        };

        let mut sets = BTreeSet::from([logins.set.clone()]);
        for owner in world.with_ancestors(owners) {
            sets.insert(LoginSet::Object(owner.address.key()));
        }

        if let Some((path, auth_type)) = &logins.mount {
            sets.insert(LoginSet::Object(Address::for_mount(path).key()));
            sets.insert(LoginSet::AuthType(auth_type.clone()));
        }

        sets
    }

    /// Returns the enforcements that apply to all of `logins`.
    pub fn matching(&self, logins: &Logins) -> Vec<Entry<'w>> {
        self.supersets(logins)
            .iter()
            .filter_map(|set| self.by_target.get(set))
            .flatten()
            .copied()
            .collect()
    }

    /// Returns whether `logins` need a code that would also satisfy `enforcement`.
    pub fn implies(&self, logins: &Logins, enforcement: Entry<'_>) -> bool {
        let accepted = methods(enforcement.values);

        self.matching(logins)
            .iter()
            .any(|own| methods(own.values).is_subset(&accepted))
    }

    /// Returns the enforcements on `logins` that have no equivalent in `other`.
    pub fn missing_from(&self, other: &Coverage<'_>, logins: &Logins) -> Vec<Entry<'w>> {
        let mut missing = self.matching(logins);
        missing.retain(|enforcement| !other.implies(logins, *enforcement));
        missing
    }
}

pub(super) fn enforcements<'w>(world: &'w World<'w>) -> impl Iterator<Item = Entry<'w>> {
    let entries = world.objects.values().copied();
    entries.filter(|entry| entry.address.kind() == Kind::MfaEnforcement)
}

pub(super) fn methods(enforcement: &Values) -> BTreeSet<&str> {
    names(enforcement, mfa::METHODS.field).collect()
}

/// Returns the targets of an enforcement, apart from those that do not exist in `world`.
pub(super) fn targets(world: &World<'_>, enforcement: &Values) -> BTreeSet<LoginSet> {
    let mut targets: BTreeSet<LoginSet> = names(enforcement, AUTH_TYPES)
        .map(|name| LoginSet::AuthType(name.to_owned()))
        .collect();

    for list in mfa::TARGET_LISTS {
        for entry in names(enforcement, list.field) {
            targets.extend(match world.get(&(list.to_address)(entry)) {
                Some(object) => Some(LoginSet::Object(object.address.key())),
                None => mfa::id_in_entry(entry).and_then(|id| target_by_id(world, id)),
            });
        }
    }

    targets
}

fn target_by_id(world: &World<'_>, id: &str) -> Option<LoginSet> {
    let snapshot = world.snapshot;

    match snapshot.unmanaged.iter().find(|stored| stored.id == id) {
        Some(stored) => Some(LoginSet::Object(stored.address.key())),
        None if snapshot.names.stale.contains(id) => None,
        None => Some(LoginSet::Id(id.to_owned())),
    }
}

/// Returns the group aliases that an LDAP user's mapping adds to the user's logins.
fn mapped_groups(entry: &Entry<'_>) -> impl Iterator<Item = AliasKey> {
    let mount = &entry.address.mount;

    names(entry.values, "groups")
        .filter(move |_| mount.starts_with("auth/"))
        .map(move |name| group_alias_key(mount, name))
}
