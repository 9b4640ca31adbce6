//! Compares the effective capabilities of each entity, user and role on both servers.
//!
//! Asking a server for capabilities takes a token, and creating one would write to the source. So
//! both servers' policies, roles and identities are read again and evaluated here. Nothing that the
//! copy has computed, such as its rewritten policies or its map of IDs, is used, except for the IDs
//! of MFA methods and of skipped namespaces. Groups of other namespaces are compared in the form of
//! their local equivalents.

mod capabilities;
mod paths;
mod snapshot;
mod token_roles;
mod tree;

use std::collections::{BTreeSet, HashMap};

use tenure_access_model::{Alias, AliasOwners, Entity, Profile, Subject, alias_owners};
use tenure_backends::AliasName;
use tenure_core::policy::NameRoute;

pub(crate) use self::tree::compare;
use self::{
    capabilities::{Comparer, Difference},
    paths::IdPairs,
    snapshot::Snapshot,
};
use crate::{identity::owner_path, migration::Migration, mounts::Mount, report::Level};

fn name_routes(mounts: &[Mount]) -> Vec<NameRoute> {
    let methods = mounts
        .iter()
        .filter(|mount| mount.path.starts_with("auth/"));
    let methods = methods.map(|mount| (mount.path.trim_end_matches('/'), mount.backend.as_str()));
    let routes = methods
        .chain([("identity", "identity")])
        .flat_map(|(path, name)| {
            let backends = tenure_backends::ALL
                .iter()
                .filter(move |backend| backend.name == name);
            // Where the case is optional, comparing it can only report too much.
            backends.flat_map(move |backend| backend.name_routes(path, true))
        });
    routes.chain(NameRoute::system()).collect()
}

/// The snapshots of both servers, and the indexes that relate them.
struct Comparison<'a> {
    migration: &'a Migration,
    mounts: &'a [Mount],
    source: &'a Snapshot,
    target: &'a Snapshot,
    ids: &'a IdPairs,
    /// The paths with case-insensitive names.
    names: Vec<NameRoute>,
    /// The entity that each login finds in Tenure.
    logins: AliasOwners,
    /// The policies of the roles that both servers have, by auth method and alias name.
    roles: HashMap<(&'a str, Option<&'a str>), BTreeSet<RolePolicies<'a>>>,
}

/// The policies of a role on the source and in Tenure.
type RolePolicies<'a> = [&'a BTreeSet<String>; 2];

impl<'a> Comparison<'a> {
    fn new(
        migration: &'a Migration,
        mounts: &'a [Mount],
        source: &'a Snapshot,
        target: &'a Snapshot,
        ids: &'a IdPairs,
    ) -> Self {
        let logins = alias_owners(target.methods.values(), target.directory.entity_profiles());
        let roles = HashMap::new();
        let mut this = Self {
            migration,
            mounts,
            source,
            target,
            ids,
            names: name_routes(mounts),
            logins,
            roles,
        };

        for (path, role) in &source.roles {
            if let Some(copy) = target.roles.get(path).filter(|_| this.is_comparable(path)) {
                let roles = this
                    .roles
                    .entry((role.mount.as_str(), role.alias.as_deref()))
                    .or_default();
                roles.insert([&role.policies, &copy.policies]);
            }
        }

        this
    }

    /// Pairs auth methods by path, entities and groups by name, and aliases as a login does.
    fn pair_ids(&self, ids: &mut IdPairs) {
        let source = self.source;
        let target = self.target;

        for (path, method) in &source.methods {
            if let Some(copy) = target.methods.get(path) {
                ids.insert(&method.accessor, &copy.accessor);
            }
        }

        Self::pair_by_name(
            ids,
            source.directory.entity_profiles(),
            target.directory.entity_profiles(),
        );
        Self::pair_by_name(
            ids,
            source.directory.group_profiles(),
            target.directory.group_profiles(),
        );

        for alias in source
            .directory
            .entity_profiles()
            .flat_map(|entity| &entity.aliases)
        {
            if let Some(method) = source.method_of(alias)
                && let Some((_, copy)) = self.find_login(method, alias)
            {
                ids.insert(&alias.details.id, &copy.details.id);
            }
        }

        for group in source.directory.group_profiles() {
            if let Some(alias) = group.aliases.first()
                && let Some(group) = ids.target_id(&group.id)
                && let Some(accessor) = ids.target_id(&alias.accessor)
                && let Some(copy) = target.directory.group_alias(group, accessor)
            {
                ids.insert(&alias.details.id, &copy.details.id);
            }
        }
    }

    fn pair_by_name(
        ids: &mut IdPairs,
        originals: impl Iterator<Item = &'a Profile>,
        copies: impl Iterator<Item = &'a Profile>,
    ) {
        let by_name: HashMap<_, _> = copies
            .map(|copy| (copy.name.to_lowercase(), &copy.id))
            .collect();

        for original in originals {
            if let Some(id) = by_name.get(&original.name.to_lowercase()) {
                ids.insert(&original.id, id);
            }
        }
    }

    /// Returns the name in Tenure of one of the source's aliases, or `None` if no login finds it.
    fn login_name(&self, method: &str, alias: &Alias) -> Option<String> {
        match self.mounts.iter().find(|mount| mount.path == method) {
            Some(mount) => mount.entity_alias_name(alias.name()),
            None => Some(alias.name().to_owned()),
        }
    }

    /// Returns the entity and the alias that a login with one of the source's aliases finds in Tenure.
    fn find_login(&self, method: &str, alias: &Alias) -> Option<(&'a Entity, &'a Alias)> {
        let name = self.login_name(method, alias)?;
        let method = self.target.methods.get(method)?;

        let id = self.logins.get(&method.alias_key(&name))?;
        let entity = self.target.directory.entities.get(id)?;
        Some((entity, entity.profile.alias_at(&method.accessor)?))
    }

    fn is_comparable(&self, name: &str) -> bool {
        !self.migration.skips(name) && self.migration.failure(name).is_none()
    }

    fn is_copied(&self, method: &str) -> bool {
        self.mounts
            .iter()
            .any(|mount| mount.is_ready && mount.path == method)
    }

    fn run(&self) {
        for (path, method) in self
            .source
            .methods
            .iter()
            .filter(|(path, _)| self.is_copied(path))
        {
            if self
                .target
                .methods
                .get(path)
                .is_some_and(|copy| method.ignores_case && !copy.ignores_case)
            {
                self.migration.note(
                    Level::UnverifiedAccess,
                    path,
                    "The source matches its aliases in any case, and Tenure does not. A login with \
                     another spelling gets a new entity, even if its own is disabled.",
                    "Tune the mount with case_insensitive_aliases=true.",
                );
            }
        }

        for (path, role) in self
            .source
            .roles
            .iter()
            .filter(|(path, _)| self.is_comparable(path))
        {
            if let Some(copy) = self.target.roles.get(path) {
                let mut comparer = self.comparer(Default::default());
                comparer.add([&role.policies, &copy.policies]);
                self.compare_requests(path, role, copy, &mut comparer);
                self.report(path, "Its tokens", comparer);
                self.migration.count_compared();
            }
        }

        for entity in self.source.directory.entities.values() {
            let name = owner_path("entity", &entity.profile.name);
            if self.is_comparable(&name) && self.compare_entity(&name, entity) {
                self.migration.count_compared();
            }
        }
    }

    fn comparer<'s>(&'s self, subjects: [Option<Subject<'s>>; 2]) -> Comparer<'s> {
        Comparer {
            servers: [self.source, self.target],
            ids: self.ids,
            names: &self.names,
            subjects,
            is_same: HashMap::new(),
            findings: Default::default(),
        }
    }

    /// Compares each login of an entity. Returns whether there was anything to compare.
    fn compare_entity(&self, name: &str, entity: &'a Entity) -> bool {
        let source = self.source;
        let target = self.target;
        let profile = &entity.profile;
        let default = BTreeSet::from(["default".to_owned()]);

        if profile.aliases.is_empty() {
            let copy = self
                .ids
                .target_id(&profile.id)
                .and_then(|id| target.directory.entities.get(id));
            if let Some(copy) =
                copy.filter(|copy| self.are_enabled(name, "Its tokens", entity, Some(copy)))
            {
                let mut comparer = self.comparer([
                    Some(source.directory.subject(&profile.id)),
                    Some(target.directory.subject(&copy.profile.id)),
                ]);
                comparer.add([&default, &default]);
                self.report(name, "Its tokens", comparer);
            }
            return copy.is_some();
        }

        let logins: Vec<_> = profile
            .aliases
            .iter()
            .filter_map(|alias| Some((source.method_of(alias)?, alias)))
            .filter(|(method, _)| self.is_copied(method))
            .filter(|(method, alias)| self.login_name(method, alias).is_some())
            .collect();

        for &(method, alias) in &logins {
            let tokens = format!("Its tokens from {method}");
            let (copy, new) = self.log_in(method, entity, alias);
            if !self.are_enabled(name, &tokens, entity, copy) {
                continue;
            }

            let mut comparer =
                self.comparer([Some(source.directory.subject(&profile.id)), Some(new)]);
            let alias_name = alias.name().to_lowercase();
            let roles =
                [None, Some(alias_name.as_str())].map(|alias| self.roles.get(&(method, alias)));
            for policies in roles
                .into_iter()
                .flatten()
                .flatten()
                .chain([&[&default, &default]])
            {
                comparer.add(*policies);
            }
            self.report(name, &tokens, comparer);
        }

        !logins.is_empty()
    }

    /// Returns Tenure's entity and subject after a login with one of the source's aliases. The auth
    /// method is assumed to report the same metadata and groups as it last did to the source.
    fn log_in(
        &self,
        method: &str,
        entity: &Entity,
        alias: &Alias,
    ) -> (Option<&Entity>, Subject<'_>) {
        let target = &self.target.directory;
        let Some(accessor) = self.target.methods.get(method).map(|one| &one.accessor) else {
            return (None, Subject::default());
        };
        let copy = self.find_login(method, alias).map(|(copy, _)| copy);
        let id = copy.map(|copy| copy.profile.id.as_str());

        let reported = self
            .source
            .directory
            .reported_groups(&entity.profile.id, &alias.accessor);
        let joined = reported.into_iter().filter_map(|(group, original)| {
            let group = self.ids.target_id(group)?;
            let name = target.group_alias(group, accessor)?.name();
            (name.to_lowercase() == original.name().to_lowercase()).then_some(group)
        });
        let mut subject =
            target.subject_with_groups(id, target.groups_after_login(id, accessor, joined));

        let login = subject
            .identity
            .aliases
            .entry(accessor.clone())
            .or_default();
        if login.name.is_empty() {
            alias.name().clone_into(&mut login.name);
        }
        login.metadata.clone_from(&alias.details.metadata);

        (copy, subject)
    }

    /// Returns whether an entity is enabled on both servers, and reports if it is on only one.
    fn are_enabled(
        &self,
        name: &str,
        tokens: &str,
        entity: &Entity,
        copy: Option<&Entity>,
    ) -> bool {
        let (level, state) = match (
            entity.is_disabled,
            copy.is_some_and(|copy| copy.is_disabled),
        ) {
            (true, false) => (
                Level::MoreAccess,
                "work in Tenure, although it is disabled on the source",
            ),
            (false, true) => (
                Level::DifferentAccess,
                "do not work in Tenure, where it is disabled",
            ),
            (is_disabled, _) => return !is_disabled,
        };
        let remedy =
            "Copy the entity and its aliases again with -overwrite-path, or skip it with -exclude.";
        self.migration
            .note(level, name, &format!("{tokens} {state}."), remedy);
        false
    }

    fn report(&self, name: &str, tokens: &str, comparer: Comparer<'_>) {
        let policies = Vec::from_iter(comparer.findings.policies).join(", ");
        let remedy = format!(
            "These policies differ, or apply on only one server: {policies}. Correct them or the \
             memberships in Tenure, add them to a token role's disallowed_policies, or accept the difference with -exclude."
        );

        // A templated path can contain the name of an AppRole alias, which is a credential.
        let mut role_ids = Vec::new();
        for (server, subject) in comparer.servers.iter().zip(&comparer.subjects) {
            let approles = self
                .mounts
                .iter()
                .filter(|mount| mount.alias_name() == Some(AliasName::RoleId));
            role_ids.extend(approles.filter_map(|mount| {
                let accessor = &server.methods.get(&mount.path)?.accessor;
                Some(
                    subject
                        .as_ref()?
                        .identity
                        .aliases
                        .get(accessor)?
                        .name
                        .clone(),
                )
            }));
        }
        let mask = |path: String| {
            role_ids
                .iter()
                .fold(path, |path, id| path.replace(id.as_str(), "<role ID>"))
        };

        let by_hand = "Correct the cause on the source. Or compare `token capabilities` \
            on both servers, and then accept the copy with -exclude.";
        for difference in comparer.findings.differences {
            let (level, problem, remedy) = match difference {
                Difference::Gains(names, path) => (
                    Level::MoreAccess,
                    format!("{tokens} gain {names} on {}.", mask(path)),
                    remedy.as_str(),
                ),
                Difference::Loses(names, path) => (
                    Level::DifferentAccess,
                    format!("{tokens} lose {names} on {}.", mask(path)),
                    remedy.as_str(),
                ),
                Difference::Unparsed(policy) => (
                    Level::UnverifiedAccess,
                    format!(
                        "Its access was not compared, because Tenure cannot parse the source's policy {policy}."
                    ),
                    by_hand,
                ),
                Difference::Incomplete => (
                    Level::UnverifiedAccess,
                    "The comparison of its access is incomplete, because its rules overlap in too many ways.".to_owned(),
                    by_hand,
                ),
                Difference::SpecialValue(policy) => (
                    Level::UnverifiedAccess,
                    format!(
                        "A template of the policy {policy} gets a value with `/`, `*` or `+`. The \
                         source may deny every request, drop the rule or see a wildcard."
                    ),
                    by_hand,
                ),
            };
            self.migration.note(level, name, &problem, remedy);
        }
    }
}
