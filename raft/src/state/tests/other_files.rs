//! Files that Tenure did not create survive in its directories.

use super::*;
use crate::{data_dir::database_dir, log::LogStore};

fn create(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "backup").unwrap();
}

#[tokio::test]
async fn starts_and_installs_keep_other_files() {
    let others = [
        "snapshots/hourly.snap",
        "snapshots/hourly/1.snap",
        "snapshots/new-year/1.snap",
        "snapshots/2026-12-31/1.snap",
        "snapshots/2026-12-30/20261230.log",
        "snapshots/2026-12-29/CURRENT",
        "snapshots/1-2-3",
        "snapshots/2027-01-02/CURRENT",
        "incoming/notes.txt",
        "incoming/2027/1.snap",
        "incoming/restore/1.snap",
        "state/gen-20261231/CURRENT",
        "state/gen-01/CURRENT",
        "state/gen-1.bak/CURRENT",
        "state/gen-1/notes.txt",
        "log/audit.log",
    ];
    let dir = TempDir::new().unwrap();
    drop(open(dir.path()));
    for name in others {
        create(&dir.path().join(name));
    }

    LogStore::open_unchecked(dir.path()).unwrap().close();
    {
        let (_, mut machine, _) = open(dir.path());
        apply(&mut machine, vec![one_put(1)]).await.unwrap();
        let built = machine
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap();
        machine
            .install_snapshot(&built.meta, built.snapshot)
            .await
            .unwrap();
    }
    let (state, ..) = open(dir.path());

    assert_eq!(state.applied().index, 1);
    for name in others {
        assert!(dir.path().join(name).is_file(), "{name}");
    }
    assert!(!database_dir::has_database_files(&dir.path().join("state/gen-1")).unwrap());
}

#[tokio::test]
async fn a_copy_of_the_state_is_not_taken_for_a_snapshot() {
    let dir = TempDir::new().unwrap();
    apply(&mut open(dir.path()).1, vec![one_put(1)])
        .await
        .unwrap();
    let copy = dir.path().join("snapshots/2026-12-31");
    copy_tree(&dir.path().join("state/gen-1"), &copy);

    let (state, ..) = open(dir.path());

    assert_eq!(state.snapshot_log_id(), None);
    assert!(copy.join("CURRENT").exists());
}

#[test]
fn a_file_that_rocksdb_would_delete_stops_the_start() {
    for name in ["log/1.log", "log/20261231.log"] {
        let dir = TempDir::new().unwrap();
        LogStore::open_unchecked(dir.path()).unwrap().close();
        create(&dir.path().join(name));

        let error = LogStore::open_unchecked(dir.path()).err().unwrap();

        assert!(error.to_string().contains(name), "{error}");
        assert!(dir.path().join(name).exists());
    }
}

#[test]
fn a_link_with_a_generated_name_is_not_followed() {
    let dir = TempDir::new().unwrap();
    let elsewhere = TempDir::new().unwrap();
    drop(open(dir.path()));
    create(&elsewhere.path().join("CURRENT"));
    std::os::unix::fs::symlink(elsewhere.path(), dir.path().join("snapshots/1-2-3")).unwrap();

    drop(open(dir.path()));

    assert!(dir.path().join("snapshots/1-2-3/CURRENT").exists());
}

#[test]
fn a_file_in_place_of_a_directory_is_named() {
    for name in ["state", "snapshots", "incoming"] {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join(name);
        create(&path);

        let error = State::open(dir.path(), CLUSTER, Arc::new(NoObserver))
            .err()
            .unwrap();

        assert!(
            error.to_string().contains(path.to_str().unwrap()),
            "{error}"
        );
    }
}

#[test]
fn a_flipped_generation_number_deletes_nothing() {
    let dir = TempDir::new().unwrap();
    drop(open(dir.path()));
    let real = dir.path().join("state/gen-3");
    fs::rename(dir.path().join("state/gen-1"), &real).unwrap();

    let opened = State::open(dir.path(), CLUSTER, Arc::new(NoObserver));

    assert_eq!(opened.unwrap().generation(), 3);
    assert!(real.join("CURRENT").exists());
}
