//! Corrects a snapshot that is restored into the cluster that saved it: data and configuration
//! return, but credentials that were revoked, spent, replaced or disabled since then do not.
//!
//! The rules compare the snapshot with the live state, and emit [`Correction`]s to the snapshot's
//! rows. They run in three steps, so that most of the work needs no pause in writes:
//!
//! 1. [`correct_credentials`] compares the tokens and leases. Each correction depends on one row, so
//!    [`correct_changed`] can repeat it for the rows that were written meanwhile.
//! 2. [`correct_access`] and the backends compare the rest, while the writes that [`is_compared`]
//!    selects are paused.
//! 3. With all writes paused, [`correct_changed`] runs once more, and then [`keep_operator`].
//!
//! **Invariant:** only [`keep_operator`] makes a credential valid that the snapshot does not have.

mod corrections;
mod credentials;
mod difference;
mod history;
mod operator;
mod revocations;

#[cfg(test)]
pub(crate) mod tests;

pub use corrections::{Correction, Corrections, Report, ReturnedKind};
pub use credentials::{correct_changed, correct_credentials, credential_ranges};
pub use difference::{Difference, States};
pub use history::{check_history, record_origin};
pub use operator::{OperatorAccess, find_root_tokens, keep_operator};

use crate::{
    identity, mount, namespace,
    request_error::RequestError,
    state::{
        BackendRows, BarredLogins, CleanupQueue, Entities, EntityKeys, EntityTombstones, KeyParts,
        MountNamespaces, Mounts, Namespaces, OrphanMarkers, PrefixTombstones, Table,
        TokenPathTombstones, Tombstones,
    },
    token::ErrorKind,
};

/// Returns the error for a restore that cannot be corrected. `problem` says why.
pub fn needs_exact(problem: &str) -> RequestError {
    let message = format!(
        "{problem}; nothing was restored. To restore the snapshot unchanged, which makes all of its \
         credentials valid again, use -exact (exact=true in the API)"
    );
    RequestError::new(ErrorKind::FailedPrecondition, "RESTORE_NEEDS_EXACT", "")
        .with_message(message)
}

/// Returns whether [`correct_access`] or a backend may read the live row with this storage key.
pub fn is_compared(key: &[u8]) -> bool {
    const TABLES: &[u8] = &[
        BackendRows::ID,
        BarredLogins::ID,
        CleanupQueue::ID,
        Entities::ID,
        EntityKeys::ID,
        EntityTombstones::ID,
        MountNamespaces::ID,
        Mounts::ID,
        Namespaces::ID,
        OrphanMarkers::ID,
        PrefixTombstones::ID,
        TokenPathTombstones::ID,
        Tombstones::ID,
    ];

    KeyParts::parse(key).is_some_and(|parts| TABLES.contains(&parts.table))
}

/// Carries over the revocations that cover many tokens or leases, and the disabled and deleted
/// entities. Reports the namespaces and mounts that return.
///
/// # Errors
/// A state cannot be read, or a correction cannot be emitted.
pub fn correct_access(states: States<'_>, out: &mut Corrections<'_>) -> Result<(), RequestError> {
    revocations::copy_new(states, out)?;

    states.for_each_namespace(|states, exists| {
        let namespace = states.snapshot.namespace();
        if !namespace::is_open(states.live)? && namespace::is_open(states.snapshot)? {
            out.report
                .add_returned(ReturnedKind::Namespace, namespace, "");
        }

        // The tombstone that deleted a namespace covers the tokens of all its entities.
        if exists {
            report_mounts(states, out)?;
            identity::correct_entities(states, out)?;
        }
        Ok(())
    })
}

fn report_mounts(states: States<'_>, out: &mut Corrections<'_>) -> Result<(), RequestError> {
    let snapshot = states.snapshot;
    let table = snapshot.cache.mounts.singleton(snapshot.view)?;

    for saved in table.iter().flat_map(|mounts| mounts.iter()) {
        let is_closing = mount::with_mount(states.live, saved.id, |_, live| live.closing)?;
        if !saved.closing && is_closing.unwrap_or(true) {
            let path = format!("{}/", saved.path.as_str());
            out.report
                .add_returned(ReturnedKind::Mount, snapshot.namespace(), &path);
        }
    }
    Ok(())
}
