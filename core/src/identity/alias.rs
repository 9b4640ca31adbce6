//! Entity aliases: an entity's names in auth methods. A login finds or creates an alias. Operators
//! can move aliases between entities, so that several login methods map to one entity.

use std::sync::Arc;

use super::{
    EntityLookup, ResolvedEntity,
    bar::{BarChanges, admit_new_entity},
    entity::new_entity,
    external, find,
    history::{record_move, with_history},
    read,
    table::{check_name, save},
};
use crate::{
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
    let metadata = params.alias_meta.clone();
    let (entity, is_new) = find_or_create(context, txn, mount, name, metadata, random)?;
    let groups = params.group_aliases.as_deref().unwrap_or_default();
    let entity = external::refresh(context, txn, entity, &mount.accessor, groups, random)?;

    if is_new {
        admit_new_entity(context, txn, (mount, name), &entity, random)?;
    }
    Ok(entity)
}

/// Returns the entity that has the alias `name` at `auth/token`, and creates it if necessary.
pub(crate) fn entity_for_token(
    context: Context<'_>,
    txn: &mut Txn,
    name: &str,
    random: &mut dyn Random,
) -> Result<ResolvedEntity, TokenError> {
    let mount = token_mount(context.view)?;
    let (entity, is_new) = find_or_create(context, txn, &mount, name, Meta::default(), random)?;
    let entity = ResolvedEntity::new(context, entity)?;

    if is_new {
        admit_new_entity(context, txn, (&mount, name), &entity, random)?;
    }
    Ok(entity)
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

/// Finds or creates the entity for alias `name` at `mount`, and updates the alias's metadata. Also
/// returns whether the entity is new, in which case the caller must check the login's bar.
fn find_or_create(
    context: Context<'_>,
    txn: &mut Txn,
    mount: &MountRecord,
    name: &str,
    metadata: Meta,
    random: &mut dyn Random,
) -> Result<(Arc<EntityRecord>, bool), TokenError> {
    check_name("alias", name)?;
    let found = find_alias(context, EntityLookup::Alias(&mount.accessor, name))?;
    let is_new = found.is_none();

    let (mut entity, alias) = match found {
        Some((entity, alias)) if alias.metadata == metadata => return Ok((entity, false)),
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
    Ok((Arc::new(entity), is_new))
}

/// Updates the alias with `id`. Without an ID, updates the alias with the given name and mount, or
/// creates it. An entity whose alias is moved or renamed leaves that mount's external groups. The
/// alias's name is no longer barred, but its former name may be.
///
/// # Errors
/// The alias ID, entity or mount does not exist, the name or entity already has another alias at
/// that mount, or the cluster version is too low for a bar.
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
    let mount = check_mount(context, &alias.mount)?;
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
    let mut bars = BarChanges::new(context);
    // If the new name already finds the alias, the same logins match it as before.
    let is_new_login = same_name.is_none();
    if is_new_login {
        bars.add_alias(&mount, &alias.name)?;
    }

    let response = (target.id, alias.id);
    target.upsert_alias(alias);

    if let Some(source) = source {
        let is_moved = source.id != target.id;
        if is_moved || is_new_login {
            txn = external::leave(context, source.id, &before.mount)?;
        }
        if is_new_login {
            bars.remove_alias(&source, &before)?;
        }

        if is_moved {
            let mut remaining = without_alias(context, &source, &before)?;
            bars.keep_enforcements((&source, &before), &remaining)?;
            record_move(before.id, &mut remaining, &mut target);
            save(context, &mut txn, &remaining, random)?;
        } else if is_new_login {
            bars.keep_enforcements((&source, &before), &target)?;
            target.alias_history.record_former(&before);
        }
    }

    bars.finish(&mut txn, random)?;
    save(context, &mut txn, &target, random)?;
    Ok(Plan { txn, response })
}

/// Deletes an alias but not its entity, which leaves that mount's external groups. Bars the login if
/// the entity is restricted. Succeeds even if the alias does not exist.
///
/// # Errors
/// Storage cannot be read, the entity cannot be encrypted, or the cluster version is too low for a bar.
pub fn delete_alias(
    context: Context<'_>,
    id: AliasId,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    if let Some((entity, alias)) = find_alias(context, EntityLookup::AliasId(id))? {
        txn = external::leave(context, entity.id, &alias.mount)?;

        let remaining = without_alias(context, &entity, &alias)?;
        save(context, &mut txn, &remaining, random)?;

        let mut bars = BarChanges::new(context);
        bars.remove_alias(&entity, &alias)?;
        bars.keep_enforcements((&entity, &alias), &remaining)?;
        bars.finish(&mut txn, random)?;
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

/// Returns the mount with this accessor, if an alias can refer to it.
pub(super) fn check_mount(context: Context<'_>, accessor: &str) -> Result<MountRecord, TokenError> {
    auth_mount(context, accessor)?.ok_or_else(|| {
        let problem = "invalid mount accessor: no auth method has this accessor";
        TokenError::argument("mount_accessor", problem)
    })
}
