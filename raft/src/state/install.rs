//! Installs a snapshot by replacing the current generation (state database) with a new one. After a
//! crash, the node has one or the other, never a mix.

use std::{path::Path, sync::Arc};

use super::{Inner, StateError, generation, open};
use crate::{
    data_dir::{database_dir, files},
    identity,
    snapshot::{self, SnapshotDir},
    types::SnapshotMeta,
    view::View,
};

/// Installs `snapshot` as the next generation. Blocks.
pub(super) fn install(
    inner: &Arc<Inner>,
    meta: &SnapshotMeta,
    snapshot: SnapshotDir,
) -> Result<(), StateError> {
    let old = Arc::clone(inner.current.load().generation());
    let number = old.number() + 1;
    let dir = inner.dirs.state.join(open::generation_name(number));

    let installed = prepare(inner, meta, &snapshot, &dir, number).and_then(|new| {
        identity::require_cluster_version(&inner.dirs.data, new.0.cluster_version())
            .map_err(std::io::Error::other)?;

        // Store the snapshot before switching generations. If a crash leaves the old state with the
        // new snapshot, openraft just installs the snapshot again. If it left the new state with
        // the old snapshot, there could be a gap between the snapshot and the log, and openraft
        // would refuse to run.
        store_snapshot(inner, snapshot)?;
        fail::fail_point!("install::before_swap");
        open::set_current(&inner.dirs.state, number)?;
        Ok(new)
    });

    let (view, membership) = match installed {
        Ok(new) => new,
        Err(error) => {
            // Remove the new generation; if that fails, the next start does. Keep it if `CURRENT`
            // already names it, even though a later step failed.
            let is_current = open::current_generation(&inner.dirs.state).ok() == Some(number);
            if !is_current && let Err(error) = database_dir::remove(&dir) {
                tracing::warn!(%error, "failed to remove the files of a failed snapshot install");
            }
            return Err(error);
        }
    };
    fail::fail_point!("install::after_swap");

    // Until the new view is published, only the `ApplyObserver` can read the state. It rebuilds its
    // derived data first, so no reader sees the two disagree.
    old.retire();
    inner.reset_observer(&view);
    *inner.membership() = membership;
    let applied = view.applied();
    inner.current.store(Arc::new(view));
    inner.applied.send_replace(applied);
    Ok(())
}

/// Stores the snapshot for restarts and lagging peers, replacing the previous one.
fn store_snapshot(inner: &Inner, snapshot: SnapshotDir) -> Result<(), StateError> {
    let snapshot = snapshot.persist(&inner.dirs.snapshots)?;
    if let Some(older) = inner.snapshot().replace(snapshot.clone())
        && !older.is_same(&snapshot)
    {
        older.supersede();
    }
    Ok(())
}

/// Creates, syncs and opens the new generation, and checks it against `meta`.
fn prepare(
    inner: &Inner,
    meta: &SnapshotMeta,
    snapshot: &SnapshotDir,
    dir: &Path,
    number: u64,
) -> Result<(View, crate::types::StoredMembership), StateError> {
    database_dir::remove(dir)?;
    files::create_private_dir(dir)?;

    for name in snapshot::list_files(snapshot.path())? {
        let from = snapshot.path().join(&name);
        let to = dir.join(&name);
        // SST files are immutable, so they can be hard-linked. An open database modifies the
        // others.
        if database_dir::is_table(&name) {
            files::link_or_copy(&from, &to)?
        } else {
            files::copy_file(&from, &to)?
        }
    }
    files::sync_dir(dir)?;

    let new = inner.open_generation(dir.to_path_buf(), number)?;

    let membership = generation::read_membership(new.db()?)?;
    let view = View::pin(Arc::new(new))?;
    if view.applied_record().log_id != meta.last_log_id || membership != meta.last_membership {
        return Err(StateError::SnapshotMismatch);
    }

    Ok((view, membership))
}
