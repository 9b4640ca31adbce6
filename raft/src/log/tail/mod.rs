//! The tails: two small files that each hold a copy of the entries appended since the last checkpoint.
//!
//! An append is durable once both have it, and their fsyncs run at the same time. With one copy, a
//! damaged last record would look like one that a power loss tore before it was acknowledged. With two,
//! the other copy replaces it. **Invariant:** every valid record is part of the log.
//!
//! - [`format`](mod@format): the header and the records.
//! - [`writer`]: creates, writes and zeroes the files.
//! - [`contents`]: reads the records, and checks them against the log.

mod contents;
mod format;
mod writer;

use std::path::Path;

pub(super) use self::{
    contents::TailContents,
    format::Record,
    writer::{NewTails, TailFile, Tails},
};
use super::{
    LogError,
    marker::{Mark, Marker},
};
use crate::data_dir::layout::{MARKER_FILE, TAIL_FILES};

/// The names of the tails in a data directory.
pub const FILES: [&str; 2] = TAIL_FILES;

/// Returns the marker's mark, raised to the last entry in the tail named `file`. This is what a start
/// would treat as synced if the other tail were lost.
pub fn read_mark(data_dir: &Path, file: &str) -> Result<Mark, LogError> {
    let mark = Marker::read(&data_dir.join(MARKER_FILE))?;
    let contents = TailContents::read_files(data_dir, &[file], mark)?;

    let last = contents.last().or(mark.last);
    Ok(Mark { last, ..mark })
}
