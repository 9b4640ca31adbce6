//! Protects existing directories from other users. Every file that a node creates is private, so the
//! remaining risk is that another user replaces one, or creates it before the node does.
//!
//! A sticky directory, such as `/tmp`, never changes: it is shared on purpose, and only a file's
//! owner can replace it there. The node checks who owns its entries in such a directory.

use std::{
    fs::Permissions,
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
};

use fs_err as fs;

use super::{layout, vault_data};

/// The mode of new directories: accessible only to the owner.
pub(crate) const DIR_MODE: u32 = 0o700;
const GROUP_AND_OTHER_BITS: u32 = 0o077;
const SHARED_WRITE_BITS: u32 = 0o022;
const WORLD_WRITABLE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// Protects the data directory. Other users keep their access to that of a standalone node.
pub(crate) fn protect_data_dir(data_dir: &Path, is_standalone: bool) -> io::Result<()> {
    if is_standalone {
        make_sticky(data_dir)?;
    } else {
        make_private(data_dir)?;
    }

    if !is_standalone && read_mode(data_dir)? & STICKY != 0 {
        tracing::warn!(
            dir = %data_dir.display(),
            "the data directory is shared with other users, whose files could prevent a start; \
             set its mode to 700"
        );
    }

    check_shared_data_dir(data_dir, is_standalone)
}

/// Fails if another user has created one of the node's entries in a shared data directory. Others can
/// do that at any time, so call this again when the node creates its entries.
pub(crate) fn check_shared_data_dir(data_dir: &Path, is_standalone: bool) -> io::Result<()> {
    if is_standalone {
        check_owners(data_dir, &[vault_data::CORE_DIR])?;
    } else if read_mode(data_dir)? & STICKY == 0 {
        return Ok(());
    }

    check_owners(data_dir, layout::ENTRIES)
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

/// Prevents other users from replacing the node's files in a data directory, in which they can still
/// create their own. Setup scripts often save their files there.
fn make_sticky(data_dir: &Path) -> io::Result<()> {
    let mode = read_mode(data_dir)?;
    if mode & SHARED_WRITE_BITS == 0 || mode & STICKY != 0 {
        return Ok(());
    }

    let sticky = mode | STICKY;
    if let Err(error) = fs::set_permissions(data_dir, Permissions::from_mode(sticky)) {
        return accept_unchanged(data_dir, mode, &error);
    }
    if read_mode(data_dir)? == mode {
        let error = io::Error::other("the file system ignores modes");
        return accept_unchanged(data_dir, mode, &error);
    }

    tracing::warn!(
        dir = %data_dir.display(),
        "changed the data directory's mode from {mode:o} to {sticky:o}, because other users could \
         replace its files"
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

/// Fails if other users can write to a directory, and one of them owns an entry with one of these
/// names. The sticky bit does not prevent that.
pub(crate) fn check_owners(data_dir: &Path, names: &[&str]) -> io::Result<()> {
    let Some(trusted) = trusted_users(data_dir)? else {
        return Ok(());
    };

    for name in names {
        match check_owner(&data_dir.join(name), &trusted) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            checked => checked?,
        }
    }

    Ok(())
}

/// Fails unless an entry of a sticky directory exists and has a trusted owner. No other user can
/// replace it afterwards.
pub(crate) fn check_existing_entry(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|parent| parent.is_dir()) else {
        return Ok(());
    };

    match trusted_users(parent)? {
        Some(trusted) if read_mode(parent)? & STICKY != 0 => check_owner(path, &trusted),
        _ => Ok(()),
    }
}

/// Returns the users who may own the node's entries, or `None` if only the directory's owner can write
/// to it. Root and that owner can replace any entry anyway.
fn trusted_users(dir: &Path) -> io::Result<Option<[u32; 3]>> {
    let metadata = fs::metadata(dir)?;
    let is_shared = metadata.mode() & SHARED_WRITE_BITS != 0;

    Ok(is_shared.then(|| [0, metadata.uid(), rustix::process::geteuid().as_raw()]))
}

fn check_owner(path: &Path, trusted: &[u32]) -> io::Result<()> {
    let owner = fs::symlink_metadata(path)?.uid();
    if trusted.contains(&owner) {
        return Ok(());
    }

    let message = format!(
        "{} belongs to user {owner}, who does not run Tenure, and other users can write to its \
         directory; if Tenure wrote it as that user, change its owner, and otherwise give Tenure a \
         directory of its own",
        path.display()
    );
    Err(io::Error::new(ErrorKind::PermissionDenied, message))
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
    fn a_shared_directory_becomes_sticky() {
        for (before, after) in [
            (0o755, 0o755),
            (0o770, 0o1770),
            (0o777, 0o1777),
            (0o1777, 0o1777),
        ] {
            assert_eq!(mode_after(make_sticky, before), after, "{before:o}");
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
        let log = dir.path().join("log");
        let user = rustix::process::geteuid().as_raw();
        fs::create_dir(&log).unwrap();

        check_owner(&log, &[user]).unwrap();

        let error = check_owner(&log, &[user + 1]).unwrap_err();
        assert!(
            error.to_string().contains("/log belongs to user"),
            "{error}"
        );
    }
}
