//! Finds the file that a path leads to, without opening the path: that would block on a FIFO.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    os::{
        fd::{BorrowedFd, RawFd},
        unix::fs::MetadataExt,
    },
    path::{Path, PathBuf},
};

use rustix::{
    io::{Errno, FdFlags, fcntl_getfd},
    process::geteuid,
};

use crate::platform;

/// The mode bits of a directory such as `/tmp`: sticky and world-writable.
const SHARED_MODE: u32 = 0o1002;
/// The longest chain of symbolic links that is followed, as in Linux.
const LINKS_MAX: usize = 40;

/// The file at the end of a path's symbolic links.
pub(crate) enum Target {
    /// A regular file, which may not exist yet.
    Regular(PathBuf),
    /// A duplicate of an inherited descriptor, such as `/dev/stdout` or `/dev/fd/3`. Opening the
    /// path instead would lose the offset, and fail for a socket or another user's pipe.
    Descriptor(File),
    /// Anything else, such as a FIFO, a device or another process's descriptor.
    Special,
}

impl Target {
    /// Follows the links of `path`, including one whose target does not exist.
    pub(crate) fn resolve(path: &Path) -> io::Result<Self> {
        let mut path = path.to_owned();

        for _ in 0..=LINKS_MAX {
            let entry = match fs::symlink_metadata(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return Ok(Self::Regular(path));
                }
                result => result?,
            };

            let directory = parent_directory(&path);
            if platform::is_open_file(directory, &entry)? {
                return Ok(inherited_descriptor(&path)?.map_or(Self::Special, Self::Descriptor));
            }
            if entry.is_file() {
                return Ok(Self::Regular(path));
            }
            if !entry.is_symlink() {
                return Ok(Self::Special);
            }

            check_link_owner(&entry, &fs::metadata(directory)?)?;
            path = directory.join(fs::read_link(&path)?);
        }

        Err(Errno::LOOP.into())
    }
}

/// Returns the directory that contains `path`.
pub(super) fn parent_directory(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Applies the rule of `fs.protected_symlinks`, so that another user's link in a directory such as
/// `/tmp` cannot redirect a write.
fn check_link_owner(link: &Metadata, directory: &Metadata) -> io::Result<()> {
    let is_shared = directory.mode() & SHARED_MODE == SHARED_MODE;
    let is_trusted = [geteuid().as_raw(), directory.uid()].contains(&link.uid());

    if is_shared && !is_trusted {
        return Err(io::Error::other(
            "it is another user's symbolic link in a world-writable directory",
        ));
    }

    Ok(())
}

/// Duplicates the descriptor that an existing link refers to, if it belongs to this process.
fn inherited_descriptor(link: &Path) -> io::Result<Option<File>> {
    let directory = fs::canonicalize(parent_directory(link))?;
    let is_own = directory.starts_with(fs::canonicalize(platform::OWN_DESCRIPTORS)?);
    let name = link.file_name().unwrap_or_default().to_string_lossy();
    let Some(number) = name.parse::<RawFd>().ok().filter(|_| is_own) else {
        return Ok(None);
    };

    // SAFETY: the link exists, so the descriptor is open. The CLI closes no inherited descriptor,
    // and only the flags of any other are read.
    #[allow(unsafe_code)]
    let descriptor = unsafe { BorrowedFd::borrow_raw(number) };

    // The caller did not pass such a descriptor: it is one of the async runtime's.
    if fcntl_getfd(descriptor)?.contains(FdFlags::CLOEXEC) {
        return Err(Errno::BADF.into());
    }

    super::duplicate(descriptor).map(Some)
}
