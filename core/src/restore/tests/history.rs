//! Which snapshots can be corrected, and the operator's access afterwards.

use crate::{
    state::{HistoryId, RestoreMarks, RestoreOrigins, Table, Txn, key_of},
    testing::MemoryStore,
    token::{
        CreateRequest, TokenTarget,
        tests::{TestCluster, policies, ttl_request},
    },
    types::{ClusterVersion, TokenId},
};

#[track_caller]
fn assert_needs_exact(cluster: &mut TestCluster, snapshot: &MemoryStore, caller: &TokenId) {
    let error = cluster.try_restore(snapshot, caller).err().unwrap();
    assert_eq!(error.reason, "RESTORE_NEEDS_EXACT");
    assert!(error.message.contains("-exact"), "{error}");
}

#[test]
fn a_snapshot_that_an_older_restore_discarded_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let older = cluster.store.clone();
    cluster.child(&root, "default");
    let newer = cluster.store.clone();

    cluster.restore(&older, &root);
    assert_needs_exact(&mut cluster, &newer, &root);
}

#[test]
fn the_same_and_earlier_snapshots_can_follow_a_restore() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let [first, second, kept] = [(); 3].map(|()| cluster.child(&root, "default"));
    let older = cluster.store.clone();
    cluster.child(&root, "default");
    let newer = cluster.store.clone();

    cluster
        .revoke(&root, TokenTarget::Id(first.clone()))
        .unwrap();
    cluster.restore(&newer, &root);
    let after_restore = cluster.store.clone();
    cluster
        .revoke(&root, TokenTarget::Id(second.clone()))
        .unwrap();

    for snapshot in [&after_restore, &newer, &newer, &older] {
        cluster.restore(snapshot, &root);
        assert_eq!(
            cluster.validity([&first, &second, &kept]),
            [false, false, true]
        );
    }
    assert_needs_exact(&mut cluster, &after_restore, &root);
}

#[test]
fn a_snapshot_from_before_a_recovery_or_from_the_future_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let before = cluster.store.clone();
    let mut future = before.clone();
    future.skip_revisions(1);
    assert_needs_exact(&mut cluster, &future, &root);

    let mut recovery = Txn::default();
    recovery.insert_key::<RestoreMarks>(&());
    cluster.apply(recovery);
    assert_needs_exact(&mut cluster, &before, &root);

    let after = cluster.store.clone();
    cluster.restore(&after, &root);
}

#[test]
fn a_snapshot_whose_revisions_were_reused_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let disk_copy = cluster.store.clone();
    cluster.child(&root, "default");
    let snapshot = cluster.store.clone();

    cluster.store = disk_copy;
    cluster.child(&root, "default");
    cluster.child(&root, "default");
    assert_needs_exact(&mut cluster, &snapshot, &root);
}

#[test]
fn no_origin_is_stored_before_version_10() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.store.set_cluster_version(ClusterVersion::V9);
    let snapshot = cluster.store.clone();

    cluster.restore(&snapshot, &root);
    assert!(cluster.rows::<RestoreOrigins>().is_empty());
}

#[test]
fn origins_have_frozen_bytes() {
    for (restore_revision, suffix) in [(None, ""), (Some(258), "0000000000000102")] {
        let history = HistoryId {
            cluster_id: [7; 16],
            restore_revision,
        };
        let key = key_of::<RestoreOrigins>(&history);
        assert_eq!(
            hex::encode(&key),
            format!("026e{}{suffix}", "07".repeat(16))
        );
        assert_eq!(RestoreOrigins::read_key(&key[2..]), Some(history));
    }

    assert_eq!(hex::encode(RestoreOrigins::encode(&9)), "08011009");
    assert_eq!(RestoreOrigins::decode(b"\x08\x01\x10\x09"), Some(9));
    assert!(RestoreOrigins::decode(b"\x08\x02").is_none());
    assert!(RestoreOrigins::read_key(&[7; 17]).is_none());
}

#[test]
fn the_callers_root_token_is_kept_until_its_parent_would_have_expired() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let snapshot = cluster.store.clone();
    let request = |ttl| CreateRequest {
        policies: policies(&["root"]),
        ttl: ttl_request(ttl),
        ..CreateRequest::default()
    };
    let parent = cluster.create(&root, request("1h")).unwrap().id;
    let operator = cluster.create(&parent, request("5h")).unwrap().id;

    let access = cluster.restore(&snapshot, &operator).access;
    assert!(access.is_caller_valid && access.has_root_token);
    assert_eq!(
        cluster.validity([&root, &parent, &operator]),
        [true, false, true]
    );

    cluster.wait("1h");
    assert!(!cluster.is_valid(&operator));
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn another_token_is_not_kept_and_a_lockout_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let snapshot = cluster.store.clone();
    let operator = cluster.child(&root, "default");
    let before = cluster.store.clone();

    let access = cluster.restore(&snapshot, &operator).access;
    assert!(!access.is_caller_valid && access.has_root_token);
    assert!(!cluster.is_valid(&operator));

    cluster.store = before;
    cluster
        .revoke_orphan(&root, TokenTarget::Id(root.clone()))
        .unwrap();
    assert_needs_exact(&mut cluster, &snapshot, &operator);
}
