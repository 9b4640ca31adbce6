//! Runs the backends' restore hooks on every mount of a snapshot.

use tenure_core::{
    mount::{identity_mount, with_mount},
    request_error::RequestError,
    restore::{Corrections, States},
    state::MountRecord,
};

use crate::framework::{backend::Backend, request::Scope, restore::MountRestore};

/// Keeps the credentials that backends store invalid, if they were revoked, spent or replaced since
/// the snapshot. The states must be in the root namespace.
///
/// # Errors
/// A state cannot be read, or a correction cannot be emitted.
pub fn correct_mounts(states: States<'_>, out: &mut Corrections<'_>) -> Result<(), RequestError> {
    let live_root = states.live;

    states.for_each_namespace(|states, exists| {
        let snapshot = states.snapshot;
        correct_mount(states, &identity_mount(snapshot.view)?, !exists, out)?;

        let table = snapshot.cache.mounts.singleton(snapshot.view)?;
        for mount in table.iter().flat_map(|mounts| mounts.iter()) {
            let is_deleted = with_mount(live_root, mount.id, |_, _| ())?.is_none();
            correct_mount(states, mount, is_deleted, out)?;
        }
        Ok(())
    })
}

fn correct_mount(
    states: States<'_>,
    mount: &MountRecord,
    is_deleted: bool,
    out: &mut Corrections<'_>,
) -> Result<(), RequestError> {
    let Some(hook) = Backend::for_mount(mount).and_then(|backend| backend.restore) else {
        return Ok(());
    };

    hook(&mut MountRestore {
        snapshot: Scope::for_mount(states.snapshot, mount),
        live: Scope::for_mount(states.live, mount),
        is_deleted,
        out,
    })
}
