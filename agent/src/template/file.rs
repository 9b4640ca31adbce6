//! Writes a template's file atomically. Readers see the old or the new content, always with the
//! right mode and owner.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use tenure_edge::config::{group_id, user_id};

use super::config::Destination;
use super::language::ExtraFile;
use crate::atomic_file;

/// Mode of a new file before the umask is applied.
const DEFAULT_MODE: u32 = 0o640;
/// Mode of a new directory before the umask is applied, as in Vault Agent.
const DIRECTORY_MODE: u32 = 0o755;

/// Writes `text` unless the file already has this content, mode and owner. Returns whether the
/// content changed.
///
/// # Errors
/// A file operation failed. The file is unchanged.
pub(super) fn write(destination: &Destination, text: &[u8]) -> io::Result<bool> {
    let existing = match fs::metadata(&destination.path) {
        Ok(existing) => Some(existing),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };

    let is_same = existing.is_some() && fs::read(&destination.path)? == text;
    if is_same
        && existing
            .as_ref()
            .is_some_and(|file| has_configured_metadata(file, destination))
    {
        return Ok(false);
    }

    if destination.create_dirs
        && existing.is_none()
        && let Some(dir) = destination.path.parent()
    {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(dir)?;
    }

    let mode = match destination.mode.or(existing.as_ref().map(permission_bits)) {
        Some(mode) => mode,
        None => atomic_file::reduced_by_umask(&destination.path, DEFAULT_MODE)?,
    };
    atomic_file::replace(&destination.path, text, mode, |new| {
        set_owner(new, destination, existing.as_ref())?;
        if destination.backup && existing.is_some() && !is_same {
            back_up(&destination.path)
        } else {
            Ok(())
        }
    })?;

    Ok(!is_same)
}

/// Writes the files of `writeToFile`, each like [`write()`]. Returns whether any content changed.
///
/// # Errors
/// An owner is unknown or a file operation failed. Earlier files have been written.
pub(super) fn write_extra(files: Vec<ExtraFile>) -> Result<bool, String> {
    let mut changed = false;
    for file in files {
        let failed = |error: io::Error| format!("failed to write {}: {error}", file.path.display());
        let resolve = |name: &str, id: fn(&str) -> Result<u32, String>| {
            (!name.is_empty()).then(|| id(name)).transpose()
        };
        let destination = Destination {
            path: file.path.clone(),
            create_dirs: true,
            mode: Some(file.mode),
            user: resolve(&file.user, user_id)?,
            group: resolve(&file.group, group_id)?,
            backup: false,
        };

        let mut content = match file.appends.then(|| fs::read(&file.path)) {
            Some(Ok(existing)) => existing,
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed(error));
            }
            _ => Vec::new(),
        };
        content.extend(&file.content);
        changed |= write(&destination, &content).map_err(failed)?;
    }

    Ok(changed)
}

fn permission_bits(file: &Metadata) -> u32 {
    file.mode() & 0o7777
}

/// Returns whether a file has the configured mode and owner.
fn has_configured_metadata(file: &Metadata, destination: &Destination) -> bool {
    let pairs = [
        (destination.mode, permission_bits(file)),
        (destination.user, file.uid()),
        (destination.group, file.gid()),
    ];
    pairs
        .iter()
        .all(|(configured, found)| configured.is_none_or(|configured| configured == *found))
}

/// Sets the file's owner. Keeping the previous owner is best effort, because it requires root.
fn set_owner(
    file: &File,
    destination: &Destination,
    existing: Option<&Metadata>,
) -> io::Result<()> {
    if let Some(existing) = existing {
        let _ = fchown(file, Some(existing.uid()), Some(existing.gid()));
    }
    match (destination.user, destination.group) {
        (None, None) => Ok(()),
        (user, group) => fchown(file, user, group),
    }
}

/// Hard-links the current file as its backup.
fn back_up(path: &Path) -> io::Result<()> {
    let backup = with_suffix(path, ".bak");
    let temporary = with_suffix(path, ".bak.new");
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
        let mut target = destination(dir.path().join("a/b/file"));
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        assert!(write(&target, b"one").unwrap());
        let ordinary = dir.path().join("ordinary");
        fs::write(&ordinary, "").unwrap();
        assert_eq!(mode(&target.path), mode(&ordinary) & 0o640);
        assert!(!write(&target, b"one").unwrap());

        // An existing mode is preserved unless the template sets one.
        fs::set_permissions(&target.path, Permissions::from_mode(0o600)).unwrap();
        assert!(write(&target, b"two").unwrap());
        assert_eq!(mode(&target.path), 0o600);
        target.mode = Some(0o440);
        assert!(write(&target, b"three").unwrap());
        assert_eq!(mode(&target.path), 0o440);
        // A new mode is applied even if the content is unchanged.
        target.mode = Some(0o400);
        assert!(!write(&target, b"three").unwrap());
        assert_eq!(mode(&target.path), 0o400);
        assert_eq!(fs::read(with_suffix(&target.path, ".bak")).unwrap(), b"two");
        assert_eq!(fs::read(&target.path).unwrap(), b"three");
        assert_eq!(fs::read_dir(dir.path().join("a/b")).unwrap().count(), 2);
    }

    #[test]
    fn failed_write_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let target = destination(dir.path().join("taken"));
        fs::create_dir(&target.path).unwrap();
        assert!(write(&target, b"text").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
