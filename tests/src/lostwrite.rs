//! Simulates power loss. A process runs with `faults/lostwrite.c` preloaded, which mirrors its
//! synced data. After a kill, the mirror replaces the data directory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;

use tenure_raft::log::tail;

use crate::preload::library;
use crate::process::copy_dir;
use crate::random::Random;

/// The unit that a disk writes atomically.
pub const SECTOR_BYTES: usize = 512;
/// The name of the log's marker in a data directory.
pub const MARKER: &str = "marker";

/// Settings of the simulated disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// Delay before each sync makes data durable, in microseconds.
    pub sync_us: u64,
    /// A pattern of paths, such as `*.log`, and the additional delay of their syncs.
    pub slow_files: Option<(String, u64)>,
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
    if let Some((pattern, delay_us)) = &disk.slow_files {
        command.env("LOSTWRITE_SLOW_FILES", pattern);
        command.env("LOSTWRITE_SLOW_US", delay_us.to_string());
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
/// result. With `torn`, each appended file keeps a random prefix of its unsynced bytes, and each
/// unsynced sector of the log's files is kept or reverted. No file's loss depends on another's.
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
    // A seed must choose the same losses again.
    let mut entries = fs::read_dir(root)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);

    for entry in entries {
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

        if is_overwritten(&counterpart) {
            lost.bytes += tear_sectors(&entry.path(), &counterpart, torn.as_deref_mut())?;
        } else if size > synced.len() {
            lost.bytes += size - synced.len();
            if let Some(random) = torn.as_deref_mut() {
                tear_end(&entry.path(), &counterpart, random)?;
            }
        }
    }
    Ok(())
}

/// Returns whether a node writes this file of the mirror in place. If its staged replacement is
/// still there, the rename was not synced, and the node has written to another file.
fn is_overwritten(synced: &Path) -> bool {
    let mut names = tail::FILES.iter().chain(&[MARKER]);

    names.any(|name| synced.ends_with(name)) && !synced.with_extension("new").exists()
}

/// Copies random changed sectors of `written` to `synced`. Returns the size of the other changed ones.
fn tear_sectors(written: &Path, synced: &Path, mut torn: Option<&mut Random>) -> io::Result<u64> {
    let kept_percent = torn.as_deref_mut().map_or(0, pick_kept_percent);
    let new = fs::read(written)?;
    let mut content = fs::read(synced)?;
    let mut lost_bytes = 0;

    for (old, new) in content
        .as_chunks_mut::<SECTOR_BYTES>()
        .0
        .iter_mut()
        .zip(new.as_chunks::<SECTOR_BYTES>().0)
    {
        if old == new {
            continue;
        }

        if (torn.as_deref_mut()).is_some_and(|random| random.below(100) < kept_percent) {
            old.copy_from_slice(new);
        } else {
            lost_bytes += SECTOR_BYTES as u64;
        }
    }

    fs::write(synced, content)?;
    Ok(lost_bytes)
}

/// Appends a random prefix of the bytes that `synced` lacks. In a write-ahead file, random sectors of
/// that prefix read as zeros.
fn tear_end(written: &Path, synced: &Path, random: &mut Random) -> io::Result<()> {
    let start = fs::metadata(synced)?.len() as usize;
    let mut content = fs::read(written)?;
    content.truncate(start + random.below((content.len() - start + 1) as u64) as usize);

    if synced.extension() == Some("log".as_ref()) {
        let kept_percent = pick_kept_percent(random);
        for sector in content.chunks_mut(SECTOR_BYTES).skip(start / SECTOR_BYTES) {
            if random.below(100) >= kept_percent {
                sector.fill(0);
            }
        }
    }

    let mut file = File::options().append(true).open(synced)?;
    file.write_all(&content[start..])
}

fn pick_kept_percent(random: &mut Random) -> u64 {
    *random.pick(&[0, 50, 90, 100])
}

/// Damages one of a stopped node's tails, and returns how. The node must still start and lose nothing.
pub fn damage_tail(root: &Path, mirror: &Path, random: &mut Random) -> io::Result<String> {
    let name = *random.pick(&tail::FILES);
    let mut content = fs::read(root.join(name))?;
    let used = content.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    let offset = random.between(0, used as u64) as usize;

    let damage = match random.below(4) {
        0 => {
            fs::remove_file(root.join(name))?;
            fs::remove_file(mirror.join(name))?;
            return Ok(format!("{name} is removed"));
        }
        1 => {
            content.truncate(offset);
            "is cut short"
        }
        2 => {
            content[offset..].fill(0);
            "has lost its writes"
        }
        _ => {
            // Most bytes are padding.
            let next = content[offset..].iter().position(|byte| *byte != 0);
            content[offset + next.unwrap_or(0)] ^= 1 << random.below(8);
            "is corrupted"
        }
    };

    fs::write(root.join(name), &content)?;
    fs::write(mirror.join(name), &content)?;
    Ok(format!("{name} {damage} at byte {offset}"))
}
