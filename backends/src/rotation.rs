//! Plans password rotations in external systems: finds the passwords that are due, and records the
//! outcome of each attempt. The active node makes the external calls.

use tenure_core::{
    random::Random,
    request_error::RequestError,
    state::{BackendKey, MountRecord, Txn},
    token::Context,
    types::{MountId, UnixMillis},
};

use crate::{
    credentials::with_mount_scope,
    database::DatabaseServer,
    follow_up::{PasswordOwner, Rotation, RotationOutcome},
    secrets::database,
};

/// Passwords that are due for rotation, in rotation order.
pub struct DuePasswords {
    /// The connection through which they are all rotated.
    pub server: DatabaseServer,
    /// The connection and static roles that own the passwords.
    pub owners: Vec<PasswordOwner>,
}

/// Returns the mounts that may have passwords to rotate.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn mounts_with_passwords(context: Context<'_>) -> Result<Vec<MountId>, RequestError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let is_open = |mount: &&MountRecord| mount.backend == database::BACKEND.name && !mount.closing;
    Ok(mounts.filter(is_open).map(|mount| mount.id).collect())
}

/// Returns the due passwords in one page of a mount's records, and the cursor for the next page, if
/// any.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn due_passwords(
    context: Context<'_>,
    mount: MountId,
    after: Option<BackendKey>,
) -> Result<(Vec<DuePasswords>, Option<BackendKey>), RequestError> {
    let due = with_mount_scope(context, mount, |scope| database::due(scope, after))?;
    due.unwrap_or_else(|| Ok((Vec::new(), None)))
}

/// Starts a password's rotation, if it is still due.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn begin_rotation(
    context: Context<'_>,
    owner: &PasswordOwner,
    random: &mut dyn Random,
) -> Result<Option<(Txn, Rotation)>, RequestError> {
    let begun = with_mount_scope(context, owner.mount, |scope| {
        database::begin_due(scope, owner, random)
    })?;
    begun.unwrap_or(Ok(None))
}

/// Records the outcome of the attempt that started at `started_at`. Returns `None` if that attempt
/// is stale; a later attempt then resolves any pending rotation.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn finish_rotation(
    context: Context<'_>,
    (owner, started_at): (&PasswordOwner, UnixMillis),
    outcome: RotationOutcome,
    random: &mut dyn Random,
) -> Result<Option<Txn>, RequestError> {
    let finished = with_mount_scope(context, owner.mount, |scope| {
        database::finish(scope, (owner, started_at), outcome, random)
    })?;
    finished.unwrap_or(Ok(None))
}
