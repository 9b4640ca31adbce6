//! Prepares password rotations in external systems: finds the passwords that are due, and records
//! the outcome of each attempt. The active node makes the external calls.

use tenure_core::{
    namespace,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, Txn},
    token::Context,
    types::MountId,
};

use super::credentials::with_hooks;
use crate::framework::{
    database::DatabaseServer,
    follow_up::{FinishedAttempt, Rotation, RotationStatus, RotationTarget},
    hooks::{RotationHooks, RotationScan, ScanPage},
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

/// Returns the due and overdue passwords in one page of a mount's records.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn due_passwords(
    context: Context<'_>,
    mount: MountId,
    after: Option<BackendKey>,
) -> Result<RotationScan, RequestError> {
    with_rotation_hooks(context, mount, |hooks, scope| {
        if scope.mount.closing {
            return Ok(RotationScan::default());
        }

        let mut scan = (hooks.find_due)(scope, after)?;

        // A static role's new password would be deleted before anyone could read it. A due root target
        // only resolves an interrupted rotation, which may block the repair of its connection.
        let has_work = !scan.due.is_empty() || scan.overdue > 0;
        if has_work && !namespace::is_open(scope.context)? {
            scan.overdue = 0;
            for connection in &mut scan.due {
                connection.targets.retain(|target| target.is_root);
            }
        }

        Ok(scan)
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

/// Records the outcome of an attempt. Returns `None` if the attempt has timed out or been
/// superseded. A later attempt then resolves any pending rotation.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn finish_rotation(
    context: Context<'_>,
    attempt: FinishedAttempt<'_>,
    random: &mut dyn Random,
) -> Result<Option<(Txn, RotationStatus)>, RequestError> {
    with_rotation_hooks(context, attempt.target.mount, |hooks, scope| {
        (hooks.finish)(scope, attempt, random)
    })
}

/// Records why the due rotations of `targets`, which belong to one mount, could not start.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn record_rotation_error(
    context: Context<'_>,
    targets: &[RotationTarget],
    error: &str,
    random: &mut dyn Random,
) -> Result<Txn, RequestError> {
    let Some(first) = targets.first() else {
        return Ok(Txn::default());
    };

    with_rotation_hooks(context, first.mount, |hooks, scope| {
        (hooks.record_error)(scope, targets, error, random)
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
