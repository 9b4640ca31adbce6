//! Backups: the application layer's encrypted records as one file. A backup never contains this
//! crate's own records, because members, node IDs and join tokens belong to a cluster and not to
//! its data.
//!
//! - [`mod@format`]: the file format, with an incremental encoder and decoder.
//! - [`save()`]: streams a view as frames.
//! - [`staging`]: stores a file's chunks until the restore is activated.

mod format;
mod save;
pub(crate) mod staging;
#[cfg(test)]
mod tests;

pub(crate) use self::format::is_backed_up;
pub use self::{
    format::{BackupFrame, Decoder, FormatError, Summary},
    save::{SaveError, save, save_with_idle_timeout},
};
