//! Determines which of the source's logins an enforcement matches in Tenure.

use std::collections::{BTreeMap, BTreeSet};

use tenure_access_model::{
    AliasKey, AliasOwners, AuthMethod, Directory, Enforcement, Group, Profile, alias_owners,
};

use super::{
    LoginMfa,
    coverage::{Coverage, Login, logins},
};
use crate::{
    aliases::alias_path, error::Result, identity::owner_path, migration::Migration, mounts::Mount,
    server::Server,
};

/// Tenure's auth methods and identities. In a dry run, they include the planned writes.
pub(super) struct TargetView<'a> {
    migration: &'a Migration,
    /// By accessor.
    pub mounts: BTreeMap<String, AuthMethod>,
    pub directory: Directory,
    entity_aliases: AliasOwners,
    group_aliases: AliasOwners,
}

impl<'a> TargetView<'a> {
    pub async fn read(mfa: &LoginMfa<'a>) -> Result<Self> {
        let migration = mfa.migration;
        let server = Server::Target(&migration.target);
        let mut view = Self {
            migration,
            mounts: read_mounts(server).await?,
            directory: server.read_identities(migration, |_| false).await?,
            entity_aliases: AliasOwners::new(),
            group_aliases: AliasOwners::new(),
        };

        if migration.options.dry_run {
            view.plan_mounts(&mfa.mounts);
        }

        view.entity_aliases = alias_owners(view.mounts.values(), view.directory.entity_profiles());
        view.group_aliases = alias_owners(view.mounts.values(), view.directory.group_profiles());

        if migration.options.dry_run {
            view.plan_entities(&mfa.directory);
            view.plan_groups(&mfa.directory);
            view.plan_aliases(mfa);
        }

        Ok(view)
    }

    /// Returns Tenure's auth method for one of the source's.
    pub fn mount(&self, mount: &Mount) -> Option<&AuthMethod> {
        self.mounts.get(&self.translate(&mount.accessor)?)
    }

    pub fn translate(&self, id: &str) -> Option<String> {
        self.migration.ids.borrow().get(id)
    }

    /// Returns the covered logins whose entity `copy` does not apply to.
    pub fn unmatched_entities<'c>(
        &self,
        coverage: &'c Coverage<'c>,
        copy: &Enforcement,
    ) -> Vec<&'c Login<'c>> {
        let members = self.directory.members(copy);
        let is_unmatched = |login: &&Login<'_>| {
            let id = self.translate(&login.owner.id);
            self.is_open(login.mount, copy)
                && id.is_some_and(|id| !members.entities.contains(id.as_str()))
        };

        coverage.entity_logins.iter().filter(is_unmatched).collect()
    }

    /// Returns the paths of the auth methods in which a covered login would succeed without `copy`.
    pub fn exposed_mounts(&self, coverage: &Coverage<'_>, copy: &Enforcement) -> BTreeSet<String> {
        let members = self.directory.members(copy);

        let entities = coverage.entity_logins.iter().filter(|login| {
            let is_in_use = login.mount.entity_alias_name(login.alias.name()).is_some();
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
    fn is_open(&self, mount: &Mount, copy: &Enforcement) -> bool {
        self.mount(mount)
            .is_some_and(|mount| !copy.covers_method(mount))
    }

    fn is_disabled(&self, id: &str) -> bool {
        let entity = self.directory.entities.get(id);
        entity.is_some_and(|entity| entity.is_disabled)
    }

    /// Returns the ID of the `entity` or `group` that a login is certain to get in Tenure.
    fn owner(&self, kind: &'static str, login: &Login<'_>) -> Option<&str> {
        let has_other_names = login.mount.backend == "aws" && !self.migration.source.is_tenure;
        let misses_spellings = login.mount.ignores_case() && !self.mount(login.mount)?.ignores_case;
        if has_other_names || misses_spellings {
            return None;
        }

        let owners = match kind {
            "entity" => &self.entity_aliases,
            _ => &self.group_aliases,
        };
        owners
            .get(&self.login_key(kind, login)?)
            .map(String::as_str)
    }

    fn login_key(&self, kind: &'static str, login: &Login<'_>) -> Option<AliasKey> {
        let name = login.alias.name();
        let name = match kind {
            "entity" => login.mount.entity_alias_name(name)?,
            _ => name.to_owned(),
        };

        Some(self.mount(login.mount)?.alias_key(&name))
    }

    fn plan_mounts(&mut self, mounts: &[&Mount]) {
        for mount in mounts {
            let Some(accessor) = self.translate(&mount.accessor) else {
                continue;
            };

            let planned = self.mounts.entry(accessor.clone()).or_insert(AuthMethod {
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
            let name = owner_path("entity", &entity.profile.name);
            let is_withdrawn = self.migration.withdrawn.borrow().contains(&name);

            if let Some(id) = self.translate(id)
                && (is_withdrawn || self.migration.has_written(&name))
            {
                let planned = self.directory.entities.entry(id).or_default();
                planned.is_disabled = is_withdrawn || entity.is_disabled;
            }
        }
    }

    fn plan_groups(&mut self, source: &Directory) {
        for (id, group) in source.groups() {
            if let Some(id) = self.translate(id)
                && self
                    .migration
                    .has_written(&owner_path("group", &group.profile.name))
            {
                let planned = Group {
                    is_external: group.is_external,
                    entities: self.translate_all(&group.entities),
                    subgroups: self.translate_all(&group.subgroups),
                    ..Group::default()
                };
                self.directory.insert_group(id, planned);
            }
        }
    }

    fn translate_all(&self, ids: &[String]) -> Vec<String> {
        ids.iter().filter_map(|id| self.translate(id)).collect()
    }

    fn plan_aliases(&mut self, mfa: &LoginMfa<'_>) {
        for entity in mfa.directory.entity_profiles() {
            let written = self.written_aliases("entity", entity, &mfa.mounts);
            self.entity_aliases.extend(written);
        }

        for group in mfa.directory.group_profiles() {
            let written = self.written_aliases("group", group, &mfa.mounts);
            self.group_aliases.extend(written);
        }
    }

    fn written_aliases(
        &self,
        kind: &'static str,
        owner: &Profile,
        mounts: &[&Mount],
    ) -> AliasOwners {
        logins(owner, mounts)
            .iter()
            .filter(|login| {
                self.migration
                    .has_written(&alias_path(kind, &login.alias.details.id))
            })
            .filter_map(|login| self.login_key(kind, login).zip(self.translate(&owner.id)))
            .collect()
    }
}

/// Reads the auth methods, by accessor.
pub(super) async fn read_mounts(server: Server<'_>) -> Result<BTreeMap<String, AuthMethod>> {
    let methods = server.read_auth_methods().await?.into_values();
    Ok(methods.map(|one| (one.accessor.clone(), one)).collect())
}
