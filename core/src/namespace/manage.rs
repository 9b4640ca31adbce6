//! Creates, updates and reads namespaces. Creation is one transaction, which stores nothing inside the
//! new namespace: its built-in mounts and policies need no rows.

use std::collections::BTreeMap;

use super::{
    ManageNamespaces,
    error::{CLOSING, NAME_IN_USE, NOT_FOUND, too_many},
    is_open,
    lookup::{child_row, name_key},
    name::too_deep,
};
use crate::{
    random::Random,
    request_error::RequestError,
    state::{NamespaceNames, NamespaceRecord, Namespaces, Row, RowCounts, Txn, View},
    token::{Context, Permit, Plan},
    types::{Meta, limits::NAMESPACES_MAX},
};

/// A change to a namespace's metadata.
pub struct MetadataPatch<'a> {
    /// Whether to remove all existing entries.
    pub remove_all: bool,
    /// The keys to remove.
    pub remove: &'a [String],
    /// The entries to set afterwards.
    pub set: &'a BTreeMap<String, String>,
}

/// Creates a namespace, or replaces its metadata.
///
/// # Errors
/// A limit is reached, a mount uses the name, or the namespace is being deleted.
pub fn write(
    permit: &Permit<'_, ManageNamespaces>,
    metadata: Meta,
    random: &mut dyn Random,
) -> Result<Plan<NamespaceRecord>, RequestError> {
    let context = permit.context;
    let name = permit.action.name();

    match child_row(context.view, name)? {
        Some(row) => update(context.view, row, metadata, random),
        None => create(context, name, metadata, random),
    }
}

/// Returns the warnings for [`write()`]. They do not depend on the stored policies, which the caller
/// may not be allowed to read.
///
/// # Errors
/// The state cannot be read.
pub fn write_warnings(permit: &Permit<'_, ManageNamespaces>) -> Result<Vec<String>, RequestError> {
    let name = permit.action.name();
    if child_row(permit.context.view, name)?.is_some() {
        return Ok(Vec::new());
    }

    Ok(vec![format!(
        "policy rules of the parent namespace and its ancestors can reach the new namespace, \
         including its policies; review the rules that match {name}/, such as globs and rules for \
         a former mount"
    )])
}

/// Changes entries of a namespace's metadata.
///
/// # Errors
/// The namespace does not exist or is being deleted, or the result exceeds a limit.
pub fn patch(
    permit: &Permit<'_, ManageNamespaces>,
    change: &MetadataPatch<'_>,
    random: &mut dyn Random,
) -> Result<Plan<NamespaceRecord>, RequestError> {
    let view = permit.context.view;
    let row = child_row(view, permit.action.name())?.ok_or(NOT_FOUND)?;

    let retained = row
        .value
        .custom_metadata
        .iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .filter(|(key, _)| !change.remove_all && !change.remove.contains(key));
    let metadata = Meta::new(retained.chain(change.set.clone()))
        .map_err(|error| RequestError::argument("custom_metadata", error))?;

    update(view, row, metadata, random)
}

/// Returns a namespace.
///
/// # Errors
/// The namespace does not exist.
pub fn read(permit: &Permit<'_, ManageNamespaces>) -> Result<NamespaceRecord, RequestError> {
    let row = child_row(permit.context.view, permit.action.name())?;
    row.map(|row| row.value).ok_or(NOT_FOUND)
}

fn create(
    context: Context<'_>,
    name: &str,
    custom_metadata: Meta,
    random: &mut dyn Random,
) -> Result<Plan<NamespaceRecord>, RequestError> {
    let view = context.view;

    // These reads also make the transaction conflict with the parent's deletion and with a new mount.
    if !is_open(context)? {
        return Err(CLOSING);
    }

    let table = context.cache.mounts.singleton(view)?;
    let mut mounts = table.iter().flat_map(|mounts| mounts.iter());
    if mounts.any(|mount| mount.path.segments().next() == Some(name)) {
        return Err(NAME_IN_USE);
    }

    let count = RowCounts::in_cluster::<Namespaces>(view)?;
    if count >= NAMESPACES_MAX {
        return Err(too_many());
    }

    let record = NamespaceRecord {
        namespace: view
            .namespace()
            .new_child(name, random)
            .ok_or_else(too_deep)?,
        custom_metadata,
        created: context.now,
        closing: false,
    };

    let mut txn = Txn::default();
    txn.insert::<Namespaces>(view.barrier(), &record.namespace.id(), &record, random)?;
    txn.insert_in::<NamespaceNames>(view, &name_key(view, name), &record.namespace, random)?;
    RowCounts::set_in_cluster::<Namespaces>(view, &mut txn, count + 1);

    Ok(Plan {
        txn,
        response: record,
    })
}

fn update(
    view: &View<'_>,
    mut row: Row<Namespaces>,
    metadata: Meta,
    random: &mut dyn Random,
) -> Result<Plan<NamespaceRecord>, RequestError> {
    if row.value.closing {
        return Err(CLOSING);
    }

    // Every write in the namespace conflicts with a write of its record.
    let mut txn = Txn::default();
    if row.value.custom_metadata != metadata {
        row.value.custom_metadata = metadata;
        txn.update(view.barrier(), &row, random)?;
    }

    Ok(Plan {
        txn,
        response: row.value,
    })
}
