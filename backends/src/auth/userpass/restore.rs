//! Keeps replaced passwords invalid in a restore. A deleted user returns without a password.

use tenure_core::{request_error::RequestError, restore::ReturnedKind};

use super::User;
use crate::restore::MountRestore;

pub(super) fn correct(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    // Nothing records which passwords of a deleted mount were replaced.
    if mount.is_deleted {
        return Ok(());
    }

    mount.for_each_change::<User>(None, |mount, mut change| {
        let Some(mut user) = change.saved.take() else {
            return Ok(());
        };
        if change.live.is_none() {
            mount.report_returned(ReturnedKind::User, &format!("users/{}", change.name));
        }

        let password = change.live.take().and_then(|live| live.password);
        if password == user.password {
            return Ok(());
        }

        user.password = password;
        mount.out.report.passwords += 1;
        mount.replace(&change, &user)
    })
}
