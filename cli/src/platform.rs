//! The differences between Linux and macOS.

pub(crate) use self::current::*;

#[cfg(target_os = "linux")]
mod current {
    use std::{fs::Metadata, io, path::Path};

    use rustix::fs::{PROC_SUPER_MAGIC, statfs};

    /// The program that opens a URL in the user's browser.
    pub(crate) const BROWSER_LAUNCHER: &str = "xdg-open";
    /// The directory under which this process's descriptors appear.
    pub(crate) const OWN_DESCRIPTORS: &str = "/proc/self";

    /// Returns whether an entry of `directory` refers to an open file, which may have no name.
    pub(crate) fn is_open_file(directory: &Path, entry: &Metadata) -> io::Result<bool> {
        Ok(entry.is_symlink() && statfs(directory)?.f_type == PROC_SUPER_MAGIC)
    }
}

#[cfg(target_os = "macos")]
mod current {
    use std::{fs::Metadata, io, path::Path};

    pub(crate) const BROWSER_LAUNCHER: &str = "open";
    pub(crate) const OWN_DESCRIPTORS: &str = "/dev/fd";

    pub(crate) fn is_open_file(directory: &Path, _: &Metadata) -> io::Result<bool> {
        Ok(directory.canonicalize()? == Path::new(OWN_DESCRIPTORS))
    }
}
