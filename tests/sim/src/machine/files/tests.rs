use std::{collections::BTreeSet, io::Write as _, path::PathBuf};

use super::*;

const SECTOR: usize = SECTOR_BYTES as usize;

/// Creates an empty directory, whose parent the caller must remove.
fn create_directory(test: &str) -> PathBuf {
    let root = crate::simulation::directory(std::process::id()).with_extension(test);
    let written = root.join("written");

    fs::create_dir_all(&written).unwrap();
    written
}

fn create_synced(path: &Path, content: &[u8]) -> File {
    let mut file = File::create(path).unwrap();

    file.write_all(content).unwrap();
    file.sync_data().unwrap();
    file
}

#[test]
fn unsynced_bytes_survive_a_crash_but_not_the_next_power_loss() {
    let written = create_directory("crash");
    let [crashed, lost] = ["crashed", "lost"].map(|name| written.with_file_name(name));

    let mut file = create_synced(&written.join("log"), b"synced");
    file.write_all(b" cached").unwrap();
    file.write_all_at(b"SY", 0).unwrap();
    file.write_all_at(b"--", 1).unwrap();

    copy_surviving(&written, &crashed, Loss::Nothing).unwrap();
    copy_surviving(&crashed, &lost, Loss::Everything).unwrap();
    let contents = [crashed, lost].map(|path| fs::read_to_string(path.join("log")).unwrap());
    fs::remove_dir_all(written.parent().unwrap()).unwrap();

    assert_eq!(contents, ["S--ced cached", "synced"]);
}

#[test]
fn a_power_loss_keeps_or_reverts_each_sector_of_each_file_independently() {
    let written = create_directory("sectors");
    for name in ["first", "second"] {
        let file = create_synced(&written.join(name), &[1; 2 * SECTOR]);
        file.write_all_at(&[2; 2 * SECTOR], 0).unwrap();
    }
    let mut log = create_synced(&written.join("log"), b"");
    log.write_all(&[2; SECTOR]).unwrap();

    let mut outcomes = BTreeSet::new();
    let mut logs = BTreeSet::new();
    for seed in 0..2_000 {
        let copy = written.with_file_name("copy");
        copy_surviving(&written, &copy, Loss::Seeded(seed)).unwrap();
        let read = |name| fs::read(copy.join(name)).unwrap();

        let content = [read("first"), read("second")].concat();
        let sectors = content.chunks(SECTOR).map(|sector| {
            assert!(sector == [1; SECTOR] || sector == [2; SECTOR], "{seed}");
            sector[0]
        });
        outcomes.insert((sectors.collect::<Vec<_>>(), read("log").is_empty()));
        logs.insert(read("log").last().copied());

        fs::remove_dir_all(copy).unwrap();
    }
    fs::remove_dir_all(written.parent().unwrap()).unwrap();

    assert_eq!(outcomes.len(), 32, "{outcomes:?}");
    assert_eq!(logs, [None, Some(0), Some(2)].into());
}
