//! Entity aliases: an entity's names in auth methods. A login finds or creates an alias. Operators
//! can move aliases between entities, so that several login methods map to one entity.

use std::sync::Arc;

use super::{
    EntityLookup,
    entity::new_entity,
    find, read,
    table::{check_name, save},
};
use crate::{
    mount::MountKind,
    random::Random,
    state::{AliasRecord, EntityRecord, MountRecord, ReadError, Txn},
    token::{Context, Plan, TokenError},
    types::{AliasId, EntityId, Meta},
};

/// An update to an alias. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct AliasChange {
    /// The entity to attach the alias to. If omitted for a new alias, a new entity is created.
    pub entity: Option<EntityId>,
    /// The accessor of the auth method's mount.
    pub mount: Option<String>,
    /// The name in that auth method.
    pub name: Option<String>,
    /// Operator-defined metadata.
    pub custom_metadata: Option<Meta>,
}

impl AliasRecord {
    fn new(mount: &str, name: &str, context: Context<'_>, random: &mut dyn Random) -> Self {
        Self {
            id: AliasId::issue(random),
            mount: mount.to_owned(),
            name: name.to_owned(),
            metadata: Meta::default(),
            custom_metadata: Meta::default(),
            created: context.now,
            updated: context.now,
        }
    }
}

impl EntityRecord {
    /// Replaces the alias that has the same ID, or appends it.
    fn upsert_alias(&mut self, alias: AliasRecord) {
        match self.aliases.iter_mut().find(|other| other.id == alias.id) {
            Some(other) => *other = alias,
            None => self.aliases.push(alias),
        }
    }
}

/// Returns the alias identified by `name`, and its entity. An entity name never matches an alias.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find_alias(
    context: Context<'_>,
    name: EntityLookup<'_>,
) -> Result<Option<(Arc<EntityRecord>, AliasRecord)>, ReadError> {
    let is_match = |alias: &&AliasRecord| match name {
        EntityLookup::Entity(_) => false,
        EntityLookup::AliasId(id) => alias.id == id,
        EntityLookup::Alias(mount, name) => alias.mount == mount && alias.name == name,
    };
    Ok(find(context, name)?.and_then(|entity| {
        let alias = entity.aliases.iter().find(is_match)?.clone();
        Some((entity, alias))
    }))
}

/// Finds or creates the entity for alias `name` at `mount`, and updates the alias's metadata. Any
/// writes are added to the login's transaction.
pub(crate) fn log_in(
    context: Context<'_>,
    txn: &mut Txn,
    mount: &MountRecord,
    name: &str,
    metadata: Meta,
    random: &mut dyn Random,
) -> Result<Arc<EntityRecord>, TokenError> {
    check_name("alias", name)?;
    let (mut entity, alias) = match find_alias(context, EntityLookup::Alias(&mount.accessor, name))?
    {
        Some((entity, alias)) if alias.metadata == metadata => return Ok(entity),
        Some((entity, alias)) => (EntityRecord::clone(&entity), alias),
        None => (
            new_entity(context, random),
            AliasRecord::new(&mount.accessor, name, context, random),
        ),
    };
    entity.upsert_alias(AliasRecord {
        metadata,
        updated: context.now,
        ..alias
    });
    save(context, txn, &entity, random)?;
    Ok(Arc::new(entity))
}

/// Updates the alias with `id`. Without an ID, updates the alias with the given name and mount, or
/// creates it.
///
/// # Errors
/// The alias ID, entity or mount does not exist, or the name or entity already has another alias at
/// that mount.
pub fn write_alias(
    context: Context<'_>,
    id: Option<AliasId>,
    change: AliasChange,
    random: &mut dyn Random,
) -> Result<Plan<(EntityId, AliasId)>, TokenError> {
    let invalid = |field, problem: &str| Err(TokenError::argument(field, problem));
    let found = match (id, &change.mount, &change.name) {
        (Some(id), _, _) => match find_alias(context, EntityLookup::AliasId(id))? {
            None => return invalid("id", "no alias has this ID"),
            found => found,
        },
        (None, Some(mount), Some(name)) => find_alias(context, EntityLookup::Alias(mount, name))?,
        _ => return invalid("name", "an alias requires both name and mount_accessor"),
    };
    let (source, current) = match found {
        Some((entity, alias)) => (Some(entity), alias),
        None => (None, AliasRecord::new("", "", context, random)),
    };
    let alias = AliasRecord {
        mount: change.mount.unwrap_or(current.mount),
        name: change.name.unwrap_or(current.name),
        custom_metadata: change.custom_metadata.unwrap_or(current.custom_metadata),
        updated: context.now,
        ..current
    };
    check_name("name", &alias.name)?;
    if !is_auth_method(context, &alias.mount)? {
        return invalid(
            "mount_accessor",
            "invalid mount accessor: no auth method has this accessor",
        );
    }
    let same_name = find_alias(context, EntityLookup::Alias(&alias.mount, &alias.name))?;
    if same_name.is_some_and(|(_, other)| other.id != alias.id) {
        return invalid("name", "another alias at this mount already has this name");
    }
    let target = match (change.entity, &source) {
        (Some(id), _) => read(context, &id)?,
        (None, Some(source)) => Some(Arc::clone(source)),
        (None, None) => Some(Arc::new(new_entity(context, random))),
    };
    let Some(target) = target else {
        return invalid("canonical_id", "no entity has this ID");
    };
    let mut others = target.aliases.iter().filter(|other| other.id != alias.id);
    if others.any(|other| other.mount == alias.mount) {
        return invalid(
            "canonical_id",
            "the entity already has an alias at this mount",
        );
    }
    let mut txn = Txn::default();
    if let Some(source) = source.filter(|source| source.id != target.id) {
        let source = without_alias(&source, alias.id);
        save(context, &mut txn, &source, random)?;
    }
    let response = (target.id, alias.id);
    let mut target = EntityRecord::clone(&target);
    target.upsert_alias(alias);
    save(context, &mut txn, &target, random)?;
    Ok(Plan { txn, response })
}

/// Deletes an alias but not its entity. Succeeds even if the alias does not exist.
///
/// # Errors
/// Storage cannot be read, or the entity cannot be encrypted.
pub fn delete_alias(
    context: Context<'_>,
    id: AliasId,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    if let Some((entity, _)) = find_alias(context, EntityLookup::AliasId(id))? {
        save(context, &mut txn, &without_alias(&entity, id), random)?;
    }
    Ok(Plan { txn, response: () })
}

fn without_alias(entity: &EntityRecord, alias: AliasId) -> EntityRecord {
    let mut entity = entity.clone();
    entity.aliases.retain(|other| other.id != alias);
    entity
}

fn is_auth_method(context: Context<'_>, accessor: &str) -> Result<bool, ReadError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    Ok(mounts.any(|mount| mount.accessor == accessor && mount.kind() == MountKind::Auth))
}
