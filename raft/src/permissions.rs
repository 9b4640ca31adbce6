//! Protects existing directories from other users. Every file that a node creates is private, so the
//! remaining risk is that another user replaces one.
//!
//! A sticky directory, such as `/tmp`, never changes: it is shared on purpose, and only a file's
//! owner can replace it there.

use std::{
    fs::Permissions,
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
};

use fs_err as fs;

/// The mode of new directories: accessible only to the owner.
pub(crate) const DIR_MODE: u32 = 0o700;
const GROUP_AND_OTHER_BITS: u32 = 0o077;
const GROUP_WRITABLE: u32 = 0o020;
const WORLD_WRITABLE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// The entries that a node reads from its data directory.
const NODE_ENTRIES: [&str; 16] = [
    "complete-until",
    "damaged-log",
    "damaged-state",
    "fenced",
    "first-members",
    "founder.key",
    "identity.crt",
    "identity.key",
    "incoming",
    "log",
    "marker",
    "node",
    "removed",
    "repaired",
    "snapshots",
    "state",
];

/// Protects the data directory. Other users can still read that of a standalone node.
pub(crate) fn protect_data_dir(data_dir: &Path, is_standalone: bool) -> io::Result<()> {
    let metadata = fs::metadata(data_dir)?;
    let is_sticky = metadata.mode() & STICKY != 0;

    if metadata.mode() & WORLD_WRITABLE != 0 && (is_sticky || is_standalone) {
        // Root and the directory's owner can replace any entry anyway.
        let trusted = [0, metadata.uid(), rustix::process::geteuid().as_raw()];
        check_owner_of_entries(data_dir, &trusted)?;
    }

    if is_standalone {
        protect_shared(data_dir)
    } else {
        make_private(data_dir)
    }
}

/// Makes a directory accessible only to its owner.
pub(crate) fn make_private(path: &Path) -> io::Result<()> {
    let mode = read_mode(path)?;
    if mode & GROUP_AND_OTHER_BITS == 0 || mode & STICKY != 0 {
        return Ok(());
    }

    fs::set_permissions(path, Permissions::from_mode(DIR_MODE))
        .or_else(|error| accept_unchanged(path, mode, &error))
}

/// Prevents other users from replacing the node's files in a data directory, which they can still
/// read. Containers often share such a volume to pass files to each other.
fn protect_shared(data_dir: &Path) -> io::Result<()> {
    let mode = read_mode(data_dir)?;
    let tightened = mode & !(GROUP_WRITABLE | WORLD_WRITABLE);
    if mode == tightened || mode & STICKY != 0 {
        return Ok(());
    }

    if let Err(error) = fs::set_permissions(data_dir, Permissions::from_mode(tightened)) {
        return accept_unchanged(data_dir, mode, &error);
    }
    if read_mode(data_dir)? == mode {
        let error = io::Error::other("the file system ignores modes");
        return accept_unchanged(data_dir, mode, &error);
    }

    tracing::warn!(
        dir = %data_dir.display(),
        "changed the data directory's mode from {mode:o} to {tightened:o}, because other users could \
         replace its files; if they must write there, set the mode to {:o}",
        mode | STICKY
    );
    Ok(())
}

fn read_mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.mode() & 0o7777)
}

/// Fails if any user can write to a directory whose mode cannot be changed. Otherwise only warns,
/// because a mounted volume often has another owner, and grants the node access through its group.
fn accept_unchanged(path: &Path, mode: u32, error: &io::Error) -> io::Result<()> {
    if mode & WORLD_WRITABLE != 0 {
        let message = format!(
            "{}: the directory is world-writable and its permissions cannot be changed; make \
             Tenure's user its owner ({error})",
            path.display()
        );
        return Err(io::Error::new(ErrorKind::PermissionDenied, message));
    }

    tracing::warn!(
        dir = %path.display(), %error,
        "the directory is accessible to other users, and its permissions cannot be changed"
    );
    Ok(())
}

/// Fails if another user has created one of the node's entries. The sticky bit does not prevent that.
fn check_owner_of_entries(data_dir: &Path, trusted: &[u32]) -> io::Result<()> {
    for path in NODE_ENTRIES.map(|name| data_dir.join(name)) {
        let owner = match fs::symlink_metadata(&path) {
            Ok(metadata) => metadata.uid(),
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };

        if !trusted.contains(&owner) {
            let message = format!(
                "{} belongs to user {owner}, who does not run Tenure, and any user can write \
                 to the data directory; give Tenure a directory of its own",
                path.display()
            );
            return Err(io::Error::new(ErrorKind::PermissionDenied, message));
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode_after(protect: fn(&Path) -> io::Result<()>, mode: u32) -> u32 {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(mode)).unwrap();

        protect(dir.path()).unwrap();
        read_mode(dir.path()).unwrap()
    }

    #[test]
    fn a_directory_becomes_private_unless_it_is_sticky() {
        for (before, after) in [(0o755, 0o700), (0o777, 0o700), (0o1777, 0o1777)] {
            assert_eq!(mode_after(make_private, before), after, "{before:o}");
        }
    }

    #[test]
    fn a_shared_directory_loses_only_the_write_access_of_others() {
        for (before, after) in [
            (0o755, 0o755),
            (0o770, 0o750),
            (0o777, 0o755),
            (0o1777, 0o1777),
        ] {
            assert_eq!(mode_after(protect_shared, before), after, "{before:o}");
        }
    }

    #[test]
    fn an_unchangeable_mode_is_an_error_only_if_anyone_can_write() {
        let error = ErrorKind::PermissionDenied.into();

        for (mode, is_accepted) in [
            (0o777, false),
            (0o702, false),
            (0o2770, true),
            (0o755, true),
        ] {
            let result = accept_unchanged(Path::new("data"), mode, &error);
            assert_eq!(result.is_ok(), is_accepted, "{mode:o}");
        }
    }

    #[test]
    fn another_user_must_not_own_an_entry_of_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let user = rustix::process::geteuid().as_raw() + 1;

        fs::write(dir.path().join("keys.json"), "").unwrap();
        check_owner_of_entries(dir.path(), &[user]).unwrap();

        fs::create_dir(dir.path().join("log")).unwrap();
        let error = check_owner_of_entries(dir.path(), &[user]).unwrap_err();
        assert!(
            error.to_string().contains("/log belongs to user"),
            "{error}"
        );
    }
}
