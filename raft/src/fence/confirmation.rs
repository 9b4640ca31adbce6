//! Decides whether the old cluster can still commit. Its membership may have changed since the
//! survivor last heard from it, so only the fenced members' own receipts count.
//!
//! The *old cluster* of a recovery began with the previous recovery, or with the initialization. A
//! quorum committed the successor of each of its memberships. That is not true of the membership
//! that the previous recovery replaced, which a joining member reports while it replays the log.
//! Nothing is therefore concluded until one receipt has a committed membership of the old cluster.
//! Earlier memberships precede that one in the log, so the following rule ignores them.
//!
//! Let M be the newest membership that a receipt reports as committed. The fence is confirmed if a
//! majority is fenced in every voter set of M, and of every later membership in a receipt.
//! Consecutive memberships share a voter set, so the successor of M cannot have been committed
//! unless a fenced member has it. The one after that cannot have been committed at all, or a receipt
//! would report a newer M. Every possible leader therefore needs a set whose majority is fenced.
//! This holds for any subset of the receipts, so it is always safe to leave one out.

use std::collections::BTreeMap;

use tenure_proto::internal::{FenceReceipt, Node, Recovery, StoredMembership};

use super::decode_unverified;
use crate::{
    codec::log_id_from_proto,
    types::{LogId, NodeId},
};

/// Returns the receipts that describe the old cluster of `recovery`. `earlier` is that cluster's
/// history.
pub(crate) fn counted_receipts<'a>(
    recovery: &'a Recovery,
    earlier: &[u64],
) -> BTreeMap<NodeId, &'a FenceReceipt> {
    let mut receipts = receipts_within(recovery, earlier);
    let Some(&previous) = earlier.last() else {
        return receipts;
    };

    // `last_recovery` is not enough, because a recovery's record precedes its membership in the log.
    let anchors: Vec<_> = receipts
        .iter()
        .filter(|(id, receipt)| {
            receipt.last_recovery == previous && has_committed_join(**id, receipt)
        })
        .filter_map(|(_, receipt)| nodes(receipt.latest.as_ref()))
        .collect();
    if anchors.is_empty() {
        return BTreeMap::new();
    }

    // A node that has not applied the previous recovery is either catching up, or belongs to an
    // earlier cluster, whose log positions are not comparable.
    receipts.retain(|id, receipt| {
        receipt.last_recovery == previous
            || anchors.iter().any(|nodes| has_joined(nodes, *id, receipt))
    });
    receipts
}

/// Returns the receipts of the members that are known to have no recovery outside `earlier`.
pub(crate) fn receipts_within<'a>(
    recovery: &'a Recovery,
    earlier: &[u64],
) -> BTreeMap<NodeId, &'a FenceReceipt> {
    recovery
        .members
        .iter()
        .filter_map(|(id, member)| Some((*id, member.receipt.as_ref()?)))
        .filter(|(_, receipt)| {
            receipt.last_recovery == 0 || earlier.contains(&receipt.last_recovery)
        })
        .collect()
}

/// Returns whether a member's committed membership has its ID or a later one. Node IDs only grow, and
/// all members but the previous survivor joined after the previous recovery.
fn has_committed_join(id: NodeId, receipt: &FenceReceipt) -> bool {
    nodes(receipt.committed.as_ref()).is_some_and(|nodes| nodes.keys().any(|other| *other >= id))
}

/// Returns whether `nodes` lists the receipt's sender. The lowest ID does not count: it may be the
/// previous survivor's, whose original is in the earlier cluster if a copy was recovered.
fn has_joined(nodes: &BTreeMap<NodeId, Node>, id: NodeId, receipt: &FenceReceipt) -> bool {
    let Some(notice) = decode_unverified(&receipt.notice) else {
        return false;
    };

    let mut joined = nodes.iter().skip(1);
    joined.any(|(other, node)| *other == id && node.public_key == notice.public_key)
}

fn nodes(stored: Option<&StoredMembership>) -> Option<&BTreeMap<NodeId, Node>> {
    Some(&stored?.membership.as_ref()?.nodes)
}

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
