//! Lease actions and the policy paths that authorize them. Without `sudo`, an action applies only
//! to the caller's own leases; with `sudo`, to all leases. The lease operations check ownership
//! themselves, and report another token's lease in the same way as a missing one.

use crate::{
    policy::Operation,
    token::{Action, RequiredAccess},
    types::{LeaseId, Path, TtlRequest},
};

/// Grant a lease at this path.
pub struct GrantLease(pub Path);
/// Look up a lease.
pub struct LookupLease(pub LeaseId);
/// Read a lease's payload, regardless of its owner.
pub struct ReadPayload(pub LeaseId);
/// Renew a lease by this increment.
pub struct RenewLease(pub LeaseId, pub TtlRequest);
/// Renew a malformed lease ID. The request is authorized before the ID is rejected, so that an
/// unauthorized caller gets only the denial.
pub struct RenewMalformedLease;
/// Revoke a lease.
pub struct RevokeLease(pub LeaseId);
/// Revoke all leases under a prefix.
pub enum RevokePrefix {
    /// Revoke the leases of all tokens. `revoke_prefix` itself requires `sudo` for it.
    Normal(Path),
    /// Revoke only the caller's leases, even if it has `sudo`.
    Own(Path),
    /// Revoke all leases, even if the external system fails to revoke their credentials. For
    /// operators.
    Forced(Path),
}
/// List or count leases.
pub enum ListLeases {
    /// Leases under a prefix, or all leases if `None`.
    Under(Option<Path>),
    /// Irrevocable leases.
    Irrevocable,
    /// Only the number of irrevocable leases.
    CountIrrevocable,
}

/// Selects the leases that a listing includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaseListScope {
    /// The caller's own leases, or with `sudo` all leases.
    #[default]
    Managed,
    /// All leases whose payload the caller may read.
    Readable,
}

/// Returns the policy path that controls access to the lease's payload.
pub(super) fn payload_path(id: &LeaseId) -> String {
    format!("sys/leases/payload/{}", id.text())
}

impl Action for GrantLease {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = format!("sys/leases/grant/{}", self.0.as_str());
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for LookupLease {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "sys/leases/lookup")
    }
}

impl Action for ReadPayload {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, payload_path(&self.0))
    }
}

impl Action for RenewLease {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "sys/leases/renew")
    }
}

impl Action for RenewMalformedLease {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "sys/leases/renew")
    }
}

impl Action for RevokeLease {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "sys/leases/revoke")
    }
}

impl RevokePrefix {
    /// Returns the prefix to revoke.
    pub fn prefix(&self) -> &Path {
        match self {
            Self::Normal(prefix) | Self::Own(prefix) | Self::Forced(prefix) => prefix,
        }
    }

    /// Returns whether the revocation covers only the caller's leases.
    pub fn is_own(&self) -> bool {
        matches!(self, Self::Own(_))
    }
}

impl Action for RevokePrefix {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = |endpoint, prefix: &Path| format!("sys/leases/{endpoint}/{}", prefix.as_str());
        match self {
            Self::Normal(prefix) | Self::Own(prefix) => {
                RequiredAccess::new(Operation::Update, path("revoke-prefix", prefix))
            }
            Self::Forced(prefix) => {
                RequiredAccess::new(Operation::Update, path("revoke-force", prefix))
                    .root_protected()
            }
        }
    }
}

impl ListLeases {
    /// Returns the prefix to search. Requests for irrevocable leases have none.
    pub(super) fn prefix(&self) -> Option<&Path> {
        match self {
            Self::Under(prefix) => prefix.as_ref(),
            Self::Irrevocable | Self::CountIrrevocable => None,
        }
    }
}

impl Action for ListLeases {
    fn required_access(&self) -> RequiredAccess<'_> {
        match self {
            Self::Under(None) => RequiredAccess::new(Operation::List, "sys/leases/lookup"),
            Self::Under(Some(prefix)) => {
                let path = format!("sys/leases/lookup/{}", prefix.as_str());
                RequiredAccess::new(Operation::List, path)
            }
            Self::Irrevocable => RequiredAccess::new(Operation::Read, "sys/leases"),
            Self::CountIrrevocable => RequiredAccess::new(Operation::Read, "sys/leases/count"),
        }
    }
}
