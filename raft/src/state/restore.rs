//! Applies a restore by creating a new generation (state database) from the staged backup's
//! records and their corrections, the old generation's membership and node IDs, and the log entry's
//! own writes.
//!
//! After a crash, the node has either the new generation, or the old one and a log that replays the
//! entry. Records stream from the staged chunks to SST files one frame at a time, so memory use
//! stays small.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use aws_lc_rs::digest::{self, SHA256};
use prost::Message;
use rocksdb::{IngestExternalFileOptions, SstFileWriter, WriteBatch};
use tenure_proto::internal::{self, BackupRecord};

use super::{AppliedRecord, Generation, Inner, StateError, keys, open};
use crate::{
    backup::{
        BackupFrame, is_backed_up,
        staging::{self, StagedError},
    },
    data_dir::{database_dir, files},
    limits::RESTORE_TABLE_BYTES,
    rocks, snapshot,
    view::{self, View, ViewError},
};

/// Key range of this crate's records. They belong to the cluster, so a restore keeps them.
const CLUSTER_RECORDS: (&[u8], &[u8]) = (b"\x01", b"\x02");

/// Replaces the state with the staged backup. `batch` holds the entry's writes, and `after` the
/// resulting applied record. Blocks.
pub(super) fn replace_state(
    inner: &Arc<Inner>,
    activation: &internal::SwapIn,
    batch: WriteBatch,
    after: &AppliedRecord,
) -> Result<(), StateError> {
    fail::fail_point!("swap::before");
    let before = View::clone(&inner.current.load());
    let number = before.generation().number() + 1;
    let dir = inner.dirs.state.join(open::generation_name(number));
    let tables = snapshot::unused_path(&inner.dirs.incoming, "");

    let prepared =
        prepare(inner, &before, activation, batch, &dir, &tables, number).and_then(|view| {
            if view.applied_record() != after {
                return Err(StateError::SnapshotMismatch);
            }
            fail::fail_point!("swap::before_current");
            open::set_current(&inner.dirs.state, number)?;
            Ok(view)
        });

    // The SST files have been ingested, or the restore failed.
    if let Err(error) = database_dir::remove(&tables) {
        tracing::warn!(%error, "failed to remove temporary restore files; they will be removed at the next start");
    }

    let view = match prepared {
        Ok(view) => view,
        Err(error) => {
            // Keep the generation if `CURRENT` already names it, because the next start opens it.
            let is_current = open::current_generation(&inner.dirs.state).ok() == Some(number);
            if !is_current && let Err(error) = database_dir::remove(&dir) {
                tracing::warn!(%error, "failed to remove the files of a failed restore");
            }
            return Err(error);
        }
    };
    fail::fail_point!("swap::after_current");

    // As in a snapshot install, only the observer can read until it has loaded the new state.
    before.generation().retire();
    inner.reset_observer(&view);
    let applied = view.applied();
    inner.current.store(Arc::new(view));
    inner.applied.send_replace(applied);

    tracing::info!(revision = applied.revision, "restored a backup");
    Ok(())
}

/// Creates, opens and flushes the new generation.
fn prepare(
    inner: &Arc<Inner>,
    before: &View,
    activation: &internal::SwapIn,
    mut batch: WriteBatch,
    dir: &Path,
    tables: &Path,
    number: u64,
) -> Result<View, StateError> {
    for fresh in [dir, tables] {
        database_dir::remove(fresh)?;
        files::create_private_dir(fresh)?;
    }

    let tables = write_tables(inner, before, activation, tables)?;
    fail::fail_point!("swap::tables");

    let new = Generation::open(
        dir.to_path_buf(),
        number,
        &inner.cache,
        &inner.cluster_id,
        inner.rows_read.clone(),
        inner.closer.clone(),
    )?;
    if !tables.is_empty() {
        let mut options = IngestExternalFileOptions::default();
        // Use hard links where possible. This database has no readers yet.
        options.set_move_files(true);
        options.set_snapshot_consistency(false);
        new.db()?.ingest_external_file_opts(&options, tables)?;
    }
    fail::fail_point!("swap::ingested");

    write_corrections(before, activation, &new)?;

    before.for_each_record(CLUSTER_RECORDS.0, CLUSTER_RECORDS.1, |key, record| {
        let mut stored = Vec::new();
        view::encode_record(
            &mut stored,
            record.create_revision,
            record.mod_revision,
            &record.value,
        );
        batch.put(&key, &stored);
        Ok::<(), ViewError>(())
    })?;
    if let Some(membership) = before.get_raw(keys::MEMBERSHIP)? {
        batch.put(keys::MEMBERSHIP, &membership);
    }

    new.db()?.write_opt(batch, &rocks::state_write_blocking())?;
    new.flush()?;
    Ok(View::pin(Arc::new(new))?)
}

/// Writes the staged records to SST files in key order, and checks their digest against the entry.
/// They were verified before the proposal and cannot have been modified since, so a mismatch means
/// a local disk fault.
fn write_tables(
    inner: &Inner,
    before: &View,
    activation: &internal::SwapIn,
    dir: &Path,
) -> Result<Vec<PathBuf>, StateError> {
    let id = restore_id(activation)?;
    let options = rocks::state_options(&inner.cache)?;
    let mut tables = TableWriter {
        options: &options,
        dir,
        writer: None,
        paths: Vec::new(),
        buffer: Vec::new(),
    };

    let summary = staging::read::<StateError>(before, &id, activation.pieces, |frame, _| {
        if let BackupFrame::Records(records) = frame {
            for record in &records {
                tables.put(record)?;
            }
        }
        Ok(())
    })?;

    if summary.sha256.as_slice() != activation.sha256.as_ref() {
        return Err(StateError::Staged(
            "its digest does not match the log entry".to_owned(),
        ));
    }

    tables.finish()
}

fn restore_id(activation: &internal::SwapIn) -> Result<staging::RestoreId, StateError> {
    let id = activation.restore_id.as_ref().try_into();
    id.map_err(|_| StateError::Staged("invalid restore ID".to_owned()))
}

/// Applies the staged corrections to the new generation, one chunk at a time, and checks their
/// digest against the entry.
fn write_corrections(
    before: &View,
    activation: &internal::SwapIn,
    new: &Generation,
) -> Result<(), StateError> {
    let invalid = |problem: &str| StateError::Staged(format!("its corrections {problem}"));
    let id = restore_id(activation)?;
    let mut digest = digest::Context::new(&SHA256);
    let mut stored = Vec::new();

    for number in 0..activation.corrections {
        let chunk = before.get_uncached(&staging::correction_key(&id, number))?;
        let chunk = chunk.ok_or_else(|| invalid("are incomplete"))?.value;
        digest.update(&chunk);

        let chunk = internal::Corrections::decode(chunk).map_err(|_| invalid("are malformed"))?;
        let mut batch = WriteBatch::default();
        for correction in chunk.corrections {
            if !is_backed_up(&correction.key) {
                return Err(invalid("have a reserved key"));
            }
            let Some(value) = &correction.value else {
                batch.delete(&correction.key);
                continue;
            };

            let created = correction.create_revision;
            view::encode_record(&mut stored, created, correction.mod_revision, value);
            batch.put(&correction.key, &stored);
        }
        new.db()?.write_opt(batch, &rocks::state_write_blocking())?;
    }

    if activation.corrections > 0 && digest.finish().as_ref() != activation.corrections_sha256 {
        return Err(invalid("do not match the log entry"));
    }
    Ok(())
}

/// Writes records to a sequence of SST files.
struct TableWriter<'a> {
    options: &'a rocksdb::Options,
    dir: &'a Path,
    writer: Option<SstFileWriter<'a>>,
    paths: Vec<PathBuf>,
    buffer: Vec<u8>,
}

impl TableWriter<'_> {
    fn put(&mut self, record: &BackupRecord) -> Result<(), StateError> {
        // The decoder rejects these keys too. One could replace the membership.
        if !is_backed_up(&record.key) {
            return Err(StateError::Staged("it has a reserved key".to_owned()));
        }

        let full = |open: &SstFileWriter<'_>| open.file_size() >= RESTORE_TABLE_BYTES;
        if self.writer.as_ref().is_some_and(full) {
            self.close()?;
        }
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => {
                let path = self.dir.join(format!("{:06}.sst", self.paths.len()));
                let writer = SstFileWriter::create(self.options);
                writer.open(&path)?;
                self.paths.push(path);
                none.insert(writer)
            }
        };

        view::encode_record(
            &mut self.buffer,
            record.create_revision,
            record.mod_revision,
            &record.value,
        );
        Ok(writer.put(&record.key, &self.buffer)?)
    }

    fn close(&mut self) -> Result<(), StateError> {
        if let Some(mut writer) = self.writer.take() {
            writer.finish()?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<PathBuf>, StateError> {
        self.close()?;
        Ok(self.paths)
    }
}

impl From<StagedError> for StateError {
    fn from(error: StagedError) -> Self {
        match error {
            StagedError::View(error) => Self::View(error),
            other => Self::Staged(other.to_string()),
        }
    }
}
