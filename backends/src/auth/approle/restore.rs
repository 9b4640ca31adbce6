//! Keeps destroyed and spent secret IDs invalid in a restore.
//!
//! Nothing records what happened to the secret IDs of a deleted role. Those without a use limit
//! return with it, so that its clients work again. The others may have been spent, and do not.

use tenure_core::{request_error::RequestError, restore::ReturnedKind};

use super::{role::Role, secret_id::SecretId};
use crate::{
    expiring::Expiring,
    restore::{MountRestore, RecordChange},
};

pub(super) fn correct(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    for (name, role) in mount.snapshot.all_records::<Role>()? {
        // A role that was created again has another key.
        let live = mount.live.get::<Role>(&name)?;
        let role_exists = live.is_some_and(|live| live.key.expose() == role.key.expose());
        if !role_exists && !mount.is_deleted {
            mount.report_returned(ReturnedKind::Role, &format!("role/{name}"));
        }

        mount.for_each_change(Some(&name), |mount, change| {
            correct_secret_id(mount, &change, role_exists)
        })?;
    }
    Ok(())
}

fn correct_secret_id(
    mount: &mut MountRestore<'_, '_>,
    change: &RecordChange<SecretId>,
    role_exists: bool,
) -> Result<(), RequestError> {
    let now = mount.live.context.now;
    let Some(saved) = change.saved.as_ref().filter(|id| !id.has_expired(now)) else {
        return Ok(());
    };

    match &change.live {
        // Only its uses can have changed, unless a custom secret ID was registered again.
        Some(live) if live.created_ms == saved.created_ms => mount.keep_live(change),
        None if !role_exists && saved.uses_left == 0 => Ok(()),
        _ => {
            mount.out.report.secret_ids += 1;
            mount.delete(change)
        }
    }
}
