//! Entity aliases: an entity's names in auth methods. A login finds or creates an alias. Operators
//! can move aliases between entities, so that several login methods map to one entity.

use std::sync::Arc;

use super::{
    EntityLookup, ResolvedEntity,
    entity::new_entity,
    external, find,
    history::{record_move, with_history},
    read,
    table::{check_name, save},
};
use crate::{
    cluster_version::{self, ClusterVersion},
    mount::{MountKind, is_token_accessor, token_mount},
    random::Random,
    state::{AliasRecord, EntityRecord, LoginRecord, MountRecord, ReadError, Txn},
    token::{Context, Plan, TokenError, TokenParams},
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
    pub(super) fn new(
        mount: &str,
        name: &str,
        context: Context<'_>,
        random: &mut dyn Random,
    ) -> Self {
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

/// Returns the alias identified by `name`, and its entity. Other lookups match no alias.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find_alias(
    context: Context<'_>,
    name: EntityLookup<'_>,
) -> Result<Option<(Arc<EntityRecord>, AliasRecord)>, ReadError> {
    let is_match = |alias: &&AliasRecord| match name {
        EntityLookup::Entity(_) | EntityLookup::MergedId(_) => false,
        EntityLookup::AliasId(id) => alias.id == id,
        // An entity has one alias per mount.
        EntityLookup::Alias(mount, _) => alias.mount == mount,
    };
    Ok(find(context, name)?.and_then(|entity| {
        let alias = entity.aliases.iter().find(is_match)?.clone();
        Some((entity, alias))
    }))
}

/// Returns the entity of a login as `name` at `mount`, with the alias metadata and the external
/// groups that the auth method reported. Any writes are added to the login's transaction.
pub(crate) fn log_in(
    context: Context<'_>,
    txn: &mut Txn,
    mount: &MountRecord,
    name: &str,
    params: &TokenParams,
    random: &mut dyn Random,
) -> Result<ResolvedEntity, TokenError> {
    let entity = find_or_create(context, txn, mount, name, params.alias_meta.clone(), random)?;
    let groups = params.group_aliases.as_deref().unwrap_or_default();
    external::refresh(context, txn, entity, &mount.accessor, groups, random)
}

/// Updates the external groups of the entity `id` when a token from `login` is renewed, and returns
/// the entity. Returns `None` if the login's alias no longer belongs to the entity: the groups then
/// describe somebody else.
pub(crate) fn renew_login(
    context: Context<'_>,
    txn: &mut Txn,
    id: EntityId,
    login: &LoginRecord,
    groups: &[String],
    random: &mut dyn Random,
) -> Result<Option<ResolvedEntity>, TokenError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let Some(mount) = mounts.find(|mount| mount.id == login.mount) else {
        return Ok(None);
    };
    let owner = find(context, EntityLookup::Alias(&mount.accessor, &login.alias))?;
    let entity = owner.filter(|owner| owner.id == id);
    let refresh = |entity| external::refresh(context, txn, entity, &mount.accessor, groups, random);
    entity.map(refresh).transpose()
}

/// Finds or creates the entity for alias `name` at `mount`, and updates the alias's metadata.
pub(crate) fn find_or_create(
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
        Some((entity, alias)) => (with_history(context, &entity)?, alias),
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
/// creates it. An entity whose alias is moved or renamed leaves that mount's external groups.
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

    let before = current.clone();
    let alias = AliasRecord {
        mount: change.mount.unwrap_or(current.mount),
        name: change.name.unwrap_or(current.name),
        custom_metadata: change.custom_metadata.unwrap_or(current.custom_metadata),
        updated: context.now,
        ..current
    };

    check_name("name", &alias.name)?;
    check_mount(context, &alias.mount)?;
    let same_name = find_alias(context, EntityLookup::Alias(&alias.mount, &alias.name))?;
    if same_name
        .as_ref()
        .is_some_and(|(_, other)| other.id != alias.id)
    {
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

    let mut target = with_history(context, &target)?;
    let mut txn = Txn::default();
    if let Some(source) = source {
        let is_moved = source.id != target.id;
        // If the new name already finds the alias, the same logins match it as before.
        if is_moved || same_name.is_none() {
            txn = external::leave(context, source.id, &before.mount)?;
        }

        if is_moved {
            let mut source = without_alias(context, &source, &before)?;
            record_move(alias.id, &mut source, &mut target);
            save(context, &mut txn, &source, random)?;
        } else if same_name.is_none() {
            target.alias_history.record_former(&before);
        }
    }

    let response = (target.id, alias.id);
    target.upsert_alias(alias);
    save(context, &mut txn, &target, random)?;
    Ok(Plan { txn, response })
}

/// Deletes an alias but not its entity, which leaves that mount's external groups. Succeeds even if
/// the alias does not exist.
///
/// # Errors
/// Storage cannot be read, or the entity cannot be encrypted.
pub fn delete_alias(
    context: Context<'_>,
    id: AliasId,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    if let Some((entity, alias)) = find_alias(context, EntityLookup::AliasId(id))? {
        txn = external::leave(context, entity.id, &alias.mount)?;
        let entity = without_alias(context, &entity, &alias)?;
        save(context, &mut txn, &entity, random)?;
    }
    Ok(Plan { txn, response: () })
}

fn without_alias(
    context: Context<'_>,
    entity: &EntityRecord,
    alias: &AliasRecord,
) -> Result<EntityRecord, ReadError> {
    let mut entity = with_history(context, entity)?;
    entity.aliases.retain(|other| other.id != alias.id);
    entity.alias_history.record_former(alias);
    Ok(entity)
}

/// Returns the auth method with this accessor, which may be `auth/token`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn auth_mount(context: Context<'_>, accessor: &str) -> Result<Option<MountRecord>, ReadError> {
    let is_match = |mount: &MountRecord| mount.accessor == accessor;
    if is_token_accessor(accessor) {
        return Ok(Some(token_mount(context.view)?).filter(is_match));
    }
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let found = mounts.find(|mount| is_match(mount) && mount.kind() == MountKind::Auth);
    Ok(found.cloned())
}

/// Checks that an alias can refer to the mount with this accessor.
pub(super) fn check_mount(context: Context<'_>, accessor: &str) -> Result<(), TokenError> {
    if auth_mount(context, accessor)?.is_none() {
        let problem = "invalid mount accessor: no auth method has this accessor";
        return Err(TokenError::argument("mount_accessor", problem));
    }
    if is_token_accessor(accessor) {
        // An older release would compute another index key, because it does not ignore case here.
        cluster_version::require(context.view, ClusterVersion::V4, "an alias at auth/token")?;
    }
    Ok(())
}
