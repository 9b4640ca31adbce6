//! Builds the database that a restore switches to, from the staged backup's records and their
//! corrections. Records stream from the staged chunks to SST files one frame at a time, so memory use
//! stays small.
//!
//! **Invariant:** a draft depends only on staged chunks, so it is the same whether a node builds it
//! before the restore's final entry or while applying that. A restart deletes all drafts.

use std::{
    mem,
    path::{Path, PathBuf},
};

use aws_lc_rs::digest::{self, SHA256};
use prost::Message;
use rocksdb::{IngestExternalFileOptions, SstFileWriter, WriteBatch};
use tenure_proto::internal::{self, BackupRecord};

use super::{Generation, Inner, StateError, closer::Closer};
use crate::{
    backup::{
        BackupFrame, is_backed_up,
        staging::{self, RestoreId, StagedError},
    },
    data_dir::{database_dir, files},
    limits::RESTORE_TABLE_BYTES,
    rocks, snapshot,
    view::{self, View},
};

/// A closed database with a staged backup's records, and the first of its corrections. Dropping it
/// deletes its files.
pub(crate) struct RestoreDraft {
    dir: TemporaryDir,
    /// The digest of the backup file.
    pub(super) sha256: [u8; 32],
    pub(super) corrections: Corrections,
}

impl RestoreDraft {
    /// Builds a draft from the chunks that `staged` has of the file, and of its corrections. Blocks.
    pub(super) fn build(
        inner: &Inner,
        staged: &View,
        id: RestoreId,
        chunks: u64,
        correction_chunks: u64,
    ) -> Result<Self, StateError> {
        let tables_dir = TemporaryDir::create(inner)?;
        let options = rocks::state_options(&inner.cache)?;
        let mut tables = TableWriter {
            options: &options,
            dir: &tables_dir.path,
            writer: None,
            paths: Vec::new(),
            buffer: Vec::new(),
        };

        let summary = staging::read::<StateError>(staged, &id, chunks, |frame, _| match frame {
            BackupFrame::Records(records) => records.iter().try_for_each(|row| tables.put(row)),
            _ => Ok(()),
        })?;
        let tables = tables.finish()?;
        fail::fail_point!("swap::tables");

        let dir = TemporaryDir::create(inner)?;
        let database = inner.open_generation(dir.path.clone(), 0)?;
        if !tables.is_empty() {
            let mut options = IngestExternalFileOptions::default();
            // Use hard links where possible. This database has no readers.
            options.set_move_files(true);
            options.set_snapshot_consistency(false);
            database.db()?.ingest_external_file_opts(&options, tables)?;
        }
        fail::fail_point!("swap::ingested");

        let mut corrections = Corrections::new(id);
        corrections.write_until(correction_chunks, staged, &database)?;
        database.flush()?;

        Ok(Self {
            dir,
            sha256: summary.sha256,
            corrections,
        })
    }

    /// Returns the database's directory.
    pub fn path(&self) -> &Path {
        &self.dir.path
    }
}

/// The chunks of a restore's corrections that a database has received.
#[derive(Clone)]
pub(super) struct Corrections {
    pub id: RestoreId,
    chunks: u64,
    digest: digest::Context,
}

impl Corrections {
    fn new(id: RestoreId) -> Self {
        Self {
            id,
            chunks: 0,
            digest: digest::Context::new(&SHA256),
        }
    }

    /// Writes the remaining chunks that `activation` names, and checks the digest of all chunks.
    pub fn finish(
        mut self,
        activation: &internal::SwapIn,
        staged: &View,
        database: &Generation,
    ) -> Result<(), StateError> {
        self.write_until(activation.corrections, staged, database)?;

        if self.chunks > 0 && self.digest.finish().as_ref() != activation.corrections_sha256 {
            return Err(invalid_corrections("do not match the log entry"));
        }
        Ok(())
    }

    fn write_until(
        &mut self,
        chunks: u64,
        staged: &View,
        database: &Generation,
    ) -> Result<(), StateError> {
        while self.chunks < chunks {
            let chunk = staged.get_uncached(&staging::correction_key(&self.id, self.chunks))?;
            let chunk = chunk.ok_or_else(|| invalid_corrections("are incomplete"))?;
            self.digest.update(&chunk.value);

            let chunk = internal::Corrections::decode(chunk.value);
            let batch = to_batch(chunk.map_err(|_| invalid_corrections("are malformed"))?)?;
            let options = rocks::state_write_blocking();
            database.db()?.write_opt(batch, &options)?;
            self.chunks += 1;
        }
        Ok(())
    }
}

fn to_batch(chunk: internal::Corrections) -> Result<WriteBatch, StateError> {
    let mut batch = WriteBatch::default();
    let mut stored = Vec::new();

    for correction in chunk.corrections {
        if !is_backed_up(&correction.key) {
            return Err(invalid_corrections("have a reserved key"));
        }
        let Some(value) = &correction.value else {
            batch.delete(&correction.key);
            continue;
        };

        let created = correction.create_revision;
        view::encode_record(&mut stored, created, correction.mod_revision, value);
        batch.put(&correction.key, &stored);
    }
    Ok(batch)
}

fn invalid_corrections(problem: &str) -> StateError {
    StateError::Staged(format!("its corrections {problem}"))
}

/// A directory of database files that is deleted when this is dropped, or at the next start.
struct TemporaryDir {
    path: PathBuf,
    closer: Closer,
}

impl TemporaryDir {
    fn create(inner: &Inner) -> Result<Self, StateError> {
        let path = snapshot::unused_path(&inner.dirs.incoming, "");
        files::create_private_dir(&path)?;

        let closer = inner.closer.clone();
        Ok(Self { path, closer })
    }
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        let path = mem::take(&mut self.path);
        self.closer.spawn(move || database_dir::remove(&path));
    }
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
