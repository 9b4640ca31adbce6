//! Translates the methods and targets of a login enforcement, and copies it.

use std::collections::{BTreeMap, BTreeSet};

use tenure_access_model::{Enforcement, Profile};
use tenure_backends::LoginSupport;

use super::{
    EnforcementPair, LoginMfa, coverage::Coverage, hold, inheritance, retention, view::TargetView,
};
use crate::{
    error::Result,
    identity::owner_path,
    record::Record,
    report::{Kind, Outcome},
    server::Server,
};

/// Copies an enforcement. Returns the value for [`EnforcementPair::copy`].
pub(super) async fn copy(
    mfa: &LoginMfa<'_>,
    view: &TargetView<'_>,
    enforcement: &EnforcementPair,
) -> Enforcement {
    let migration = mfa.migration;
    let path = &enforcement.path;
    let server = Server::Target(&migration.target);
    let mut planned = Enforcement::default();

    let step = async {
        if path == hold::PATH {
            return Ok(hold::skip_reserved(migration, path));
        }

        let current = server.read_enforcement(path).await?;
        let dropped_types = &current.types - &enforcement.original.types;
        let translator = Translator {
            mfa,
            view,
            enforcement,
            coverage: mfa.coverage(enforcement),
            retained_types: inheritance::types_in_use(migration, &dropped_types).await?,
            current,
        };
        let Some(copy) = translator.translate() else {
            return Ok(Outcome::Skipped);
        };

        let fields = copy.to_request();
        planned = copy;
        Result::Ok(Record::at(path, fields).copy(migration).await?.0)
    };
    let outcome = migration.copy(Kind::Settings, path, step).await;

    if migration.options.dry_run && outcome.is_some_and(Outcome::is_write) {
        planned
    } else if migration.is_stopped() || path == hold::PATH {
        Enforcement::default()
    } else {
        // An enforcement that cannot be read counts as missing.
        server.read_enforcement(path).await.unwrap_or_default()
    }
}

/// Converts one enforcement to Tenure's identifiers.
struct Translator<'a> {
    mfa: &'a LoginMfa<'a>,
    view: &'a TargetView<'a>,
    enforcement: &'a EnforcementPair,
    coverage: Coverage<'a>,
    /// Tenure's enforcement before the write.
    current: Enforcement,
    /// The types that the source has dropped, and that still protect logins in descendants.
    retained_types: BTreeSet<String>,
}

impl Translator<'_> {
    /// Returns the enforcement to write, or reports why there is none.
    fn translate(&self) -> Option<Enforcement> {
        let mut copy = Enforcement {
            methods: self.methods()?,
            types: self.types(),
            ..Enforcement::default()
        };
        copy.mounts = self.accessors(&copy);
        copy.groups = self.groups();
        copy.entities = self.entities();

        self.keep_dropped_members(&mut copy);
        if copy.has_targets() {
            return Some(copy);
        }

        self.not_copied(
            "None of its targets exists in Tenure in its own namespace.",
            "If you copy or replace one of them, run the migration again.",
        );
        None
    }

    fn methods(&self) -> Option<BTreeSet<String>> {
        let ids = &self.enforcement.original.methods;
        let methods = self.mfa.migration.methods.borrow();
        let copied: BTreeSet<String> = ids.iter().filter_map(|id| methods.get(id)).collect();

        if copied.is_empty() {
            self.not_copied(
                "None of its MFA methods was copied. Tenure supports only TOTP.",
                "Give it a TOTP method on the source and copy that, or write an enforcement with \
                 this name to Tenure.",
            );
            return None;
        }

        for id in ids.iter().filter(|id| methods.get(id).is_none()) {
            self.mfa.migration.differs(
                &self.enforcement.path,
                &format!("It accepts only its copied TOTP methods, and not the method {id}."),
                "Enroll that method's users in one of the TOTP methods.",
            );
        }

        Some(copied)
    }

    fn types(&self) -> BTreeSet<String> {
        let (supported, others): (BTreeSet<String>, BTreeSet<String>) = self
            .enforcement
            .original
            .types
            .iter()
            .cloned()
            .partition(|name| LoginSupport::for_type(name).is_some());

        for name in others {
            self.report_omitted(&format!("the auth type {name}"));
        }

        for name in &self.retained_types {
            self.mfa.migration.differs(
                &self.enforcement.path,
                &format!(
                    "It still covers the auth type {name}, because a descendant namespace has such \
                     an auth method that this run does not copy."
                ),
                "If those logins no longer need MFA, remove the type from the enforcement in Tenure.",
            );
        }

        &supported | &self.retained_types
    }

    /// `by_type` is the copy with only its types as targets.
    fn accessors(&self, by_type: &Enforcement) -> BTreeSet<String> {
        let mut accessors = self.retained_mounts(by_type);

        for mount in &self.coverage.mounts {
            let is_named = self.enforcement.original.mounts.contains(&mount.accessor);

            match self.view.mount(mount) {
                // An existing mount can have the type jwt where the source's has oidc.
                Some(copy) if is_named || !by_type.covers_method(copy) => {
                    accessors.insert(copy.accessor.clone());
                }
                None if is_named => self.report_omitted(&mount.path),
                _ => {}
            }
        }

        accessors
    }

    /// Returns the covered auth methods that only Tenure has, unless their type still covers them.
    fn retained_mounts(&self, by_type: &Enforcement) -> BTreeSet<String> {
        let uncovered = self
            .view
            .mounts
            .values()
            .filter(|mount| self.current.covers_method(mount) && !by_type.covers_method(mount));
        let targets = self
            .current
            .mounts
            .iter()
            .chain(uncovered.map(|mount| &mount.accessor));
        let originals = self.mfa.mounts.iter().map(|mount| &mount.accessor);

        self.retained(targets, originals, &self.view.mounts)
    }

    /// Adds the entities that left a covered group, and that only Tenure has, as direct targets.
    fn keep_dropped_members(&self, copy: &mut Enforcement) {
        let ids = retention::dropped_members(self.mfa, self.view, self.enforcement, copy);
        self.report_retained(&ids);

        copy.entities.extend(ids);
    }

    fn groups(&self) -> BTreeSet<String> {
        let originals = self.mfa.directory.groups();
        let copies = self.view.directory.groups();
        let named = self
            .enforcement
            .original
            .groups
            .iter()
            .filter_map(|id| originals.get(id));

        let mut ids = self.retained(self.current.groups.iter(), originals.keys(), copies);
        ids.extend(named.filter_map(|group| self.copy_id("group", &group.profile, copies)));
        ids
    }

    fn entities(&self) -> BTreeSet<String> {
        let originals = &self.mfa.directory.entities;
        let copies = &self.view.directory.entities;
        let named = self
            .mfa
            .directory
            .named_entities(&self.enforcement.original);
        let named = named.into_iter().filter_map(|id| originals.get(id));

        let mut ids = self.retained(self.current.entities.iter(), originals.keys(), copies);
        ids.extend(named.filter_map(|entity| self.copy_id("entity", &entity.profile, copies)));

        // Memberships of external groups cannot be copied.
        for login in &self.coverage.entity_logins {
            if !self
                .coverage
                .members
                .entities
                .contains(login.owner.id.as_str())
                && self.view.mount(login.mount).is_some()
                && let Some(id) = self.copy_id("entity", login.owner, copies)
            {
                ids.insert(id);
                self.report_added(login.owner);
            }
        }

        ids
    }

    /// Returns and reports the targets that exist only in Tenure. Deleting a mount on the source
    /// must not remove the second factor from its copy.
    fn retained<'i, T>(
        &self,
        targets: impl Iterator<Item = &'i String>,
        originals: impl Iterator<Item = &'i String>,
        existing: &BTreeMap<String, T>,
    ) -> BTreeSet<String> {
        let mut ids: BTreeSet<String> = targets
            .filter(|id| existing.contains_key(*id))
            .cloned()
            .collect();

        for copy in originals.filter_map(|id| self.view.translate(id)) {
            ids.remove(&copy);
        }

        self.report_retained(&ids);
        ids
    }

    /// Returns Tenure's ID for an `entity` or `group`, or reports that it has no copy.
    fn copy_id<T>(
        &self,
        kind: &str,
        original: &Profile,
        copies: &BTreeMap<String, T>,
    ) -> Option<String> {
        let id = self
            .view
            .translate(&original.id)
            .filter(|id| copies.contains_key(id));
        if id.is_none() {
            self.report_omitted(&owner_path(kind, &original.name));
        }

        id
    }

    fn report_retained(&self, ids: &BTreeSet<String>) {
        for id in ids {
            self.mfa.migration.differs(
                &self.enforcement.path,
                &format!("It still covers {id}, which exists only in Tenure."),
                "If that target no longer needs MFA, remove it from the enforcement in Tenure.",
            );
        }
    }

    fn report_added(&self, entity: &Profile) {
        self.mfa.migration.differs(
            &owner_path("entity", &entity.name),
            &format!(
                "It is a direct target of {} in Tenure, because its membership of an external \
                 group cannot be copied, and it can log in through another auth method.",
                self.enforcement.path
            ),
            "After the last run, remove it from the enforcement once it has joined the group.",
        );
    }

    fn report_omitted(&self, target: &str) {
        self.not_copied(
            &format!("It does not target {target} in Tenure, which has no such target."),
            "Copy that target, or add its replacement to the enforcement.",
        );
    }

    fn not_copied(&self, problem: &str, remedy: &str) {
        self.mfa
            .migration
            .not_copied(&self.enforcement.path, problem, remedy);
    }
}
