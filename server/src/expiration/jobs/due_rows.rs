//! Reads the rows of the time index whose expiry time has passed, for the two jobs that delete by
//! expiry time.

use std::time::Duration;

use tenure_core::{
    state::{Due, TimeIndex, key_of},
    token::Context,
};

use crate::{
    error::Error,
    expiration::{
        due_reader::DueReader,
        job::{FirstRow, Shared},
    },
};

/// The due rows after a cursor.
pub(super) struct DueRows {
    pub(super) all: Vec<Due>,
    /// The rows that are not waiting in the retry queue after a failure.
    pub(super) eligible: Vec<Due>,
}

/// Returns at most `rows` due rows after `cursor`.
pub(super) fn read(
    context: Context<'_>,
    shared: &Shared,
    cursor: &DueReader,
    rows: usize,
) -> Result<DueRows, Error> {
    let mut all = cursor.read(context.view, context.now, rows)?;
    // All of them have expired. The view records the latest, so that the manager makes it final.
    all.retain(|row| context.view.has_expired(row.at, context.now));
    let is_deferred = |row: &Due| shared.retry_queue.contains_row(|| key_of::<TimeIndex>(row));
    let eligible = all
        .iter()
        .filter(|row| !is_deferred(row))
        .cloned()
        .collect();
    Ok(DueRows { all, eligible })
}

/// Returns the first due row after `cursor`, unless it is waiting in the retry queue.
pub(super) fn first(
    context: Context<'_>,
    shared: &Shared,
    cursor: &DueReader,
) -> Result<Option<FirstRow>, Error> {
    let due = read(context, shared, cursor, 1)?;
    Ok(due.eligible.first().map(|row| FirstRow {
        key: key_of::<TimeIndex>(row),
        due: Some(row.at),
    }))
}

/// Records how long after its expiry time each row was deleted.
pub(super) fn record_lag<'a>(shared: &Shared, rows: impl IntoIterator<Item = &'a Due>) {
    let now = shared.deps.state.node.cluster_time_ms();
    for row in rows {
        let lag = Duration::from_millis(now.saturating_sub(row.at.get()));
        shared.deps.metrics.record_deletion(&row.kind, lag);
    }
}
