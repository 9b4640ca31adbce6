//! Tests of the cleanup of a path that has issued many tokens.

use std::collections::BTreeSet;

use super::*;
use crate::state::{EventKind, Events, TokenLeases, key_of};

const PATH: &str = "auth/token/create-orphan";
const STEP_ROWS: usize = 10;

fn create_many(
    cluster: &mut TestCluster,
    root: &TokenId,
    path: &CreatePath,
    count: usize,
) -> BTreeSet<TokenHash> {
    let mut hashes = BTreeSet::new();
    for _ in 0..count {
        let created = cluster.create_at(root, path.clone(), CreateRequest::default());
        hashes.insert(cluster.barrier.token_hash(&created.unwrap().id));
    }

    hashes
}

/// Runs up to `steps_max` small steps from the start, and returns their number.
fn run_steps(cluster: &mut TestCluster, steps_max: usize) -> usize {
    let path = cluster.revoked_paths().remove(0);
    let mut cursor = PathCursor::default();

    for step in 1..=steps_max {
        let progress = cluster
            .commit(|context, random| clean_up_path(context, &path, cursor, STEP_ROWS, random));
        match progress.unwrap() {
            PathProgress::More(next) => cursor = next,
            PathProgress::Done => return step,
        }
    }

    steps_max
}

fn stored(cluster: &TestCluster) -> BTreeSet<TokenHash> {
    cluster.rows::<Tokens>().iter().map(|row| row.key).collect()
}

#[test]
fn a_path_with_most_tokens_is_deleted_in_key_order() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let revoked = create_many(&mut cluster, &root, &CreatePath::Orphan, 200);
    cluster.revoke_path(&root, PATH).unwrap();

    run_steps(&mut cluster, 6);

    let first: BTreeSet<_> = revoked.into_iter().take(5 * STEP_ROWS).collect();
    assert!(stored(&cluster).is_disjoint(&first));
}

#[test]
fn a_path_with_few_tokens_does_not_read_the_others() {
    let (mut cluster, root) = TestCluster::with_root(2);
    create_many(&mut cluster, &root, &CreatePath::Child, 800);
    create_many(&mut cluster, &root, &CreatePath::Orphan, 2 * STEP_ROWS);
    cluster.revoke_path(&root, PATH).unwrap();

    assert_eq!(run_steps(&mut cluster, 100), 6);
}

#[test]
fn an_interrupted_walk_deletes_exactly_the_revoked_tokens_with_one_event_each() {
    let (mut cluster, root) = TestCluster::with_root(3);
    create_many(&mut cluster, &root, &CreatePath::Orphan, 40);
    let mut survivors = stored(&cluster);

    // This path is a prefix of the other only as a string.
    create_many(&mut cluster, &root, &CreatePath::Child, 200);
    cluster.revoke_path(&root, "auth/token/create").unwrap();
    survivors.extend(create_many(&mut cluster, &root, &CreatePath::Child, 20));

    run_steps(&mut cluster, 8);
    run_steps(&mut cluster, 100);

    assert_eq!(stored(&cluster), survivors);

    let events = cluster
        .rows::<Events>()
        .into_iter()
        .flat_map(|row| row.value);
    assert_eq!(
        events
            .filter(|event| event.kind == EventKind::Revoked)
            .count(),
        200
    );
}

#[test]
fn a_walk_leaves_the_first_root_token() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let survivors = stored(&cluster);
    create_many(&mut cluster, &root, &CreatePath::Orphan, 100);
    cluster.revoke_path(&root, "auth/token").unwrap();

    run_steps(&mut cluster, 100);

    assert_eq!(stored(&cluster), survivors);
}

#[test]
fn a_damaged_token_of_another_path_does_not_block_the_cleanup() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let others = create_many(&mut cluster, &root, &CreatePath::Child, 5);
    let indexed = cluster.rows::<TokenLeases>().len();
    create_many(&mut cluster, &root, &CreatePath::Orphan, 200);
    cluster.revoke_path(&root, PATH).unwrap();

    let key = key_of::<Tokens>(others.first().unwrap());
    let mut damaged = cluster.store.records()[&key].clone();
    damaged.value.truncate(20);
    cluster.store.tamper(key, damaged);

    run_steps(&mut cluster, 100);

    assert_eq!(cluster.rows::<TokenLeases>().len(), indexed);
}
