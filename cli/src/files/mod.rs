//! Opens the files that arguments name: regular files, symbolic links, pipes, devices and inherited
//! descriptors. Only a regular file is ever replaced, and never the link that leads to it.

mod input;
mod output;
mod target;

use std::{
    fs::{self, File, Metadata},
    io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::Path,
};

pub(crate) use self::{
    input::{FileCursor, open_input},
    output::{OutputFile, rewrite},
    target::Target,
};

/// Returns whether an argument is `-`, which means standard input or standard output.
pub(crate) fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns an unbuffered handle for an open descriptor, such as standard output.
pub(crate) fn duplicate(descriptor: impl AsFd) -> io::Result<File> {
    descriptor.as_fd().try_clone_to_owned().map(File::from)
}

/// Returns the device and inode numbers, which identify a file or a pipe under any name.
pub(crate) fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

/// Returns whether a file is `/dev/null`.
pub(crate) fn is_null(metadata: &Metadata) -> bool {
    fs::metadata("/dev/null").is_ok_and(|null| identity(&null) == identity(metadata))
}
