//! The files by which Vault, OpenBao and setup scripts recognize initialized storage.
//!
//! A typical entrypoint initializes a server that seems empty, and overwrites the only keys to the data.
//! So a node does not start on their storage, and a standalone node marks its own storage as they do.
//! Marking never overwrites a file or follows a link.

use std::{
    fs::File,
    io::{self, ErrorKind, Write},
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, Mode, OFlags},
    io::Errno,
};

use crate::data_dir::{files, permissions};

/// The directory of the markers.
pub(crate) const CORE_DIR: &str = "core";
/// Scripts that run as other users must see the markers.
const CORE_DIR_MODE: Mode = Mode::from_raw_mode(0o755);
const MARKER_MODE: Mode = Mode::from_raw_mode(0o644);

/// The names and contents of the markers, which hold no key. Vault reads `Value`, which is the base64 of
/// `{"type":"shamir","secret_shares":1,"secret_threshold":1}` and of `tenure`.
const MARKERS: [(&str, &str); 2] = [
    (
        "_seal-config",
        r#"{"Value":"eyJ0eXBlIjoic2hhbWlyIiwic2VjcmV0X3NoYXJlcyI6MSwic2VjcmV0X3RocmVzaG9sZCI6MX0=","Comment":"This directory holds the data of Tenure."}"#,
    ),
    (
        "_keyring",
        r#"{"Value":"dGVudXJl","Comment":"This directory holds the data of Tenure."}"#,
    ),
];

/// Files of their `raft` and `file` storage.
const FILES: [&str; 4] = [
    "vault.db",
    "raft/raft.db",
    "core/_keyring",
    "core/_seal-config",
];

/// Returns a file of such storage in `data_dir`. Fails if one could exist but is not accessible.
pub(crate) fn find(data_dir: &Path) -> io::Result<Option<PathBuf>> {
    for path in FILES.map(|name| data_dir.join(name)) {
        match fs_err::symlink_metadata(&path) {
            Ok(_) => return Ok(Some(path)),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Err(error),
        }
    }

    Ok(None)
}

/// Creates the markers that are missing in `data_dir`.
pub(crate) fn mark_initialized(data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(CORE_DIR);
    let dir =
        open_core_dir(&path).map_err(|error| files::failed("open directory", &path, error))?;

    permissions::check_owners(data_dir, &[CORE_DIR])?;

    for (name, content) in MARKERS {
        create_marker(&dir, name, content)
            .map_err(|error| files::failed("create", &path.join(name), error))?;
    }

    Ok(())
}

fn open_core_dir(path: &Path) -> io::Result<OwnedFd> {
    let is_new = match rustix::fs::mkdir(path, CORE_DIR_MODE) {
        Ok(()) => true,
        Err(Errno::EXIST) => false,
        Err(error) => return Err(error.into()),
    };

    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let dir = rustix::fs::open(path, flags, Mode::empty())?;
    if is_new {
        // The umask may have removed bits. Some file systems have no modes.
        let _ = rustix::fs::fchmod(&dir, CORE_DIR_MODE);
        files::sync_parent(path)?;
    }

    Ok(dir)
}

fn create_marker(dir: &OwnedFd, name: &str, content: &str) -> io::Result<()> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = match rustix::fs::openat(dir, name, flags, MARKER_MODE) {
        Ok(file) => File::from(file),
        Err(Errno::EXIST) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let _ = rustix::fs::fchmod(&file, MARKER_MODE);

    let written = file.write_all(content.as_bytes());
    if let Err(error) = written.and_then(|()| file.sync_all()) {
        // Scripts ignore an empty marker, and no later start would replace it.
        let _ = rustix::fs::unlinkat(dir, name, AtFlags::empty());
        return Err(error);
    }

    Ok(rustix::fs::fsync(dir)?)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn an_existing_marker_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let core = dir.path().join(CORE_DIR);
        fs::create_dir(&core).unwrap();
        fs::write(core.join("_keyring"), "vault").unwrap();

        mark_initialized(dir.path()).unwrap();

        assert_eq!(fs::read_to_string(core.join("_keyring")).unwrap(), "vault");
        assert!(core.join("_seal-config").is_file());
    }

    #[test]
    fn no_link_is_followed() {
        let [data, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let core = data.path().join(CORE_DIR);

        symlink(elsewhere.path(), &core).unwrap();
        mark_initialized(data.path()).unwrap_err();

        fs::remove_file(&core).unwrap();
        fs::create_dir(&core).unwrap();
        symlink(elsewhere.path().join("file"), core.join("_keyring")).unwrap();
        mark_initialized(data.path()).unwrap();

        assert_eq!(files::names_in(elsewhere.path()).unwrap(), [""; 0]);
    }
}
