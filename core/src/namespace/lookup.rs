//! Finds namespaces. Every record that is found, or found to be absent, enters the read set, so a
//! transaction in a namespace conflicts with the namespace's deletion.

use std::sync::Arc;

use super::name::is_valid;
use crate::{
    barrier::NameHash,
    state::{NamespaceNames, NamespaceRecord, Namespaces, ReadError, Row, View},
    token::Context,
    types::{NamespaceId, split_segments},
};

/// Returns the key of a child of the view's namespace in [`NamespaceNames`].
pub(crate) fn name_key(view: &View<'_>, name: &str) -> NameHash {
    // Path segments cannot contain control characters, so no path has the same hash.
    let parent = NameHash::for_namespace(view.namespace());
    let children = view.barrier().name_hash(&parent, "\0namespace");
    view.barrier().name_hash(&children, name)
}

/// Returns the namespace with this ID, anywhere in the tree. The root has no record.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find(view: &View<'_>, id: NamespaceId) -> Result<Option<NamespaceRecord>, ReadError> {
    Ok(view.get::<Namespaces>(&id)?.map(|row| row.value))
}

/// Returns the child of the context's namespace that has this name. It may be closing.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn child(context: Context<'_>, name: &str) -> Result<Option<Arc<NamespaceRecord>>, ReadError> {
    if !is_valid(name) {
        return Ok(None);
    }

    let view = context.view;
    context
        .cache
        .namespaces
        .get(view, name.to_owned(), |_| true, || read_child(view, name))
}

fn read_child(view: &View<'_>, name: &str) -> Result<Option<Arc<NamespaceRecord>>, ReadError> {
    Ok(child_row(view, name)?.map(|row| Arc::new(row.value)))
}

/// Like [`child`], but returns the row, for an update.
pub(super) fn child_row(view: &View<'_>, name: &str) -> Result<Option<Row<Namespaces>>, ReadError> {
    match view.get::<NamespaceNames>(&name_key(view, name))? {
        Some(row) => view.get::<Namespaces>(&row.value.id()),
        None => Ok(None),
    }
}

/// Returns the deepest descendant of the context's namespace whose path, with its trailing slash, is a
/// prefix of `path`. Also returns the rest of the path.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn split<'p>(
    context: Context<'_>,
    mut path: &'p str,
) -> Result<(Option<Arc<NamespaceRecord>>, &'p str), ReadError> {
    let mut found: Option<Arc<NamespaceRecord>> = None;

    while let Some((name, rest)) = path.split_once('/') {
        let parent = found
            .as_ref()
            .map_or(context.namespace(), |record| &record.namespace);
        let Some(record) = context.in_namespace(parent, |context| child(context, name))? else {
            break;
        };

        found = Some(record);
        path = rest;
    }

    Ok((found, path))
}

/// Returns the descendant of the context's namespace at `path`, which may end in a slash. An empty
/// path names none.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn resolve(
    context: Context<'_>,
    path: &str,
) -> Result<Option<Arc<NamespaceRecord>>, ReadError> {
    let mut found: Option<Arc<NamespaceRecord>> = None;
    for name in split_segments(path.strip_suffix('/').unwrap_or(path)) {
        let parent = found
            .as_ref()
            .map_or(context.namespace(), |record| &record.namespace);
        found = context.in_namespace(parent, |context| child(context, name))?;
        if found.is_none() {
            break;
        }
    }

    Ok(found)
}

/// Returns whether the context's namespace exists and is not being deleted.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn is_open(context: Context<'_>) -> Result<bool, ReadError> {
    let namespace = context.namespace();
    let Some(parent) = namespace.parent() else {
        return Ok(true);
    };

    let found = context.in_namespace(&parent, |context| child(context, namespace.name()))?;
    Ok(found.is_some_and(|record| record.namespace == *namespace && !record.closing))
}
