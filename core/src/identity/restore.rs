//! Keeps people disabled, and the tokens of deleted entities revoked, when a snapshot is restored; see
//! [`crate::restore`].

use super::{
    EntityLookup, auth_mount,
    entity::new_entity,
    find,
    history::with_history,
    table::{read_or_merged, save},
};
use crate::{
    request_error::RequestError,
    restore::{Corrections, ReturnedKind, States},
    state::{
        AliasRecord, BarredLogins, CleanupQueue, CleanupTask, Entities, EntityRecord,
        EntityTombstones, RevokedEntity, Row, Txn,
    },
    token::Context,
    types::{AliasId, EntityId},
};

/// Corrects the entities and barred logins of the states' namespace.
pub(crate) fn correct_entities(
    states: States<'_>,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    states.for_each_difference::<Entities>(&[], |difference| {
        if let Some(live) = difference.live()? {
            if live.value.disabled {
                keep_disabled(states.snapshot, &live.value, out)?;
            }
        } else if let Some(saved) = difference.saved()?
            && read_or_merged(states.live, saved.key)?.is_none()
        {
            keep_tokens_revoked(states.snapshot, &saved.value, out)?;
        }
        Ok(())
    })?;

    states.for_each_difference(&[], |difference| match difference.live()? {
        Some(bar) => keep_barred(states.snapshot, bar, out),
        None => Ok(()),
    })
}

/// Returns the IDs of the enabled entities of the states' namespace that the snapshot lacks, or has
/// as disabled.
///
/// # Errors
/// A state cannot be read.
pub fn ended_entities(states: States<'_>) -> Result<Vec<EntityId>, RequestError> {
    let mut ended = Vec::new();
    states.for_each_difference::<Entities>(&[], |difference| {
        let live = difference.live()?.filter(|live| !live.value.disabled);
        for id in live.iter().flat_map(|live| all_ids(&live.value)) {
            if read_or_merged(states.snapshot, id)?.is_none_or(|saved| saved.disabled) {
                ended.push(id);
            }
        }
        Ok(())
    })?;
    Ok(ended)
}

/// Carries over a bar. A bar does not deny a login whose alias returns, so its entity is disabled
/// instead, or has the enforcements that it had in the snapshot, including those of its own bar.
fn keep_barred(
    snapshot: Context<'_>,
    mut bar: Row<BarredLogins>,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    if auth_mount(snapshot, &bar.value.mount)?.is_none() {
        return Ok(());
    }

    for name in std::mem::take(&mut bar.value.names) {
        match find(snapshot, EntityLookup::Alias(&bar.value.mount, &name))? {
            Some(owner) if bar.value.disabled => disable(snapshot, &owner, out)?,
            Some(_) => {}
            None => _ = bar.value.names.insert(name),
        }
    }

    if bar.value.names.is_empty() {
        return Ok(());
    }

    // The row replaces the snapshot's, which can restrict other spellings of the name.
    if let Some(Row { value: saved, .. }) = snapshot.view.peek_row::<BarredLogins>(&bar.key)? {
        bar.value.names.extend(saved.names);
        bar.value.disabled |= saved.disabled;
        bar.value.enforcements.extend(saved.enforcements);
        bar.value
            .group_enforcements
            .extend(saved.group_enforcements);
    }
    out.copy(snapshot.view, &bar)
}

/// Returns the IDs that an entity's tokens can store.
fn all_ids(entity: &EntityRecord) -> impl Iterator<Item = EntityId> {
    entity.merged_ids.iter().copied().chain([entity.id])
}

/// Disables every entity of the snapshot that has the tokens or a login of the disabled entity
/// `live`. The logins that none has get a disabled entity, because they would create an enabled one.
fn keep_disabled(
    snapshot: Context<'_>,
    live: &EntityRecord,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    for id in all_ids(live) {
        if let Some(owner) = read_or_merged(snapshot, id)? {
            disable(snapshot, &owner, out)?;
        }
    }

    let mut unowned = Vec::new();
    for alias in &live.aliases {
        match find(snapshot, EntityLookup::Alias(&alias.mount, &alias.name))? {
            Some(owner) => disable(snapshot, &owner, out)?,
            None if auth_mount(snapshot, &alias.mount)?.is_some() => unowned.push(AliasRecord {
                // The snapshot may have this ID under an earlier name.
                id: AliasId::issue(out.random),
                ..alias.clone()
            }),
            None => {}
        }
    }
    if unowned.is_empty() {
        return Ok(());
    }

    let mut entity = new_entity(snapshot, out.random);
    entity.disabled = true;
    entity.aliases = unowned;
    if read_or_merged(snapshot, live.id)?.is_none() {
        entity.id = live.id;
    }
    if find(snapshot, EntityLookup::Entity(&live.name))?.is_none() {
        entity.name.clone_from(&live.name);
    }

    out.report.disabled_entities.insert(entity.id);
    write(snapshot, &entity, out)
}

fn disable(
    snapshot: Context<'_>,
    entity: &EntityRecord,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    if entity.disabled || !out.report.disabled_entities.insert(entity.id) {
        return Ok(());
    }

    let entity = EntityRecord {
        disabled: true,
        updated: snapshot.now,
        ..with_history(snapshot, entity)?
    };
    write(snapshot, &entity, out)
}

fn write(
    snapshot: Context<'_>,
    entity: &EntityRecord,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    let mut txn = Txn::default();
    save(snapshot, &mut txn, entity, out.random)?;
    out.write(txn)
}

/// Revokes the tokens of a deleted entity that returns. The live state rejects them because the
/// entity is missing, and need not have a tombstone.
fn keep_tokens_revoked(
    snapshot: Context<'_>,
    entity: &EntityRecord,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    let namespace = snapshot.namespace();
    let mut txn = Txn::default();
    for id in all_ids(entity) {
        let key = RevokedEntity::new(id, namespace.id());
        txn.insert_in::<EntityTombstones>(snapshot.view, &key, &snapshot.now, out.random)?;
    }
    txn.insert_key::<CleanupQueue>(&CleanupTask::Entities);

    let path = format!("identity/entity/name/{}", entity.name);
    out.report
        .add_returned(ReturnedKind::Entity, namespace, &path);
    out.write(txn)
}
