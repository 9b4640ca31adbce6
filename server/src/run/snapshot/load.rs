//! Copies a snapshot's records, still encrypted, into a temporary state.

use std::{fmt::Display, io::Read};

use tenure_raft::state::{StateError, StateLoader};
use tokio_util::sync::CancellationToken;

use crate::{
    backup::{BackupFrame, Decoder, Summary, Unpacker},
    run::RunError,
};

const READ_BYTES: usize = 256 << 10;

/// Loads all records of the file that `expected` describes. Blocks.
pub(super) fn add_records(
    loader: &mut StateLoader,
    file: &mut (dyn Read + Send),
    expected: &Summary,
    stop: &CancellationToken,
) -> Result<(), RunError> {
    let mut unpacker = Unpacker::default();
    let mut decoder = Decoder::default();
    let mut buffer = vec![0; READ_BYTES];

    loop {
        if stop.is_cancelled() {
            return Err(read_error("interrupted by a signal"));
        }

        match file.read(&mut buffer).map_err(read_error)? {
            0 => break,
            length => unpacker.push(&buffer[..length]),
        }

        while let Some(chunk) = unpacker.next_chunk().map_err(read_error)? {
            decoder.push(&chunk);
            add_frames(loader, &mut decoder)?;
        }
    }

    unpacker.finish().map_err(read_error)?;
    if decoder.finish().map_err(read_error)?.sha256 != expected.sha256 {
        return Err(read_error("the file has changed since its keys were read"));
    }

    Ok(())
}

fn add_frames(loader: &mut StateLoader, decoder: &mut Decoder) -> Result<(), RunError> {
    while let Some(frame) = decoder.next_frame().map_err(read_error)? {
        if let BackupFrame::Records(records) = frame {
            loader.add_records(&records).map_err(storage_error)?;
        }
    }

    Ok(())
}

pub(super) fn read_error(problem: impl Display) -> RunError {
    RunError::Snapshot(format!("failed to read the snapshot: {problem}"))
}

pub(super) fn storage_error(error: StateError) -> RunError {
    RunError::Snapshot(format!(
        "failed to load the snapshot: {error}; set TMPDIR to a directory with enough free space"
    ))
}
