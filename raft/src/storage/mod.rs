//! Opens a data directory: its log, its state and its snapshot, reconciled with each other. A start
//! and a quorum recovery take the same three steps:
//!
//! 1. [`survey`] reads the directory, and changes no data file.
//! 2. [`plan`] decides from those facts, without touching the disk.
//! 3. [`execute`] runs an accepted plan. Nothing else can open the log for writing.

mod error;
mod execute;
mod plan;
mod survey;
#[cfg(test)]
mod tests;

use std::{io, path::Path, sync::Arc};

use tenure_platform::blocking::spawn_blocking;

use self::survey::{Depth, Surveyed};
pub use self::{
    error::{OpenError, Refusal},
    execute::Storage,
    plan::LogFault,
};
pub(crate) use self::{
    execute::{Accepted, CheckedLog},
    plan::Mode,
};
use crate::{data_dir::fault::Fault, log, state::ApplyObserver};

/// Opens a data directory or creates an empty one, and repairs it. A repair that a crash interrupts
/// is completed by the next call.
///
/// # Errors
/// See [`OpenError`]. After a [`Refusal`], no data file has changed.
pub async fn open(
    data_dir: &Path,
    cluster_id: [u8; 16],
    observer: Arc<dyn ApplyObserver>,
) -> Result<Storage, OpenError> {
    let accepted = examine(data_dir, cluster_id, Mode::Start).await?;

    accepted.open(observer).await.map_err(|error| {
        Fault::find(&error).map_or(error, |fault| OpenError::Damaged(data_dir.into(), fault))
    })
}

/// Surveys a stopped node's directory, and returns its plan. No server can start there until that
/// has run or is dropped.
pub(crate) async fn examine(
    data_dir: &Path,
    cluster_id: [u8; 16],
    mode: Mode,
) -> Result<Accepted, OpenError> {
    let lock = log::lock_out_writers(data_dir)?;

    // An ordinary start has nothing to repair, so it verifies nothing.
    if mode == Mode::Start {
        let found = Surveyed::read(data_dir, cluster_id, Depth::Quick).await?;
        if found.survey.is_sound()
            && let Ok(plan) = plan::plan(&found.survey, mode)
            && plan.steps.is_empty()
        {
            return Ok(Accepted::new(found, plan, lock));
        }
    }

    let found = Surveyed::read(data_dir, cluster_id, Depth::Full).await?;
    let plan = plan::plan(&found.survey, mode)?;
    Ok(Accepted::new(found, plan, lock))
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
