//! Replaces a file in one step. A reader sees the old text or the new one, and never with wider permissions than it
//! shall have.

use std::fs::{self, File, OpenOptions, Permissions};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Only the agent can read a file until it is complete.
const PRIVATE: u32 = 0o600;

/// Finds out whether a file can be made there.
pub(crate) fn check(path: &Path) -> io::Result<()> {
    fs::remove_file(create_beside(path)?.0)
}

/// Gives a file this text and this mode, whatever the umask says. `prepare` sees the new file before anybody else does,
/// to set its owner. After an error the old file is as it was.
pub(crate) fn replace(
    path: &Path,
    text: &[u8],
    mode: u32,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let (aside, mut file) = create_beside(path)?;
    let replaced = file.write_all(text).and_then(|()| {
        prepare(&file)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(&aside, path)
    });
    if replaced.is_err() {
        // The first error is the one to tell.
        let _ = fs::remove_file(&aside);
    }
    replaced
}

/// Makes a hidden file in the same folder, under a name that nobody has.
fn create_beside(path: &Path) -> io::Result<(PathBuf, File)> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let chance = RandomState::new().build_hasher().finish();
    let aside = path.with_file_name(format!(".{name}.tmp.{chance:016x}"));
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(PRIVATE)
        .open(&aside)?;
    Ok((aside, file))
}
