//! Backups: the application layer's encrypted records as one file. A backup never contains this
//! crate's own records, because members, node IDs and join tokens belong to a cluster and not to
//! its data.
//!
//! - [`tenure_backup`]: the file format, with an incremental encoder and decoder.
//! - [`save()`]: streams a view as frames.
//! - [`staging`]: stores a file's chunks until the restore is activated.
//! - [`StagedRecords`]: reads a staged file's records by key.

mod save;
mod staged_records;
pub(crate) mod staging;

pub(crate) use tenure_backup::is_backed_up;
pub use tenure_backup::{BackupFrame, Decoder, FormatError, Summary};

pub(crate) use self::staged_records::FrameIndex;
pub use self::{
    save::{SaveError, save, save_with_idle_timeout},
    staged_records::StagedRecords,
};
