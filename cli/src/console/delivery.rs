//! Prints output that must not be lost, such as new key shares. Unlike other output, it never treats
//! a closed pipe or a discarded stream as success.

use std::{
    fs::File,
    io::{self, ErrorKind, Write},
    os::unix::fs::FileTypeExt,
    time::Duration,
};

use rustix::io::ioctl_fionread;
use tokio::{
    io::Interest,
    net::unix::pipe,
    time::{sleep, timeout},
};

use crate::files;

/// How long a pipe's reader may take to read the output. It may first prompt for a passphrase.
const PIPE_READ_SECONDS_MAX: u64 = 60;
/// The interval at which a pipe is checked for unread output.
const PIPE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Writes `text` to standard output. Returns once a file is synced, or a pipe has been read.
pub(crate) async fn deliver(text: &str) -> io::Result<()> {
    let mut output = files::duplicate(io::stdout())?;
    let metadata = output.metadata()?;

    // Rust also reopens a closed standard output as `/dev/null`.
    if files::is_null(&metadata) {
        return Err(io::Error::other("it is closed or discarded"));
    }

    output.write_all(text.as_bytes())?;

    if metadata.is_file() {
        output.sync_all()?;
    } else if metadata.file_type().is_fifo() {
        let limit = Duration::from_secs(PIPE_READ_SECONDS_MAX);
        timeout(limit, wait_until_read(output))
            .await
            .map_err(|_| {
                io::Error::other(format!(
                    "the pipe was not read within {PIPE_READ_SECONDS_MAX} seconds"
                ))
            })??;
    }

    Ok(())
}

/// Waits until a pipe is empty. A write succeeds even if the reader later exits without reading.
async fn wait_until_read(pipe: File) -> io::Result<()> {
    let pipe = pipe::Sender::from_file_unchecked(pipe)?;

    loop {
        // This comes first, because a reader may read everything and then exit.
        let is_closed = pipe.ready(Interest::WRITABLE).await?.is_write_closed();

        if ioctl_fionread(&pipe)? == 0 {
            return Ok(());
        }
        if is_closed {
            return Err(ErrorKind::BrokenPipe.into());
        }
        sleep(PIPE_POLL_INTERVAL).await;
    }
}
