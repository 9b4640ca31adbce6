//! Names the people whose second factor stops working. A secret belongs to one entity and one
//! method, so a login loses it with either. No line contains a role ID.

use std::collections::{BTreeMap, BTreeSet};

use tenure_access_model::{AliasKey, alias_key, group_alias_key};
use tenure_backends::AliasName;

use super::{
    LabeledLines,
    coverage::{Coverage, Enforced},
};
use crate::{
    model::{
        address::{Address, TOKEN_METHOD},
        names::role_of_alias,
        schema::Kind,
        system::ALIAS_CASE,
        value::{Values, quote, strings, text},
    },
    planning::{
        access::{
            Effect, Engine,
            report::Line,
            world::{Entry, World},
        },
        diff::Change,
    },
};

/// The fields of an auth method that decide which alias a login has.
const NAMING_FIELDS: [&str; 5] = [
    "alias_name_source",
    "user_claim",
    "user_claim_json_pointer",
    "userattr",
    "username_as_alias",
];

/// The names of MFA methods.
type Methods = BTreeSet<String>;

/// One alias of an entity that is enrolled.
struct Login<'a> {
    alias: Entry<'a>,
    entity: &'a str,
    /// The entity's methods.
    enrolled: &'a Methods,
    /// The key of the entity after the plan. `None` if the next login creates one.
    next_entity: Option<&'a str>,
}

struct LossFinder<'a> {
    engine: &'a Engine<'a>,
    before: &'a Coverage<'a>,
    after: &'a Coverage<'a>,
    deleted_methods: Methods,
    /// The entity of each alias that the plan writes. Such a write takes over an existing alias.
    written_aliases: BTreeMap<AliasKey, String>,
    /// A changed one of [`NAMING_FIELDS`], by the path of its auth method.
    naming_changes: BTreeMap<&'a str, &'static str>,
}

/// Returns a line for each login that loses a second factor, or may do so.
pub(super) fn losses(
    engine: &Engine<'_>,
    before: &Coverage<'_>,
    after: &Coverage<'_>,
) -> LabeledLines {
    let mut objects = engine.before.objects.values();
    if engine.snapshot.unknown_mfa.is_none()
        && !engine.snapshot.inherits_mfa
        && !objects.any(|one| one.address.kind() == Kind::MfaMethod)
    {
        return Vec::new();
    }

    let finder = LossFinder::new(engine, before, after);
    let entities = engine.before.directory.entities.keys();

    entities
        .flat_map(|entity| finder.for_entity(entity))
        .chain(finder.for_unknown_people())
        .map(|(label, text)| (label, Line::new(Effect::Loss, &text)))
        .collect()
}

impl<'a> LossFinder<'a> {
    fn new(engine: &'a Engine<'a>, before: &'a Coverage<'a>, after: &'a Coverage<'a>) -> Self {
        let mut finder = Self {
            engine,
            before,
            after,
            deleted_methods: Methods::new(),
            written_aliases: BTreeMap::new(),
            naming_changes: BTreeMap::new(),
        };

        for change in engine.changes {
            let address = &change.address;

            if is_method_deletion(change) {
                finder.deleted_methods.insert(address.name.clone());
            } else if address.kind() == Kind::EntityAlias && change.object.is_some() {
                let key = finder.login_key(&address.mount, &change.after);
                finder
                    .written_aliases
                    .insert(key, Address::entity(&address.name).key());
            } else if let Some(field) = changed_naming_field(change) {
                finder.naming_changes.insert(&address.mount, field);
            }
        }

        finder
    }

    /// Returns the labels and texts for one entity's logins, or for the entity if it has none.
    fn for_entity(&self, entity: &str) -> Vec<(String, String)> {
        let world = self.before.world;
        let enrolled = enrolled_methods(world, entity);
        if enrolled.is_empty() {
            return Vec::new();
        }

        let mut found = Vec::new();
        for alias in login_aliases(world, entity) {
            let login = Login {
                alias,
                entity,
                enrolled: &enrolled,
                next_entity: self.next_entity(entity, alias),
            };
            found.extend(
                self.describe(&login)
                    .map(|text| (login_label(world, alias), text)),
            );
        }

        if found.is_empty()
            && let Some(entry) = world.objects.get(entity)
        {
            let text = self.destroyed_secrets(entity, &enrolled);
            found.extend(text.map(|text| (entry.address.to_string(), text)));
        }

        found
    }

    /// Returns the labels and texts of the changes that may affect people who cannot be named.
    fn for_unknown_people(&self) -> Vec<(String, String)> {
        let has_gaps = !self.before.world.snapshot.access_gaps.is_empty();

        let mut found = Vec::new();
        for change in self.engine.changes {
            if is_method_deletion(change)
                && let Some(names) = self.engine.descendants.names()
            {
                let text = format!("may take a second factor from people in {names}");
                found.push((change.address.to_string(), text));
            }

            if has_gaps && can_take_factor(change) {
                let text = "may take a second factor from people who are not named: not all \
                            enrollments could be read";
                found.push((change.address.to_string(), text.to_owned()));
            }
        }

        found
    }

    fn describe(&self, login: &Login<'_>) -> Option<String> {
        let old = self.old_requirements(login);
        let new = self.new_requirements(login);
        let enrolled = login.enrolled;

        if self.may_follow_rename(login) {
            let cause = "the alias is renamed and the login may still report this name";
            let destroyed = self.destroyed_secrets(login.entity, enrolled);
            return Some(destroyed.unwrap_or_else(|| possible_loss_text(enrolled, cause)));
        }

        let usable = login
            .next_entity
            .map(|entity| enrolled_methods(self.before.world, entity))
            .unwrap_or_default();
        let unmet = new.iter().find(|one| !one.rule.accepts_any(&usable));
        let could_log_in = !old.is_empty() && old.iter().all(|one| one.rule.accepts_any(enrolled));

        let mut text = if let Some(cause) = self.entity_change(login) {
            loss_text(enrolled, &cause)
        } else if let Some(text) = self.destroyed_secrets(login.entity, enrolled) {
            text
        } else if let Some(unmet) = unmet.filter(|_| could_log_in) {
            let enforcement = unmet.entry.address;
            if new.iter().any(|one| one.rule.accepts_any(enrolled)) {
                format!("lacks the second factor of {enforcement}")
            } else {
                loss_text(enrolled, &format!("{enforcement} does not accept it"))
            }
        } else {
            possible_loss_text(enrolled, &self.naming_change(login)?)
        };

        if let Some(unmet) = unmet {
            text += &format!(
                "; cannot log in until enrolled in {}",
                quoted(&unmet.rule.methods, " or ")
            );
        } else if login.next_entity != Some(login.entity) && !new.is_empty() {
            text += "; needs the codes of that entity instead";
        }

        Some(text)
    }

    /// Describes the secrets that are deleted together with their entity or their method.
    fn destroyed_secrets(&self, entity: &str, enrolled: &Methods) -> Option<String> {
        if !self.after.world.objects.contains_key(entity) {
            return Some(loss_text(enrolled, "the entity is deleted"));
        }

        let lost = enrolled & &self.deleted_methods;
        (!lost.is_empty()).then(|| loss_text(&lost, "the method is deleted"))
    }

    /// Returns why a login no longer finds its entity.
    fn entity_change(&self, login: &Login<'_>) -> Option<String> {
        let world = self.after.world;
        let has_logins = login_aliases(world, login.entity).next().is_some();

        let cause = match login.next_entity {
            Some(next) if next == login.entity => return None,
            Some(next) => &format!("the alias moves to {}", world.objects.get(next)?.address),
            None if !world.objects.contains_key(login.entity) => "the entity is deleted",
            // The person keeps the secret, and logs in under another name.
            None if has_logins && self.is_removed(login) => return None,
            None if world.mount(&login.alias.address.mount).is_none() => {
                "the auth method is deleted"
            }
            None if world.get(login.alias.address).is_some() => "the alias is renamed",
            None => "the alias is deleted",
        };

        Some(cause.to_owned())
    }

    /// Returns whether an alias is renamed at an auth method whose names can change outside the plan.
    fn may_follow_rename(&self, login: &Login<'_>) -> bool {
        let world = self.after.world;

        login.next_entity.is_none()
            && world.get(login.alias.address).is_some()
            && world.objects.contains_key(login.entity)
            && !world.has_alias_names(&login.alias.address.mount, AliasName::StoredUser)
    }

    fn naming_change(&self, login: &Login<'_>) -> Option<String> {
        let field = self
            .naming_changes
            .get(login.alias.address.mount.as_str())?;
        Some(format!("the new {field} can give the login another entity"))
    }

    fn old_requirements(&self, login: &Login<'_>) -> Vec<&Enforced<'a>> {
        let groups = self.before.world.parents(login.entity).map(String::as_str);
        let mount = &login.alias.address.mount;

        self.before
            .for_login(Some(mount), Some(login.entity), groups.collect())
    }

    /// Assumes that the auth method reports the same groups as it last did.
    fn new_requirements(&self, login: &Login<'_>) -> Vec<&Enforced<'a>> {
        if self.is_removed(login) {
            return Vec::new();
        }

        let world = self.after.world;
        let mount = &login.alias.address.mount;
        let accessor = world.accessor(mount);

        let reported = self
            .before
            .world
            .directory
            .reported_groups(login.entity, &accessor);
        let joined = reported
            .into_iter()
            .filter_map(|(_, alias)| {
                world
                    .external_groups
                    .get(&group_alias_key(mount, alias.name()))
            })
            .map(String::as_str);
        let groups = world
            .directory
            .groups_after_login(login.next_entity, &accessor, joined);

        self.after.for_login(Some(mount), login.next_entity, groups)
    }

    /// Returns whether the plan deletes a login's auth method, or its user with the password.
    fn is_removed(&self, login: &Login<'_>) -> bool {
        let mount = &login.alias.address.mount;
        let logins = self.after.world.logins(mount);
        let users = logins.and_then(|logins| logins.user_directory);
        let name = login.alias.text("name").to_lowercase();
        let user = format!("{mount}/{}{name}", users.unwrap_or_default());

        match self.after.world.method_type(mount) {
            "" => true,
            _ if self
                .after
                .world
                .has_alias_names(mount, AliasName::StoredUser) =>
            {
                self.before.world.objects.contains_key(&user)
                    && !self.after.world.objects.contains_key(&user)
            }
            _ => false,
        }
    }

    fn next_entity<'e>(&'e self, entity: &'e str, alias: Entry<'_>) -> Option<&'e str> {
        let world = self.after.world;
        let mount = &alias.address.mount;
        let key = self.login_key(mount, alias.values);
        if let Some(owner) = self.written_aliases.get(&key) {
            return Some(owner);
        }

        let has_same_name = self.login_key(mount, world.get(alias.address)?.values) == key;
        (has_same_name && world.objects.contains_key(entity)).then_some(entity)
    }

    /// Unlike [`World::alias_key`], this does not assume that an LDAP directory reports whichever
    /// spelling an alias has.
    fn login_key(&self, mount: &str, alias: &Values) -> AliasKey {
        let method = self.after.world.mount(mount);
        let ignores_case = method.is_some_and(|method| method.values.contains_key(ALIAS_CASE));

        alias_key(mount, alias.get("name").map_or("", text), ignores_case)
    }
}

/// Returns an entity's methods. A new entity has none. A method that could not be read has its ID
/// as its name.
fn enrolled_methods(world: &World<'_>, entity: &str) -> Methods {
    let stored = world.objects.get(entity).and_then(|entry| entry.stored);

    stored
        .into_iter()
        .flat_map(|stored| strings(&stored.data["mfa_method_ids"]))
        .map(|id| world.snapshot.names.name(id).to_owned())
        .collect()
}

/// Returns an entity's aliases, apart from one at the token auth method, which has no login.
fn login_aliases<'w>(world: &'w World<'w>, entity: &str) -> impl Iterator<Item = Entry<'w>> {
    let aliases = world.aliases.get(entity).into_iter().flatten();

    aliases
        .map(|(_, alias)| *alias)
        .filter(|alias| alias.address.mount != TOKEN_METHOD)
}

fn login_label(world: &World<'_>, alias: Entry<'_>) -> String {
    let name = if world.is_role_id(alias) {
        role_of_alias(alias.text("name"))
    } else {
        Some(alias.text("name"))
    };

    match name {
        Some(name) => format!("the login {name:?} of {}", alias.address.mount),
        None => alias.address.to_string(),
    }
}

fn is_method_deletion(change: &Change) -> bool {
    change.address.kind() == Kind::MfaMethod && change.object.is_none()
}

fn changed_naming_field(change: &Change) -> Option<&'static str> {
    change.object.as_ref()?;

    let mut names = change.changed_fields().map(|field| field.name);
    names.find(|name| NAMING_FIELDS.contains(name))
}

/// Returns whether a change can affect the second factor of an entity that the files do not name.
fn can_take_factor(change: &Change) -> bool {
    match change.address.kind() {
        Kind::EntityAlias => change.before.is_none() && change.displaced.is_none(),
        Kind::MfaEnforcement => change.object.is_some(),
        _ => is_method_deletion(change) || changed_naming_field(change).is_some(),
    }
}

fn loss_text(methods: &Methods, cause: &str) -> String {
    format!(
        "loses the second factor {}, because {cause}",
        quoted(methods, " and ")
    )
}

fn possible_loss_text(methods: &Methods, cause: &str) -> String {
    format!(
        "may lose the second factor {}, because {cause}",
        quoted(methods, " and ")
    )
}

fn quoted(methods: &Methods, separator: &str) -> String {
    Vec::from_iter(methods.iter().map(|name| quote(name))).join(separator)
}
