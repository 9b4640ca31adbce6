//! Checks the name tree against a plain set of paths.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::{
    barrier::NameChain,
    random::Random,
    state::{SecretNames, Txn, View},
    testing::TestRandom,
    token::tests::TestCluster,
    types::MountId,
};

fn commit(
    cluster: &mut TestCluster,
    change: impl FnOnce(&View<'_>, &mut Txn, &mut dyn Random) -> Result<(), NameError>,
) {
    let mut txn = Txn::default();
    let mut random = TestRandom::new(cluster.random.next_u64());
    let view = View::root(&cluster.store, &cluster.barrier);
    change(&view, &mut txn, &mut random).unwrap();
    cluster.apply(txn);
}

fn add(cluster: &mut TestCluster, mount: MountId, path: &str) {
    let segments: Vec<_> = path.split('/').collect();
    commit(cluster, |view, txn, random| {
        NamePath::new(view.barrier(), mount, &segments).add(view, txn, random)
    });
}

fn remove(cluster: &mut TestCluster, mount: MountId, path: &str) {
    let segments: Vec<_> = path.split('/').collect();
    commit(cluster, |view, txn, random| {
        NamePath::new(view.barrier(), mount, &segments).remove(view, txn, random)
    });
}

fn rename(cluster: &mut TestCluster, mount: MountId, old: &str, new: &str) {
    let [old, new] = [old, new].map(|path| Vec::from_iter(path.split('/')));
    commit(cluster, |view, txn, random| {
        let new = NamePath::new(view.barrier(), mount, &new);
        NamePath::new(view.barrier(), mount, &old).rename(&new, view, txn, random)
    });
}

/// Lists all names in a directory in pages of `limit`, and sorts them.
fn list(cluster: &TestCluster, mount: MountId, directory: &str, limit: usize) -> Vec<String> {
    let segments: Vec<_> = directory
        .split('/')
        .filter(|part| !part.is_empty())
        .collect();
    let view = View::root(&cluster.store, &cluster.barrier);
    let name_path = NamePath::new(&cluster.barrier, mount, &segments);
    let (mut names, mut after) = (Vec::new(), None);
    loop {
        let page = name_path.list(&view, after.as_ref(), limit).unwrap();
        names.extend(page.names);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    names.sort();
    names
}

/// Lists all secrets under a directory in pages of `limit` rows. `between_pages` may change the
/// state after each page.
fn walk(
    cluster: &mut TestCluster,
    mount: MountId,
    directory: &str,
    limit: usize,
    mut between_pages: impl FnMut(&mut TestCluster),
) -> Vec<String> {
    let (mut paths, mut after) = (Vec::new(), NameChain::default());
    loop {
        let segments: Vec<_> = directory
            .split('/')
            .filter(|part| !part.is_empty())
            .collect();
        let view = View::root(&cluster.store, &cluster.barrier);
        let name_path = NamePath::new(&cluster.barrier, mount, &segments);
        let page = name_path.walk(&view, &after, limit).unwrap();
        assert!(page.paths.len() <= limit);
        paths.extend(page.paths);
        after = page.next;
        if after.is_empty() {
            return paths;
        }
        between_pages(cluster);
    }
}

/// Returns the expected listing of a directory, given all paths.
fn expected(paths: &BTreeSet<String>, directory: &str) -> Vec<String> {
    let prefix = match directory {
        "" => String::new(),
        directory => format!("{directory}/"),
    };
    let below = paths.iter().filter_map(|path| path.strip_prefix(&prefix));
    let names: BTreeSet<_> = below
        .map(|rest| match rest.split_once('/') {
            Some((first, _)) => format!("{first}/"),
            None => rest.to_owned(),
        })
        .collect();
    names.into_iter().collect()
}

proptest! {
    #![proptest_config(crate::testing::cases(48))]

    /// A directory must be removed with its last name, and no earlier.
    #[test]
    fn the_tree_shows_what_a_set_of_paths_shows(
        seed in any::<u64>(),
        steps in prop::collection::vec(("[ab](/[ab]){0,3}", any::<bool>()), 1..40),
    ) {
        let mut cluster = TestCluster::new(seed);
        let mount = MountId::issue(&mut cluster.random);
        let mut paths = BTreeSet::new();
        for (path, adds) in steps {
            if adds {
                add(&mut cluster, mount, &path);
                paths.insert(path);
            } else if paths.remove(&path) {
                remove(&mut cluster, mount, &path);
            }
            for directory in ["", "a", "b", "a/b", "b/a/a"] {
                let listed = list(&cluster, mount, directory, 1 + paths.len() % 3);
                prop_assert_eq!(listed, expected(&paths, directory), "{}", directory);
                let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
                let below = paths.iter().filter_map(|path| path.strip_prefix(&prefix));
                let mut walked = walk(&mut cluster, mount, directory, 1 + paths.len() % 4, |_| {});
                walked.sort();
                prop_assert!(below.eq(&walked), "{}: {:?}", directory, walked);
            }
        }
        for path in paths {
            remove(&mut cluster, mount, &path);
        }
        // No rows remain.
        prop_assert!(cluster.rows::<SecretNames>().is_empty());
    }
}

/// Covers every pair of names, alone and beside each other name.
#[test]
fn a_rename_leaves_the_rows_that_removing_and_adding_leave() {
    const NAMES: [&str; 7] = ["a", "b", "a/a", "a/b", "a/a/a", "a/a/b", "a/b/a"];
    let mut cluster = TestCluster::new(3);
    let mount = MountId::issue(&mut cluster.random);
    let rows = |cluster: &TestCluster| {
        let rows = cluster.rows::<SecretNames>().into_iter();
        Vec::from_iter(rows.map(|row| (row.key, row.value.secret, row.value.is_directory)))
    };

    let pairs = NAMES.iter().flat_map(|old| NAMES.map(|new| (*old, new)));
    for (old, new) in pairs {
        for other in NAMES.into_iter().filter(|other| *other != new) {
            let names = BTreeSet::from([old, other]);
            let [renamed, expected] = [true, false].map(|is_atomic| {
                names.iter().for_each(|name| add(&mut cluster, mount, name));

                if is_atomic {
                    rename(&mut cluster, mount, old, new);
                } else {
                    remove(&mut cluster, mount, old);
                    add(&mut cluster, mount, new);
                }
                let result = rows(&cluster);

                for name in walk(&mut cluster, mount, "", 100, |_| {}) {
                    remove(&mut cluster, mount, &name);
                }
                result
            });

            assert!(renamed == expected, "{old} to {new}, beside {other}");
        }
    }
}

#[test]
fn equal_names_in_two_mounts_have_different_keys() {
    let mut cluster = TestCluster::new(1);
    let one = MountId::issue(&mut cluster.random);
    let two = MountId::issue(&mut cluster.random);
    let key = |mount| NamePath::new(&cluster.barrier, mount, &["a", "b"]).key().1;
    assert_ne!(key(one), key(two));
    assert_ne!(
        key(one),
        NamePath::new(&cluster.barrier, one, &["b"]).key().1
    );
}

/// A paged walk returns every name that exists throughout exactly once, even if the directory that
/// the previous page ended in is deleted.
#[test]
fn walk_continues_after_its_current_directory_is_deleted() {
    let mut cluster = TestCluster::new(2);
    let mount = MountId::issue(&mut cluster.random);
    let directories = ["a", "b", "c", "d"];
    for directory in directories {
        for name in ["x", "y", "z"] {
            add(&mut cluster, mount, &format!("{directory}/in/{name}"));
        }
    }
    let whole = walk(&mut cluster, mount, "", 100, |_| {});
    assert_eq!(whole.len(), 12);
    // The first page ends inside the first directory, which is then deleted.
    let (first, _) = whole[0].split_once('/').unwrap();
    let mut to_delete = Some(["x", "y", "z"].map(|name| format!("{first}/in/{name}")));
    let seen = walk(&mut cluster, mount, "", 3, |cluster| {
        for path in to_delete.take().into_iter().flatten() {
            remove(cluster, mount, &path);
        }
    });
    assert_eq!(seen[0], whole[0]);
    assert_eq!(seen[1..], whole[3..]);
}
