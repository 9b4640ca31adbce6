//! The state's records of recoveries. Like the membership, they belong to the cluster: a snapshot
//! does not contain them, and a restore keeps them.

use bytes::Bytes;
use prost::Message;
use tenure_proto::internal::{FenceNotice, FenceProgress, FenceReceipt, Recovery};

use super::{FenceKey, confirmation, history};
use crate::{
    codec,
    txn::Op,
    view::{View, ViewError},
};

/// The range of the keys. Each ends in the recovery's big-endian ID.
pub(crate) const RANGE: (&[u8], &[u8]) = (b"\x01r", b"\x01s");

pub(crate) fn put(recovery: &Recovery) -> Op {
    Op::Put {
        key: [RANGE.0, &recovery.id.to_be_bytes()].concat().into(),
        value: recovery.encode_to_vec().into(),
        create_revision: None,
    }
}

/// Returns the ID of the recovery that is stored under `key`, if it is such a key.
pub(crate) fn id_in_key(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(
        key.strip_prefix(RANGE.0)?.try_into().ok()?,
    ))
}

/// Returns all recoveries, oldest first.
pub(crate) fn read_all(view: &View) -> Result<Vec<Recovery>, ViewError> {
    let mut recoveries = Vec::new();
    let mut start = RANGE.0.to_vec();

    while let Some((key, record)) = view.scan(&start, RANGE.1, 1)?.pop() {
        let mut recovery: Recovery = codec::decode("recovery record", record.value)?;
        codec::check_format("recovery record", recovery.format)?;

        reopen_if_unproven(&mut recovery, &history::from_recoveries(&recoveries));
        recoveries.push(recovery);
        start = [&key[..], &[0]].concat();
    }

    Ok(recoveries)
}

/// Reopens a fence that release 0.5.0 confirmed with the memberships of an earlier cluster.
pub(crate) fn reopen_if_unproven(recovery: &mut Recovery, earlier: &[u64]) {
    if recovery.progress() != FenceProgress::Confirmed {
        return;
    }

    // A sound confirmation stands even if a later receipt has added a voter set.
    let counted = confirmation::counted_receipts(recovery, earlier);
    let has_stale_receipt = counted.len() < confirmation::receipts_within(recovery, earlier).len();

    if has_stale_receipt && !confirmation::is_confirmed(&counted) {
        recovery.set_progress(FenceProgress::Requested);
    }
}

/// Returns `false` if the recovered node had been removed from its cluster, or was its only member.
pub fn can_fence(recovery: &Recovery) -> bool {
    !recovery.members.is_empty()
}

/// Returns whether a recovery's fence is neither confirmed nor dismissed.
pub fn is_unresolved(recovery: &Recovery) -> bool {
    !matches!(
        recovery.progress(),
        FenceProgress::Confirmed | FenceProgress::Dismissed
    )
}

/// Returns whether a recovery's old voters still need to be fenced. A voter is recovered only if
/// most others are destroyed, so that needs no fence unless one is requested.
pub fn awaits_fence(recovery: &Recovery) -> bool {
    let was_non_voter = recovery
        .survivor
        .as_ref()
        .is_some_and(|node| node.non_voter);
    let was_requested = recovery.progress() != FenceProgress::Unspecified;

    can_fence(recovery) && is_unresolved(recovery) && (was_non_voter || was_requested)
}

/// Signs a notice for every old member.
pub(crate) fn sign_notices(recovery: &mut Recovery, cluster_id: &[u8], key: &FenceKey) {
    let survivor_key = survivor_key(recovery);

    for (node_id, member) in &mut recovery.members {
        if let Some(node) = member.node.as_ref().filter(|_| member.notice.is_empty()) {
            member.notice = key.sign(&FenceNotice {
                cluster_id: Bytes::copy_from_slice(cluster_id),
                node_id: *node_id,
                public_key: node.public_key.clone(),
                survivor_key: survivor_key.clone(),
            });
        }
    }
}

/// Records a verified receipt. `earlier` has the IDs of the recoveries before this one.
pub(crate) fn add_receipt(recovery: &mut Recovery, receipt: &FenceReceipt, earlier: &[u64]) {
    if receipt.rejected && recovery.progress() == FenceProgress::Confirmed {
        return;
    }

    let mut members = recovery.members.values_mut();
    let Some(member) = members.find(|member| member.notice == receipt.notice) else {
        return;
    };

    // This cluster is a copy. It must not succeed later, while the original node restarts.
    if receipt.rejected {
        recovery.set_progress(FenceProgress::Rejected);
        for member in recovery.members.values_mut() {
            member.notice.clear();
        }
        return;
    }

    member.receipt = Some(receipt.clone());

    let receipts = confirmation::counted_receipts(recovery, earlier);
    let survivor_key = survivor_key(recovery);
    let current_members: Vec<_> = confirmation::current_memberships(&receipts)
        .into_iter()
        .flat_map(|stored| &stored.membership)
        .flat_map(|membership| membership.nodes.clone())
        .filter(|(_, node)| node.public_key != survivor_key)
        .collect();

    if confirmation::is_confirmed(&receipts) {
        recovery.set_progress(FenceProgress::Confirmed);
    }
    for (id, node) in current_members {
        recovery.members.entry(id).or_default().node = Some(node);
    }
}

fn survivor_key(recovery: &Recovery) -> Bytes {
    let survivor = recovery.survivor.as_ref();
    survivor.map_or_else(Bytes::new, |node| node.public_key.clone())
}
