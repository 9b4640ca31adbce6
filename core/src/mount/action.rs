//! Actions on mounts and their contents, and the policy paths that authorize them.

use crate::{
    policy::Operation,
    token::{Action, RequiredAccess},
    types::{MountId, Path},
};

/// A mount management action.
pub enum ManageMounts {
    /// Mount a backend at this path.
    Mount(Path),
    /// Unmount the backend at this path and delete its data.
    Unmount(Path),
    /// Change a mount's settings.
    Tune(Path),
    /// Move a mount.
    Remount,
    /// List all mounts.
    List,
    /// List the auth method mounts.
    ListAuth,
    /// List the mounts in which the caller has any capability. Clients use this for discovery.
    ListVisible,
    /// Describe the API of the mounts in which the caller has any capability.
    DescribeApi,
    /// Read the configuration of the mount at this path.
    Read(Path),
    /// Read the tunable settings of the mount at this path.
    ReadTuning(Path),
    /// Read the remount status of the mount with this ID.
    ReadRemountStatus(MountId),
    /// Look up the mount that serves a path. The second field is that mount's path, if there is
    /// one. Any capability within the mount is enough, because clients use this as a preflight
    /// request to learn the mount's type.
    LookupByPath(Path, Option<String>),
}

impl Action for ManageMounts {
    fn required_access(&self) -> RequiredAccess<'_> {
        match self {
            Self::Mount(path) => mount_access(Operation::Update, path, ""),
            Self::Unmount(path) => mount_access(Operation::Delete, path, ""),
            Self::Tune(path) => mount_access(Operation::Update, path, "/tune"),
            Self::Remount => RequiredAccess::new(Operation::Update, "sys/remount").root_protected(),
            Self::List => RequiredAccess::new(Operation::Read, "sys/mounts"),
            Self::ListAuth => RequiredAccess::new(Operation::Read, "sys/auth"),
            Self::ListVisible => {
                RequiredAccess::new(Operation::Read, "sys/internal/ui/mounts").allow_any_token()
            }
            Self::DescribeApi => {
                RequiredAccess::new(Operation::Read, "sys/internal/specs/openapi").allow_any_token()
            }
            Self::Read(path) => mount_access(Operation::Read, path, ""),
            Self::ReadTuning(path) => mount_access(Operation::Read, path, "/tune"),
            Self::ReadRemountStatus(id) => {
                RequiredAccess::new(Operation::Read, format!("sys/remount/status/{id}"))
            }
            Self::LookupByPath(path, mount) => {
                let path = format!("sys/internal/ui/mounts/{}", path.as_str());
                RequiredAccess {
                    fallback_prefix: mount.as_deref(),
                    ..RequiredAccess::new(Operation::Read, path)
                }
            }
        }
    }
}

/// Returns the access required to manage the mount at `path`. Auth methods control who can log in,
/// so they also require `sudo`.
fn mount_access(operation: Operation, path: &Path, suffix: &str) -> RequiredAccess<'static> {
    match path.as_str().strip_prefix("auth/") {
        Some(method) => {
            RequiredAccess::new(operation, format!("sys/auth/{method}{suffix}")).root_protected()
        }
        None => RequiredAccess::new(operation, format!("sys/mounts/{}{suffix}", path.as_str())),
    }
}

/// An operation on a logical path within a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UseSecrets {
    /// The operation. The backend decides whether a write is `Create` or `Update`.
    pub operation: Operation,
    /// The logical path.
    pub path: Path,
    /// Whether the backend also requires `sudo` on the path.
    pub root_protected: bool,
}

impl Action for UseSecrets {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess {
            root_protected: self.root_protected,
            ..RequiredAccess::new(self.operation, self.path.as_str())
        }
    }
}
