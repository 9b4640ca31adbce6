//! Makes the passwords of static roles watchable. The time of a rotation serves as its version.

use tenure_core::{
    request_error::RequestError,
    state::{SecretOperation, Txn},
};

use super::static_role::{self, StaticRole};
use crate::{
    request::Scope,
    watch::{LatestVersion, WatchSupport},
};

pub(super) static WATCH: WatchSupport = WatchSupport {
    read_prefix: "static-creds",
    list_prefix: "static-roles",
    has_directories: false,
    has_versions: false,
    scan: static_role::list,
    latest,
};

fn latest(scope: &Scope<'_>) -> Result<Option<LatestVersion>, RequestError> {
    let role = scope.get::<StaticRole>(scope.segment("path"))?;
    // A role has no password until it adopts one or completes a rotation.
    let rotated = role.map(|role| role.last_rotation_ms).filter(|at| *at > 0);
    Ok(rotated.map(|version| LatestVersion {
        version,
        ..LatestVersion::default()
    }))
}

/// Records that a role serves a new password.
pub(super) fn record_password(
    scope: &Scope<'_>,
    txn: &mut Txn,
    name: &str,
    role: &StaticRole,
) -> Result<(), RequestError> {
    let version = role.last_rotation_ms;
    scope.record_change(txn, name, SecretOperation::Write, &[version], version)
}
