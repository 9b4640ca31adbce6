//! Decides which policies grant to a token, and which only restrict it.

use std::sync::Arc;

use super::{Acl, Alias, Group, Identity};
use crate::{
    identity::ResolvedEntity,
    state::{AliasRecord, GroupRecord},
    types::{Meta, PolicySet},
};

/// Everything that gives a token its policies.
#[derive(Clone, Copy)]
pub struct PolicySources<'a> {
    /// The token's own policies.
    pub own: &'a PolicySet,
    /// The entity, which has further policies and fills the templates.
    pub entity: Option<&'a ResolvedEntity>,
    /// Whether the policies of the entity and its groups only restrict the token.
    pub is_confined: bool,
}

impl<'a> PolicySources<'a> {
    /// Returns the policies of the entity and its groups that grant to the token.
    pub fn identity_policies(self) -> Option<&'a PolicySet> {
        self.entity
            .filter(|_| !self.is_confined)
            .map(ResolvedEntity::granting_policies)
    }

    /// Returns the values that fill the templates of grants.
    pub fn identity(self) -> Option<Identity> {
        self.entity
            .map(|entity| identity(entity, entity.granting_groups()))
    }

    /// Returns the policies that grant to the token.
    pub fn granting(self) -> PolicySet {
        PolicySet::union_all([self.own].into_iter().chain(self.identity_policies()))
    }

    /// Returns the policies that grant to the token or restrict it.
    pub fn all(self) -> PolicySet {
        let inherited = self.entity.map(ResolvedEntity::policies);
        PolicySet::union_all([self.own].into_iter().chain(inherited))
    }

    /// Builds the token's ACL. `compile` merges some policies, and gets a function that returns the
    /// values for their templates.
    pub(super) fn to_acl<E>(
        self,
        mut compile: impl FnMut(&PolicySet, &dyn Fn() -> Option<Identity>) -> Result<Acl, E>,
    ) -> Result<Acl, E> {
        let granting = self.granting();
        let acl = compile(&granting, &|| self.identity())?;

        // A retired group can also fill the template of a denial in the token's own policies.
        let all = self.all();
        let Some(entity) = self
            .entity
            .filter(|entity| all != granting || entity.has_retired_groups())
        else {
            return Ok(acl);
        };

        let bound = compile(&all, &|| Some(identity(entity, entity.groups())))?;
        Ok(acl.bounded_by(bound))
    }
}

/// Converts an entity and some of its groups to the values that fill policy templates.
fn identity(resolved: &ResolvedEntity, groups: &[Arc<GroupRecord>]) -> Identity {
    let to_map = |meta: &Meta| {
        meta.iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    };

    let alias = |alias: &AliasRecord| {
        let converted = Alias {
            id: alias.id.to_string(),
            name: alias.name.clone(),
            metadata: to_map(&alias.metadata),
            custom_metadata: to_map(&alias.custom_metadata),
        };
        (alias.mount.clone(), converted)
    };

    let group = |group: &Arc<GroupRecord>| Group {
        id: group.id.to_string(),
        name: group.name.clone(),
        metadata: to_map(&group.metadata),
    };

    let entity = resolved.record();
    Identity {
        id: entity.id.to_string(),
        name: entity.name.clone(),
        metadata: to_map(&entity.metadata),
        aliases: entity.aliases.iter().map(alias).collect(),
        groups: groups.iter().map(group).collect(),
    }
}
