//! Reads and verifies a snapshot that was saved by this CLI or by a Vault client. The input may be
//! a pipe, so it is never opened twice.

use std::{
    env,
    fs::File,
    io::{self, ErrorKind, Read, Write},
    path::Path,
};

use tenure_backup::{BackupFrame, Decoder, Summary, Unpacker};
use tokio::task::spawn_blocking;

use super::{display_name, invalid_snapshot};
use crate::{
    failure::Failure,
    files::{FileCursor, open_input},
    progress::{Counter, Progress, Unit},
    secret_input::misplaced_key_share,
};

/// The read buffer size.
const READ_BYTES: usize = 256 << 10;

/// Verifies a snapshot and returns its summary.
pub(super) async fn summarize(path: &Path) -> Result<Summary, Failure> {
    with_input(path, |file, reader| {
        reader.read(file, Decoder::accepting_newer(), io::sink(), |_| Ok(()))
    })
    .await
}

/// Verifies a snapshot. Returns its summary, and a cursor from which each upload attempt can read it
/// again.
pub(super) async fn prepare_upload(path: &Path) -> Result<(Summary, FileCursor), Failure> {
    with_input(path, |file, reader| {
        reader.read_and_retain(file, Decoder::accepting_newer(), |_| Ok(()))
    })
    .await
}

/// Opens `path` and calls `read` on another thread, so that a stalled pipe does not block Ctrl-C.
pub(super) async fn with_input<T: Send + 'static>(
    path: &Path,
    read: fn(File, &Reader) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let name = display_name(path, "standard input");
    let failed = |error| read_error(&name, &error);

    let owned_path = path.to_owned();
    let opened = spawn_blocking(move || open_input(&owned_path)).await;
    let file = opened
        .map_err(io::Error::other)
        .flatten()
        .map_err(|error| misplaced_key_share(&name).unwrap_or_else(|| failed(error)))?;

    let size = file.metadata().map_err(failed)?.len();
    let progress = Progress::start("Verifying snapshot", Unit::BytesWithTotal(size));
    let reader = Reader::new(path, &progress);

    let result = spawn_blocking(move || read(file, &reader)).await;
    result.map_err(io::Error::other).map_err(failed)?
}

/// Decodes a snapshot, and reports the progress.
pub(super) struct Reader {
    /// The name of the input in errors.
    name: String,
    counter: Counter,
}

impl Reader {
    pub(super) fn new(path: &Path, progress: &Progress) -> Self {
        Self {
            name: display_name(path, "standard input"),
            counter: progress.counter().clone(),
        }
    }

    /// Like [`Self::read`], and also returns a cursor that reads the input again. A stream is copied
    /// to a temporary file, which has no name and so cannot be left behind.
    pub(super) fn read_and_retain(
        &self,
        file: File,
        decoder: Decoder,
        visit: impl FnMut(BackupFrame) -> Result<(), Failure>,
    ) -> Result<(Summary, FileCursor), Failure> {
        let failed = |error| read_error(&self.name, &error);

        if file.metadata().map_err(failed)?.is_file() {
            let cursor = FileCursor::new(file).map_err(failed)?;
            let summary = self.read(cursor.clone(), decoder, io::sink(), visit)?;
            return Ok((summary, cursor));
        }

        let copy = tempfile::tempfile().map_err(copy_error)?;
        let cursor = copy
            .try_clone()
            .and_then(FileCursor::new)
            .map_err(copy_error)?;
        let summary = self.read(file, decoder, copy, visit)?;

        Ok((summary, cursor))
    }

    /// Reads `input` to its end, so that trailing data is detected. Writes it to `copy`, and passes
    /// each frame to `visit`.
    pub(super) fn read(
        &self,
        input: impl Read,
        mut decoder: Decoder,
        mut copy: impl Write,
        mut visit: impl FnMut(BackupFrame) -> Result<(), Failure>,
    ) -> Result<Summary, Failure> {
        let invalid = |error| invalid_snapshot(&self.name, &error);

        let mut input = self.counter.track(input);
        let mut unpacker = Unpacker::default();
        let mut buffer = vec![0; READ_BYTES];

        loop {
            let bytes = match input.read(&mut buffer) {
                Ok(0) => break,
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(read_error(&self.name, &error)),
            };

            unpacker.push(bytes);
            while let Some(chunk) = unpacker.next_chunk().map_err(invalid)? {
                decoder.push(&chunk);
                while let Some(frame) = decoder.next_frame().map_err(invalid)? {
                    visit(frame)?;
                }
            }

            copy.write_all(bytes).map_err(copy_error)?;
        }

        unpacker.finish().map_err(invalid)?;
        decoder.finish().map_err(invalid)
    }
}

fn read_error(name: &str, error: &io::Error) -> Failure {
    Failure::local(format!("Error reading {name}: {error}"))
}

fn copy_error(error: io::Error) -> Failure {
    Failure::local(format!(
        "Error copying the snapshot to a temporary file in {}: {error}. Nothing was changed. Set \
         TMPDIR to a writable directory with enough space, or use a regular file.",
        env::temp_dir().display()
    ))
}
