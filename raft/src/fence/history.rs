//! Compares the recovery histories of two clusters. A history lists recovery IDs, oldest first, and
//! each recovery extends the history of the cluster that it replaces.

use tenure_proto::internal::Recovery;

pub(crate) fn from_recoveries(recoveries: &[Recovery]) -> Vec<u64> {
    recoveries.iter().map(|recovery| recovery.id).collect()
}

/// Returns whether the cluster with the history `new` was recovered from the one with `old`.
pub(crate) fn replaces(new: &[u64], old: &[u64]) -> bool {
    new.len() > old.len() && new.starts_with(old)
}

/// Returns whether each cluster has a recovery that the other lacks, so neither replaces the other.
pub(crate) fn conflicts(one: &[u64], other: &[u64]) -> bool {
    !one.starts_with(other) && !other.starts_with(one)
}
