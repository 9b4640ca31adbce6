//! Detects credentials that a mount issued before it was moved. The move revoked their leases, which
//! keep the old path, so a revocation of the new path neither waits for them nor reports their errors.

use super::{LeaseError, RevokePrefix};
use crate::{
    barrier::NameChain,
    state::{
        CredentialQueue, Credentials, MountRecord, ReadError, RevocationStage, View, key_of,
        range_of, successor,
    },
    token::Permit,
    types::{Path, limits::PAGE_ROWS_MAX},
};

/// Returns a warning for each moved mount at the prefix whose earlier credentials still exist. Only a
/// caller with `sudo` may learn of other tokens' leases, and only a mount's managers of its old path.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn moved_mount_warnings(permit: &Permit<'_, RevokePrefix>) -> Result<Vec<String>, LeaseError> {
    if !permit.has_sudo() {
        return Ok(Vec::new());
    }

    // A revocation must not conflict with changes to mounts.
    let view = permit.context.view.fork();
    let table = permit.context.cache.mounts.singleton(&view)?;
    let prefix = view.name_chain(permit.action.prefix().segments());

    let mut warnings = Vec::new();
    for mount in table.iter().flat_map(|mounts| mounts.iter()) {
        let Some(old_path) = &mount.moved_from else {
            continue;
        };

        let path = view.name_chain(mount.path.segments());
        let covered = if path.starts_with(&prefix) {
            &prefix
        } else if prefix.starts_with(&path) {
            &path
        } else {
            continue;
        };

        if owns_first_credential(&view, mount, old_path, covered)?
            || has_queued_credential(&view, mount, covered)?
        {
            warnings.push(format!(
                "credentials that `{}` issued before it was moved may still work; \
                 to wait for their deletion, revoke the leases under its old path",
                mount.path.as_str()
            ));
        }
    }

    Ok(warnings)
}

/// Returns whether the first credential under the old path is the mount's, and is outside `covered`.
/// This finds the credentials that the cleanup after the move has not queued yet.
fn owns_first_credential(
    view: &View<'_>,
    mount: &MountRecord,
    old_path: &Path,
    covered: &NameChain,
) -> Result<bool, ReadError> {
    let range = range_of::<Credentials>(view.name_chain(old_path.segments()).as_bytes());
    let first = view.peek::<Credentials>(range, 1)?.pop();

    Ok(first.is_some_and(|row| row.value.mount == mount.id && !row.key.starts_with(covered)))
}

/// Returns whether a credential of the mount outside `covered` awaits revocation. Skips valid leases.
fn has_queued_credential(
    view: &View<'_>,
    mount: &MountRecord,
    covered: &NameChain,
) -> Result<bool, ReadError> {
    let (mut start, end) = CredentialQueue::mount_range(&mount.id);
    while start < end {
        let page = view.peek_keys::<CredentialQueue>((start, end.clone()), PAGE_ROWS_MAX)?;
        if page.iter().any(|(row, _)| !row.lease.starts_with(covered)) {
            return Ok(true);
        }

        start = match page.last() {
            None => break,
            Some((last, _)) if last.stage == RevocationStage::Live => {
                CredentialQueue::connection_range(&last.connection).1
            }
            Some((last, _)) => successor(&key_of::<CredentialQueue>(last)),
        };
    }

    Ok(false)
}
