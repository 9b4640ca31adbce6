//! Restores a backup, on the active node. The file's chunks are staged on all nodes through the
//! log, then read back and verified. One final log entry activates the restore, replacing the
//! application's records with the backup's. The application state is unchanged until that entry,
//! and an aborted restore deletes its chunks.
//!
//! Before the activation, the caller can stage corrections to the backup's records. The same entry
//! applies them.

mod correct;
mod error;
mod space;
mod write_gate;

use std::{sync::Arc, time::Duration};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use tenure_platform::{blocking::spawn_blocking, limit};
use tenure_proto::internal as wire;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, sleep, timeout},
};

pub use self::error::RestoreError;
use self::{space::CHUNKS_PER_SPACE_CHECK, write_gate::WriteGate};
use super::Node;
use crate::{
    backup::{
        BackupFrame, FrameIndex, StagedRecords, Summary,
        staging::{self, RestoreId, StagedError},
    },
    batch::{ActivateRestore, Proposal, Rejection, SubmitError},
    data_dir::database_dir,
    limits::{RESTORE_BYTES_MAX, RESTORE_CHUNK_BYTES},
    state::{RestoreDraft, StateError},
    txn::{Op, ReadSet, Txn},
    types::Revision,
    uncommitted::Visibility,
    view::View,
};

/// Timeout for committing one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a restore waits for the previous one to finish.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before a chunk is retried after the queue was full.
const CHUNK_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A restore in progress. If dropped before it is activated, it deletes its staged chunks.
pub struct Restore {
    node: Node,
    id: RestoreId,
    chunks: u64,
    bytes: u64,
    /// Buffered bytes that do not fill a chunk yet.
    buffer: Vec<u8>,
    /// The number of staged chunks of corrections.
    corrections: u64,
    corrections_digest: digest::Context,
    gate: Option<WriteGate>,
    /// Held so that the final entry finds it.
    draft: Option<Arc<RestoreDraft>>,
    draft_bytes: u64,
    /// The restore lock. On drop, it moves to the cleanup task.
    guard: Option<OwnedMutexGuard<()>>,
}

/// A complete, verified backup file that is staged on the nodes.
pub struct VerifiedBackup {
    /// The file's metadata.
    pub summary: Summary,
    /// The file's records.
    pub records: Arc<StagedRecords>,
}

impl Node {
    /// Begins a restore. Active node only.
    ///
    /// # Errors
    /// Another restore is in progress, or this node is not active.
    pub async fn begin_restore(&self) -> Result<Restore, RestoreError> {
        if !self.is_active() {
            return Err(RestoreError::NotActive);
        }

        // The previous restore may still be deleting its chunks.
        let guard = timeout(
            LOCK_TIMEOUT,
            Arc::clone(&self.shared.restoring).lock_owned(),
        )
        .await;

        let mut id = RestoreId::default();
        tenure_platform::fill_random(&mut id)
            .map_err(|_| RestoreError::Failed("failed to generate random bytes".to_owned()))?;
        let restore = Restore {
            node: self.clone(),
            id,
            chunks: 0,
            bytes: 0,
            buffer: Vec::new(),
            corrections: 0,
            corrections_digest: digest::Context::new(&SHA256),
            gate: None,
            draft: None,
            draft_bytes: 0,
            guard: Some(guard.map_err(|_| RestoreError::Busy)?),
        };

        // Delete any chunks left by an earlier restore.
        delete_staged_chunks(self).await?;
        Ok(restore)
    }

    /// Deletes chunks left by earlier leaders, once no restore is in progress on this node.
    pub(super) fn clear_staging(&self) {
        let node = self.clone();
        tokio::spawn(async move {
            let _guard = node.shared.restoring.lock().await;
            if let Err(error) = delete_staged_chunks(&node).await {
                tracing::debug!(%error, "failed to delete staged restore chunks; the next active node will retry");
            }
        });
    }
}

/// Deletes all staged chunks, if there are any.
async fn delete_staged_chunks(node: &Node) -> Result<(), SubmitError> {
    let view = node.view().map_err(|_| SubmitError::NotActive)?;
    let (start, end) = staging::RANGE;
    let staged = view.scan(start, end, 1);
    if staged.is_ok_and(|staged| staged.is_empty()) {
        return Ok(());
    }
    drop(view);
    let all = Op::DeleteRange(Bytes::from_static(start), Bytes::from_static(end));
    let txn = Txn {
        ops: vec![all],
        ..Txn::default()
    };
    node.submit(txn, Instant::now() + CHUNK_TIMEOUT).await?;
    Ok(())
}

impl Restore {
    /// Stages the next bytes of the file.
    ///
    /// # Errors
    /// The file is too large, a disk is too full, or this node is no longer active.
    pub async fn push(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        if self.bytes > RESTORE_BYTES_MAX {
            return Err(RestoreError::TooLarge);
        }
        let mut bytes = bytes;
        while !bytes.is_empty() {
            let remaining = limit!(RESTORE_CHUNK_BYTES) - self.buffer.len();
            let (head, tail) = bytes.split_at(remaining.min(bytes.len()));
            self.buffer.extend_from_slice(head);
            bytes = tail;
            if self.buffer.len() >= limit!(RESTORE_CHUNK_BYTES) {
                self.stage().await?;
            }
        }
        Ok(())
    }

    async fn stage(&mut self) -> Result<(), RestoreError> {
        if self.chunks.is_multiple_of(CHUNKS_PER_SPACE_CHECK) {
            self.check_disk_space().await?;
        }

        let chunk = Bytes::from(std::mem::take(&mut self.buffer));
        self.commit_chunk(staging::key(&self.id, self.chunks), chunk)
            .await?;
        self.chunks += 1;
        Ok(())
    }

    async fn commit_chunk(&self, key: Bytes, chunk: Bytes) -> Result<(), RestoreError> {
        let deadline = Instant::now() + CHUNK_TIMEOUT;
        loop {
            let put = Op::Put {
                key: key.clone(),
                value: chunk.clone(),
                create_revision: None,
            };
            let txn = Txn {
                ops: vec![put],
                ..Txn::default()
            };

            match self.node.submit(txn, deadline).await {
                Ok(_) => return Ok(()),
                Err(SubmitError::Overloaded) if Instant::now() + CHUNK_RETRY_DELAY < deadline => {
                    sleep(CHUNK_RETRY_DELAY).await;
                }
                // Whether or not the chunk was staged, nothing is restored.
                Err(error) => return Err(RestoreError::Lost(error.to_string())),
            }
        }
    }

    /// Reads back and verifies the staged chunks, after all bytes have been pushed. Passes each
    /// frame to `inspect`.
    ///
    /// # Errors
    /// The file is incomplete, has a higher cluster version, or was deleted by another active node.
    pub async fn verify(
        &mut self,
        mut inspect: impl FnMut(&BackupFrame) + Send + 'static,
    ) -> Result<VerifiedBackup, RestoreError> {
        if !self.buffer.is_empty() {
            self.stage().await?;
        }
        self.check_disk_space().await?;

        let failed = |error: String| RestoreError::Failed(error);
        let view: View = self
            .node
            .view()
            .map_err(|error| failed(error.to_string()))?;
        let id = self.id;
        let chunks = self.chunks;
        let chunk_bytes = limit!(RESTORE_CHUNK_BYTES) as u64;

        let read = spawn_blocking(move || {
            let mut index = FrameIndex::default();
            let summary = staging::read::<StagedError>(&view, &id, chunks, |frame, offsets| {
                index.add(&frame, offsets);
                inspect(&frame);
                Ok(())
            })?;

            let snapshot = summary.cluster_version;
            let cluster = view.cluster_version();
            if snapshot > cluster {
                return Err(RestoreError::ClusterVersionTooLow { snapshot, cluster });
            }

            Ok(VerifiedBackup {
                summary,
                records: Arc::new(StagedRecords::new(view, id, chunk_bytes, index)),
            })
        });

        read.await.map_err(|error| failed(error.to_string()))?
    }

    /// Builds this node's new state from the verified file and the corrections so far, while writes
    /// continue. Otherwise, writes wait for that work during the activation.
    ///
    /// # Errors
    /// A disk is too full or fails, or the chunks were deleted by another active node.
    pub async fn prepare(&mut self) -> Result<(), RestoreError> {
        self.check_disk_space().await?;

        let staged = self.staged_view()?;
        let state = self
            .node
            .core()
            .ok_or(RestoreError::NotActive)?
            .state
            .clone();
        let (id, chunks, corrections) = (self.id, self.chunks, self.corrections);
        let built = spawn_blocking(move || {
            let draft = state.draft_restore(&staged, id, chunks, corrections)?;
            Ok::<_, StateError>((database_dir::size_bytes(draft.path())?, draft))
        });

        let failed = RestoreError::Failed;
        let built = built.await.map_err(|error| failed(error.to_string()))?;
        let (bytes, draft) = built.map_err(|error| failed(error.to_string()))?;
        self.draft = Some(draft);
        self.draft_bytes = bytes;
        Ok(())
    }

    /// Returns a view in which all chunks are staged. Chunks are only ever deleted together, so the
    /// first one stands for all.
    fn staged_view(&self) -> Result<View, RestoreError> {
        let view = self.node.view().map_err(|_| RestoreError::NotActive)?;
        let is_staged = view.contains_key(&staging::key(&self.id, 0));
        if !is_staged.map_err(StagedError::from)? {
            return Err(StagedError::Missing(0).into());
        }
        Ok(view)
    }

    /// Replaces all application records with those in the file, atomically on all nodes, and
    /// applies `txn` on top if its reads are unchanged. Returns the revision once it is applied
    /// locally.
    ///
    /// # Errors
    /// Every error except `MaybeApplied` guarantees that nothing was restored. After `Changed`, the
    /// conflicting write is applied locally, and the call can be retried with a new plan.
    pub async fn activate(
        &mut self,
        verified: &VerifiedBackup,
        txn: Txn,
        deadline: Instant,
    ) -> Result<Revision, RestoreError> {
        let writer = match &self.gate {
            Some(gate) => gate.writer(&self.node)?,
            None => self.node.writer().ok_or(RestoreError::NotActive)?,
        };
        // Other writes may have filled the conflict window since the verification.
        let staged_revision = self.staged_view()?.revision();
        let corrections_sha256 = match self.corrections {
            0 => Bytes::new(),
            _ => Bytes::copy_from_slice(self.corrections_digest.clone().finish().as_ref()),
        };

        let start = staging::key(&self.id, 0);
        let end = staging::key(&self.id, u64::MAX);
        let chunks = ReadSet {
            keys: Vec::new(),
            ranges: vec![(start, end)],
        };
        let activation = ActivateRestore {
            message: wire::SwapIn {
                restore_id: Bytes::copy_from_slice(&self.id),
                pieces: self.chunks,
                sha256: Bytes::copy_from_slice(&verified.summary.sha256),
                corrections: self.corrections,
                corrections_sha256,
            },
            revision: verified.summary.revision,
            staged: (staged_revision, chunks),
        };

        let proposal = Proposal {
            txn,
            basis: None,
            visibility: Visibility::AfterCommit,
            restore: Some(activation),
            deadline,
        };

        match writer.active.sequencer.sequence(proposal).await {
            Ok(outcome) => {
                // After a timeout, or if the task died, the entry may still be in flight.
                let revision = tokio::time::timeout_at(deadline, outcome)
                    .await
                    .ok()
                    .and_then(Result::ok)
                    .unwrap_or(Err(SubmitError::MaybeApplied))?;

                // The chunks were discarded with the old state, so no cleanup is needed.
                self.gate = None;
                self.guard = None;
                Ok(revision)
            }
            Err(Rejection::StagedChanged) => {
                let reason = "the staged chunks may have changed since they were verified";
                Err(RestoreError::Lost(reason.to_owned()))
            }
            Err(Rejection::Conflict(conflict)) => {
                writer.wait_until_applied(conflict.newest, deadline).await?;
                Err(RestoreError::Changed)
            }
            Err(Rejection::Other(error)) => Err(error.into()),
        }
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        // Writes resume before the next restore can take the lock.
        self.gate = None;
        let Some(guard) = self.guard.take() else {
            return;
        };
        let node = self.node.clone();
        // If the runtime is shutting down, the next active node cleans up.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _guard = guard;
                if let Err(error) = delete_staged_chunks(&node).await {
                    tracing::debug!(%error, "failed to delete staged restore chunks; the next active node will retry");
                }
            });
        }
    }
}
