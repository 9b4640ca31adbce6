//! Decides which transactions may use the capacity that the active node reserves for revocations
//! and renewals.

use super::{KeyParts, Op, Policies, Table, Txn};

/// A larger policy is an ordinary write, so that a few of them cannot fill the reserve.
const URGENT_POLICY_BYTES_MAX: usize = 16 << 10;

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

    /// Replaces the marks of this transaction.
    pub fn set_urgency(&mut self, urgency: Urgency) {
        self.urgency = urgency;
    }

    /// Returns the transaction's urgency. It needs no mark if it emits a revocation event or changes
    /// a policy.
    pub fn urgency(&self) -> Urgency {
        let changes_policy = |op: &Op| match op {
            Op::Put { key, .. } | Op::Delete(key) => {
                KeyParts::parse(key).is_some_and(|key| key.table == Policies::ID)
            }
            Op::PutAtRevision { .. } | Op::DeleteRange(..) => false,
        };
        if self.ops().iter().any(changes_policy) && self.size_bytes() <= URGENT_POLICY_BYTES_MAX {
            Urgency::Revocation
        } else {
            self.urgency
        }
    }
}
