//! Simulates power loss. A process runs with `faults/lostwrite.c` preloaded, which mirrors its
//! synced data. After a kill, the mirror replaces the data directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::process::Command;

use crate::preload::library;
use crate::process::copy_dir;
use crate::random::Random;

/// Settings of the simulated disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// Delay before each sync makes data durable, in microseconds.
    pub sync_us: u64,
    /// Additional delay for RocksDB's write-ahead files.
    pub wal_sync_us: u64,
    /// Syncs are ignored for paths that contain any of these strings. Tests use this to inject a
    /// durability bug.
    pub ignore_sync: Vec<String>,
}

/// Sets `command` up to mirror `root` to `mirror`.
pub fn preload(command: &mut Command, root: &Path, mirror: &Path, disk: &Disk) {
    fs::create_dir_all(root).expect("failed to create the data directory");
    fs::create_dir_all(mirror).expect("failed to create the mirror directory");
    command
        .env("LD_PRELOAD", library("lostwrite"))
        .env(
            "LOSTWRITE_ROOT",
            root.canonicalize()
                .expect("failed to resolve the data directory"),
        )
        .env(
            "LOSTWRITE_MIRROR",
            mirror
                .canonicalize()
                .expect("failed to resolve the mirror directory"),
        );
    if disk.sync_us > 0 {
        command.env("LOSTWRITE_SYNC_US", disk.sync_us.to_string());
    }
    if disk.wal_sync_us > 0 {
        command.env("LOSTWRITE_WAL_SYNC_US", disk.wal_sync_us.to_string());
    }
    if !disk.ignore_sync.is_empty() {
        command.env("LOSTWRITE_IGNORE_SYNC", disk.ignore_sync.join(","));
    }
}

/// The data lost in a simulated power failure.
#[derive(Clone, Copy, Debug, Default)]
pub struct LostData {
    /// Number of written bytes that were lost.
    pub bytes: u64,
    /// Number of files that were lost entirely.
    pub files: u64,
}

/// Replaces a killed node's data directory with its mirror, then resets the mirror to a copy of the
/// result. With `torn`, each file keeps a random prefix of its unsynced tail, which simulates torn
/// writes.
pub fn cut_power(root: &Path, mirror: &Path, torn: Option<&mut Random>) -> io::Result<LostData> {
    let store = mirror.join(".lostwrite");
    if store.exists() {
        fs::remove_dir_all(&store)?;
    }
    let survived = root.with_extension("survived");
    copy_dir(mirror, &survived)?;
    let mut lost = LostData::default();
    count_losses_and_tear(root, &survived, &mut lost, torn)?;
    fs::remove_dir_all(root)?;
    fs::rename(&survived, root)?;
    fs::remove_dir_all(mirror)?;
    copy_dir(root, mirror)?;
    Ok(lost)
}

fn count_losses_and_tear(
    root: &Path,
    survived: &Path,
    lost: &mut LostData,
    mut torn: Option<&mut Random>,
) -> io::Result<()> {
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let counterpart = survived.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            if counterpart.is_dir() {
                count_losses_and_tear(&entry.path(), &counterpart, lost, torn.as_deref_mut())?;
            } else {
                lost.files += 1;
            }
            continue;
        }
        let size = entry.metadata()?.len();
        let Ok(synced) = fs::metadata(&counterpart) else {
            lost.files += 1;
            lost.bytes += size;
            continue;
        };
        lost.bytes += size.saturating_sub(synced.len());
        if size > synced.len()
            && let Some(random) = torn.as_deref_mut()
        {
            let keep = random.below(size - synced.len());
            append_range(&entry.path(), &counterpart, synced.len(), keep)?;
        }
    }
    Ok(())
}

fn append_range(from: &Path, to: &Path, offset: u64, bytes: u64) -> io::Result<()> {
    let mut source = File::open(from)?;
    source.seek(SeekFrom::Start(offset))?;
    let mut part = Vec::new();
    source.take(bytes).read_to_end(&mut part)?;
    OpenOptions::new().append(true).open(to)?.write_all(&part)
}
