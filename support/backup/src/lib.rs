//! The snapshot file, and the archive in which the HTTP API sends it. This crate needs no storage
//! engine, so that a CLI without the server can verify snapshots.

mod archive;
mod format;

pub use self::{
    archive::{Unpacker, pack},
    format::{
        BACKUP_FRAME_BYTES_MAX, BackupFrame, Decoder, Encoder, FormatError, RECORDS_TAG, Summary,
        decode_records_frame, is_backed_up,
    },
};
