//! Tests `lostwrite.c`, the preloaded library with which all power loss tests keep a mirror of the
//! synced data. Only synced data must survive.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tenure_raft::log::tail;
use tenure_tests::lostwrite::{Disk, SECTOR_BYTES, cut_power, preload};
use tenure_tests::{Random, Scenario};

/// Runs the test function `step` in a child process with the library preloaded.
fn run_preloaded(scenario: &Scenario, step: &str, disk: &Disk) -> (PathBuf, PathBuf) {
    let (root, mirror) = (scenario.dir().join("root"), scenario.dir().join("mirror"));
    let mut command = tenure_tests::command(
        std::env::current_exe().expect("failed to locate the test executable"),
    );
    let step = format!("lostwrite::{step}");
    command.args([
        "--exact",
        &step,
        "--ignored",
        "--nocapture",
        "--test-threads=1",
    ]);
    command.env("LOSTWRITE_STEP_SEED", scenario.seed.to_string());
    preload(&mut command, &root, &mirror, disk);
    let output = command.output().expect("failed to run the child process");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}"
    );
    (root, mirror)
}

/// Returns the working directory of the preloaded child process.
fn preloaded_root() -> PathBuf {
    let root = std::env::var_os("LOSTWRITE_ROOT");
    root.expect("only `run_preloaded` can run this step").into()
}

fn sync_dir(path: &Path) {
    File::open(path).unwrap().sync_all().unwrap();
}

fn write_synced(path: &Path, text: &str) {
    let mut file = File::create(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.sync_all().unwrap();
}

#[test]
#[ignore = "the child process of another test"]
fn step_names_and_bytes() {
    let root = preloaded_root();
    // Only synced content survives.
    write_synced(&root.join("a"), "hello");
    let mut a = OpenOptions::new()
        .append(true)
        .open(root.join("a"))
        .unwrap();
    a.write_all(b" world").unwrap();
    // A new file that is never synced.
    fs::write(root.join("never"), "x").unwrap();
    // A duplicated descriptor refers to the same file.
    let b = File::create(root.join("b")).unwrap();
    let mut copy = b.try_clone().unwrap();
    copy.write_all(b"copied").unwrap();
    b.sync_data().unwrap();
    // Overwrite the middle of a file, truncate it, and extend it again.
    let c = File::create(root.join("c")).unwrap();
    c.write_all_at(b"0123456789", 0).unwrap();
    c.sync_data().unwrap();
    c.write_all_at(b"ab", 3).unwrap();
    c.set_len(6).unwrap();
    c.set_len(8).unwrap();
    c.sync_data().unwrap();
    c.write_all_at(b"lost", 0).unwrap();
    // Renames and deletions survive only if their directory is synced.
    for (name, synced) in [("kept", true), ("reverted", false)] {
        let dir = root.join(name);
        fs::create_dir(&dir).unwrap();
        write_synced(&dir.join("CURRENT"), "old");
        write_synced(&dir.join("tmp"), "new");
        fs::rename(dir.join("tmp"), dir.join("CURRENT")).unwrap();
        write_synced(&dir.join("gone"), "x");
        fs::remove_file(dir.join("gone")).unwrap();
        if synced {
            sync_dir(&dir);
        }
    }
    // A hard link, and a directory that is renamed with its contents.
    fs::create_dir(root.join("from")).unwrap();
    write_synced(&root.join("from/data"), "moved");
    fs::hard_link(root.join("from/data"), root.join("from/link")).unwrap();
    sync_dir(&root.join("from"));
    fs::rename(root.join("from"), root.join("to")).unwrap();
    sync_dir(&root);
    // A reused inode number belongs to a new file.
    for n in 0..20 {
        let path = root.join("again");
        write_synced(&path, &format!("round {n}"));
        fs::remove_file(&path).unwrap();
    }
    let mut again = File::create(root.join("again")).unwrap();
    again.write_all(b"unsynced").unwrap();
}

#[test]
fn only_what_was_synced_survives() {
    let scenario = Scenario::new("only_what_was_synced_survives");
    let (root, mirror) = run_preloaded(&scenario, "step_names_and_bytes", &Disk::default());
    assert_eq!(fs::read(root.join("a")).unwrap(), b"hello world");
    let lost = cut_power(&root, &mirror, None).unwrap();
    let read = |name: &str| fs::read_to_string(root.join(name)).ok();
    assert_eq!(read("a").as_deref(), Some("hello"));
    assert_eq!(read("b").as_deref(), Some("copied"));
    assert_eq!(read("c").as_deref(), Some("012ab5\0\0"));
    assert_eq!(read("kept/CURRENT").as_deref(), Some("new"));
    assert_eq!(read("kept/tmp"), None);
    assert_eq!(read("kept/gone"), None);
    assert_eq!(read("reverted/CURRENT").as_deref(), Some("old"));
    assert_eq!(read("reverted/tmp").as_deref(), Some("new"));
    assert_eq!(read("reverted/gone").as_deref(), Some("x"));
    assert_eq!(read("from/data"), None);
    assert_eq!(read("to/data").as_deref(), Some("moved"));
    assert_eq!(read("to/link").as_deref(), Some("moved"));
    assert_ne!(read("again").as_deref(), Some("unsynced"));
    assert!(lost.bytes > 0, "{lost:?}");
    assert_eq!(
        fs::read(mirror.join("a")).unwrap(),
        b"hello",
        "the mirror is reset"
    );
}

#[test]
#[ignore = "the child process of another test"]
fn step_random_file() {
    let root = preloaded_root();
    let seed = std::env::var("LOSTWRITE_STEP_SEED")
        .unwrap()
        .parse()
        .unwrap();
    let mut random = Random::new(seed);
    let expected = root.with_extension("expected");
    let path = root.join("file");
    let mut file = File::options()
        .create_new(true)
        .read(true)
        .write(true)
        .open(&path)
        .unwrap();
    file.sync_all().unwrap();
    fs::write(&expected, b"").unwrap();
    for _ in 0..random.between(200, 800) {
        let size = file.metadata().unwrap().len();
        let len = random.between(1, 3_000) as usize;
        let bytes = random.text(len);
        match random.below(10) {
            0 => file.set_len(random.below(size + 5_000)).unwrap(),
            1..=4 => file
                .write_all_at(bytes.as_bytes(), random.below(size + 1))
                .unwrap(),
            5..=7 => {
                file.seek(SeekFrom::End(0)).unwrap();
                file.write_all(bytes.as_bytes()).unwrap();
            }
            _ => {
                file.sync_data().unwrap();
                fs::copy(&path, &expected).unwrap();
            }
        }
    }
}

#[test]
fn a_file_survives_as_it_was_last_synced() {
    let scenario = Scenario::new("a_file_survives_as_it_was_last_synced");
    let (root, mirror) = run_preloaded(&scenario, "step_random_file", &Disk::default());
    let expected = fs::read(root.with_extension("expected")).unwrap();
    cut_power(&root, &mirror, None).unwrap();
    assert!(
        fs::read(root.join("file")).unwrap() == expected,
        "the file differs from its last synced content"
    );
}

#[test]
fn each_unsynced_sector_of_each_tail_is_kept_or_reverted_independently() {
    let scenario = Scenario::new("each_unsynced_sector_of_each_tail_is_kept_or_reverted");
    let (root, mirror) = (scenario.dir().join("root"), scenario.dir().join("mirror"));
    let mut random = Random::new(1);
    let mut outcomes = BTreeSet::new();

    // Two sectors in each of two files have 16 outcomes.
    for _ in 0..2_000 {
        for (dir, byte) in [(&mirror, 1), (&root, 2)] {
            fs::create_dir_all(dir).unwrap();
            for name in tail::FILES {
                fs::write(dir.join(name), [byte; 2 * SECTOR_BYTES]).unwrap();
            }
        }

        cut_power(&root, &mirror, Some(&mut random)).unwrap();
        outcomes.insert(tail::FILES.map(|name| fs::read(root.join(name)).unwrap()));
        if outcomes.len() == 16 {
            return;
        }
    }

    panic!("only {} outcomes occurred", outcomes.len());
}

/// As a control, ignoring a sync must lose the file.
#[test]
fn ignored_sync_loses_the_file() {
    let scenario = Scenario::new("ignored_sync_loses_the_file");
    let disk = Disk {
        ignore_sync: vec!["kept/".to_owned()],
        ..Disk::default()
    };
    let (root, mirror) = run_preloaded(&scenario, "step_names_and_bytes", &disk);
    cut_power(&root, &mirror, None).unwrap();
    assert!(!root.join("kept/CURRENT").exists());
    assert!(root.join("reverted/CURRENT").exists());
}
