//! Tests of signatures, and of the rule that confirms a fence.

use tenure_proto::internal::{
    FenceNotice, FenceProgress, FenceReceipt, LogId, Membership, Node, OldMember, Recovery,
    StoredMembership, VoterSet,
};

use super::{FenceKey, record};

const SURVIVOR: u64 = 9;

fn key() -> FenceKey {
    FenceKey::new(&[7; 32])
}

fn node(id: u64) -> Node {
    Node {
        public_key: id.to_string().into(),
        ..Node::default()
    }
}

fn membership(index: u64, sets: &[&[u64]]) -> StoredMembership {
    let configs = sets.iter().map(|ids| VoterSet {
        node_ids: ids.to_vec(),
    });
    let ids = sets.concat().into_iter().chain([SURVIVOR]);

    StoredMembership {
        log_id: Some(LogId { term: 1, index }),
        membership: Some(Membership {
            configs: configs.collect(),
            nodes: ids.map(|id| (id, node(id))).collect(),
        }),
    }
}

fn receipt(committed: &StoredMembership, latest: &StoredMembership) -> FenceReceipt {
    FenceReceipt {
        committed: Some(committed.clone()),
        latest: Some(latest.clone()),
        ..FenceReceipt::default()
    }
}

/// Returns a recovery that removed the nodes 1 to 3, after it has received these receipts.
fn after(receipts: &[(u64, &FenceReceipt)]) -> Recovery {
    let old = |id| OldMember {
        node: Some(node(id)),
        ..OldMember::default()
    };
    let mut recovery = Recovery {
        survivor: Some(node(SURVIVOR)),
        members: (1..=3).map(|id| (id, old(id))).collect(),
        progress: FenceProgress::Requested.into(),
        ..Recovery::default()
    };

    for &(id, receipt) in receipts {
        record::sign_notices(&mut recovery, b"cluster", &key());

        let notice = recovery.members[&id].notice.clone();
        record::add_receipt(
            &mut recovery,
            &FenceReceipt {
                notice,
                ..receipt.clone()
            },
            &[50],
        );
    }

    recovery
}

fn confirm(receipts: &[(u64, &FenceReceipt)]) -> bool {
    after(receipts).progress() == FenceProgress::Confirmed
}

#[test]
fn only_a_majority_of_the_voters_confirms() {
    for (voters, expected) in [
        (&[1, 2, 3][..], true),
        (&[1], true),
        (&[1, 2, 3, 4], false),
        (&[1, 3, 4], false),
        (&[1, 3, SURVIVOR], false),
    ] {
        let members = membership(5, &[voters]);
        let receipt = receipt(&members, &members);

        assert_eq!(
            confirm(&[(1, &receipt), (2, &receipt)]),
            expected,
            "{voters:?}"
        );
    }
}

#[test]
fn voters_that_the_survivor_never_knew_are_fenced_and_counted() {
    let known = membership(5, &[&[1, 2, 3]]);
    let grown = membership(8, &[&[1, 2, 3, 4, 5]]);
    let stale = receipt(&known, &known);
    let current = receipt(&grown, &grown);

    assert!(!confirm(&[(1, &stale), (2, &current)]));
    assert!(confirm(&[(1, &stale), (2, &current), (5, &current)]));
    assert!(!after(&[(2, &current)]).members.contains_key(&SURVIVOR));
}

#[test]
fn an_unfinished_change_needs_both_voter_sets() {
    let old = membership(5, &[&[1, 2, 3]]);
    let joint = membership(6, &[&[1, 2, 3], &[3, 4, 5]]);
    let new = membership(7, &[&[3, 4, 5]]);
    let entering = receipt(&old, &joint);
    let leaving = receipt(&joint, &new);

    assert!(!confirm(&[(1, &entering), (2, &entering)]));
    assert!(!confirm(&[(3, &leaving), (4, &leaving)]));
    assert!(confirm(&[(3, &leaving), (4, &leaving), (1, &entering)]));
}

#[test]
fn an_empty_or_separately_recovered_member_confirms_nothing() {
    let empty = StoredMembership::default();
    let alone = membership(20, &[&[1]]);
    let recovered = |last_recovery| FenceReceipt {
        last_recovery,
        ..receipt(&alone, &alone)
    };

    assert!(!confirm(&[(1, &receipt(&empty, &empty))]));
    assert!(!confirm(&[(1, &recovered(51))]));
    assert!(confirm(&[(1, &recovered(50))]));
}

#[test]
fn a_rejection_withdraws_every_notice() {
    let rejection = FenceReceipt {
        rejected: true,
        ..FenceReceipt::default()
    };

    let recovery = after(&[(1, &rejection)]);

    assert_eq!(recovery.progress(), FenceProgress::Rejected);
    assert!(
        recovery
            .members
            .values()
            .all(|member| member.notice.is_empty())
    );
}

#[test]
fn a_rejection_does_not_undo_a_confirmation() {
    let members = membership(5, &[&[1, 2, 3]]);
    let stored = receipt(&members, &members);
    let rejection = FenceReceipt {
        rejected: true,
        ..FenceReceipt::default()
    };

    assert!(confirm(&[(1, &stored), (2, &stored), (3, &rejection)]));
}

#[test]
fn a_signature_covers_the_key_the_kind_and_every_byte() {
    let notice = FenceNotice {
        node_id: 1,
        ..FenceNotice::default()
    };
    let signed = key().sign(&notice);

    assert_eq!(signed[..6], [16, 1, 17, 248, 108, 83]);
    assert_eq!(key().verify(&signed), Some(notice));
    assert_eq!(key().verify::<FenceReceipt>(&signed), None);
    assert_eq!(FenceKey::new(&[8; 32]).verify::<FenceNotice>(&signed), None);

    for index in 0..signed.len() {
        let mut changed = signed.to_vec();
        changed[index] ^= 2;

        assert_eq!(key().verify::<FenceNotice>(&changed), None);
        assert_eq!(key().verify::<FenceNotice>(&signed[..index]), None);
    }
}
