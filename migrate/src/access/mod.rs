//! Compares the effective capabilities of each entity, user and role on both servers.
//!
//! Asking a server for capabilities takes a token, and creating one would write to the source. So
//! both servers' policies, roles and identities are read again and evaluated here. Nothing that the
//! copy has computed, such as its rewritten policies or its map of IDs, is used, except for the IDs
//! of MFA methods.

mod capabilities;
mod paths;
mod snapshot;

use std::collections::{BTreeSet, HashMap};

use tenure_core::policy::NameRoute;

use self::{
    capabilities::{Comparer, Difference},
    paths::IdPairs,
    snapshot::{Snapshot, Subject},
};
use crate::{
    aliases::aliases,
    compare::{Fields, is_set, strings, text},
    error::Result,
    id_map::uuids,
    identity::name_of,
    mfa::method_ids,
    migration::Migration,
    mounts::Mount,
    report::{Kind, Level, Outcome},
    server::Server,
};

/// Reports each difference in access. Objects that have failed are already in the report.
pub(crate) async fn compare(migration: &Migration, mounts: &[Mount]) {
    if migration.fatal_error().is_some() {
        return;
    }

    let mut ids = IdPairs::default();
    let mut has_changes = false;
    migration.visit_seen(|name, kind, outcome| match kind {
        Kind::Secrets | Kind::Keys => ids.in_use.extend(uuids(name).map(str::to_owned)),
        _ => has_changes |= outcome.is_some_and(Outcome::is_write),
    });

    // In a dry run, only the rehearsal has the objects that would be written.
    let rehearsal = migration.rehearsal.as_deref().filter(|_| has_changes);
    let target = Server::Target(&rehearsal.unwrap_or(migration).target);
    for (old, new) in method_ids(rehearsal.unwrap_or(migration)) {
        ids.insert(&old, &new);
    }

    let compare = async {
        let source = Snapshot::read(migration, Server::Source(&migration.source), mounts).await?;
        let target = Snapshot::read(migration, target, mounts).await?;
        Comparison::new(migration, mounts, &source, &target, ids).run();
        Result::Ok(())
    };
    migration.step("The comparison of access", compare).await;
}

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
    ids: IdPairs,
    /// The paths with case-insensitive names.
    names: Vec<NameRoute>,
    /// The entity and the alias that a login finds in Tenure, by [`Self::login_key`].
    logins: HashMap<(&'a str, String), (&'a Fields, &'a Fields)>,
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
        ids: IdPairs,
    ) -> Self {
        let logins = HashMap::new();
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

        for entity in target.entities.values() {
            for alias in aliases(entity) {
                if let Some(method) = target.method_of(alias) {
                    this.logins
                        .insert(this.login_key(method, text(alias, "name")), (entity, alias));
                }
            }
        }

        for (path, role) in &source.roles {
            if let Some(copy) = target.roles.get(path).filter(|_| this.is_comparable(path)) {
                let roles = this
                    .roles
                    .entry((role.mount.as_str(), role.alias.as_deref()))
                    .or_default();
                roles.insert([&role.policies, &copy.policies]);
            }
        }

        this.pair_ids();
        this
    }

    /// Pairs auth methods by path, entities and groups by name, and aliases as a login does.
    fn pair_ids(&mut self) {
        let source = self.source;
        let target = self.target;

        for (path, method) in &source.methods {
            if let Some(copy) = target.methods.get(path) {
                self.ids.insert(&method.accessor, &copy.accessor);
            }
        }

        for (old, new) in [
            (&source.entities, &target.entities),
            (&source.groups, &target.groups),
        ] {
            let key = |object: &Fields| text(object, "name").to_lowercase();
            let by_name: HashMap<_, _> = new.iter().map(|(id, object)| (key(object), id)).collect();
            for (id, object) in old {
                if let Some(new_id) = by_name.get(&key(object)) {
                    self.ids.insert(id, new_id);
                }
            }
        }

        for alias in source.entities.values().flat_map(aliases) {
            let key = source
                .method_of(alias)
                .and_then(|method| self.source_login_key(method, alias));
            if let Some((_, copy)) = key.and_then(|key| self.logins.get(&key)) {
                self.ids.insert(text(alias, "id"), text(copy, "id"));
            }
        }
    }

    /// Returns the key under which Tenure's auth method finds an alias.
    fn login_key(&self, method: &'a str, name: &str) -> (&'a str, String) {
        if self
            .target
            .methods
            .get(method)
            .is_some_and(|method| method.ignores_case)
        {
            (method, name.to_lowercase())
        } else {
            (method, name.to_owned())
        }
    }

    /// Like [`Self::login_key`], for an alias of the source. Returns `None` if no login finds it.
    fn source_login_key(&self, method: &'a str, alias: &Fields) -> Option<(&'a str, String)> {
        let name = text(alias, "name");
        Some(
            match self.mounts.iter().find(|mount| mount.path == method) {
                Some(mount) => self.login_key(method, &mount.entity_alias_name(name)?),
                None => self.login_key(method, name),
            },
        )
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
                    Level::DifferentAccess,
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
                self.report(path, "Its tokens", comparer);
                self.migration.count_compared();
            }
        }

        for entity in self.source.entities.values() {
            let name = name_of("entity", entity);
            if self.is_comparable(&name) && self.compare_entity(&name, entity) {
                self.migration.count_compared();
            }
        }
    }

    fn comparer(&self, subjects: [Subject; 2]) -> Comparer<'_> {
        Comparer {
            servers: [self.source, self.target],
            ids: &self.ids,
            names: &self.names,
            subjects,
            is_same: HashMap::new(),
            findings: Default::default(),
        }
    }

    /// Compares each login of an entity. Returns whether there was anything to compare.
    fn compare_entity(&self, name: &str, entity: &'a Fields) -> bool {
        let source = self.source;
        let target = self.target;
        let old = || source.subject(entity, strings(entity, "direct_group_ids"));
        let default = BTreeSet::from(["default".to_owned()]);

        if aliases(entity).next().is_none() {
            let copy = self
                .ids
                .target_id(text(entity, "id"))
                .and_then(|id| target.entities.get(id));
            if let Some(copy) =
                copy.filter(|copy| self.are_enabled(name, "Its tokens", entity, copy))
            {
                let mut comparer = self.comparer([
                    old(),
                    target.subject(copy, strings(copy, "direct_group_ids")),
                ]);
                comparer.add([&default, &default]);
                self.report(name, "Its tokens", comparer);
            }
            return copy.is_some();
        }

        let logins: Vec<_> = aliases(entity)
            .filter_map(|alias| Some((source.method_of(alias)?, alias)))
            .filter(|(method, _)| self.is_copied(method))
            .filter(|(method, alias)| self.source_login_key(method, alias).is_some())
            .collect();

        for &(method, alias) in &logins {
            let tokens = format!("Its tokens from {method}");
            let (copy, new) = self.log_in(method, entity, alias);
            if !self.are_enabled(name, &tokens, entity, &copy) {
                continue;
            }

            let mut comparer = self.comparer([old(), new]);
            let alias_name = text(alias, "name").to_lowercase();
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
    fn log_in(&self, method: &'a str, entity: &Fields, alias: &Fields) -> (Fields, Subject) {
        let source = self.source;
        let target = self.target;
        let key = self.source_login_key(method, alias);
        let copy = key
            .and_then(|key| self.logins.get(&key))
            .map(|(copy, _)| (*copy).clone())
            .unwrap_or_default();

        let kept = strings(&copy, "direct_group_ids")
            .filter(|id| target.method_of_group(id) != Some(method));
        let reported = strings(entity, "direct_group_ids")
            .filter(|id| source.method_of_group(id) == Some(method));
        let group_alias = |server: &Snapshot, id: &str| {
            let alias = aliases(server.groups.get(id)?).next()?;
            (server.method_of(alias) == Some(method)).then(|| text(alias, "name").to_lowercase())
        };
        let joined = reported.filter_map(|id| {
            let copy = self.ids.target_id(id)?;
            (group_alias(source, id) == group_alias(target, copy)).then_some(copy)
        });
        let mut subject = target.subject(&copy, kept.chain(joined));

        let old = source.subject(entity, []).identity.unwrap_or_default();
        if let Some((identity, method)) = subject.identity.as_mut().zip(target.methods.get(method))
        {
            let login = identity.aliases.entry(method.accessor.clone()).or_default();
            if login.name.is_empty() {
                text(alias, "name").clone_into(&mut login.name);
            }
            let reported = old.aliases.get(text(alias, "mount_accessor"));
            login.metadata = reported
                .map(|alias| alias.metadata.clone())
                .unwrap_or_default();
        }

        (copy, subject)
    }

    /// Returns whether an entity is enabled on both servers, and reports if it is on only one.
    fn are_enabled(&self, name: &str, tokens: &str, entity: &Fields, copy: &Fields) -> bool {
        let (level, state) = match (is_set(entity, "disabled"), is_set(copy, "disabled")) {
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
             memberships in Tenure, or accept the difference with -exclude."
        );

        // A templated path can contain the name of an AppRole alias, which is a credential.
        let mut role_ids = Vec::new();
        for (server, subject) in comparer.servers.iter().zip(&comparer.subjects) {
            let approles = self
                .mounts
                .iter()
                .filter(|mount| mount.backend == "approle");
            role_ids.extend(approles.filter_map(|mount| {
                let accessor = &server.methods.get(&mount.path)?.accessor;
                Some(
                    subject
                        .identity
                        .as_ref()?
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

        let by_hand = "Compare `token capabilities` on both servers.";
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
                    Level::DifferentAccess,
                    format!(
                        "Its access was not compared, because Tenure cannot parse the source's policy {policy}."
                    ),
                    by_hand,
                ),
                Difference::Incomplete => (
                    Level::DifferentAccess,
                    "The comparison of its access is incomplete, because its rules overlap in too many ways.".to_owned(),
                    by_hand,
                ),
                Difference::SpecialValue(policy) => (
                    Level::DifferentAccess,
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
