//! Audit management actions and the policy paths that authorize them.

use crate::{
    policy::Operation,
    token::{Action, RequiredAccess},
    types::Path,
};

const DEVICES: &str = "sys/audit";
const HASH: &str = "sys/audit-hash";
const HEADERS: &str = "sys/config/auditing/request-headers";

/// An audit management action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManageAudit {
    /// List a node's audit devices.
    ListDevices,
    /// Enable a device.
    Enable(Path),
    /// Disable a device.
    Disable(Path),
    /// Compute a device's HMAC of a value.
    Hash(Path),
    /// List the audited headers.
    ListHeaders,
    /// Read the settings of one audited header.
    ReadHeader(Path),
    /// Add or update an audited header.
    WriteHeader(Path),
    /// Stop auditing a header.
    DeleteHeader(Path),
}

fn join_path(prefix: &str, path: &Path) -> String {
    format!("{prefix}/{}", path.as_str())
}

impl Action for ManageAudit {
    fn required_access(&self) -> RequiredAccess<'_> {
        let (operation, path) = match self {
            // Does not require `sudo`. Any caller with `update` on this path can hash a guessed
            // value and check whether it appears in the audit log.
            Self::Hash(path) => {
                return RequiredAccess::new(Operation::Update, join_path(HASH, path));
            }
            Self::ListDevices => (Operation::Read, DEVICES.to_owned()),
            Self::Enable(path) => (Operation::Update, join_path(DEVICES, path)),
            Self::Disable(path) => (Operation::Delete, join_path(DEVICES, path)),
            Self::ListHeaders => (Operation::Read, HEADERS.to_owned()),
            Self::ReadHeader(name) => (Operation::Read, join_path(HEADERS, name)),
            Self::WriteHeader(name) => (Operation::Update, join_path(HEADERS, name)),
            Self::DeleteHeader(name) => (Operation::Delete, join_path(HEADERS, name)),
        };
        RequiredAccess::new(operation, path).root_protected()
    }
}
