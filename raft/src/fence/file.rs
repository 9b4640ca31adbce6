//! The `fenced` file, which holds a node's signed receipt. The node is fenced if the file exists,
//! whatever its content.

use std::{io, path::Path};

use bytes::Bytes;

use crate::{
    data_dir::{files, layout::FENCED_FILE},
    identity,
    limits::FENCE_CLUSTER_VERSION,
};

pub(crate) fn save(data_dir: &Path, receipt: &[u8]) -> io::Result<()> {
    // The node may have missed the raise, and earlier releases would ignore the file.
    identity::require_cluster_version(data_dir, FENCE_CLUSTER_VERSION).map_err(io::Error::other)?;

    files::replace_file(&data_dir.join(FENCED_FILE), receipt)
}

pub(crate) fn load(data_dir: &Path) -> io::Result<Option<Bytes>> {
    match fs_err::read(data_dir.join(FENCED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        receipt => Ok(Some(receipt?.into())),
    }
}

pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    files::remove_file_if_exists(&data_dir.join(FENCED_FILE))?;
    files::sync_dir(data_dir)
}
