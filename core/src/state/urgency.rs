//! Decides which transactions may use the capacity that the active node reserves for revocations
//! and renewals.

use super::{EventKind, Op, Policies, TAG, Table, Txn};
use crate::types::limits::LEASE_PAYLOAD_BYTES_MAX;

/// A larger transaction is ordinary. Otherwise the last use of a token, which revokes it, could
/// carry a large write into the reserve. A renewal rewrites its lease's payload.
const URGENT_BYTES_MAX: usize = 2 * LEASE_PAYLOAD_BYTES_MAX;

/// Why a transaction must not be crowded out by others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// It may be.
    #[default]
    Ordinary,
    /// It keeps a token or a lease from expiring.
    Renewal,
    /// It withdraws access.
    Revocation,
}

impl Txn {
    /// Marks this transaction as a renewal or a revocation.
    pub fn mark_urgent(&mut self, urgency: Urgency) {
        self.urgency = self.urgency.max(urgency);
    }

    /// Returns the transaction's urgency. It needs no mark if it revokes a token or a lease, or
    /// changes a policy. Call this before the events are sealed.
    pub fn urgency(&self) -> Urgency {
        let changes_policy = |op: &Op| match op {
            Op::Put { key, .. } | Op::Delete(key) => key.starts_with(&[TAG, Policies::ID]),
            Op::PutAtRevision { .. } | Op::DeleteRange(..) => false,
        };
        let mut events = self.events().iter();
        if self.size_bytes() > URGENT_BYTES_MAX {
            Urgency::Ordinary
        } else if events.any(|event| event.kind == EventKind::Revoked)
            || self.ops().iter().any(changes_policy)
        {
            Urgency::Revocation
        } else {
            self.urgency
        }
    }
}
