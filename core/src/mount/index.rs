//! Finds the mounts of all namespaces, for background jobs. The root's mounts are read from its mount
//! table. All others are indexed, so a job never visits a namespace that has no work for it.

use super::{
    MountError, MountPrecondition,
    built_in::{IDENTITY, built_in_id, identity_mount},
    mount_for_id,
};
use crate::{
    barrier::{BarrierError, NameHash},
    random::Random,
    state::{
        DeletionQueue, MountNamespaces, MountRecord, MountsByType, PendingDeletion, ReadError,
        RowCounts, Txn, View, key_of, range_of, successor,
    },
    token::Context,
    types::{
        MountId, Namespace,
        limits::{PAGE_ROWS_MAX, TENANT_MOUNTS_MAX},
    },
};

/// One page of [`all_mounts`].
#[derive(Debug)]
pub struct MountPage {
    /// The mounts, including those that are being unmounted.
    pub mounts: Vec<MountId>,
    /// The cursor for the next page, which may be empty.
    pub next: Option<MountId>,
}

/// Returns one page of the mounts of a backend type, in all namespaces. The first page includes all of
/// the root's. Of the built-in mounts, only `identity` is listed.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn all_mounts(
    context: Context<'_>,
    backend: &str,
    after: Option<MountId>,
) -> Result<MountPage, ReadError> {
    let backend_key = type_key(context.view, backend);
    let (first, end) = range_of::<MountsByType>(backend_key.as_bytes());

    let (mut mounts, start) = match after {
        None => (root_mounts(context, backend)?, first),
        Some(after) => (
            Vec::new(),
            successor(&key_of::<MountsByType>(&(backend_key, after))),
        ),
    };

    let rows = context
        .view
        .peek_keys::<MountsByType>((start, end), PAGE_ROWS_MAX)?;
    mounts.extend(rows.iter().map(|((_, id), _)| *id));

    Ok(MountPage {
        mounts,
        next: rows.last().map(|((_, id), _)| *id),
    })
}

fn root_mounts(context: Context<'_>, backend: &str) -> Result<Vec<MountId>, ReadError> {
    let root = context.view.in_namespace(&Namespace::ROOT);
    if backend == IDENTITY {
        return Ok(vec![built_in_id(&root, IDENTITY)]);
    }

    let table = context.cache.mounts.singleton(&root)?;
    Ok(table
        .iter()
        .flat_map(|mounts| mounts.iter())
        .filter(|mount| mount.backend == backend)
        .map(|mount| mount.id)
        .collect())
}

/// Runs `operation` on a mount of any namespace, in that namespace. Returns `None` if the mount no longer
/// exists. A transaction that is planned here conflicts with the mount's deletion.
///
/// This checks no permission, so `id` must never come from a client.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn with_mount<T>(
    context: Context<'_>,
    id: MountId,
    operation: impl FnOnce(Context<'_>, &MountRecord) -> T,
) -> Result<Option<T>, ReadError> {
    if let Some(mount) = mount_for_id(context, id)? {
        return Ok(Some(operation(context, &mount)));
    }

    context.in_namespace(&namespace_of(context.view, id)?, |context| {
        if id == built_in_id(context.view, IDENTITY) {
            return Ok(Some(operation(context, &identity_mount(context.view)?)));
        }

        Ok(mount_for_id(context, id)?.map(|mount| operation(context, &mount)))
    })
}

/// Returns the only namespace that can have this mount. For an unknown ID, that is the root.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn namespace_of(view: &View<'_>, id: MountId) -> Result<Namespace, ReadError> {
    let row = view.get::<MountNamespaces>(&id)?;
    Ok(row.map_or(Namespace::ROOT, |row| row.value))
}

/// Makes background jobs visit the `identity` mount of the view's namespace. Call it with every write
/// that gives the mount periodic work. The mount counts toward no limit.
///
/// # Errors
/// Fails if the index row cannot be encrypted.
pub fn index_identity_mount(
    view: &View<'_>,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), BarrierError> {
    if view.namespace().is_root() {
        return Ok(());
    }

    // Writing the rows again is correct, but would conflict with the periodic task.
    let id = built_in_id(view, IDENTITY);
    if matches!(view.peek_revision::<MountNamespaces>(&id), Ok(Some(_))) {
        return Ok(());
    }

    insert_rows(view, txn, IDENTITY, id, random)
}

/// Indexes and counts a new mount of the view's namespace.
pub(super) fn add(
    view: &View<'_>,
    txn: &mut Txn,
    mount: &MountRecord,
    random: &mut dyn Random,
) -> Result<(), MountError> {
    if view.namespace().is_root() {
        return Ok(());
    }

    let count = RowCounts::in_cluster::<MountNamespaces>(view)?;
    if count >= TENANT_MOUNTS_MAX {
        return Err(MountPrecondition::TooManyInCluster.into());
    }

    RowCounts::set_in_cluster::<MountNamespaces>(view, txn, count + 1);
    Ok(insert_rows(view, txn, &mount.backend, mount.id, random)?)
}

/// Reverses [`add`]. Call it once for all mounts that a transaction removes.
pub(super) fn remove(
    view: &View<'_>,
    txn: &mut Txn,
    mounts: &[MountRecord],
) -> Result<(), ReadError> {
    if view.namespace().is_root() {
        return Ok(());
    }

    let mut count = RowCounts::in_cluster::<MountNamespaces>(view)?;
    for mount in mounts {
        count = count.saturating_sub(1);
        delete_rows(view, txn, &mount.backend, mount.id);

        if mount.closing {
            txn.delete::<DeletionQueue>(&PendingDeletion::Mount(mount.id));
        }
    }

    RowCounts::set_in_cluster::<MountNamespaces>(view, txn, count);
    Ok(())
}

fn insert_rows(
    view: &View<'_>,
    txn: &mut Txn,
    backend: &str,
    id: MountId,
    random: &mut dyn Random,
) -> Result<(), BarrierError> {
    txn.insert_key::<MountsByType>(&(type_key(view, backend), id));
    txn.insert::<MountNamespaces>(view.barrier(), &id, view.namespace(), random)
}

pub(super) fn delete_rows(view: &View<'_>, txn: &mut Txn, backend: &str, id: MountId) {
    txn.delete::<MountsByType>(&(type_key(view, backend), id));
    txn.delete::<MountNamespaces>(&id);
}

fn type_key(view: &View<'_>, backend: &str) -> NameHash {
    // Path segments cannot contain control characters, so no path has the same hash.
    view.barrier()
        .name_hash(&NameHash::ROOT, &format!("\0backend/{backend}"))
}
