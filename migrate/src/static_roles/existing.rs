//! Protects the static roles that Tenure already has. After a handover, such a role holds the only
//! copy of its password, so a rerun must keep the role and everything that it needs.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tenure_core::token::matches_glob;

use super::{
    DIRECTORY, entry_name,
    role::{Part, StaticRole},
};
use crate::{
    compare::{strings, text},
    error::{Error, Result},
    migration::Migration,
    mounts::Mount,
    policies::PASSWORD,
    record::Record,
    server::Server,
};

const BACKEND: &str = "database";

/// The static roles of one of Tenure's mounts, before this run.
pub(super) struct ExistingRoles {
    roles: BTreeMap<String, StaticRole>,
    /// The names of the roles that rotate a user's password, by connection and user.
    rotating: HashMap<(String, String), BTreeSet<String>>,
    /// The names of the earlier copies that the source did not list.
    handed_over: Vec<String>,
    /// The names of the roles that only Tenure manages and that their connection allows now, by
    /// connection. `None` if Tenure could not be read.
    served: Option<BTreeMap<String, Vec<String>>>,
}

impl ExistingRoles {
    /// Reads the roles of a mount. `originals` are the sorted names on the source.
    pub async fn read(migration: &Migration, mount: &Mount, originals: &[String]) -> Self {
        let directory = &format!("{}{DIRECTORY}", mount.path);
        let read = async {
            let roles = read_roles(migration, directory).await?;
            let served = find_served(migration, mount, &roles, originals).await?;
            Ok((roles, Some(served)))
        };

        let read = read.await;
        migration.report_failure(directory, &read);
        let (roles, served) = read.unwrap_or_default();

        let mut rotating: HashMap<_, BTreeSet<_>> = HashMap::new();
        for (name, role) in roles.iter().filter(|(_, role)| role.is_rotating()) {
            for user in role.users() {
                let key = (role.connection().to_owned(), user.to_owned());
                rotating.entry(key).or_default().insert(name.clone());
            }
        }

        let handed_over = roles
            .keys()
            .filter(|name| originals.binary_search(name).is_err())
            .filter(|name| migration.state.get(&format!("{directory}{name}")).is_some())
            .cloned()
            .collect();

        Self {
            roles,
            rotating,
            handed_over,
            served,
        }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.roles.contains_key(name)
    }

    /// Returns the names of the roles that rotate the password of one of this role's users.
    pub fn rotating_same_user(&self, original: &StaticRole) -> BTreeSet<&str> {
        original
            .users()
            .map(|user| (original.connection().to_owned(), user.to_owned()))
            .filter_map(|key| self.rotating.get(&key))
            .flatten()
            .map(String::as_str)
            .collect()
    }

    pub fn handed_over(&self) -> impl Iterator<Item = (&String, &StaticRole)> {
        let names = self.handed_over.iter();
        names.filter_map(|name| self.roles.get_key_value(name))
    }

    /// Keeps the roles that only Tenure manages in a connection's `allowed_roles`. Otherwise tidying
    /// up the source would keep their clients from reading the password.
    pub fn keep_allowed(
        &self,
        migration: &Migration,
        mount: &Mount,
        connection: &mut Record,
    ) -> Result<()> {
        let Some(served) = &self.served else {
            return Err(Error::new(
                "It was not copied, because Tenure's static roles may depend on its allowed_roles.",
                "Let Tenure's token read the mount's static-roles/*, and run the migration again.",
            ));
        };

        // Without -overwrite, the entry of a role that no run has copied is kept as your own change.
        let is_at_risk = |name: &&String| {
            let path = format!("{}{DIRECTORY}{name}", mount.path);
            migration.overwrites(&connection.name) || migration.state.get(&path).is_some()
        };

        let db_name = connection.name.rsplit('/').next().unwrap_or_default();
        let mut allowed: Vec<_> = strings(&connection.fields, "allowed_roles")
            .map(str::to_owned)
            .collect();
        let missing: Vec<_> = served
            .get(db_name)
            .into_iter()
            .flatten()
            .filter(is_at_risk)
            .filter(|name| !allowed.iter().any(|glob| matches_glob(glob, name)))
            .cloned()
            .collect();
        if missing.is_empty() {
            return Ok(());
        }

        migration.differs(
            &connection.name,
            &format!(
                "The migration does not remove these static roles from allowed_roles, because \
                 Tenure serves their passwords: {}.",
                missing.join(", ")
            ),
            "Keep them allowed for as long as they have clients.",
        );
        allowed.extend(missing);
        connection
            .fields
            .insert("allowed_roles".into(), allowed.into());
        Ok(())
    }
}

/// Returns the names of the roles that only Tenure manages and that are allowed now, by connection.
async fn find_served(
    migration: &Migration,
    mount: &Mount,
    roles: &BTreeMap<String, StaticRole>,
    originals: &[String],
) -> Result<BTreeMap<String, Vec<String>>> {
    let mut served: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, role) in roles {
        if role.is_rotating() || originals.binary_search(name).is_err() {
            served
                .entry(role.connection().to_owned())
                .or_default()
                .push(name.clone());
        }
    }

    let target = Server::Target(&migration.target);
    for (connection, names) in &mut served {
        let path = format!("{}config/{connection}", mount.path);
        let settings = target.read(&path).await?.unwrap_or_default();
        names.retain(|name| {
            strings(&settings, "allowed_roles").any(|glob| matches_glob(glob, name))
        });
    }

    Ok(served)
}

async fn read_roles(
    migration: &Migration,
    directory: &str,
) -> Result<BTreeMap<String, StaticRole>> {
    let target = Server::Target(&migration.target);
    let roles = target.read_all(migration, directory).await?.into_iter();

    Ok(roles
        .map(|(name, settings)| (name, StaticRole::new(settings)))
        .collect())
}

/// Returns whether one of Tenure's static roles uses the connection or password policy at `path`.
/// `mounts` are the source's.
pub(crate) async fn is_in_use(migration: &Migration, mounts: &[Mount], path: &str) -> Result<bool> {
    if let Some(policy) = path.strip_prefix(PASSWORD) {
        return uses_policy(migration, policy).await;
    }

    for mount in mounts.iter().filter(|mount| mount.backend == BACKEND) {
        if let Some(connection) = path.strip_prefix(&format!("{}config/", mount.path)) {
            let roles = read_roles(migration, &format!("{}{DIRECTORY}", mount.path)).await?;
            return Ok(roles.values().any(|role| role.connection() == connection));
        }
    }

    Ok(false)
}

/// Searches Tenure's mounts, because the source may no longer have the role's mount.
async fn uses_policy(migration: &Migration, policy: &str) -> Result<bool> {
    let target = Server::Target(&migration.target);
    let mounts = target.read("sys/mounts").await?.unwrap_or_default();

    for (mount, _) in mounts.iter().filter(|(_, mount)| mount["type"] == BACKEND) {
        let roles = read_roles(migration, &format!("{mount}{DIRECTORY}")).await?;
        if roles.values().any(|role| role.password_policy() == policy) {
            return Ok(true);
        }

        // A role without a policy uses its connection's.
        let connections: BTreeSet<_> = roles
            .values()
            .filter(|role| role.password_policy().is_empty())
            .map(StaticRole::connection)
            .collect();
        for name in connections {
            let settings = target.read(&format!("{mount}config/{name}")).await?;
            if settings.is_some_and(|settings| text(&settings, "password_policy") == policy) {
                return Ok(true);
            }
        }
    }

    Ok(false)
}

/// Returns whether a run has adopted a password in the mount or child namespace at `path`.
pub(crate) fn has_adopted_under(migration: &Migration, path: &str) -> bool {
    let path = migration.full_name(path);
    let suffix = entry_name("", Part::Password);
    let entries = migration.state.in_all_namespaces("");

    entries.iter().any(|(namespace, name, _)| {
        name.ends_with(&suffix) && format!("{namespace}{name}").starts_with(&path)
    })
}
