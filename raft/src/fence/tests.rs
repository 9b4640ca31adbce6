//! Tests of signatures, and of the rule that confirms a fence.

use tenure_proto::internal::{
    FenceNotice, FenceProgress, FenceReceipt, LogId, Membership, Node, OldMember, Recovery,
    StoredMembership, VoterSet,
};

use super::{FenceKey, history, record};

const SURVIVOR: u64 = 9;
/// The recoveries before the one under test.
const EARLIER: [u64; 2] = [40, 50];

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
        last_recovery: 50,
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
            &EARLIER,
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

/// Returns the receipt of a node whose log ends while node 0 is the only voter.
fn replaying(last_recovery: u64, index: u64) -> FenceReceipt {
    let mut early = membership(index, &[&[0]]);
    let nodes = &mut early.membership.as_mut().unwrap().nodes;
    nodes.remove(&SURVIVOR);
    nodes.insert(
        1,
        Node {
            non_voter: true,
            ..node(1)
        },
    );

    FenceReceipt {
        last_recovery,
        ..receipt(&early, &early)
    }
}

#[test]
fn a_membership_from_before_the_previous_recovery_changes_no_member() {
    // With 50, the node has applied that recovery's record, but not its membership.
    for last_recovery in [0, 40, 50] {
        let recovery = after(&[(3, &replaying(last_recovery, 2))]);

        assert!(!recovery.members.contains_key(&0), "{last_recovery}");
        assert_eq!(recovery.members[&1].node, Some(node(1)), "{last_recovery}");
    }
}

#[test]
fn a_voter_that_was_still_replaying_counts_as_fenced() {
    let members = membership(5, &[&[1, 2, 3]]);

    assert!(confirm(&[
        (3, &replaying(40, 2)),
        (1, &receipt(&members, &members))
    ]));
}

#[test]
fn the_log_of_a_voter_whose_state_is_behind_counts() {
    let known = membership(5, &[&[1, 2, 3]]);
    let grown = membership(8, &[&[1, 2, 3, 4, 5]]);

    for (latest, expected) in [(&known, true), (&grown, false)] {
        let behind = FenceReceipt {
            last_recovery: 40,
            ..receipt(&known, latest)
        };

        assert_eq!(
            confirm(&[(3, &behind), (1, &receipt(&known, &known))]),
            expected
        );
    }
}

#[test]
fn a_member_of_an_earlier_cluster_confirms_nothing() {
    let members = membership(5, &[&[1, 2, 3]]);
    let diverged = membership(20, &[&[1]]);

    for last_recovery in [0, 40] {
        let earlier = FenceReceipt {
            last_recovery,
            ..receipt(&diverged, &diverged)
        };

        assert!(!confirm(&[
            (2, &receipt(&members, &members)),
            (1, &earlier)
        ]));
    }
}

#[test]
fn only_an_unproven_confirmation_is_reopened() {
    let members = membership(5, &[&[1]]);
    let mut proven = after(&[(1, &receipt(&members, &members))]);
    let mut unproven = after(&[(3, &replaying(0, 2)), (2, &receipt(&members, &members))]);
    unproven.members.entry(0).or_default().receipt = Some(replaying(0, 2));
    unproven.set_progress(FenceProgress::Confirmed);

    record::reopen_if_unproven(&mut proven, &EARLIER);
    record::reopen_if_unproven(&mut unproven, &EARLIER);

    assert_eq!(proven.progress(), FenceProgress::Confirmed);
    assert_eq!(unproven.progress(), FenceProgress::Requested);
}

#[test]
fn a_cluster_replaces_only_its_ancestors() {
    assert!(history::replaces(&[1], &[]));
    assert!(history::replaces(&[1, 2], &[1]));
    assert!(!history::replaces(&[1], &[1]));
    assert!(!history::replaces(&[1], &[1, 2]));
    assert!(!history::replaces(&[1, 2], &[3]));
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
