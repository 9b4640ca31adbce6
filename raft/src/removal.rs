//! The empty file `removed`, in which a member remembers its removal. Its log usually still lists
//! it, because the leader stops replicating first.

use std::{io, path::Path};

use tonic::Status;

use crate::{
    data_dir::{files, layout::REMOVED_FILE},
    identity,
    limits::REMOVAL_CLUSTER_VERSION,
    peer_server::committed_removal,
};

/// Returns whether a peer's rejection shows that a node's own cluster committed its removal, given
/// that node's last membership and recovery. A recovered node, or one that was started from an old
/// disk, also reports its peers as removed. That must not be stored, because they may be needed as
/// voters or as the next survivor.
pub(crate) fn is_proven(rejection: &Status, membership_index: u64, last_recovery: u64) -> bool {
    committed_removal(rejection).is_some_and(|removal| {
        removal.membership_index >= membership_index && removal.last_recovery == last_recovery
    })
}

pub(crate) fn store(data_dir: &Path) -> io::Result<()> {
    // The node may have missed the raise, and earlier releases would ignore the file.
    identity::require_cluster_version(data_dir, REMOVAL_CLUSTER_VERSION)
        .map_err(io::Error::other)?;

    files::replace_file(&data_dir.join(REMOVED_FILE), &[])
}

pub(crate) fn is_stored(data_dir: &Path) -> io::Result<bool> {
    fs_err::exists(data_dir.join(REMOVED_FILE))
}

pub(crate) fn clear(data_dir: &Path) -> io::Result<()> {
    files::remove_file_if_exists(&data_dir.join(REMOVED_FILE))?;
    files::sync_dir(data_dir)
}
