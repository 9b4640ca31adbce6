//! Keeps replaced passwords invalid in a restore. A deleted user returns without a password.

use std::collections::BTreeMap;

use tenure_core::{request_error::RequestError, restore::ReturnedKind};

use super::User;
use crate::restore::MountRestore;

pub(super) fn correct(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    // Nothing records which passwords of a deleted mount were replaced.
    if mount.is_deleted {
        return Ok(());
    }

    // Whether each user with a replaced or deleted password has one afterwards.
    let mut changed = BTreeMap::new();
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

        changed.insert(change.name.clone(), password.is_some());
        user.password = password;
        mount.out.report.passwords += 1;
        mount.replace(&change, &user)
    })?;

    if !has_password(mount, &changed)? {
        let id = mount.snapshot.mount.id;
        mount.out.report.unusable_auth_methods.insert(id);
    }
    Ok(())
}

/// Returns whether any of the snapshot's users has a password after the restore.
fn has_password(
    mount: &MountRestore<'_, '_>,
    changed: &BTreeMap<String, bool>,
) -> Result<bool, RequestError> {
    let mut cursor = Vec::new();

    while let Some(user) = mount.snapshot.peek_page::<User>(None, &cursor, 1)?.pop() {
        let had_password = user.record.password.is_some();
        if *changed.get(&user.name).unwrap_or(&had_password) {
            return Ok(true);
        }
        cursor = user.cursor;
    }
    Ok(false)
}
