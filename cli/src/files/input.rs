//! Opens binary input. A path is opened only once, because a pipe cannot be read again and a file
//! may be replaced in between.

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek},
    os::unix::fs::FileExt,
    path::Path,
    sync::Arc,
};

use super::{Target, duplicate, is_dash};

/// Opens `path`, or standard input for `-`. Blocks until a FIFO has a writer.
pub(crate) fn open_input(path: &Path) -> io::Result<File> {
    let file = if is_dash(path) {
        duplicate(io::stdin())?
    } else {
        match Target::resolve(path) {
            // Start at the beginning, even if the descriptor was just written to.
            Ok(Target::Descriptor(file)) if path.is_file() => reopen(path).unwrap_or(file),
            Ok(Target::Descriptor(file)) => file,
            _ => File::open(path)?,
        }
    };

    if file.is_terminal() {
        return Err(io::Error::other("it is a terminal; use a file or a pipe"));
    }

    // The parent process may have left a pipe non-blocking.
    rustix::io::ioctl_fionbio(&file, false)?;

    Ok(file)
}

fn reopen(path: &Path) -> io::Result<File> {
    // On macOS, the new descriptor has the old one's offset.
    let mut file = File::open(path)?;
    file.rewind()?;

    Ok(file)
}

/// Reads a regular file. Each clone has its own offset, so an abandoned reader cannot disturb the
/// reader of a retry.
#[derive(Clone)]
pub(crate) struct FileCursor {
    file: Arc<File>,
    offset: u64,
}

impl FileCursor {
    /// Creates a cursor at the file's current offset.
    pub(crate) fn new(mut file: File) -> io::Result<Self> {
        Ok(Self {
            offset: file.stream_position()?,
            file: Arc::new(file),
        })
    }

    /// Returns the number of bytes up to the end of the file.
    pub(crate) fn remaining(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len().saturating_sub(self.offset))
    }
}

impl Read for FileCursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.offset)?;
        self.offset += length as u64;

        Ok(length)
    }
}
