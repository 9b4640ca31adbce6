//! Keeps a restore from reviving used bindings, ended accounts and finished orders. All records of a
//! deleted mount count as deleted, because its later changes are unknown.

use tenure_core::request_error::RequestError;

use super::{
    account::{Account, AccountCount, VALID},
    binding::Binding,
    order::{Activity, Order},
};
use crate::{records::Record, restore::MountRestore};

pub(in crate::secrets::pki) fn correct(
    mount: &mut MountRestore<'_, '_>,
) -> Result<(), RequestError> {
    keep_deleted::<Binding>(mount)?;
    keep_deleted::<Activity>(mount)?;

    // Its client orders again.
    mount.for_each_change::<Order>(None, |mount, change| match change.saved {
        Some(_) => mount.delete(&change),
        None => Ok(()),
    })?;

    let saved_count = AccountCount::load(&mount.snapshot)?;
    let mut count = saved_count;
    mount.for_each_change::<Account>(None, |mount, change| {
        if change
            .live
            .as_ref()
            .is_some_and(|live| live.status == VALID)
        {
            return Ok(());
        }
        count += u64::from(change.live.is_some());
        count = count.saturating_sub(change.saved.is_some().into());
        mount.keep_live(&change)
    })?;

    if count == saved_count {
        return Ok(());
    }
    mount.write(|snapshot| AccountCount::save(snapshot, count))
}

fn keep_deleted<R: Record>(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    mount.for_each_change::<R>(None, |mount, change| match change.live {
        Some(_) => Ok(()),
        None => mount.delete(&change),
    })
}
