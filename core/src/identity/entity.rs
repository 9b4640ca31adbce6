//! Operator actions on entities: write, disable and delete.

use super::{
    EntityLookup,
    bar::BarChanges,
    find,
    history::with_history,
    membership::MembershipChanges,
    read,
    table::{check_name, generated_name, remove, save},
};
use crate::{
    random::Random,
    state::{AliasHistory, EntityRecord, Member, Txn},
    token::{self, Context, Plan, TokenError},
    types::{AsWritten, EntityId, Meta, PolicySet},
};

/// An update to an entity. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct EntityChange {
    /// The entity's name.
    pub name: Option<String>,
    /// Whether to reject the entity's tokens and logins.
    pub disabled: Option<bool>,
    /// Operator-defined metadata.
    pub metadata: Option<Meta>,
    /// Policies granted to the entity's tokens in addition to their own.
    pub policies: Option<AsWritten<PolicySet>>,
}

/// The result of writing an entity.
#[derive(Clone, Debug)]
pub struct WrittenEntity {
    /// The entity as stored.
    pub entity: EntityRecord,
    /// Whether the entity was created by this write.
    pub is_new: bool,
}

/// Returns a new, empty entity with a generated ID and name.
pub(super) fn new_entity(context: Context<'_>, random: &mut dyn Random) -> EntityRecord {
    let name = generated_name("entity", random);
    EntityRecord {
        id: EntityId::issue(random),
        name,
        disabled: false,
        metadata: Meta::default(),
        policies: AsWritten::default(),
        aliases: Vec::new(),
        merged_ids: Vec::new(),
        alias_history: AliasHistory::complete(),
        created: context.now,
        updated: context.now,
    }
}

/// Updates the entity with `id`. Without an ID, updates the entity with the given name, or creates
/// one.
///
/// # Errors
/// The ID does not exist, the name belongs to another entity, or a field is invalid.
pub fn write(
    context: Context<'_>,
    id: Option<&EntityId>,
    change: EntityChange,
    random: &mut dyn Random,
) -> Result<Plan<WrittenEntity>, TokenError> {
    let mut by_name = None;
    if let Some(name) = &change.name {
        check_name("name", name)?;
        by_name = find(context, EntityLookup::Entity(name))?;
    }

    let found = match id {
        None => by_name,
        Some(id) if by_name.as_ref().is_some_and(|by_name| by_name.id != *id) => {
            return Err(TokenError::argument(
                "name",
                "another entity already has this name",
            ));
        }
        Some(id) => {
            let found = read(context, id)?;
            Some(found.ok_or_else(|| TokenError::argument("id", "no entity has this ID"))?)
        }
    };

    if change
        .policies
        .as_ref()
        .is_some_and(|policies| policies.is_root())
    {
        return Err(TokenError::argument(
            "policies",
            "an entity cannot have the root policy",
        ));
    }

    let is_new = found.is_none();
    let current = match found {
        Some(found) => with_history(context, &found)?,
        None => new_entity(context, random),
    };
    let entity = EntityRecord {
        name: change.name.unwrap_or(current.name),
        disabled: change.disabled.unwrap_or(current.disabled),
        metadata: change.metadata.unwrap_or(current.metadata),
        policies: change.policies.unwrap_or(current.policies),
        updated: context.now,
        ..current
    };

    let mut txn = Txn::default();
    save(context, &mut txn, &entity, random)?;
    Ok(Plan {
        txn,
        response: WrittenEntity { entity, is_new },
    })
}

/// Deletes an entity and its memberships, and revokes its tokens. A later login creates a new entity,
/// unless this one was restricted. Succeeds even if the entity does not exist.
///
/// # Errors
/// Storage cannot be read, or the cluster version is too low.
pub fn delete(
    context: Context<'_>,
    id: &EntityId,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    let Some(entity) = read(context, id)? else {
        return Ok(Plan { txn, response: () });
    };

    let mut bars = BarChanges::new(context);
    for alias in &entity.aliases {
        bars.remove_alias(&entity, alias)?;
    }
    bars.finish(&mut txn, random)?;

    let mut changes = MembershipChanges::new(context);
    changes.leave_all(Member::Entity(entity.id))?;
    txn.append(changes.finish("id")?);

    token::revoke_entity(context, &mut txn, &entity, random)?;
    remove(context, &mut txn, &entity)?;
    Ok(Plan { txn, response: () })
}
