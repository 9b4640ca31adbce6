//! Finds the entities that one person's logins have had. The server lists the moves that it
//! recorded. Older moves and deleted entities show only in audit records, and an entity that those
//! neither confirm nor rule out makes the report incomplete.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::login_trace::{AliasPattern, Fit, LoginTrace, best_fit};
use crate::{
    limits::PROBLEMS_SHOWN_MAX,
    model::{
        audit_record::{Auth, NamespacePart, Record, sanitized},
        value::{strings, text},
    },
    reading::{api::key_info, audit_files::Coverage},
};

/// The entities that a report is about, extended by those that were found so far.
#[derive(Default)]
pub(super) struct Person {
    pub entity_ids: BTreeSet<String>,
    /// The path of their namespace. The same login in another one is another person's.
    pub namespace: String,
    /// Its ID, if the server or a record has shown it.
    pub namespace_id: Option<String>,
    /// Whether a record of the requested entity has settled the namespace.
    is_located: bool,
    /// Whether the records have entities of other namespaces.
    has_other_namespaces: bool,
    /// The name or the ID that was asked for, in lower case.
    name: String,
    /// The entities that the server has under that name.
    current_ids: BTreeSet<String>,
    /// Their aliases, and the name at any auth method.
    aliases: Vec<AliasPattern>,
    /// Whether the server recorded all moves of those aliases.
    is_history_complete: bool,
    /// The logins that the entities used, but that fit none of the aliases exactly.
    other_logins: BTreeSet<LoginTrace>,
    /// The aliases of all other entities on the server, by entity ID.
    others: BTreeMap<String, Vec<AliasPattern>>,
    /// The display names that identify those aliases.
    others_display_names: BTreeSet<String>,
    /// The entities that may have had one of the logins, each with a token's display name.
    undecided: BTreeMap<String, String>,
    /// For each entity that is deleted or has no alias, whether any record shows a login of it.
    shows_login: BTreeMap<String, bool>,
}

impl Person {
    /// `entities` are the reads of the entities with this name or ID, and `listing` lists all.
    pub fn new(name: &str, entities: &[Value], listing: &Value) -> Self {
        let mut person = Self {
            name: name.to_lowercase(),
            aliases: vec![AliasPattern::for_names(&[name])],
            is_history_complete: entities
                .iter()
                .all(|entity| entity["earlier_entities_complete"] == true),
            ..Self::default()
        };
        person
            .entity_ids
            .extend(is_id(name).then(|| name.to_lowercase()));

        for entity in entities {
            person.current_ids.insert(text(&entity["id"]).to_owned());
            person.aliases.extend(aliases(entity));

            let earlier = entity["earlier_entities"].as_array().into_iter().flatten();
            for one in earlier.chain([entity]) {
                let ids = strings(&one["merged_entity_ids"]).chain(one["id"].as_str());
                person.entity_ids.extend(ids.map(str::to_owned));
            }
        }

        for (id, entity) in key_info(listing).filter(|(id, _)| !person.current_ids.contains(*id)) {
            let aliases = aliases(entity);
            let names = aliases.iter().flat_map(|alias| &alias.display_names);

            person.others_display_names.extend(names.cloned());
            person.others.insert(id.clone(), aliases);
        }

        person
    }

    /// Returns a number that grows whenever more records may match.
    pub fn size(&self) -> usize {
        let mounts: usize = self.aliases.iter().map(|alias| alias.prefixes.len()).sum();
        self.entity_ids.len() + self.other_logins.len() + mounts + usize::from(self.is_located)
    }

    /// Learns from a record, and returns whether its caller has one of the entities.
    pub fn follow(&mut self, record: &Record) -> bool {
        let Record { auth, request, .. } = record;

        if auth.entity_id == self.name || self.current_ids.contains(&auth.entity_id) {
            self.locate(&auth.namespace);
        }

        // An auth method keeps its accessor when it moves.
        for alias in &mut self.aliases {
            if !alias.accessor.is_empty() && alias.accessor == request.mount_accessor {
                alias.add_mount(&request.mount_point);
            }
        }

        if let Some(issued) = &record.response.auth
            && request.creates_token()
            && self.is_home(&request.namespace)
            && request.parameter("entity_alias").is_some()
            && issued.entity_id != auth.entity_id
        {
            self.shows_login.insert(issued.entity_id.clone(), true);
        }

        if auth.entity_id.is_empty() {
            return false;
        }
        if !self.is_home(&auth.namespace) {
            self.has_other_namespaces = true;
            return self.entity_ids.contains(&auth.entity_id);
        }

        if self.has_name(auth) {
            self.entity_ids.insert(auth.entity_id.clone());
        }
        if !auth.display_name.is_empty() {
            self.examine(auth);
        }

        self.entity_ids.contains(&auth.entity_id)
    }

    /// Returns whether a recorded namespace may be the person's.
    fn is_home(&self, recorded: &NamespacePart) -> bool {
        recorded.path == self.namespace
            && self
                .namespace_id
                .as_ref()
                .is_none_or(|id| id == recorded.id())
    }

    fn is_home_known(&self) -> bool {
        self.namespace.is_empty() || self.namespace_id.is_some()
    }

    /// Adopts the namespace of a record of the requested entity, which may have been deleted since.
    fn locate(&mut self, recorded: &NamespacePart) {
        if self.is_located || (self.is_home_known() && self.is_home(recorded)) {
            return;
        }

        if !self.is_home(recorded) {
            self.others.clear();
            self.others_display_names.clear();
        }
        self.undecided.clear();
        self.shows_login.clear();

        self.namespace.clone_from(&recorded.path);
        self.namespace_id = Some(recorded.id().to_owned());
        self.is_located = true;
    }

    /// Returns whether a token has the name of a person whom the server does not know.
    fn has_name(&self, auth: &Auth) -> bool {
        if !self.current_ids.is_empty() {
            return false;
        }

        let trace = LoginTrace::new(auth);
        let has_suffix = trace.names.is_empty()
            && !self.others_display_names.contains(&trace.display_name)
            && best_fit(&self.aliases, &trace) > Fit::None;

        has_suffix || trace.display_name == self.name || trace.names.contains(&self.name)
    }

    fn examine(&mut self, auth: &Auth) {
        let id = &auth.entity_id;
        let trace = LoginTrace::new(auth);
        let mut fit = best_fit(&self.aliases, &trace);

        if self.entity_ids.contains(id) {
            if fit < Fit::Exact && !trace.is_created() && !self.current_ids.is_empty() {
                self.other_logins.insert(trace);
            }
            return;
        }

        self.note_origin(id, &trace);

        // Nothing is known about the aliases of an ID that no server returned.
        let has_any_alias = self.current_ids.is_empty() && is_id(&self.name);
        if has_any_alias || self.other_logins.contains(&trace) {
            fit = fit.max(Fit::OtherMount);
        }
        if fit == Fit::None || self.is_somebody_else(id, &trace, fit) {
            return;
        }

        // Two people can have one display name.
        let is_ambiguous = self.others_display_names.contains(&trace.display_name)
            || self
                .aliases
                .iter()
                .any(|alias| alias.is_obscured_in(&trace));

        if fit == Fit::Exact && !is_ambiguous && self.is_home_known() {
            self.entity_ids.insert(id.clone());
        } else {
            self.undecided.insert(id.clone(), auth.display_name.clone());
        }
    }

    /// A created token does not show its creator's login, which can be older than the files.
    fn note_origin(&mut self, id: &str, trace: &LoginTrace) {
        let may_be_unlisted = self
            .others
            .get(id)
            .is_none_or(|aliases| aliases.is_empty() && !self.is_history_complete);

        if may_be_unlisted && !self.current_ids.is_empty() {
            *self.shows_login.entry(id.to_owned()).or_default() |= !trace.is_created();
        }
    }

    /// Returns whether another person's alias accounts for a token of the entity `id`.
    fn is_somebody_else(&self, id: &str, trace: &LoginTrace, fit: Fit) -> bool {
        let aliases = self.others.get(id).map_or(&[][..], Vec::as_slice);
        let mut other_fit = best_fit(aliases, trace);
        if trace.is_created() && !aliases.is_empty() {
            // A token of any alias can create tokens.
            other_fit = other_fit.max(Fit::SameMount);
        }

        other_fit > fit
            || (other_fit == fit && (fit == Fit::Exact || self.is_history_complete))
            || (fit < Fit::Exact && self.others_display_names.contains(&trace.display_name))
    }

    /// Adds the limits of the search to `coverage`.
    pub fn add_limits(&self, coverage: &mut Coverage) {
        let mut gaps = Vec::new();

        for id in &self.entity_ids {
            let has_other_logins = self.others.get(id).is_some_and(|aliases| {
                aliases
                    .iter()
                    .any(|alias| !alias.is_replaced_by(&self.aliases))
            });
            if has_other_logins && !self.current_ids.is_empty() {
                gaps.push(format!(
                    "the earlier entity {id} is included, but has other logins, so its requests may be somebody else's"
                ));
            }
        }

        let reason = if self.current_ids.is_empty() {
            "no server returned the aliases to compare it with"
        } else {
            "its records do not identify its alias"
        };
        let mut undecided = BTreeMap::new();
        for (id, _) in self.shows_login.iter().filter(|(_, is_shown)| !**is_shown) {
            undecided.insert(id, "token");
        }
        undecided.extend(
            self.undecided
                .iter()
                .map(|(id, caller)| (id, caller.as_str())),
        );

        for (id, caller) in undecided {
            if !self.entity_ids.contains(id) {
                gaps.push(format!(
                    "entity {id} ({caller}) is not included, but may have had the same login: {reason}; check it with -entity"
                ));
            }
        }

        let hidden = gaps.len().saturating_sub(PROBLEMS_SHOWN_MAX);
        gaps.truncate(PROBLEMS_SHOWN_MAX);
        gaps.extend((hidden > 0).then(|| format!("and likewise {hidden} more entities")));
        coverage
            .incomplete
            .extend(gaps.iter().map(|gap| sanitized(gap)));

        coverage
            .not_covered
            .push("an earlier entity that the server does not list, if the files show no token from the login itself");
        if self.has_other_namespaces {
            coverage.not_covered.push("entities with the same name in other namespaces, including a deleted one with the same path");
        }
    }
}

pub(in crate::planning) fn is_id(name: &str) -> bool {
    name.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

fn aliases(entity: &Value) -> Vec<AliasPattern> {
    let aliases = entity["aliases"].as_array().into_iter().flatten();
    aliases.map(AliasPattern::new).collect()
}
