//! The `file` sink.

use std::io;
use std::os::unix::fs::fchown;

use super::config::FileConfig;
use crate::atomic_file;

/// Checks that the file can be created, so that errors surface at startup and not after the first
/// login.
pub(super) fn check(file: &FileConfig) -> io::Result<()> {
    atomic_file::check(&file.path)
}

/// Writes `text` without a trailing newline.
pub(super) fn write(file: &FileConfig, text: &str) -> io::Result<()> {
    atomic_file::replace(&file.path, text.as_bytes(), file.mode, |new| {
        match (file.owner, file.group) {
            (None, None) => Ok(()),
            (owner, group) => fchown(new, owner, group),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn token_file_is_replaced_with_its_mode_and_no_leftovers() {
        let dir = tempfile::tempdir().unwrap();
        let file = FileConfig {
            path: dir.path().join("token"),
            mode: 0o604,
            owner: None,
            group: None,
        };
        check(&file).unwrap();
        for text in ["hvs.first", "hvs.2"] {
            write(&file, text).unwrap();
            assert_eq!(fs::read_to_string(&file.path).unwrap(), text);
            assert_eq!(fs::metadata(&file.path).unwrap().mode() & 0o777, 0o604);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        let missing_dir = FileConfig {
            path: dir.path().join("no/token"),
            ..file
        };
        assert!(check(&missing_dir).is_err() && write(&missing_dir, "x").is_err());
    }
}
