//! Prepares password rotations in external systems: finds the passwords that are due, and records
//! the outcome of each attempt. The active node makes the external calls.

use tenure_core::{
    namespace,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, Txn},
    token::Context,
    types::{MountId, UnixMillis},
};

use super::credentials::with_hooks;
use crate::framework::{
    database::DatabaseServer,
    follow_up::{Rotation, RotationOutcome, RotationTarget},
    hooks::{DuePasswords, RotationHooks, ScanPage},
    request::Scope,
};

/// Returns the backend types that have connections, and passwords to rotate.
pub fn rotating_backends() -> Vec<&'static str> {
    crate::ALL
        .iter()
        .filter(|backend| {
            backend
                .credentials
                .as_ref()
                .is_some_and(|hooks| hooks.rotate.is_some())
        })
        .map(|backend| backend.name)
        .collect()
}

/// Returns the connections in one page of a mount's records, and the cursor for the next page, if
/// any.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn connections(
    context: Context<'_>,
    mount: MountId,
    after: Option<BackendKey>,
) -> Result<ScanPage<DatabaseServer>, RequestError> {
    with_rotation_hooks(context, mount, |hooks, scope| {
        if scope.mount.closing {
            return Ok((Vec::new(), None));
        }

        (hooks.connections)(scope, after)
    })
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
) -> Result<ScanPage<DuePasswords>, RequestError> {
    with_rotation_hooks(context, mount, |hooks, scope| {
        if scope.mount.closing {
            return Ok((Vec::new(), None));
        }

        let (mut due, next) = (hooks.find_due)(scope, after)?;

        // A static role's new password would be deleted before anyone could read it. A due root target
        // only resolves an interrupted rotation, which may block the repair of its connection.
        if !due.is_empty() && !namespace::is_open(scope.context)? {
            for connection in &mut due {
                connection.targets.retain(|target| target.is_root);
            }
        }

        Ok((due, next))
    })
}

/// Starts a password's rotation, if it is still due.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn begin_rotation(
    context: Context<'_>,
    owner: &RotationTarget,
    random: &mut dyn Random,
) -> Result<Option<(Txn, Rotation)>, RequestError> {
    with_rotation_hooks(context, owner.mount, |hooks, scope| {
        if !owner.is_root && !namespace::is_open(scope.context)? {
            return Ok(None);
        }

        (hooks.begin)(scope, owner, random)
    })
}

/// Records the outcome of the attempt that started at `started_at`. Returns `None` if that attempt
/// has timed out or been superseded. A later attempt then resolves any pending rotation.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn finish_rotation(
    context: Context<'_>,
    (owner, started_at): (&RotationTarget, UnixMillis),
    outcome: RotationOutcome,
    random: &mut dyn Random,
) -> Result<Option<Txn>, RequestError> {
    with_rotation_hooks(context, owner.mount, |hooks, scope| {
        (hooks.finish)(scope, (owner, started_at), outcome, random)
    })
}

/// Runs `f` with a mount's rotation hooks. Returns an empty result if the mount no longer exists or
/// rotates no passwords.
fn with_rotation_hooks<T: Default>(
    context: Context<'_>,
    mount: MountId,
    f: impl FnOnce(&RotationHooks, &Scope<'_>) -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let result = with_hooks(context, mount, |hooks, scope| {
        hooks.rotate.as_ref().map(|hooks| f(hooks, scope))
    })?;
    result.flatten().unwrap_or_else(|| Ok(T::default()))
}
