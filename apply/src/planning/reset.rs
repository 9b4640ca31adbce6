//! Takes access away from the objects that `-prune` spares, without lifting their restrictions.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    access::{Attachment, Engine, Membership, RestrictionFinder},
    diff::Change,
    rehearse::Rehearser,
};
use crate::{
    error::{Error, Result},
    model::{
        address::Address,
        object::Object,
        schema::Kind,
        stored::Stored,
        system::string_map,
        value::{Values, names},
    },
};

const POLICIES: &str = "policies";

/// A spared object, with the values that it keeps.
pub(crate) struct Reset<'a> {
    pub stored: &'a Stored,
    pub values: Values,
}

impl Reset<'_> {
    /// Returns the name and the entries of the metadata field of an entity or an alias.
    fn metadata(&self) -> (&'static str, BTreeMap<String, String>) {
        let field = match self.stored.address.kind() {
            Kind::EntityAlias => "custom_metadata",
            _ => "metadata",
        };

        (
            field,
            self.stored
                .values
                .get(field)
                .map(string_map)
                .unwrap_or_default(),
        )
    }

    fn metadata_attachment(&self, key: String) -> Attachment {
        match self.stored.address.kind() {
            Kind::EntityAlias => Attachment::AliasMetadata {
                alias_id: self.stored.id.clone(),
                key,
            },
            _ => Attachment::Metadata(key),
        }
    }

    fn attachments(&self) -> impl Iterator<Item = Attachment> {
        let policies = names(&self.stored.values, POLICIES).map(policy_attachment);
        let (_, metadata) = self.metadata();

        policies.chain(
            metadata
                .into_keys()
                .map(|key| self.metadata_attachment(key)),
        )
    }

    /// Adds the stored policies and metadata that are among `kept`.
    fn keep(&mut self, kept: &BTreeSet<Attachment>) {
        let mut policies: Vec<_> = names(&self.stored.values, POLICIES).collect();
        policies.retain(|name| kept.contains(&policy_attachment(name)));
        if !policies.is_empty() {
            self.values.insert(POLICIES, policies.into());
        }

        let (field, mut metadata) = self.metadata();
        metadata.retain(|key, _| kept.contains(&self.metadata_attachment(key.clone())));
        if !metadata.is_empty() {
            self.values.insert(field, Value::from_iter(metadata));
        }
    }
}

/// Returns the updates that carry out resets.
pub(crate) fn updates(resets: &[Reset<'_>], rehearser: &Rehearser) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for reset in resets
        .iter()
        .filter(|reset| reset.values != reset.stored.values)
    {
        let object = Object::for_reset(reset.stored, reset.values.clone());
        changes.extend(Change::update(&object, reset.stored, false, rehearser)?);
    }

    Ok(changes)
}

/// The restrictions that survive the pruning.
#[derive(Default)]
pub(crate) struct KeptRestrictions {
    /// The policies that must not be deleted.
    pub policies: BTreeSet<String>,
    pub warnings: Vec<String>,
    /// The objects whose grants cannot be separated from their restrictions.
    pub errors: Error,
}

impl KeptRestrictions {
    /// Returns the updates of those groups that do not restrict the members who leave them.
    pub fn filter_groups(
        &mut self,
        updates: Vec<Change>,
        engine: &Engine<'_>,
        deletions: &[Change],
    ) -> Vec<Change> {
        let mut allowed = Vec::new();
        for update in updates {
            let address = &update.address;
            let earlier: Vec<_> = deletions.iter().chain(&allowed).collect();
            let membership = Membership::new(engine, &earlier, &update);

            if !membership.restricts {
                allowed.push(update);
            } else if membership.grants {
                self.errors.add(Error::new(format!(
                    "-prune cannot remove the other members of {address}, because it may both \
                     grant and restrict their access; declare the group"
                )));
            } else {
                self.warnings.push(format!(
                    "{address} keeps its members, because it restricts their access"
                ));
            }
        }

        allowed
    }

    /// Leaves on entities and their aliases the policies and metadata that restrict them.
    pub fn add_entities(&mut self, resets: &mut [Reset<'_>], finder: &RestrictionFinder<'_>) {
        let mut by_entity = BTreeMap::new();
        let is_identity = |one: &&mut Reset<'_>| one.stored.address.kind() != Kind::Plain;
        for reset in resets.iter_mut().filter(is_identity) {
            let address = &reset.stored.address;
            let entity = address.owner().unwrap_or_else(|| address.clone());
            let (_, parts) = by_entity
                .entry(entity.key())
                .or_insert((entity, Vec::new()));
            parts.push(reset);
        }

        for (entity, parts) in by_entity.into_values() {
            if let Err(problem) = self.add_entity(&entity, parts, finder) {
                self.errors.add(Error::new(format!(
                    "-prune cannot separate the grants of {entity} from its restrictions: \
                     {problem}; declare the entity, or remove its grants by hand"
                )));
            }
        }
    }

    fn add_entity(
        &mut self,
        entity: &Address,
        parts: Vec<&mut Reset<'_>>,
        finder: &RestrictionFinder<'_>,
    ) -> Result<(), String> {
        let all = parts.iter().flat_map(|part| part.attachments()).collect();
        let kept = finder.find(entity, &all)?;
        if kept.is_empty() {
            return Ok(());
        }

        let list = Vec::from_iter(kept.iter().map(Attachment::to_string)).join(", ");
        self.warnings.push(format!(
            "{entity} keeps its restrictions until a file declares it: {list}"
        ));
        for part in parts {
            part.keep(&kept);
            self.policies
                .extend(names(&part.values, POLICIES).map(str::to_lowercase));
        }

        Ok(())
    }
}

fn policy_attachment(name: &str) -> Attachment {
    Attachment::Policy(name.to_lowercase())
}
