//! Turns the deletion times of kv versions into events. A version becomes unreadable when its time
//! passes, without a write, so an index of those times drives a background job that emits the event.

use crate::{
    barrier::NameChain,
    names::{self, NamePath},
    state::{
        KvDeletionKey, KvDeletions, KvMetadatas, KvVersionInfo, MountNamespaces, ReadError,
        SecretChange, SecretEvent, SecretOperation, Txn, View,
    },
    token::{Context, Plan},
    types::{MountId, NamespaceId, UnixMillis},
};

/// Returns the number and the deletion time of each version that is still to be deleted, in
/// ascending order.
pub fn scheduled_deletions(versions: &[KvVersionInfo], now: UnixMillis) -> Vec<(u64, UnixMillis)> {
    versions
        .iter()
        .filter(|info| info.is_readable(now))
        .filter_map(|info| Some((info.version, info.deletion?)))
        .collect()
}

/// Updates the index for a secret whose [`scheduled_deletions`] change from `before` to `after`.
pub fn reschedule_deletions(
    txn: &mut Txn,
    secret: &NamePath<'_>,
    before: &[(u64, UnixMillis)],
    after: &[(u64, UnixMillis)],
) {
    let key = |&(version, at): &(u64, UnixMillis)| KvDeletionKey::Version {
        at,
        mount: secret.key().0,
        version,
        name: secret.chain(),
    };

    for cancelled in before
        .iter()
        .filter(|entry| after.binary_search(entry).is_err())
    {
        txn.delete::<KvDeletions>(&key(cancelled));
    }

    for added in after
        .iter()
        .filter(|entry| before.binary_search(entry).is_err())
    {
        txn.insert_key::<KvDeletions>(&key(added));
    }
}

/// Emits the events of at most `rows` deletions that were due between `from` and now, and removes
/// them from the index. The response is the time of the last one, or `None` if there is none.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn report_due_deletions(
    context: Context<'_>,
    from: UnixMillis,
    rows: usize,
) -> Result<Plan<Option<UnixMillis>>, ReadError> {
    let view = context.view;
    let mut txn = Txn::default();
    let mut last = None;
    for row in view.peek::<KvDeletions>(KvDeletions::range_between(from, context.now), rows)? {
        let KvDeletionKey::Version {
            at,
            mount,
            version,
            ref name,
        } = row.key
        else {
            continue;
        };

        txn.delete::<KvDeletions>(&row.key);
        last = Some(at);
        if let Some(change) = deletion_change(view, (mount, name), version, at)? {
            txn.emit_secret_event(SecretEvent::Changed(change));
        }
    }

    Ok(Plan {
        txn,
        response: last,
    })
}

/// Returns the change for a due deletion, unless the version was restored or removed meanwhile.
fn deletion_change(
    view: &View<'_>,
    (mount, name): (MountId, &NameChain),
    version: u64,
    at: UnixMillis,
) -> Result<Option<SecretChange>, ReadError> {
    let Some(hash) = name.names().last() else {
        return Ok(None);
    };
    let Some(metadata) = view.get::<KvMetadatas>(&(mount, hash))? else {
        return Ok(None);
    };

    let is_deleted = |info: &KvVersionInfo| {
        info.version == version && info.deletion == Some(at) && !info.destroyed
    };
    if !metadata.value.versions.iter().any(is_deleted) {
        return Ok(None);
    }

    let tenant = view.peek_row::<MountNamespaces>(&mount)?;
    Ok(names::resolve(view, mount, name)?.map(|name| SecretChange {
        namespace: tenant.map_or(NamespaceId::ROOT, |row| row.value.id()),
        mount,
        name,
        operation: SecretOperation::Delete,
        versions: vec![version],
        latest_version: metadata.value.current,
        at,
    }))
}

/// The position of a backfill, the scan that adds existing versions' deletion times to the index: a
/// mount, and the last secret name visited in it.
pub type BackfillCursor = (MountId, NameChain);

/// Plans one backfill step, which indexes the deletion times of the next `rows` secret names. The
/// backfill covers versions that were written before the index existed. Returns `None` if no
/// backfill is pending. The response is the next cursor.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn backfill_deletions(
    context: Context<'_>,
    cursor: Option<&BackfillCursor>,
    rows: usize,
) -> Result<Option<Plan<Option<BackfillCursor>>>, ReadError> {
    let view = context.view;
    let mut txn = Txn::default();
    if view
        .peek_revision::<KvDeletions>(&KvDeletionKey::Backfill)?
        .is_none()
    {
        return Ok(None);
    }

    // Namespaces are newer than the index, so only the root's mounts can be missing from it.
    let mounts = context.cache.mounts.singleton(view)?;
    let mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    // A cursor without a name stands for a mount that is finished.
    let is_unfinished =
        |id: &MountId| cursor.is_none_or(|(at, name)| id > at || id == at && !name.is_empty());
    let Some(mount) = mounts.map(|mount| mount.id).filter(is_unfinished).min() else {
        txn.delete::<KvDeletions>(&KvDeletionKey::Backfill);
        return Ok(Some(Plan {
            txn,
            response: None,
        }));
    };

    let after = cursor
        .filter(|(at, _)| *at == mount)
        .map(|(_, name)| name.clone())
        .unwrap_or_default();
    let page = NamePath::new(view.barrier(), mount, &[]).walk(view, &after, rows)?;
    for name in &page.paths {
        let segments: Vec<_> = name.split('/').collect();
        let secret = NamePath::new(view.barrier(), mount, &segments);
        if let Some(metadata) = view.get::<KvMetadatas>(&secret.key())? {
            let scheduled = scheduled_deletions(&metadata.value.versions, context.now);
            reschedule_deletions(&mut txn, &secret, &[], &scheduled);
        }
    }

    Ok(Some(Plan {
        txn,
        response: Some((mount, page.next)),
    }))
}
