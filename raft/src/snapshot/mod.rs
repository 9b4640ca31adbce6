//! Raft snapshots: RocksDB checkpoints, each in its own directory, transferred file by file in
//! small chunks. Memory use does not depend on the size of the state. An incomplete snapshot, or
//! one from another cluster, never reaches Raft.
//!
//! - [`export()`]: turns a directory into a stream of chunks.
//! - [`SnapshotImport`]: turns a stream of chunks into a verified directory.
//! - [`verify`]: checks the snapshots that this node stores.

mod export;
mod import;
#[cfg(test)]
mod tests;
mod verify;

use std::{
    fmt,
    fs::Permissions,
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use fs_err as fs;
use rocksdb::{DB, checkpoint::Checkpoint};

pub(crate) use self::verify::SnapshotScan;
pub use self::{
    export::{export, header},
    import::{ImportError, SnapshotImport},
};
use crate::{
    data_dir::{
        damage::verify_checksums,
        database_dir::{self, is_snapshot_file, is_table, parse_number},
        fault::is_damage,
        files,
    },
    state::{
        error::StateError,
        generation::{Generation, inspect},
        open_copy,
    },
    types::{LogId, SnapshotMeta},
};

/// Prefix of incomplete directories, which are removed at startup.
const STAGED_PREFIX: &str = "new-";
/// RocksDB adds this extension to a checkpoint's directory while it fills it.
const CHECKPOINT_EXTENSION: &str = "tmp";

/// Makes directory names unique within this process. An old directory may still be being deleted
/// when the next is created.
static NEXT_DIR_NUMBER: AtomicU64 = AtomicU64::new(1);

/// Returns a path in `parent` whose name is `prefix` and a number, and which does not exist.
pub(crate) fn unused_path(parent: &Path, prefix: &str) -> PathBuf {
    loop {
        let number = NEXT_DIR_NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("{prefix}{number}"));

        if path.symlink_metadata().is_err() && !path.with_extension(CHECKPOINT_EXTENSION).exists() {
            return path;
        }
    }
}

/// Returns whether `name` has the form of a complete snapshot's: `TERM-INDEX-NUMBER`.
pub(crate) fn is_complete_name(name: &str) -> bool {
    name.split('-').count() == 3 && name.split('-').all(|part| parse_number(part).is_some())
}

fn is_staged_name(name: &str) -> bool {
    let stem = match name.split_once('.') {
        Some((stem, CHECKPOINT_EXTENSION)) => stem,
        _ => name,
    };

    stem.strip_prefix(STAGED_PREFIX)
        .and_then(parse_number)
        .is_some()
}

fn is_generated_name(name: &str) -> bool {
    is_complete_name(name) || is_staged_name(name)
}

/// Returns a CRC-32 as it is sent. RocksDB puts random IDs into its files, so a simulation sets the
/// top bit, which gives every checksum the same encoded length.
fn wire_checksum(crc32: u32) -> u32 {
    crc32 | u32::from(tenure_platform::is_simulated()) << 31
}

/// A shared handle to a complete snapshot directory. The directory is deleted once it is superseded
/// and the last handle is dropped.
#[derive(Clone)]
pub struct SnapshotDir(Arc<Directory>);

struct Directory {
    path: PathBuf,
    meta: SnapshotMeta,
    superseded: AtomicBool,
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Acquire) {
            let path = std::mem::take(&mut self.path);
            files::clean_up_in_background(move || database_dir::remove(&path));
        }
    }
}

impl SnapshotDir {
    fn new(path: PathBuf, meta: SnapshotMeta) -> Self {
        Self(Arc::new(Directory {
            path,
            meta,
            superseded: AtomicBool::new(false),
        }))
    }

    /// Returns a snapshot that covers no entry, and has no directory.
    pub(crate) fn empty() -> Self {
        Self::new(PathBuf::new(), SnapshotMeta::default())
    }

    /// Wraps a received directory, which is deleted with its last handle unless it is installed.
    fn from_received(path: PathBuf, meta: SnapshotMeta) -> Self {
        let received = Self::new(path, meta);
        received.supersede();
        received
    }

    /// Moves a received directory into `snapshots_dir` after its install, so that it survives a
    /// restart.
    pub(crate) fn persist(self, snapshots_dir: &Path) -> Result<Self, StateError> {
        if !self.0.superseded.load(Ordering::Acquire) {
            return Ok(self);
        }
        let path = final_path(snapshots_dir, self.meta());
        move_dir(self.path(), &path, snapshots_dir)?;
        Ok(Self::new(path, self.meta().clone()))
    }

    /// Returns the metadata that was read from the directory.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.0.meta
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns the size of the table files that `dir` lacks. Blocks.
    pub(crate) fn table_bytes_missing_from(&self, dir: &Path) -> io::Result<u64> {
        let mut missing = 0;
        for name in files::names_in(self.path())?
            .iter()
            .filter(|name| is_table(name))
        {
            let bytes = fs::metadata(self.path().join(name))?.len();
            // Compare sizes too, because a restored state reuses file names.
            if !fs::metadata(dir.join(name)).is_ok_and(|other| other.len() == bytes) {
                missing += bytes;
            }
        }
        Ok(missing)
    }

    /// Verifies the checksum of every block. Blocks.
    pub(crate) fn verify(&self) -> Result<(), StateError> {
        Ok(verify_checksums(&open_copy(
            self.path(),
            self.meta().last_log_id,
        )?)?)
    }

    /// Marks the directory for deletion when its last handle is dropped.
    pub(crate) fn supersede(&self) {
        self.0.superseded.store(true, Ordering::Release);
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for SnapshotDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotDir({:?})", self.0.meta.last_log_id)
    }
}

/// Builds a snapshot of a generation (a state database) without pausing writes. Blocks. The
/// metadata is read from the checkpoint, because entries may be applied between the flush and the
/// checkpoint.
pub(crate) fn build(
    generation: &Generation,
    snapshots_dir: &Path,
    cluster_id: &[u8; 16],
) -> Result<SnapshotDir, StateError> {
    fail::fail_point!("snapshot::build");
    // The state has no write-ahead log, so a checkpoint holds only flushed data. The checkpoint
    // flushes too, but flushing first limits its work and makes the state durable before the log
    // can be purged up to here.
    generation.flush()?;
    let staged = unused_path(snapshots_dir, STAGED_PREFIX);

    let meta = match checkpoint(generation, &staged, cluster_id) {
        Err(error) if is_damage(&error) => {
            generation.integrity().damage.record(&error);
            database_dir::remove(&staged)?;
            return Err(error);
        }
        meta => meta?,
    };

    let path = final_path(snapshots_dir, &meta);
    move_dir(&staged, &path, snapshots_dir)?;
    Ok(SnapshotDir::new(path, meta))
}

/// Creates a durable checkpoint in `dir`, and returns its metadata.
fn checkpoint(
    generation: &Generation,
    dir: &Path,
    cluster_id: &[u8; 16],
) -> Result<SnapshotMeta, StateError> {
    let flushed = generation.flushed_log_id()?;

    Checkpoint::new(generation.db()?)?.create_checkpoint(dir)?;
    fail::fail_point!("snapshot::checkpointed");
    fs::set_permissions(dir, Permissions::from_mode(0o700))?;
    files::sync_dir(dir)?;

    read_meta(&open_copy(dir, flushed)?, cluster_id)
}

/// Returns an unused path for a snapshot.
fn final_path(snapshots_dir: &Path, meta: &SnapshotMeta) -> PathBuf {
    unused_path(snapshots_dir, &name_prefix(meta.last_log_id))
}

/// Returns how the name of a snapshot up to this entry starts.
pub(crate) fn name_prefix(last: Option<LogId>) -> String {
    let (term, index) = last.map_or((0, 0), |id| (id.committed_leader_id().term, id.index()));
    format!("{term}-{index}-")
}

/// Durably renames a directory.
fn move_dir(from: &Path, to: &Path, snapshots_dir: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    files::sync_parent(from)?;
    files::sync_dir(snapshots_dir)
}

fn read_meta(db: &DB, cluster_id: &[u8; 16]) -> Result<SnapshotMeta, StateError> {
    let (applied, membership) = inspect(db, cluster_id)?;
    Ok(SnapshotMeta {
        last_log_id: applied.log_id,
        last_membership: membership,
    })
}

/// At startup, keeps the newest complete snapshot for lagging peers and removes the older and the
/// incomplete ones.
pub(crate) fn keep_newest(
    snapshots_dir: &Path,
    cluster_id: &[u8; 16],
) -> Result<Option<SnapshotDir>, StateError> {
    let mut newest: Option<SnapshotDir> = None;
    for name in database_dir::list_and_warn(snapshots_dir, is_generated_name, &[])? {
        let path = snapshots_dir.join(&name);
        if is_staged_name(&name) || !fs::exists(path.join("CURRENT"))? {
            database_dir::remove(&path)?;
            continue;
        }

        match open_copy(&path, None).and_then(|db| read_meta(&db, cluster_id)) {
            Ok(meta) if !name.starts_with(&name_prefix(meta.last_log_id)) => {
                warn_unusable(&path, &StateError::SnapshotMismatch);
            }
            Ok(meta) => {
                let found = SnapshotDir::new(path, meta);
                match &newest {
                    Some(newer) if newer.meta().last_log_id >= found.meta().last_log_id => {
                        found.supersede();
                    }
                    _ => {
                        if let Some(older) = newest.replace(found) {
                            older.supersede();
                        }
                    }
                }
            }
            Err(error) => warn_unusable(&path, &error),
        }
    }

    Ok(newest)
}

fn warn_unusable(dir: &Path, error: &StateError) {
    tracing::warn!(
        %error,
        "ignoring {}, which is a damaged Raft snapshot or was not created by this node; move or \
         delete it",
        dir.display()
    );
}

/// Returns the sorted names of a snapshot's files, excluding others such as the lock file and the
/// empty write-ahead log.
pub(crate) fn list_files(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = files::names_in(dir)?;
    names.retain(|name| is_snapshot_file(name));
    Ok(names)
}
