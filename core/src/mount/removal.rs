//! Deletes mounts and their data, after an unmount or with their namespace.

use bytes::Bytes;

use super::{
    MountError,
    built_in::{BUILT_IN, IDENTITY, built_in_id},
    index,
    table::MountTable,
};
use crate::{
    lease::credential::mount_has_credentials,
    random::Random,
    state::{
        BackendRows, DeletionQueue, KvConfigs, KvMetadatas, KvVersions, MountRecord,
        PendingDeletion, ReadError, SecretNames, Secrets, Txn, View, key_of, range_of, successor,
    },
    token::Context,
    types::{MountId, limits::PAGE_ROWS_MAX},
};

/// The maximum number of mounts in one step of a background deletion. Each takes five range deletes.
const STEP_MOUNTS_MAX: usize = 16;

/// Deletes the data and the index rows of mounts that were removed from the mount table. Concurrent
/// writes to them have read that table, so they fail their conflict check and are retried.
pub(super) fn delete_data(
    view: &View<'_>,
    txn: &mut Txn,
    removed: &[MountRecord],
) -> Result<(), ReadError> {
    for mount in removed {
        let id = mount.id.as_bytes();
        txn.delete_range(range_of::<SecretNames>(id));
        txn.delete_range(range_of::<Secrets>(id));
        txn.delete_range(range_of::<KvMetadatas>(id));
        txn.delete_range(range_of::<KvVersions>(id));
        txn.delete::<KvConfigs>(&mount.id);
        txn.delete_range(range_of::<BackendRows>(id));
    }

    index::remove(view, txn, removed)
}

/// Returns some of the closing mounts, of any namespace, that have no external credentials left. It
/// reads no mount table but the root's, which must be the context's namespace.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn drained_mounts(context: Context<'_>) -> Result<Vec<MountId>, ReadError> {
    let table = context.cache.mounts.singleton(context.view)?;
    let in_root = table
        .iter()
        .flat_map(|mounts| mounts.iter())
        .filter(|mount| mount.closing)
        .map(|mount| mount.id);

    let mut drained = Vec::new();
    for id in in_root.chain(queued_unmounts(context.view)?) {
        if drained.len() < STEP_MOUNTS_MAX && !mount_has_credentials(context.view, &id)? {
            drained.push(id);
        }
    }

    Ok(drained)
}

fn queued_unmounts(view: &View<'_>) -> Result<Vec<MountId>, ReadError> {
    let (mut start, end) = DeletionQueue::mounts_range();
    let mut mounts = Vec::new();

    loop {
        let page = view.peek_keys::<DeletionQueue>((start, end.clone()), PAGE_ROWS_MAX)?;
        let Some((last, _)) = page.last() else {
            return Ok(mounts);
        };

        start = successor(&key_of::<DeletionQueue>(last));
        mounts.extend(page.into_iter().filter_map(|(queued, _)| match queued {
            PendingDeletion::Mount(id) => Some(id),
            PendingDeletion::Namespace(_) => None,
        }));
    }
}

/// Deletes closing mounts of the context's namespace that have no external credentials left. Returns an
/// empty transaction if there are none.
///
/// # Errors
/// Storage cannot be read, or the mount table cannot be encrypted.
pub fn finish_unmounts(context: Context<'_>, random: &mut dyn Random) -> Result<Txn, MountError> {
    delete_some(context.view, |mount| mount.closing, random)
}

/// Deletes a bounded number of the selected mounts, but none that has external credentials.
pub(crate) fn delete_some(
    view: &View<'_>,
    is_selected: fn(&MountRecord) -> bool,
    random: &mut dyn Random,
) -> Result<Txn, MountError> {
    let mut table = MountTable::load(view)?;
    let mut removed = Vec::new();

    for mount in std::mem::take(table.mounts_mut()) {
        if removed.len() < STEP_MOUNTS_MAX
            && is_selected(&mount)
            && !mount_has_credentials(view, &mount.id)?
        {
            removed.push(mount);
        } else {
            table.mounts_mut().push(mount);
        }
    }

    let mut txn = Txn::default();
    if !removed.is_empty() {
        delete_data(view, &mut txn, &removed)?;
        table.store(view, &mut txn, random)?;
    }

    Ok(txn)
}

/// Deletes the records of the built-in mounts of a namespace that is being deleted.
pub(crate) fn delete_built_in(view: &View<'_>, txn: &mut Txn) -> Result<(), ReadError> {
    for path in BUILT_IN {
        // Most have no records, and a range deletion slows every later read.
        let range = range_of::<BackendRows>(built_in_id(view, path).as_bytes());
        if has_records(view, &range)? {
            txn.delete_range(range);
        }
    }

    index::delete_rows(view, txn, IDENTITY, built_in_id(view, IDENTITY));
    Ok(())
}

/// Decodes no record, so that a damaged one can be deleted. An empty range enters the read set.
fn has_records(view: &View<'_>, range: &(Bytes, Bytes)) -> Result<bool, ReadError> {
    Ok(!view.peek_keys::<BackendRows>(range.clone(), 1)?.is_empty()
        || !view.scan::<BackendRows>(range.clone(), 1)?.is_empty())
}
