//! Detects the storage of Vault or OpenBao. A node that started on it would report that it is not
//! initialized, and a typical entrypoint would then overwrite the only keys to that data.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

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
