//! The model's entities, which are merged, disabled, deleted and revoked.

use super::*;
use crate::{identity, types::EntityId};

pub(super) struct Person {
    id: EntityId,
    merged_into: Option<usize>,
    is_disabled: bool,
    is_deleted: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum EntityStep {
    /// Creates a child of a node, for the entity that has one of a few aliases.
    Create {
        node: usize,
        alias: u8,
        batch: bool,
    },
    Revoke(usize),
    Merge(usize, usize),
    SetDisabled(usize, bool),
    Delete(usize),
    CleanUp(usize),
}

pub(super) fn entity_step() -> impl Strategy<Value = EntityStep> {
    prop_oneof![
        10 => (any::<usize>(), 0u8..4, prop::bool::weighted(0.3))
            .prop_map(|(node, alias, batch)| EntityStep::Create { node, alias, batch }),
        3 => any::<usize>().prop_map(EntityStep::Revoke),
        2 => any::<(usize, usize)>().prop_map(|(from, to)| EntityStep::Merge(from, to)),
        2 => (any::<usize>(), prop::bool::weighted(0.3))
            .prop_map(|(person, disabled)| EntityStep::SetDisabled(person, disabled)),
        1 => any::<usize>().prop_map(EntityStep::Delete),
        1 => (1usize..5).prop_map(EntityStep::CleanUp),
    ]
}

impl Model {
    /// Returns the entity that one was merged into, or else that one.
    fn survivor(&self, person: usize) -> usize {
        self.people[person]
            .merged_into
            .map_or(person, |target| self.survivor(target))
    }

    pub(super) fn entity_of(&self, node: usize) -> Option<usize> {
        self.nodes[node].entity.map(|person| self.survivor(person))
    }

    pub(super) fn has_usable_entity(&self, node: usize) -> bool {
        self.entity_of(node)
            .map(|person| &self.people[person])
            .is_none_or(|person| !person.is_disabled && !person.is_deleted)
    }

    pub(super) fn run_entity_step(&mut self, step: EntityStep) {
        let count = self.people.len();

        match step {
            EntityStep::Create { node, alias, batch } => self.create_for_alias(node, alias, batch),
            EntityStep::CleanUp(steps) => self.cluster.clean_up_entities(steps),
            _ if count == 0 => {}
            EntityStep::Revoke(number) => self.revoke_entity(number % count),
            EntityStep::Merge(from, to) => self.merge(from % count, to % count),
            EntityStep::SetDisabled(number, disabled) => {
                let person = &mut self.people[number % count];
                if self.cluster.set_disabled(person.id, disabled) {
                    person.is_disabled = disabled;
                }
            }
            EntityStep::Delete(number) => {
                let person = number % count;
                let id = self.people[person].id;
                self.cluster
                    .commit(|context, random| identity::delete(context, &id, random))
                    .unwrap();

                self.people[person].is_deleted = true;
                for node in 0..self.nodes.len() {
                    self.nodes[node].revoked |= self.entity_of(node) == Some(person);
                }
            }
        }
    }

    fn create_for_alias(&mut self, number: usize, alias: u8, batch: bool) {
        self.write_role(false, batch, None);
        let aliases = RoleChange {
            allowed_entity_aliases: Some(vec!["*".to_owned()]),
            ..RoleChange::default()
        };
        self.cluster.write_role(&self.root, aliases).unwrap();

        let parent = self
            .pick(number)
            .filter(|node| self.usable(*node) && !self.nodes[*node].default_only);
        let caller = parent.map_or(&self.root, |node| &self.nodes[node].id);
        let request = CreateRequest {
            // A root token can create children for other entities.
            policies: policies(&[if batch { "default" } else { "root" }]),
            ttl: minutes(300).into(),
            entity_alias: Some(alias.to_string()),
            ..CreateRequest::default()
        };
        let created = match self.cluster.create_with_ci_role(caller, request) {
            Err(
                TokenError::PermissionDenied(
                    MissingPrivilege::EntityDisabled | MissingPrivilege::AliasBarred,
                )
                | TokenError::FailedPrecondition(TokenPrecondition::TooDeep),
            ) => return,
            created => created.unwrap(),
        };

        let id = created.info.entity.unwrap();
        if !self.people.iter().any(|person| person.id == id) {
            self.people.push(Person {
                id,
                merged_into: None,
                is_disabled: false,
                is_deleted: false,
            });
        }

        let entity = self.people.iter().position(|person| person.id == id);
        let node = self.push(created.id, parent, created.info.expiry);
        node.entity = entity;
        node.has_role = true;
        node.batch = batch;
        node.default_only = batch;
        node.path = ROLE_PATH;
    }

    fn merge(&mut self, from: usize, to: usize) {
        let source = self.people[from].id;
        let target = self.people[to].id;

        let merged = self.cluster.commit(|context, random| {
            let kept = identity::read(context, &target)?.map(|entity| entity.aliases[0].id);
            identity::merge(context, target, &[source], kept.as_slice(), random)
        });
        if merged.is_ok() {
            self.people[from].merged_into = Some(to);
        }
    }

    fn revoke_entity(&mut self, person: usize) {
        let stored = |model: &Self| {
            (0..model.nodes.len())
                .filter(|node| model.is_valid(*node) && !model.nodes[*node].batch)
                .count()
        };
        let id = self.people[person].id.to_string();
        let expected = stored(self) - self.cluster.preview_entity(&self.root, &id);

        self.cluster.revoke_entity(&self.root, &id).unwrap();

        // A deleted entity's merged IDs are not known.
        let survivor = Some(self.survivor(person)).filter(|one| !self.people[*one].is_deleted);
        for node in 0..self.nodes.len() {
            let is_covered = self.nodes[node].entity == Some(person)
                || (survivor.is_some() && self.entity_of(node) == survivor);
            self.nodes[node].revoked |= is_covered;
        }
        assert_eq!(stored(self), expected, "the preview was wrong");
    }
}
