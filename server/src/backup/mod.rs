//! Saves and restores snapshots. Any unsealed node can stream a snapshot, and the active node
//! restores one. The pipeline authorizes both, like any other request, and the data here is
//! ciphertext. A restore changes nothing until its final log entry.

mod archive;
mod forward;
mod keyring;
mod restore;
mod save;
mod schedule;

pub use tenure_raft::backup::{BackupFrame, Decoder, FormatError, Summary};

pub use self::{
    archive::{Unpacker, pack},
    restore::{SnapshotUpload, restore, restore_locally},
    save::{Frames, SnapshotSaver},
    schedule::Scheduler,
};
