//! Keeps replaced MFA secrets, used codes and completed logins invalid in a restore.

use tenure_core::{
    identity::{self, EntityLookup},
    request_error::RequestError,
    types::EntityId,
};

use super::{
    PendingLogin,
    enrollment::Enrollment,
    inheritance::{find_by_id, visible_methods},
};
use crate::{request::Scope, restore::MountRestore};

pub(in crate::identity) fn correct_restore(
    mount: &mut MountRestore<'_, '_>,
) -> Result<(), RequestError> {
    mount.for_each_change::<PendingLogin>(None, |mount, change| match change.live {
        Some(_) => Ok(()),
        None => mount.delete(&change),
    })?;

    // Nothing records which secrets of a deleted namespace or method were replaced.
    if mount.is_deleted {
        return Ok(());
    }
    for method in visible_methods(mount.snapshot.context)? {
        if find_by_id(mount.live.context, &method.id)?.is_some() {
            keep_live_secrets(mount, &method.id)?;
        }
    }
    Ok(())
}

fn keep_live_secrets(mount: &mut MountRestore<'_, '_>, method: &str) -> Result<(), RequestError> {
    mount.for_each_change::<Enrollment>(Some(method), |mount, change| {
        let Some(saved) = &change.saved else {
            return Ok(());
        };

        // A merge moves a secret to the other entity, but does not replace it.
        if change.live.is_none()
            && let Some(moved) = merged_enrollment(&mount.live, method, &change.name)?
            && moved.has_same_secret(saved)
        {
            return mount.replace(&change, &moved);
        }

        let live = change.live.as_ref();
        let is_replaced = live.is_none_or(|live| !live.has_same_secret(saved));
        mount.out.report.mfa_secrets += u64::from(is_replaced);
        mount.keep_live(&change)
    })
}

/// Returns the enrollment of the entity that this one was merged into.
fn merged_enrollment(
    live: &Scope<'_>,
    method: &str,
    entity: &str,
) -> Result<Option<Enrollment>, RequestError> {
    let Some(id) = EntityId::parse(entity) else {
        return Ok(None);
    };

    match identity::find(live.context, EntityLookup::MergedId(id))? {
        Some(survivor) => live.get((method, &survivor.id.to_string())),
        None => Ok(None),
    }
}
