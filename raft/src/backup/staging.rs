//! Stores the chunks of an uploaded backup until the restore is activated, which replaces the state
//! with the backup's records. Chunks have their own tag (first key byte) and are replicated through
//! the log, so a node that was down receives them too. Activation does not copy them to the new
//! state database.

use std::ops::Range;

use bytes::Bytes;

use super::{BackupFrame, Decoder, FormatError, Summary};
use crate::view::{View, ViewError};

/// Key tag of staged chunks.
pub(crate) const TAG: u8 = 3;
/// Key range of the staged chunks of all restores.
pub(crate) const RANGE: (&[u8], &[u8]) = (&[TAG], &[TAG + 1]);

/// The random ID of a restore.
pub(crate) type RestoreId = [u8; 16];

/// Returns the key of a chunk.
pub(crate) fn key(restore: &RestoreId, chunk: u64) -> Bytes {
    let mut key = Vec::with_capacity(1 + restore.len() + 8);
    key.push(TAG);
    key.extend_from_slice(restore);
    key.extend_from_slice(&chunk.to_be_bytes());
    key.into()
}

/// Returns the key of a chunk of corrections. These follow all chunks of the file.
pub(crate) fn correction_key(restore: &RestoreId, chunk: u64) -> Bytes {
    key(restore, 1 << 63 | chunk)
}

/// An error from reading staged chunks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StagedError {
    /// The chunks do not form a valid backup file.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A chunk is missing.
    #[error("chunk {0} of the snapshot is missing")]
    Missing(u64),
    /// Reading the state failed.
    #[error(transparent)]
    View(#[from] ViewError),
}

/// Reads a restore's chunks in order and passes each frame to `visit`, with its offsets in the
/// file. Holds one chunk and one frame in memory at a time. Blocks.
pub(crate) fn read<E: From<StagedError>>(
    view: &View,
    restore: &RestoreId,
    chunks: u64,
    mut visit: impl FnMut(BackupFrame, Range<u64>) -> Result<(), E>,
) -> Result<Summary, E> {
    let mut decoder = Decoder::default();
    let mut start = 0;
    for chunk in 0..chunks {
        let record = view
            .get_uncached(&key(restore, chunk))
            .map_err(StagedError::from)?
            .ok_or(StagedError::Missing(chunk))?;
        decoder.push(&record.value);
        while let Some(frame) = decoder.next_frame().map_err(StagedError::from)? {
            let end = decoder.position();
            visit(frame, start..end)?;
            start = end;
        }
    }
    Ok(decoder.finish().map_err(StagedError::from)?)
}
