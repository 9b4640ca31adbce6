//! Decides whether the old cluster can still commit. Its membership may have changed since the
//! survivor last heard from it, so only the fenced members' own receipts count.
//!
//! Let M be the newest membership that a receipt reports as committed. The fence is confirmed if a
//! majority is fenced in every voter set of M, and of every later membership in a receipt.
//! Consecutive memberships share a voter set, so the successor of M cannot have been committed
//! unless a fenced member has it. The one after that cannot have been committed at all, or a receipt
//! would report a newer M. Every possible leader therefore needs a set whose majority is fenced.

use std::collections::BTreeMap;

use tenure_proto::internal::{FenceReceipt, StoredMembership};

use crate::{
    codec::log_id_from_proto,
    types::{LogId, NodeId},
};

pub(crate) fn is_confirmed(receipts: &BTreeMap<NodeId, &FenceReceipt>) -> bool {
    let has_fenced_majority = |voters: &[NodeId]| {
        let fenced = voters.iter().filter(|id| receipts.contains_key(id));
        fenced.count() > voters.len() / 2
    };

    let knows_committed = receipts
        .values()
        .any(|receipt| receipt.committed.as_ref().and_then(position).is_some());

    knows_committed
        && current_memberships(receipts)
            .iter()
            .flat_map(|stored| &stored.membership)
            .flat_map(|membership| &membership.configs)
            .all(|voters| has_fenced_majority(&voters.node_ids))
}

/// Returns the newest committed membership and all later ones, oldest first.
pub(crate) fn current_memberships<'a>(
    receipts: &BTreeMap<NodeId, &'a FenceReceipt>,
) -> Vec<&'a StoredMembership> {
    let committed = receipts.values().flat_map(|receipt| &receipt.committed);
    let latest = receipts.values().flat_map(|receipt| &receipt.latest);
    let newest_committed = committed.clone().filter_map(position).max();

    let mut current: Vec<_> = committed
        .chain(latest)
        .filter(|stored| position(stored) >= newest_committed)
        .collect();
    current.sort_by_key(|stored| position(stored));
    current
}

fn position(stored: &StoredMembership) -> Option<LogId> {
    stored.log_id.as_ref().map(log_id_from_proto)
}
