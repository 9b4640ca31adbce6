//! Finds a node's files, and flips their bits.

use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tenure_tests::Random;

use crate::TestResult;

#[derive(Clone, Copy, Debug)]
pub(super) enum FileKind {
    State,
    Snapshot,
    Log,
    Manifest,
    Marker,
}

impl FileKind {
    fn matches(self, path: &str) -> bool {
        match self {
            Self::State => path.starts_with("state/") && path.ends_with(".sst"),
            Self::Snapshot => path.starts_with("snapshots/") && !path.contains("OPTIONS"),
            Self::Log => {
                path.starts_with("log/") && (path.ends_with(".sst") || path.ends_with(".log"))
            }
            Self::Manifest => !path.starts_with("snapshots/") && path.contains("MANIFEST"),
            Self::Marker => path == "marker",
        }
    }

    /// Returns the sizes and paths of a node's files of this kind, smallest first.
    pub(super) fn files(self, data: &Path) -> Vec<(u64, PathBuf)> {
        let mut pending = vec![data.to_owned()];
        let mut found = Vec::new();

        while let Some(path) = pending.pop() {
            let size = fs::metadata(&path).map_or(0, |file| file.len());
            let name = path.strip_prefix(data).unwrap().to_string_lossy().into_owned();

            match fs::read_dir(&path) {
                Ok(entries) => pending.extend(entries.flatten().map(|entry| entry.path())),
                Err(_) if size > 0 && self.matches(&name) => found.push((size, path)),
                Err(_) => {}
            }
        }

        found.sort();
        found
    }
}

pub(super) fn flip(path: &Path, offset: u64, bit: u64) -> TestResult {
    let file = fs::File::options().read(true).write(true).open(path)?;
    let mut byte = [0];

    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ (1 << bit)], offset)?)
}

/// Flips a random bit, and returns where.
pub(super) fn flip_any(data: &Path, kind: FileKind, random: &mut Random) -> TestResult<String> {
    let files = kind.files(data);
    ensure!(!files.is_empty(), "the node has no {kind:?} file");

    let (size, path) = random.pick(&files);
    let offset = match kind {
        // Only the start of each of its two pages is in use.
        FileKind::Marker => random.below(2) * 4096 + random.below(64),
        _ => random.below(*size),
    };

    flip(path, offset, random.below(8))?;
    Ok(format!("byte {offset} of {size} in {}", path.display()))
}

/// Returns one file of `/proc` for each of a process's compaction threads.
fn compaction_threads(pid: u32, file: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let read = |thread: &fs::DirEntry, file| fs::read_to_string(thread.path().join(file));

    threads
        .filter(|thread| read(thread, "comm").is_ok_and(|name| name.trim() == "rocksdb:low"))
        .filter_map(|thread| read(&thread, file).ok())
        .collect()
}

/// Returns whether one of a process's compaction threads is running or waits for the disk.
pub(super) fn is_compacting(pid: u32) -> bool {
    compaction_threads(pid, "stat").iter().any(|stat| !stat.contains(") S "))
}

/// Returns the system calls in which a process's compaction threads wait.
pub(super) fn compaction_calls(pid: u32) -> Vec<String> {
    compaction_threads(pid, "syscall")
}

/// Returns whether a process has a table file open for writing.
pub(super) fn is_writing_table(pid: u32) -> bool {
    let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();

    // The link's mode shows how the file was opened.
    files.any(|link| {
        fs::read_link(link.path()).is_ok_and(|path| path.extension() == Some("sst".as_ref()))
            && link.metadata().is_ok_and(|link| link.permissions().mode() & 0o200 != 0)
    })
}
