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
const MODE: u32 = 0o644;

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
    if is_same && before.as_ref().is_some_and(|file| is_as_asked(file, to)) {
        return Ok(false);
    }
    if to.with_folder
        && before.is_none()
        && let Some(folder) = to.path.parent()
    {
        fs::create_dir_all(folder)?;
    }
    let mode = to.mode.or(before.as_ref().map(mode_of)).unwrap_or(MODE);
    atomic_file::replace(&to.path, text, mode, |new| {
        own(new, to, before.as_ref())?;
        match to.backup && before.is_some() && !is_same {
            true => keep(&to.path),
            false => Ok(()),
        }
    })?;
    Ok(!is_same)
}

fn mode_of(file: &Metadata) -> u32 {
    file.mode() & 0o7777
}

/// Returns whether a file has the configured mode and owner.
fn is_as_asked(file: &Metadata, to: &Destination) -> bool {
    let pairs = [
        (to.mode, mode_of(file)),
        (to.user, file.uid()),
        (to.group, file.gid()),
    ];
    pairs
        .iter()
        .all(|(asked, found)| asked.is_none_or(|asked| asked == *found))
}

/// Sets the file's owner. Keeping the previous owner is best effort, because it requires root.
fn own(file: &File, to: &Destination, before: Option<&Metadata>) -> io::Result<()> {
    if let Some(before) = before {
        let _ = fchown(file, Some(before.uid()), Some(before.gid()));
    }
    match (to.user, to.group) {
        (None, None) => Ok(()),
        (user, group) => fchown(file, user, group),
    }
}

/// Hard-links the current file as its backup.
fn keep(path: &Path) -> io::Result<()> {
    let (backup, aside) = (beside(path, ".bak"), beside(path, ".bak.new"));
    let _ = fs::remove_file(&aside);
    fs::hard_link(path, &aside)?;
    fs::rename(&aside, &backup)
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(ending);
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
            with_folder: true,
            mode: None,
            user: None,
            group: None,
            backup: true,
        }
    }

    #[test]
    fn a_file_is_written_when_its_text_changes() {
        let folder = tempfile::tempdir().unwrap();
        let mut to = destination(folder.path().join("a/b/file"));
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
        assert_eq!(fs::read(beside(&to.path, ".bak")).unwrap(), b"two");
        assert_eq!(fs::read(&to.path).unwrap(), b"three");
        assert_eq!(fs::read_dir(folder.path().join("a/b")).unwrap().count(), 2);
    }

    #[test]
    fn nothing_is_left_of_a_file_that_cannot_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let to = destination(folder.path().join("taken"));
        fs::create_dir(&to.path).unwrap();
        assert!(write(&to, b"text").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
