//! Durable file operations for the data directory: private directories, atomic replacement and
//! directory fsyncs. Nothing here interprets the contents of a file. Every error names its path.

use std::{
    fs::DirBuilder,
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::Path,
};

use fs_err::{self as fs, File, OpenOptions, os::unix::fs::OpenOptionsExt};
use rustix::io::Errno;
use tenure_platform::blocking::{Thread, spawn_thread};

use crate::data_dir::permissions::{self, DIR_MODE};

/// The mode of new files.
const FILE_MODE: u32 = 0o600;

/// Space on the data directory's file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes available to this node.
    pub free: u64,
    /// Total size in bytes.
    pub total: u64,
}

/// Returns the space on a path's file system. May block.
pub fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    // The real figures would differ between two runs of a simulation.
    if tenure_platform::is_simulated() {
        let free = 1 << 39;
        let total = 1 << 40;
        return Ok(DiskSpace { free, total });
    }
    let stat = rustix::fs::statvfs(path)
        .map_err(|error| failed("find the free space of", path, error.into()))?;
    Ok(DiskSpace {
        free: stat.f_bavail.saturating_mul(stat.f_frsize),
        total: stat.f_blocks.saturating_mul(stat.f_frsize),
    })
}

/// Durably creates a private directory and its parents, or makes an existing directory private.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    create_dir_if_missing(path)?;
    permissions::check_existing_entry(path)?;
    permissions::make_private(path)
}

/// Durably creates a private directory and its parents. An existing directory keeps its mode.
pub(crate) fn create_dir_if_missing(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    if let Some(parent) = parent_of(path) {
        create_dir_if_missing(parent)?;
    }

    match DirBuilder::new().mode(DIR_MODE).create(path) {
        Err(error) if !path.is_dir() => Err(failed("create directory", path, error)),
        _ => sync_parent(path),
    }
}

/// Adds the path to the error of a call that `fs_err` does not wrap.
pub(crate) fn failed(action: &str, path: &Path, error: io::Error) -> io::Error {
    let message = format!("failed to {action} `{}`: {error}", path.display());
    io::Error::new(error.kind(), message)
}

/// Creates a private file for reading and writing. Fails if it exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .read(true)
        .create_new(true)
        .mode(FILE_MODE)
        .open(path)
}

/// Makes the entries of a directory durable: created, renamed and removed names.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes the name of a file or directory durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    match parent_of(path) {
        Some(parent) => sync_dir(parent),
        None => sync_dir(Path::new(".")),
    }
}

/// Replaces a file atomically and durably: a crash leaves either the old content or the new.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let staged = path.with_extension("new");
    // A crash may have left a staged file.
    remove_file_if_exists(&staged)?;
    let mut file = create_private_file(&staged)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&staged, path)?;
    sync_parent(path)
}

/// Removes a file, if it exists.
pub fn remove_file_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Runs cleanup on a new thread, because closing a database or unlinking gigabytes would block the
/// task that dropped the last handle. After a failure, the next start removes the leftover files.
pub fn clean_up_in_background(
    cleanup: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> Option<Thread> {
    let report = |error: io::Error| {
        tracing::warn!(%error, "failed to remove obsolete files; the next start removes them");
    };
    let spawned = spawn_thread("raft-clean-up", move || cleanup().unwrap_or_else(report));
    spawned.map_err(report).ok()
}

/// Returns the sorted names in a directory. Bytes that are not UTF-8 are replaced, so such a name
/// never equals one that this crate generates.
pub fn names_in(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Hard-links a file, or copies it if the file system cannot link. A copy is fsynced. A link needs
/// no fsync of its content, because the source file is already durable.
pub fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => Ok(()),
        Err(_) => copy_file(from, to),
    }
}

/// Fails if linking a file in `dir` fails with an error after which RocksDB does not copy it instead.
/// A directory that takes no new file passes, because its next write reports that better.
pub(crate) fn probe_hard_link(dir: &Path) -> io::Result<()> {
    let paths = ["link-probe", "link-probe.new"].map(|name| dir.join(name));
    let remove_both = || {
        paths
            .iter()
            .try_for_each(|path| remove_file_if_exists(path))
    };

    let [file, link] = &paths;
    if remove_both()
        .and_then(|()| create_private_file(file))
        .is_err()
    {
        return Ok(());
    }
    let linked = std::fs::hard_link(file, link);
    remove_both()?;

    match linked {
        Err(error)
            if !matches!(
                Errno::from_io_error(&error),
                Some(Errno::OPNOTSUPP | Errno::XDEV)
            ) =>
        {
            Err(failed("link", file, error))
        }
        _ => Ok(()),
    }
}

/// Creates a private, durable copy of a file.
pub fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    let mut target = create_private_file(to)?;
    io::copy(&mut source, &mut target)?;
    target.sync_all()
}

fn parent_of(path: &Path) -> Option<&Path> {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn replaced_files_are_private_and_whole() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("a/b");
        create_private_dir(&base).unwrap();
        assert_eq!(
            fs::metadata(&base).unwrap().permissions().mode() & 0o777,
            0o700
        );
        let file = base.join("CURRENT");
        // What a crash in the middle of an earlier replacement leaves behind.
        fs::write(file.with_extension("new"), "half").unwrap();
        for content in ["one", "two"] {
            replace_file(&file, content.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), content);
        }
        assert_eq!(
            fs::metadata(&file).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(names_in(&base).unwrap(), ["CURRENT"]);
    }
}
