//! The details of a lease that callers can see.

use super::entry::ValidLease;
use crate::types::{Accessor, DisplayName, LeaseId, RoleName, Secret, Ttl, UnixMillis};

/// The details of a lease, as returned to callers.
#[derive(Clone, Debug)]
pub struct LeaseInfo {
    /// The lease ID.
    pub id: LeaseId,
    /// The lease's payload, or `None` if it is not disclosed.
    pub payload: Option<Secret<Vec<u8>>>,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// When the lease was granted.
    pub issue_time: UnixMillis,
    /// When the lease expires. `None` for the lease of a non-expiring token.
    pub expire_time: Option<UnixMillis>,
    /// When the owning token or one of its ancestors expires, if that is before `expire_time`.
    pub token_expire_time: Option<UnixMillis>,
    /// When the lease was last renewed.
    pub last_renewal: Option<UnixMillis>,
    /// Remaining TTL in whole seconds. `None` if the lease never expires.
    pub ttl: Option<Ttl>,
    /// TTL at creation. `None` if the lease never expires.
    pub creation_ttl: Option<Ttl>,
    /// Accessor of the owning token, if it has one and it is disclosed.
    pub owner_accessor: Option<Accessor>,
    /// Display name of the owning token.
    pub owner_name: DisplayName,
    /// Role that the owning token was created with.
    pub owner_role: Option<RoleName>,
}

impl LeaseInfo {
    /// Returns the lease's details without its payload.
    pub(super) fn new(lease: ValidLease, now: UnixMillis) -> Self {
        let record = lease.row.value;
        Self {
            id: record.id,
            payload: None,
            renewable: record.renewable,
            issue_time: record.created,
            expire_time: Some(record.expires),
            token_expire_time: lease.token_expires.filter(|at| *at < record.expires),
            last_renewal: record.last_renewal,
            ttl: Some(record.expires.remaining(now)),
            creation_ttl: Some(record.creation_ttl),
            owner_accessor: lease.accessor,
            owner_name: lease.name,
            owner_role: lease.role,
        }
    }
}
