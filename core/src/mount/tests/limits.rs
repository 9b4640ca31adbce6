//! Tests of large mount tables.

use super::*;
use crate::{
    mount::table::MountTable,
    types::limits::{MOUNT_DESCRIPTION_BYTES_MAX, MOUNTS_MAX},
};

/// Returns a cluster with the mounts `team/0` to `team/{count - 1}`, stored without any check.
fn with_mounts(count: usize, description: &str) -> (TestCluster, TokenId) {
    let (mut cluster, root) = TestCluster::with_root(8);
    let first = cluster.mount(&root, kv("team/0")).unwrap().mount;
    let stored = cluster.commit(|context, random| {
        let mut table = MountTable::load(context.view)?;
        table
            .mounts_mut()
            .extend((1..count).map(|index| MountRecord {
                path: path(&format!("team/{index}")),
                description: description.to_owned(),
                ..first.clone()
            }));
        let mut txn = Txn::default();
        table.store(context.view, &mut txn, random)?;
        Ok::<_, MountError>(Plan { txn, response: () })
    });
    stored.unwrap();
    (cluster, root)
}

fn describe(
    cluster: &mut TestCluster,
    root: &TokenId,
    mount: &str,
    length: usize,
) -> Result<MountInfo, MountError> {
    let change = MountChange {
        description: Some("x".repeat(length)),
        ..MountChange::default()
    };
    cluster.tune(root, mount, change)
}

#[test]
fn a_description_can_have_line_breaks_but_no_escape_sequences() {
    let (mut cluster, root) = with_mounts(1, "");
    for (description, is_valid) in [("a\r\n\tb\n", true), ("a\u{1b}[2J", false), ("\0", false)] {
        let change = MountChange {
            description: Some(description.to_owned()),
            ..MountChange::default()
        };
        let result = cluster.tune(&root, "team/0", change);
        assert_eq!(result.is_ok(), is_valid, "{description:?}");
    }
}

#[test]
fn the_number_of_mounts_is_limited() {
    let (mut cluster, root) = with_mounts(MOUNTS_MAX - 1, "");
    cluster.mount(&root, kv("team-a")).unwrap();
    assert_eq!(reason(cluster.mount(&root, kv("more"))), "TOO_MANY_MOUNTS");
    let view = View::root(&cluster.store, &cluster.barrier);
    for (requested, expected) in [
        ("team/1", Some("team/1")),
        ("team/10/a/b", Some("team/10")),
        ("team/999/a", Some("team/999")),
        ("team-a/1", Some("team-a")),
        ("team/1x/a", None),
        ("team", None),
    ] {
        let found = mount_for_path(cluster.context(&view), &path(requested)).unwrap();
        assert_eq!(found.map(|mount| mount.path.clone()), expected.map(path));
    }
}

#[test]
fn two_thousand_mounts_fit_with_the_longest_descriptions() {
    let (mut cluster, root) = with_mounts(2_000, &"x".repeat(MOUNT_DESCRIPTION_BYTES_MAX));
    cluster.mount(&root, kv("more")).unwrap();
    let too_long = describe(&mut cluster, &root, "more", MOUNT_DESCRIPTION_BYTES_MAX + 1);
    assert_eq!(reason(too_long), "INVALID_ARGUMENT");
}

#[test]
fn a_table_at_its_size_limit_can_only_shrink() {
    let (mut cluster, root) = with_mounts(3_000, &"x".repeat(500));
    let error = cluster.mount(&root, kv("more")).err().unwrap();
    assert_eq!(error.reason(), "TOO_MANY_MOUNTS");
    assert!(error.to_string().contains("1572864 bytes"), "{error}");
    let longer = describe(&mut cluster, &root, "team/1", 501);
    assert_eq!(reason(longer), "TOO_MANY_MOUNTS");
    describe(&mut cluster, &root, "team/1", 499).unwrap();
    assert!(cluster.unmount(&root, "team/2").unwrap());
}
