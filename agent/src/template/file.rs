//! Writes a template's file atomically. Readers see the old or the new content, always with the
//! right mode and owner.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use super::config::Destination;
use crate::atomic_file;

/// Default mode of a new file, as in Vault Agent.
const DEFAULT_MODE: u32 = 0o644;

/// Writes `text` unless the file already has this content, mode and owner. Returns whether the
/// content changed.
///
/// # Errors
/// A file operation failed. The file is unchanged.
pub(super) fn write(to: &Destination, text: &[u8]) -> io::Result<bool> {
    let before = match fs::metadata(&to.path) {
        Ok(before) => Some(before),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let is_same = before.is_some() && fs::read(&to.path)? == text;
    if is_same
        && before
            .as_ref()
            .is_some_and(|file| has_configured_metadata(file, to))
    {
        return Ok(false);
    }
    if to.create_dirs
        && before.is_none()
        && let Some(dir) = to.path.parent()
    {
        fs::create_dir_all(dir)?;
    }
    let mode = to
        .mode
        .or(before.as_ref().map(permission_bits))
        .unwrap_or(DEFAULT_MODE);
    atomic_file::replace(&to.path, text, mode, |new| {
        set_owner(new, to, before.as_ref())?;
        match to.backup && before.is_some() && !is_same {
            true => back_up(&to.path),
            false => Ok(()),
        }
    })?;
    Ok(!is_same)
}

fn permission_bits(file: &Metadata) -> u32 {
    file.mode() & 0o7777
}

/// Returns whether a file has the configured mode and owner.
fn has_configured_metadata(file: &Metadata, to: &Destination) -> bool {
    let pairs = [
        (to.mode, permission_bits(file)),
        (to.user, file.uid()),
        (to.group, file.gid()),
    ];
    pairs
        .iter()
        .all(|(configured, found)| configured.is_none_or(|configured| configured == *found))
}

/// Sets the file's owner. Keeping the previous owner is best effort, because it requires root.
fn set_owner(file: &File, to: &Destination, before: Option<&Metadata>) -> io::Result<()> {
    if let Some(before) = before {
        let _ = fchown(file, Some(before.uid()), Some(before.gid()));
    }
    match (to.user, to.group) {
        (None, None) => Ok(()),
        (user, group) => fchown(file, user, group),
    }
}

/// Hard-links the current file as its backup.
fn back_up(path: &Path) -> io::Result<()> {
    let (backup, temporary) = (with_suffix(path, ".bak"), with_suffix(path, ".bak.new"));
    let _ = fs::remove_file(&temporary);
    fs::hard_link(path, &temporary)?;
    fs::rename(&temporary, &backup)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn destination(path: PathBuf) -> Destination {
        Destination {
            path,
            create_dirs: true,
            mode: None,
            user: None,
            group: None,
            backup: true,
        }
    }

    #[test]
    fn a_file_is_written_when_its_text_changes() {
        let dir = tempfile::tempdir().unwrap();
        let mut to = destination(dir.path().join("a/b/file"));
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        assert!(write(&to, b"one").unwrap());
        assert_eq!(mode(&to.path), 0o644);
        assert!(!write(&to, b"one").unwrap());

        // An existing mode is preserved unless the template sets one.
        fs::set_permissions(&to.path, Permissions::from_mode(0o600)).unwrap();
        assert!(write(&to, b"two").unwrap());
        assert_eq!(mode(&to.path), 0o600);
        to.mode = Some(0o440);
        assert!(write(&to, b"three").unwrap());
        assert_eq!(mode(&to.path), 0o440);
        // A new mode is applied even if the content is unchanged.
        to.mode = Some(0o400);
        assert!(!write(&to, b"three").unwrap());
        assert_eq!(mode(&to.path), 0o400);
        assert_eq!(fs::read(with_suffix(&to.path, ".bak")).unwrap(), b"two");
        assert_eq!(fs::read(&to.path).unwrap(), b"three");
        assert_eq!(fs::read_dir(dir.path().join("a/b")).unwrap().count(), 2);
    }

    #[test]
    fn failed_write_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let to = destination(dir.path().join("taken"));
        fs::create_dir(&to.path).unwrap();
        assert!(write(&to, b"text").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
