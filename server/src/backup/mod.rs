//! Saves and restores snapshots. Any unsealed node can stream a snapshot, and the active node
//! restores one. The pipeline authorizes both, like any other request, and the data here is
//! ciphertext. A restore changes nothing until its final log entry.
//!
//! Only verification and a restore's corrections decrypt a snapshot, with the keys of a node or of the
//! snapshot itself.

mod content;
mod correct;
mod forward;
mod keyring;
mod offline;
mod restore;
mod save;
mod schedule;
mod seal_revisions;
mod staged;

pub use tenure_backup::{BackupFrame, Decoder, FormatError, Summary, Unpacker};

pub use self::{
    content::{ContentCheck, ContentError},
    keyring::SealRecords,
    offline::{SnapshotKeys, SnapshotSeal, UnsealError},
    restore::{SnapshotUpload, restore, restore_locally},
    save::{Frames, SnapshotSaver},
    schedule::Scheduler,
};
use crate::error::Error;

/// Packs a snapshot into the archive that Vault's clients expect.
pub fn pack(frames: Frames) -> Frames {
    tenure_backup::pack(frames, |_| {
        Error::internal("failed to write the snapshot archive").into()
    })
}
