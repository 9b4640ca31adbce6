//! Finds and remembers a [fault](super::fault) in a database's files.

mod ffi;
mod records;

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use tokio::sync::Notify;

pub(crate) use self::{
    ffi::{on_compaction_damage, verify_checksums},
    records::{check_record_types, invalidate_record_types, is_manifest_torn},
};
use crate::data_dir::files;

/// The file in a damaged database's directory. It holds the first error.
pub(crate) const FILE: &str = "damaged";
/// The name of that file while it is written.
pub(crate) const STAGED_FILE: &str = "damaged.new";

/// Lets a crash test abort the process at a step of a repair.
#[cfg_attr(not(feature = "failpoints"), allow(unused_variables))]
pub(crate) fn crash_point(name: &str) {
    fail::fail_point!(name, |_| std::process::abort());
}

/// Whether damage was found in one database.
pub(crate) struct Damage {
    file: PathBuf,
    is_found: AtomicBool,
    recorded: Notify,
}

impl Damage {
    /// Loads the finding of an earlier process from a database's directory.
    pub fn load(dir: &Path) -> io::Result<Self> {
        let file = dir.join(FILE);
        let is_found = fs_err::exists(&file)?;
        if is_found {
            tracing::error!(details = %file.display(), "damage was found on this node's disk before its restart");
        }

        Ok(Self {
            file,
            is_found: is_found.into(),
            recorded: Notify::new(),
        })
    }

    pub fn is_found(&self) -> bool {
        self.is_found.load(Ordering::Acquire)
    }

    /// Durably records damage. The first call blocks.
    pub fn record(&self, cause: &impl Display) {
        if self.is_found.swap(true, Ordering::AcqRel) {
            return;
        }

        tracing::error!(%cause, "found damaged data on this node's disk");
        if let Err(error) = files::replace_file(&self.file, format!("{cause}\n").as_bytes()) {
            tracing::error!(%error, "failed to store that this node is damaged; a restart will forget it");
        }
        self.recorded.notify_one();
    }

    /// Resolves once damage is known. Only one task may wait.
    pub async fn found(&self) {
        while !self.is_found() {
            self.recorded.notified().await;
        }
    }

    /// Forgets the damage, after every block has been verified or replaced. Blocks.
    pub fn clear(&self) -> io::Result<()> {
        files::remove_file_if_exists(&self.file)?;
        self.is_found.store(false, Ordering::Release);
        Ok(())
    }
}
