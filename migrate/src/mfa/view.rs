//! Determines which of the source's logins an enforcement matches in Tenure.

use std::collections::{BTreeSet, HashMap};

use super::{
    LoginMfa,
    coverage::{Coverage, Login, logins, matches_mount},
    directory::Directory,
};
use crate::{
    aliases::{alias_name, aliases},
    compare::{Fields, is_set, select, strings, text},
    error::{Error, Result},
    identity::name_of,
    migration::Migration,
    mounts::{ALIAS_CASE, Mount},
    server::Server,
};

/// One of Tenure's auth methods.
pub(super) struct TargetMount {
    pub accessor: String,
    exact_type: String,
    ignores_case: bool,
}

/// `entity` or `group`, a mount accessor, and an alias name as that mount compares it.
type AliasKey = (&'static str, String, String);

/// Tenure's auth methods and identities. In a dry run, they include the planned writes.
pub(super) struct TargetView<'a> {
    migration: &'a Migration,
    /// By accessor.
    pub mounts: HashMap<String, TargetMount>,
    pub directory: Directory,
    /// The ID of each alias's entity or group.
    owners: HashMap<AliasKey, String>,
}

impl TargetMount {
    pub fn is_covered_by(&self, enforcement: &Fields) -> bool {
        matches_mount(enforcement, &self.accessor, &self.exact_type)
    }

    fn alias_key(&self, kind: &'static str, name: &str) -> AliasKey {
        let name = if self.ignores_case {
            name.to_lowercase()
        } else {
            name.to_owned()
        };
        (kind, self.accessor.clone(), name)
    }
}

impl<'a> TargetView<'a> {
    pub async fn read(mfa: &LoginMfa<'a>) -> Result<Self> {
        let migration = mfa.migration;
        let server = Server::Target(&migration.target);
        let mut view = Self {
            migration,
            mounts: read_mounts(server).await?,
            directory: Directory::read(migration, server).await?,
            owners: HashMap::new(),
        };

        if migration.options.dry_run {
            view.plan_mounts(&mfa.mounts);
        }
        view.index_aliases();
        if migration.options.dry_run {
            view.plan_entities(&mfa.directory);
            view.plan_groups(&mfa.directory);
            view.plan_aliases(mfa);
        }

        Ok(view)
    }

    /// Returns Tenure's auth method for one of the source's.
    pub fn mount(&self, mount: &Mount) -> Option<&TargetMount> {
        self.mounts.get(&self.translate(&mount.accessor)?)
    }

    pub fn translate(&self, id: &str) -> Option<String> {
        self.migration.ids.borrow().get(id)
    }

    /// Returns the covered logins whose entity `copy` does not apply to.
    pub fn unmatched_entities<'c>(
        &self,
        coverage: &'c Coverage<'c>,
        copy: &Fields,
    ) -> Vec<&'c Login<'c>> {
        let members = self.directory.members(copy);
        let is_unmatched = |login: &&Login<'_>| {
            let id = self.translate(text(login.owner, "id"));
            self.is_open(login.mount, copy)
                && id.is_some_and(|id| !members.entities.contains(id.as_str()))
        };

        coverage.entity_logins.iter().filter(is_unmatched).collect()
    }

    /// Returns the paths of the auth methods in which a covered login would succeed without `copy`.
    pub fn exposed_mounts(&self, coverage: &Coverage<'_>, copy: &Fields) -> BTreeSet<String> {
        let members = self.directory.members(copy);

        let entities = coverage.entity_logins.iter().filter(|login| {
            let is_in_use = login
                .mount
                .entity_alias_name(text(login.alias, "name"))
                .is_some();
            let is_protected = self
                .owner("entity", login)
                .is_some_and(|id| members.entities.contains(id) || self.is_disabled(id));
            is_in_use && !is_protected
        });
        let groups = coverage.group_logins.iter().filter(|login| {
            self.owner("group", login)
                .is_none_or(|id| !members.groups.contains_key(id))
        });

        entities
            .chain(groups)
            .map(|login| login.mount)
            .chain(coverage.mounts.iter().copied())
            .filter(|mount| self.is_open(mount, copy))
            .map(|mount| mount.path.clone())
            .collect()
    }

    /// Returns whether Tenure has an auth method, and `copy` does not cover all of it.
    fn is_open(&self, mount: &Mount, copy: &Fields) -> bool {
        self.mount(mount)
            .is_some_and(|mount| !mount.is_covered_by(copy))
    }

    fn is_disabled(&self, id: &str) -> bool {
        let entity = self.directory.entities.get(id);
        entity.is_some_and(|entity| is_set(entity, "disabled"))
    }

    /// Returns the ID of the `entity` or `group` that a login is certain to get in Tenure.
    fn owner(&self, kind: &'static str, login: &Login<'_>) -> Option<&str> {
        let has_other_names = login.mount.backend == "aws" && !self.migration.source.is_tenure;
        let misses_spellings = login.mount.ignores_case() && !self.mount(login.mount)?.ignores_case;
        if has_other_names || misses_spellings {
            return None;
        }

        self.owners
            .get(&self.login_key(kind, login)?)
            .map(String::as_str)
    }

    fn login_key(&self, kind: &'static str, login: &Login<'_>) -> Option<AliasKey> {
        let name = text(login.alias, "name");
        let name = match kind {
            "entity" => login.mount.entity_alias_name(name)?,
            _ => name.to_owned(),
        };

        Some(self.mount(login.mount)?.alias_key(kind, &name))
    }

    fn index_aliases(&mut self) {
        for (kind, id, owner) in all_owners(&self.directory) {
            for alias in aliases(owner) {
                if let Some(mount) = self.mounts.get(text(alias, "mount_accessor")) {
                    let key = mount.alias_key(kind, text(alias, "name"));
                    self.owners.insert(key, id.clone());
                }
            }
        }
    }

    fn plan_mounts(&mut self, mounts: &[&Mount]) {
        for mount in mounts {
            let Some(accessor) = self.translate(&mount.accessor) else {
                continue;
            };

            let planned = self.mounts.entry(accessor.clone()).or_insert(TargetMount {
                accessor,
                exact_type: mount.exact_type().to_owned(),
                ignores_case: false,
            });
            if self
                .migration
                .has_written(&format!("{}/tune", mount.api_path()))
            {
                planned.ignores_case = mount.ignores_case();
            }
        }
    }

    fn plan_entities(&mut self, source: &Directory) {
        for (id, entity) in &source.entities {
            let name = name_of("entity", entity);
            let is_withdrawn = self.migration.withdrawn.borrow().contains(&name);

            if let Some(id) = self.translate(id)
                && (is_withdrawn || self.migration.has_written(&name))
            {
                let is_disabled = is_withdrawn || is_set(entity, "disabled");
                let planned = self.directory.entities.entry(id).or_default();
                planned.insert("disabled".into(), is_disabled.into());
            }
        }
    }

    fn plan_groups(&mut self, source: &Directory) {
        for (id, group) in &source.groups {
            if let Some(id) = self.translate(id)
                && self.migration.has_written(&name_of("group", group))
            {
                let mut planned = select(group.clone(), &["type"]);
                for list in ["member_entity_ids", "member_group_ids"] {
                    let members = strings(group, list).filter_map(|id| self.translate(id));
                    planned.insert(list.into(), members.collect());
                }
                self.directory.groups.insert(id, planned);
            }
        }
    }

    fn plan_aliases(&mut self, mfa: &LoginMfa<'_>) {
        for (kind, id, owner) in all_owners(&mfa.directory) {
            for login in logins(owner, &mfa.mounts) {
                if self.migration.has_written(&alias_name(kind, login.alias)) {
                    let planned = self.login_key(kind, &login).zip(self.translate(id));
                    self.owners.extend(planned);
                }
            }
        }
    }
}

/// Returns each `entity` and `group`, with its ID.
fn all_owners(directory: &Directory) -> impl Iterator<Item = (&'static str, &String, &Fields)> {
    [
        ("entity", &directory.entities),
        ("group", &directory.groups),
    ]
    .into_iter()
    .flat_map(|(kind, owners)| owners.iter().map(move |(id, owner)| (kind, id, owner)))
}

pub(super) async fn read_mounts(server: Server<'_>) -> Result<HashMap<String, TargetMount>> {
    let table = server
        .read("sys/auth")
        .await?
        .ok_or_else(Error::malformed)?;

    let mounts = table.values().map(|entry| TargetMount {
        accessor: entry["accessor"].as_str().unwrap_or_default().to_owned(),
        exact_type: entry["type"].as_str().unwrap_or_default().to_owned(),
        ignores_case: entry["config"][ALIAS_CASE] == true,
    });

    Ok(mounts
        .map(|mount| (mount.accessor.clone(), mount))
        .collect())
}
