//! How a backend makes its secrets watchable: it records an event for each change, and declares the
//! endpoints through which watchers are authorized and read the values.

use tenure_core::{
    request_error::RequestError,
    state::{SecretChange, SecretEvent, SecretOperation, Txn},
    types::Path,
};

use super::{backend::EndpointHandler, request::Scope};

/// Describes a backend's watchable secrets. Its functions find the name of the secret or directory
/// in the path variable `path`.
pub(crate) struct WatchSupport {
    /// The prefix in a secret's read path, `<mount>/<prefix>/<name>`. May be empty.
    pub read_prefix: &'static str,
    /// The prefix in a directory's list path, `<mount>/<prefix>/<name>`. May be empty.
    pub list_prefix: &'static str,
    /// Whether names can have several segments.
    pub has_directories: bool,
    /// Whether a read takes a `version`, and returns the value in its `data` field. Otherwise only
    /// the latest value is stored, and its version is not reported.
    pub has_versions: bool,
    /// Lists a page of the names below a directory, recursively.
    pub scan: EndpointHandler,
    /// Returns a secret's latest version, if it has one.
    pub latest: fn(&Scope<'_>) -> Result<Option<LatestVersion>, RequestError>,
}

/// The latest version of a secret.
#[derive(Default)]
pub(crate) struct LatestVersion {
    /// The version number, as in events.
    pub version: u64,
    /// Events before this revision are about an earlier secret of the same name, even if their
    /// version numbers match.
    pub since_revision: u64,
    /// Whether the version is deleted or destroyed.
    pub is_deleted: bool,
}

impl Scope<'_> {
    /// Records a change to a secret for watchers. `versions` are the affected versions, or empty
    /// for the secret as a whole.
    pub(crate) fn record_change(
        &self,
        txn: &mut Txn,
        name: &str,
        operation: SecretOperation,
        versions: &[u64],
        latest_version: u64,
    ) -> Result<(), RequestError> {
        let change = SecretChange {
            namespace: self.context.namespace().id(),
            mount: self.mount.id,
            name: Path::parse(name).map_err(|error| RequestError::argument("path", error))?,
            operation,
            versions: versions.to_vec(),
            latest_version,
            at: self.context.now,
        };
        txn.emit_secret_event(SecretEvent::Changed(change));
        Ok(())
    }
}
