//! Reads events in pages. Event rows do not enter the read set, because no transaction depends on
//! them.

use crate::state::{Event, EventFloor, Events, Namespaces, ReadError, RestoreMarks, View};

/// Returns the events of the first `rows` transactions after revision `after`, with their
/// revisions.
pub fn page(view: &View<'_>, after: u64, rows: usize) -> Result<Vec<(u64, Vec<Event>)>, ReadError> {
    page_between(view, (after, u64::MAX), rows)
}

/// Like [`page`], but only up to and including the revision `last`.
pub fn page_between(
    view: &View<'_>,
    (after, last): (u64, u64),
    rows: usize,
) -> Result<Vec<(u64, Vec<Event>)>, ReadError> {
    let rows = view.peek::<Events>(Events::range_between(after, last), rows)?;
    Ok(rows.into_iter().map(|row| (row.key, row.value)).collect())
}

/// Returns the revision up to which events are unavailable, because they were deleted or precede a
/// restore. A restore's revision exceeds every revision that a client saw before it, in this
/// cluster or in the one that saved the snapshot, so a watch can never resume from a position
/// before the restore.
pub fn floor(view: &View<'_>) -> Result<u64, ReadError> {
    let deleted = view.get::<EventFloor>(&())?.map_or(0, |row| row.value);
    let restored = view.mod_revision::<RestoreMarks>(&())?.unwrap_or(0);
    Ok(deleted.max(restored))
}

/// Returns the lowest revision after which a watch in the view's namespace can resume. A position
/// from before the namespace was created may be from a deleted one of the same name.
pub fn resume_floor(view: &View<'_>) -> Result<u64, ReadError> {
    let namespace = view.namespace();
    if namespace.is_root() {
        return floor(view);
    }

    let row = view.peek_row::<Namespaces>(&namespace.id())?;
    let created = row.map_or(view.revision(), |row| row.create_revision);
    Ok(floor(view)?.max(created))
}
