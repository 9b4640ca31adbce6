//! Remembers that a node has repaired damaged files. A repair hides the damage, but not its cause, so
//! the node reports it until an operator has verified the cluster.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::ArcSwapOption;

use crate::data_dir::{files, layout::REPAIRED_FILE};

/// The last repair that no manual check has followed.
pub(crate) struct RepairRecord {
    file: PathBuf,
    last: ArcSwapOption<String>,
    /// Whether the log is still damaged after a repair has failed.
    is_log_unrepaired: AtomicBool,
}

impl RepairRecord {
    pub fn load(data_dir: &Path) -> io::Result<Self> {
        let file = data_dir.join(REPAIRED_FILE);
        let last = match fs_err::read(&file) {
            Ok(text) => Some(String::from_utf8_lossy(&text).trim_end().to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };

        Ok(Self {
            file,
            last: ArcSwapOption::from_pointee(last),
            is_log_unrepaired: AtomicBool::new(false),
        })
    }

    pub fn last(&self) -> Option<Arc<String>> {
        self.last.load_full()
    }

    pub fn is_log_unrepaired(&self) -> bool {
        self.is_log_unrepaired.load(Ordering::Relaxed)
    }

    pub fn set_log_unrepaired(&self, is_unrepaired: bool) {
        self.is_log_unrepaired
            .store(is_unrepaired, Ordering::Relaxed);
    }

    /// Durably records that `part`, such as "Raft log", is about to be repaired. Blocks.
    pub fn add(&self, part: &str) {
        tracing::warn!(
            "repairing this node's damaged {part} from intact data; check the disk, and see \
             docs/operations/damaged-nodes.md"
        );

        self.last.store(Some(Arc::new(part.to_owned())));
        if let Err(error) = files::replace_file(&self.file, format!("{part}\n").as_bytes()) {
            tracing::error!(%error, "failed to store the repair; a restart will end its alert");
        }
    }

    /// Forgets the repair `seen`, unless another one has followed it. Blocks.
    pub fn clear(&self, seen: Arc<String>) -> io::Result<()> {
        let seen = Some(seen);
        let previous = self.last.compare_and_swap(&seen, None);
        if previous.as_ref().map(Arc::as_ptr) != seen.as_ref().map(Arc::as_ptr) {
            return Ok(());
        }

        files::remove_file_if_exists(&self.file)
    }
}
