//! The empty file `removed`, in which a member remembers its removal. Its log usually still lists
//! it, because the leader stops replicating first.

use std::{io, path::Path};

use crate::{files, identity, limits::REMOVAL_CLUSTER_VERSION};

const FILE: &str = "removed";

pub(crate) fn store(data_dir: &Path) -> io::Result<()> {
    // The node may have missed the raise, and earlier releases would ignore the file.
    identity::require_cluster_version(data_dir, REMOVAL_CLUSTER_VERSION)
        .map_err(io::Error::other)?;

    files::replace_file(&data_dir.join(FILE), &[])
}

pub(crate) fn is_stored(data_dir: &Path) -> io::Result<bool> {
    fs_err::exists(data_dir.join(FILE))
}

pub(crate) fn clear(data_dir: &Path) -> io::Result<()> {
    files::remove_file_if_exists(&data_dir.join(FILE))?;
    files::sync_dir(data_dir)
}
