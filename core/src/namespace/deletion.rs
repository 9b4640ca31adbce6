//! Deletes namespaces. One transaction closes a namespace, revokes its tokens and leases, and queues it.
//! Background steps then delete its data. They need no cursor, so any active node can continue them.
//!
//! **Invariant:** no mount is deleted while its connections may be needed to revoke a credential.

use std::fmt;

use super::{
    ManageNamespaces,
    error::HAS_CHILDREN,
    find, has_children,
    lookup::{child_row, name_key},
};
use crate::{
    lease, mount, quota,
    random::Random,
    request_error::RequestError,
    state::{
        CleanupQueue, CleanupTask, Credentials, DeletionQueue, ExpirationHolds, Leases,
        NamespaceNames, Namespaces, OrphanSearches, PendingDeletion, PrefixTombstones, ReadError,
        RestoreMarks, RowCounts, SharedTable, Table, TokenLeases, Txn, View, key_of, range_of,
        scoped_range, successor,
    },
    token::{Context, Permit, Plan},
    types::{Namespace, NamespaceId},
};

/// The reason why a deletion cannot continue yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionWait {
    /// The records of revoked tokens or leases remain.
    Cleanup,
    /// Credentials remain in external systems.
    Credentials,
    /// Expiration is held, so the search for database users without a lease has not begun.
    ExpirationHold,
    /// That search has not finished with the namespace's connections.
    OrphanSearch,
}

impl fmt::Display for DeletionWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cleanup => "the deletion is waiting for the cleanup of revoked tokens and leases",
            Self::Credentials => {
                "the deletion is waiting for credentials to be revoked in an external service; if \
                 that keeps failing, use a token of an ancestor namespace to repair the connection, \
                 or to abandon the credentials with sys/leases/revoke-force"
            }
            Self::ExpirationHold => {
                "the deletion is waiting for an operator to resume expiration after a restore or \
                 quorum recovery"
            }
            Self::OrphanSearch => {
                "the deletion is waiting for the search for database users whose leases were lost \
                 in a restore or quorum recovery; if that keeps failing, use a token of an ancestor \
                 namespace to repair the connection"
            }
        })
    }
}

/// The next step of a deletion.
#[derive(Debug)]
pub enum DeletionStep {
    /// There is nothing to do yet.
    Waiting(DeletionWait),
    /// A bounded transaction. The last one removes the namespace from the queue.
    Commit(Txn),
}

/// Begins to delete a namespace, unless that has begun already. Responds with the namespace, or `None`
/// if it does not exist.
///
/// # Errors
/// The namespace has children.
pub fn delete(
    permit: &Permit<'_, ManageNamespaces>,
    random: &mut dyn Random,
) -> Result<Plan<Option<Namespace>>, RequestError> {
    let context = permit.context;
    let row = child_row(context.view, permit.action.name())?;
    let response = row.as_ref().map(|row| row.value.namespace.clone());

    let Some(mut row) = row.filter(|row| !row.value.closing) else {
        return Ok(Plan {
            txn: Txn::default(),
            response,
        });
    };

    if has_children(&context.view.in_namespace(&row.value.namespace))? {
        return Err(HAS_CHILDREN);
    }

    let mut txn = Txn::default();
    context.in_namespace(&row.value.namespace, |context| {
        lease::revoke_namespace(context, &mut txn, random)
    })?;
    txn.insert_key::<DeletionQueue>(&PendingDeletion::Namespace(row.key));

    row.value.closing = true;
    txn.update(context.view.barrier(), &row, random)?;

    Ok(Plan { txn, response })
}

/// Returns the next namespace that is being deleted, in the order of their IDs.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn next_deletion(
    view: &View<'_>,
    after: Option<NamespaceId>,
) -> Result<Option<NamespaceId>, ReadError> {
    let (mut start, end) = DeletionQueue::namespaces_range();
    if let Some(after) = after {
        start = successor(&key_of::<DeletionQueue>(&PendingDeletion::Namespace(after)));
    }

    Ok(
        match view.peek_keys::<DeletionQueue>((start, end), 1)?.pop() {
            Some((PendingDeletion::Namespace(id), _)) => Some(id),
            _ => None,
        },
    )
}

/// Plans the next step for a namespace that [`next_deletion`] has returned.
///
/// # Errors
/// Storage cannot be read, or a record cannot be encrypted.
pub fn continue_deletion(
    context: Context<'_>,
    id: NamespaceId,
    random: &mut dyn Random,
) -> Result<DeletionStep, RequestError> {
    let record = find(context.view, id)?
        .filter(|record| record.closing)
        .ok_or(ReadError::Malformed {
            table: DeletionQueue::NAME,
        })?;

    if let Some(wait) = deletion_wait(context, &record.namespace)? {
        return Ok(DeletionStep::Waiting(wait));
    }

    context.in_namespace(&record.namespace, |context| next_step(context, random))
}

/// Returns why the deletion of a closing namespace is waiting, if it is.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn deletion_wait(
    context: Context<'_>,
    namespace: &Namespace,
) -> Result<Option<DeletionWait>, ReadError> {
    context.in_namespace(namespace, |context| {
        let view = context.view;
        let chain = namespace.chain();

        // Point reads come first, because a scan crosses every row that the cleanup has deleted.
        let is_cleaning = view.peek_revision::<PrefixTombstones>(&chain)?.is_some()
            || view
                .peek_revision::<CleanupQueue>(&CleanupTask::Path(chain))?
                .is_some();

        Ok(if is_cleaning {
            Some(DeletionWait::Cleanup)
        } else if has_rows::<Credentials>(view)? {
            Some(DeletionWait::Credentials)
        } else if view.mod_revision::<ExpirationHolds>(&())?.is_some() {
            Some(DeletionWait::ExpirationHold)
        } else {
            awaits_orphan_search(context)?.then_some(DeletionWait::OrphanSearch)
        })
    })
}

/// Returns whether the namespace has a row in a table that is keyed by path.
fn has_rows<T: SharedTable>(view: &View<'_>) -> Result<bool, ReadError> {
    let rows = view.scan::<T>(range_of::<T>(view.namespace().ids()), 1)?;
    Ok(!rows.is_empty())
}

fn awaits_orphan_search(context: Context<'_>) -> Result<bool, ReadError> {
    let Some(restore_revision) = context.view.mod_revision::<RestoreMarks>(&())? else {
        return Ok(false);
    };

    // A search only shrinks, so its progress need not cause a conflict.
    let search = context.view.peek_row::<OrphanSearches>(&())?;
    let Some(search) = search.filter(|row| row.value.restore_revision == restore_revision) else {
        return Ok(true);
    };

    let table = context.cache.mounts.singleton(context.view)?;
    let pending = &search.value.pending;
    Ok(table.is_some_and(|mounts| {
        mounts.iter().any(|mount| {
            pending
                .iter()
                .any(|connection| connection.mount == mount.id)
        })
    }))
}

fn next_step(context: Context<'_>, random: &mut dyn Random) -> Result<DeletionStep, RequestError> {
    let view = context.view;
    if has_rows::<TokenLeases>(view)? || has_rows::<Leases>(view)? {
        return Ok(DeletionStep::Waiting(DeletionWait::Cleanup));
    }

    let table = context.cache.mounts.singleton(view)?;
    if table.is_none_or(|mounts| mounts.is_empty()) {
        return finish(context, random).map(DeletionStep::Commit);
    }

    let txn = mount::delete_some(view, |_| true, random)?;
    Ok(if txn.is_empty() {
        DeletionStep::Waiting(DeletionWait::Credentials)
    } else {
        DeletionStep::Commit(txn)
    })
}

/// Deletes the rest of a namespace that has no mounts, and frees its name.
fn finish(context: Context<'_>, random: &mut dyn Random) -> Result<Txn, RequestError> {
    let view = context.view;
    let namespace = view.namespace();
    let mut txn = Txn::default();

    mount::delete_built_in(view, &mut txn)?;
    quota::delete_for_namespace(context, &mut txn, random)?;
    txn.delete_range(scoped_range(namespace.id()));

    if let Some(parent) = namespace.parent() {
        let parent = view.in_namespace(&parent);
        txn.delete_in::<NamespaceNames>(&parent, &name_key(&parent, namespace.name()));
    }

    let count = RowCounts::in_cluster::<Namespaces>(view)?;
    RowCounts::set_in_cluster::<Namespaces>(view, &mut txn, count.saturating_sub(1));
    txn.delete::<Namespaces>(&namespace.id());
    txn.delete::<DeletionQueue>(&PendingDeletion::Namespace(namespace.id()));

    Ok(txn)
}
