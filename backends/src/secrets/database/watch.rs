//! Makes the passwords of static roles watchable. The time of a rotation serves as its version.

use tenure_core::{
    request_error::RequestError,
    state::{SecretOperation, Txn},
};

use super::static_role::{self, StaticRole};
use crate::{
    request::{Request, Scope},
    watch::{LatestVersion, WatchSupport},
};

pub(crate) static WATCH: WatchSupport = WatchSupport {
    read_prefix: "static-creds",
    list_prefix: "static-roles",
    has_directories: false,
    has_versions: false,
    scan: static_role::list,
    latest,
};

fn latest(scope: &Scope<'_>) -> Result<Option<LatestVersion>, RequestError> {
    let rotated = last_rotation(scope, scope.segment("path"))?;
    Ok(rotated.map(|version| LatestVersion {
        version,
        ..LatestVersion::default()
    }))
}

/// Returns the time of a role's last rotation, or `None` if it has no password.
fn last_rotation(scope: &Scope<'_>, name: &str) -> Result<Option<u64>, RequestError> {
    let role = scope.get::<StaticRole>(name)?;
    Ok(role.map(|role| role.last_rotation_ms).filter(|at| *at > 0))
}

/// Records that a role's new password takes effect now.
pub(super) fn record_rotation(
    scope: &Scope<'_>,
    txn: &mut Txn,
    name: &str,
) -> Result<(), RequestError> {
    let version = scope.context.now.get();
    scope.record_change(txn, name, SecretOperation::Write, &[version], version)
}

/// Records that a role is being deleted, if it has a password.
pub(super) fn record_removal(request: &mut Request<'_>, name: &str) -> Result<(), RequestError> {
    let scope = request.scope;
    match last_rotation(&scope, name)? {
        Some(_) => scope.record_change(&mut request.txn, name, SecretOperation::Remove, &[], 0),
        None => Ok(()),
    }
}
