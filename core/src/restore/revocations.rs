//! Copies the tombstones and orphan markers that were written since the snapshot, with their cleanup
//! tasks. They revoke batch tokens, and the stored tokens and leases that cleanup has not deleted yet.

use super::{Corrections, States};
use crate::{
    request_error::RequestError,
    state::{
        CleanupQueue, CleanupTask, EntityTombstones, OrphanMarkers, PrefixTombstones, Table,
        TokenPathTombstones, Tombstones,
    },
};

pub(super) fn copy_new(states: States<'_>, out: &mut Corrections<'_>) -> Result<(), RequestError> {
    copy_rows::<Tombstones>(states, out, |_| true)?;
    copy_rows::<OrphanMarkers>(states, out, |_| true)?;
    copy_rows::<PrefixTombstones>(states, out, |_| true)?;
    copy_rows::<TokenPathTombstones>(states, out, |_| true)?;
    copy_rows::<EntityTombstones>(states, out, |_| true)?;

    // A cubbyhole's task is queued again when its token is deleted.
    copy_rows::<CleanupQueue>(states, out, |task| {
        !matches!(task, CleanupTask::Cubbyhole(_))
    })
}

fn copy_rows<T: Table>(
    states: States<'_>,
    out: &mut Corrections<'_>,
    is_needed: fn(&T::Key) -> bool,
) -> Result<(), RequestError> {
    states.for_each_difference::<T>(&[], |difference| match difference.live()? {
        Some(row) if is_needed(&row.key) => out.copy(states.snapshot.view, &row),
        _ => Ok(()),
    })
}
