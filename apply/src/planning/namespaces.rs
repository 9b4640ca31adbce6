//! The errors and warnings that arise because files describe only the root namespace.

use tenure_backends::MountKind;

use super::{diff::Change, order::is_quota};
use crate::{
    error::{Error, Result, printable},
    model::{
        schema::Kind,
        value::{strings, text},
    },
    reading::{api::Api, snapshot::Snapshot},
};

/// Returns the settings for namespaces that an export leaves out.
pub(super) fn export_warnings(snapshot: &Snapshot) -> Vec<String> {
    let mut warnings = Vec::new();
    if snapshot.has_namespaces {
        warnings.push("left out the namespaces and their contents".to_owned());
    }

    for quota in snapshot
        .objects
        .values()
        .filter(|one| is_quota(&one.address))
    {
        // An export omits false, but the default of a global quota is true.
        if text(&quota.data["path"]).is_empty() && quota.data["inheritable"] == false {
            warnings.push(printable(&format!(
                "left out the inheritable field of {}",
                quota.address
            )));
        }
    }

    warnings
}

/// Fails if a new secrets engine is at or under a namespace. If the caller cannot list the namespace,
/// the server rejects the mount instead, which stops `apply` before it writes the mount's contents.
pub(super) async fn check_new_mounts(api: Api<'_>, changes: &[Change]) -> Result<()> {
    let mounts: Vec<_> = changes
        .iter()
        .filter(|change| change.before.is_none())
        .filter_map(|change| change.object.as_ref())
        .filter(|object| object.address.kind() == Kind::Mount(MountKind::Secrets))
        .collect();
    if mounts.is_empty() {
        return Ok(());
    }

    let listing = match api.list("sys/namespaces").await {
        Err(error) if error.status == Some(403) => return Ok(()),
        listing => listing?,
    };

    let mut errors = Error::default();
    for mount in mounts {
        let path = format!("{}/", mount.address.name);
        if let Some(name) = strings(&listing["keys"]).find(|name| path.starts_with(name)) {
            errors.add(mount.error(&format!(
                "the path belongs to the namespace {name}, and files describe only the root namespace"
            )));
        }
    }
    errors.into_result()
}
