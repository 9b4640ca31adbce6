//! Atomic file replacement. A reader sees either the old or the new content, and never with broader
//! permissions than configured.

use std::fs::{self, File, OpenOptions, Permissions};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Mode of a file while it is being written.
const TEMPORARY_FILE_MODE: u32 = 0o600;

/// Checks that a file can be created next to `path`.
pub(crate) fn check(path: &Path) -> io::Result<()> {
    fs::remove_file(create_temporary(path, TEMPORARY_FILE_MODE)?.0)
}

/// Returns what the umask leaves of `mode` for a new file next to `path`. It creates an empty file,
/// because reading the umask would change it for the other threads.
pub(crate) fn reduced_by_umask(path: &Path, mode: u32) -> io::Result<u32> {
    let (temporary, file) = create_temporary(path, mode)?;
    fs::remove_file(temporary)?;
    Ok(file.metadata()?.permissions().mode() & mode)
}

/// Replaces a file with `text` and `mode`, regardless of the umask. `prepare` runs before the file
/// becomes visible, for example to set its owner. On error, the old file is unchanged.
pub(crate) fn replace(
    path: &Path,
    text: &[u8],
    mode: u32,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let (temporary, mut file) = create_temporary(path, TEMPORARY_FILE_MODE)?;
    let replaced = file.write_all(text).and_then(|()| {
        prepare(&file)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    });
    if replaced.is_err() {
        // Report the first error, not this one.
        let _ = fs::remove_file(&temporary);
    }
    replaced
}

/// Creates a hidden, randomly named file in the same directory.
fn create_temporary(path: &Path, mode: u32) -> io::Result<(PathBuf, File)> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let random = RandomState::new().build_hasher().finish();
    let temporary = path.with_file_name(format!(".{name}.tmp.{random:016x}"));
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&temporary)?;
    Ok((temporary, file))
}
