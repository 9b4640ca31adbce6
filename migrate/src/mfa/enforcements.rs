//! Translates the methods and targets of a login enforcement, and copies it.

use std::collections::{BTreeSet, HashMap};

use super::{
    ACCESSORS, ENTITY_IDS, Enforcement, GROUP_IDS, LoginMfa, METHOD_IDS, TYPES, coverage::Coverage,
    hold, methods, retention, view::TargetView,
};
use crate::{
    compare::{Fields, is_set, strings, text},
    error::Result,
    identity::name_of,
    mounts::is_login_type,
    record::Record,
    report::{Kind, Outcome},
    server::Server,
};

/// Copies an enforcement. Returns the value for [`Enforcement::copy`].
pub(super) async fn copy(
    mfa: &LoginMfa<'_>,
    view: &TargetView<'_>,
    enforcement: &Enforcement,
) -> Fields {
    let migration = mfa.migration;
    let path = &enforcement.path;
    let server = Server::Target(&migration.target);
    let mut planned = Fields::new();

    let step = async {
        if !migration.target.supports_mfa {
            return Ok(methods::skip_for_version(migration, path));
        }
        if path == hold::PATH {
            return Ok(hold::skip_reserved(migration, path));
        }

        let translator = Translator {
            mfa,
            view,
            enforcement,
            coverage: mfa.coverage(enforcement),
            current: server.read(path).await?.unwrap_or_default(),
        };
        let Some(fields) = translator.translate() else {
            return Ok(Outcome::Skipped);
        };

        planned.clone_from(&fields);
        Result::Ok(Record::at(path, fields).copy(migration).await?.0)
    };
    let outcome = migration.copy(Kind::Settings, path, step).await;

    if migration.options.dry_run && outcome.is_some_and(Outcome::is_write) {
        planned
    } else if migration.is_stopped() || path == hold::PATH {
        Fields::new()
    } else {
        // An enforcement that cannot be read counts as missing.
        server.read(path).await.ok().flatten().unwrap_or_default()
    }
}

/// Converts one enforcement to Tenure's identifiers.
struct Translator<'a> {
    mfa: &'a LoginMfa<'a>,
    view: &'a TargetView<'a>,
    enforcement: &'a Enforcement,
    coverage: Coverage<'a>,
    /// Tenure's enforcement before the write.
    current: Fields,
}

impl Translator<'_> {
    /// Returns the fields to write, or reports why there are none.
    fn translate(&self) -> Option<Fields> {
        let mut fields = Fields::new();
        fields.insert(METHOD_IDS.into(), self.methods()?.into_iter().collect());
        fields.insert(TYPES.into(), self.types().into_iter().collect());

        let lists = [
            (ACCESSORS, self.accessors(&fields)),
            (GROUP_IDS, self.groups()),
            (ENTITY_IDS, self.entities()),
        ];
        for (list, ids) in lists {
            fields.insert(list.into(), ids.into_iter().collect());
        }

        self.keep_dropped_members(&mut fields);

        if [TYPES, ACCESSORS, GROUP_IDS, ENTITY_IDS]
            .iter()
            .any(|list| is_set(&fields, list))
        {
            return Some(fields);
        }

        self.not_copied(
            "None of its targets exists in Tenure.",
            "If you copy or replace one of them, run the migration again.",
        );
        None
    }

    fn methods(&self) -> Option<BTreeSet<String>> {
        let ids = || strings(&self.enforcement.fields, METHOD_IDS);
        let copied: BTreeSet<String> = ids().filter_map(|id| self.view.translate(id)).collect();

        if copied.is_empty() {
            self.not_copied(
                "None of its MFA methods was copied. Tenure supports only TOTP.",
                "Give it a TOTP method on the source and copy that, or write an enforcement with \
                 this name to Tenure.",
            );
            return None;
        }

        for id in ids().filter(|id| self.view.translate(id).is_none()) {
            self.mfa.migration.differs(
                &self.enforcement.path,
                &format!("It accepts only its copied TOTP methods, and not the method {id}."),
                "Enroll that method's users in one of the TOTP methods.",
            );
        }

        Some(copied)
    }

    fn types(&self) -> BTreeSet<&str> {
        let (supported, others): (BTreeSet<&str>, BTreeSet<&str>) =
            strings(&self.enforcement.fields, TYPES).partition(|name| is_login_type(name));

        for name in others {
            self.report_omitted(&format!("the auth type {name}"));
        }

        supported
    }

    /// `by_type` is the copy with only its types as targets.
    fn accessors(&self, by_type: &Fields) -> BTreeSet<String> {
        let mut accessors = self.retained_mounts(by_type);

        for mount in &self.coverage.mounts {
            let is_named =
                strings(&self.enforcement.fields, ACCESSORS).any(|id| id == mount.accessor);

            match self.view.mount(mount) {
                // An existing mount can have the type jwt where the source's has oidc.
                Some(copy) if is_named || !copy.is_covered_by(by_type) => {
                    accessors.insert(copy.accessor.clone());
                }
                None if is_named => self.report_omitted(&mount.path),
                _ => {}
            }
        }

        accessors
    }

    /// Returns the covered auth methods that only Tenure has, unless their type still covers them.
    fn retained_mounts(&self, by_type: &Fields) -> BTreeSet<String> {
        let uncovered =
            self.view.mounts.values().filter(|mount| {
                mount.is_covered_by(&self.current) && !mount.is_covered_by(by_type)
            });
        let targets =
            strings(&self.current, ACCESSORS).chain(uncovered.map(|mount| mount.accessor.as_str()));
        let originals = self.mfa.mounts.iter().map(|mount| &mount.accessor);

        self.retained(targets, originals, &self.view.mounts)
    }

    /// Adds the entities that left a covered group, and that only Tenure has, as direct targets.
    fn keep_dropped_members(&self, fields: &mut Fields) {
        let mut ids = retention::dropped_members(self.mfa, self.view, self.enforcement, fields);
        self.report_retained(&ids);

        ids.extend(strings(fields, ENTITY_IDS).map(str::to_owned));
        fields.insert(ENTITY_IDS.into(), ids.into_iter().collect());
    }

    fn groups(&self) -> BTreeSet<String> {
        let originals = &self.mfa.directory.groups;
        let copies = &self.view.directory.groups;
        let named = strings(&self.enforcement.fields, GROUP_IDS).filter_map(|id| originals.get(id));

        let mut ids = self.retained(strings(&self.current, GROUP_IDS), originals.keys(), copies);
        ids.extend(named.filter_map(|group| self.copy_id("group", group, copies)));
        ids
    }

    fn entities(&self) -> BTreeSet<String> {
        let originals = &self.mfa.directory.entities;
        let copies = &self.view.directory.entities;
        let named = self.mfa.directory.named_entities(&self.enforcement.fields);
        let named = named.into_iter().filter_map(|id| originals.get(id));

        let mut ids = self.retained(strings(&self.current, ENTITY_IDS), originals.keys(), copies);
        ids.extend(named.filter_map(|entity| self.copy_id("entity", entity, copies)));

        // Memberships of external groups cannot be copied.
        for login in &self.coverage.entity_logins {
            if !self
                .coverage
                .members
                .entities
                .contains(text(login.owner, "id"))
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
        targets: impl Iterator<Item = &'i str>,
        originals: impl Iterator<Item = &'i String>,
        existing: &HashMap<String, T>,
    ) -> BTreeSet<String> {
        let mut ids: BTreeSet<String> = targets
            .filter(|id| existing.contains_key(*id))
            .map(str::to_owned)
            .collect();

        for copy in originals.filter_map(|id| self.view.translate(id)) {
            ids.remove(&copy);
        }

        self.report_retained(&ids);
        ids
    }

    /// Returns Tenure's ID for an `entity` or `group`, or reports that it has no copy.
    fn copy_id(
        &self,
        kind: &str,
        original: &Fields,
        copies: &HashMap<String, Fields>,
    ) -> Option<String> {
        let id = self
            .view
            .translate(text(original, "id"))
            .filter(|id| copies.contains_key(id));
        if id.is_none() {
            self.report_omitted(&name_of(kind, original));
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

    fn report_added(&self, entity: &Fields) {
        self.mfa.migration.differs(
            &name_of("entity", entity),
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
