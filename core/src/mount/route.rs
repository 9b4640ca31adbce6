//! Routes a path to the mount that serves it. Mounts cannot be nested, so at most one matches.

use std::{ops::Deref, sync::Arc};

use super::{
    MountError,
    built_in::{BUILT_IN, built_in, is_served_by_system},
    table::strip_mount,
};
use crate::{
    state::{MountRecord, ReadError},
    token::Context,
    types::{MountId, Path, split_segments},
};

/// A mount's record, shared with the cached mount table so that routing copies nothing. It retains
/// the whole table, so copy the record to keep it beyond a request.
#[derive(Clone, Debug)]
pub struct SharedMount {
    table: Arc<Vec<MountRecord>>,
    index: usize,
}

impl From<MountRecord> for SharedMount {
    fn from(mount: MountRecord) -> Self {
        Self {
            table: Arc::new(vec![mount]),
            index: 0,
        }
    }
}

impl Deref for SharedMount {
    type Target = MountRecord;

    fn deref(&self) -> &MountRecord {
        &self.table[self.index]
    }
}

/// The result of routing a path.
#[derive(Clone, Debug)]
pub struct Route<'p> {
    /// The mount that serves the path.
    pub mount: SharedMount,
    /// The path segments after the mount path. May be empty.
    pub subpath: Vec<&'p str>,
}

/// Routes a path to a backend. The mount table enters the transaction's read set, so a concurrent
/// mount change causes a conflict, and the request is retried.
///
/// # Errors
/// No mount serves the path, its mount is being unmounted, or it belongs to the system or token
/// services.
pub fn route<'p>(context: Context<'_>, path: &'p Path) -> Result<Route<'p>, MountError> {
    match route_even_if_closing(context, path)? {
        route if route.mount.closing => Err(MountError::NotFound),
        route => Ok(route),
    }
}

/// Like [`route`], but also finds a mount that is being unmounted.
///
/// # Errors
/// No mount serves the path, or it belongs to the system or token services.
pub fn route_even_if_closing<'p>(
    context: Context<'_>,
    path: &'p Path,
) -> Result<Route<'p>, MountError> {
    match resolve_mount(context, path)? {
        None => Err(MountError::NotFound),
        Some((mount, _)) if is_served_by_system(&mount) => Err(MountError::Reserved),
        Some((mount, subpath)) => Ok(Route {
            mount,
            subpath: split_segments(subpath)
                .filter(|part| !part.is_empty())
                .collect(),
        }),
    }
}

/// Returns the mount that serves `path`, including built-in mounts.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn mount_for_path(context: Context<'_>, path: &Path) -> Result<Option<SharedMount>, ReadError> {
    Ok(resolve_mount(context, path)?.map(|(mount, _)| mount))
}

/// Returns this namespace's mount with this ID, unless it is built in or has been removed.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn mount_for_id(context: Context<'_>, id: MountId) -> Result<Option<SharedMount>, ReadError> {
    let Some(table) = context.cache.mounts.singleton(context.view)? else {
        return Ok(None);
    };
    let index = table.iter().position(|mount| mount.id == id);
    Ok(index.map(|index| SharedMount { table, index }))
}

/// Returns the mount that serves `path`, and the path relative to that mount.
pub(super) fn resolve_mount<'p>(
    context: Context<'_>,
    path: &'p Path,
) -> Result<Option<(SharedMount, &'p str)>, ReadError> {
    for name in BUILT_IN {
        if let Some(subpath) = strip_mount(name, path) {
            return Ok(Some((built_in(context.view, name)?.into(), subpath)));
        }
    }
    let Some(table) = context.cache.mounts.singleton(context.view)? else {
        return Ok(None);
    };
    let text = path.as_str();
    let segment_ends = (0..text.len()).filter(|end| text.as_bytes()[*end] == b'/');
    // The table is sorted by path.
    let found = segment_ends.chain([text.len()]).find_map(|end| {
        let prefix = text.get(..end)?;
        let index = table.binary_search_by(|mount| mount.path.as_str().cmp(prefix));
        Some((index.ok()?, strip_mount(prefix, path)?))
    });
    Ok(found.map(|(index, subpath)| (SharedMount { table, index }, subpath)))
}
