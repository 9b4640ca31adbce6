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
    // A role has no password until its first rotation.
    let rotated = role.map(|role| role.last_rotation_ms).filter(|at| *at > 0);
    Ok(rotated.map(|version| LatestVersion {
        version,
        ..LatestVersion::default()
    }))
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
