//! The mount that an engine-specific gRPC call, such as a transit encryption, requires. Such a call
//! is translated to a generic request on a path. Another engine would interpret the same path
//! differently: kv would store a plaintext that was sent to be encrypted.

use tenure_core::{
    mount::{MountError, mount_for_path},
    token,
    types::Path,
};
use tenure_proto::internal::ForwardExpectedMount;
use tonic::Code;

use crate::{error::Error, reason};

/// A mount that must exist when a call is planned.
#[derive(Clone, Debug)]
pub struct ExpectedMount {
    /// The mount path, without a trailing slash.
    pub path: String,
    /// The backend type, such as `kv`.
    pub backend: String,
    /// The backend version, or `None` for any.
    pub version: Option<u32>,
}

impl ExpectedMount {
    /// Checks the mount in the state that the call is planned on. The error describes the mount, so
    /// call this only after authorization.
    pub(super) fn check(&self, context: token::Context<'_>) -> Result<(), Error> {
        if self.path.is_empty() {
            return Err(Error::invalid_argument(
                "mount: must be the path of a mount, not of a namespace",
            ));
        }

        let path = Path::parse_logical(&self.path)
            .map_err(|error| Error::invalid_argument(format!("mount: {error}")))?;
        let mount = mount_for_path(context, &path)?
            .filter(|mount| mount.path == path)
            .ok_or(MountError::NoMount(path))?;

        let (required, actual) = match self.version {
            _ if mount.backend != self.backend => (
                format!("the {} secrets engine", self.backend),
                format!("of type {}", mount.backend),
            ),
            Some(version) if version != mount.version() => (
                format!("{} version {version}", self.backend),
                format!("version {}", mount.version()),
            ),
            _ => return Ok(()),
        };

        let message = format!(
            "this request requires {required}, but the mount {}/ is {actual}",
            self.path
        );
        Err(Error::new(
            Code::FailedPrecondition,
            reason::WRONG_MOUNT_TYPE,
            message,
        ))
    }
}

impl From<ExpectedMount> for ForwardExpectedMount {
    fn from(mount: ExpectedMount) -> Self {
        Self {
            path: mount.path,
            backend: mount.backend,
            version: mount.version.unwrap_or(0),
        }
    }
}

impl From<ForwardExpectedMount> for ExpectedMount {
    fn from(mount: ForwardExpectedMount) -> Self {
        Self {
            path: mount.path,
            backend: mount.backend,
            version: Some(mount.version).filter(|version| *version > 0),
        }
    }
}
