//! Restores a backup, on the active node. The file's chunks are staged on all nodes through the
//! log, then read back and verified. One final log entry activates the restore, replacing the
//! application's records with the backup's. The application state is unchanged until that entry,
//! and an aborted restore deletes its chunks.
//!
//! Before the activation, the caller can stage corrections to the backup's records. The same entry
//! applies them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use prost::Message;
use tenure_platform::{blocking::spawn_blocking, limit};
use tenure_proto::internal as wire;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, sleep, timeout},
};

use super::{Node, write_gate::WriteGate};
use crate::{
    backup::{
        BackupFrame, FormatError, FrameIndex, StagedRecords, Summary, is_backed_up,
        staging::{self, RestoreId, StagedError},
    },
    batch::{ActivateRestore, KeyFilter, Proposal, Rejection, SubmitError},
    limits::{
        CORRECTIONS_CLUSTER_VERSION, RESTORE_BYTES_MAX, RESTORE_CHUNK_BYTES,
        RESTORE_DISK_FREE_BYTES,
    },
    txn::{Op, ReadSet, Record, Txn},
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
/// Number of chunks between free space checks.
const CHUNKS_PER_SPACE_CHECK: u64 = 16;
/// Disk space reserved for RocksDB's background writes, as a multiple of the staged bytes. Each
/// staged byte may still be flushed and compacted, in both the log and the old state.
const BACKGROUND_WRITE_FACTOR: u64 = 4;
/// Upper bound for that space: RocksDB flushes and compacts a limited number of files at a time.
const BACKGROUND_WRITE_BYTES_MAX: u64 = 2 << 30;

/// An error from a restore. Nothing was restored, unless it is [`SubmitError::MaybeApplied`].
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// Another restore is in progress.
    #[error("another restore is in progress")]
    Busy,
    /// This node is not active.
    #[error("this node is not the active node")]
    NotActive,
    /// The chunks do not form a valid backup file.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Members may not support the snapshot's data formats.
    #[error("the snapshot has cluster version {snapshot}, but the cluster is at version {cluster}")]
    ClusterVersionTooLow {
        /// Cluster version of the snapshot.
        snapshot: u32,
        /// Version of this cluster.
        cluster: u32,
    },
    /// Members may not support corrections.
    #[error(
        "credentials have changed since the snapshot, and only cluster version \
         {CORRECTIONS_CLUSTER_VERSION} can keep those changes"
    )]
    CorrectionsUnsupported,
    /// The snapshot exceeds the size limit.
    #[error("the snapshot exceeds the limit of {RESTORE_BYTES_MAX} bytes")]
    TooLarge,
    /// A member has too little free disk space.
    #[error(
        "not enough disk space on {member} for this restore: {free} bytes are free, \
         {needed} needed; nothing was restored. Free up space or enlarge the disk, then \
         retry"
    )]
    DiskFull {
        /// Name of the member.
        member: String,
        /// Free bytes.
        free: u64,
        /// Required bytes.
        needed: u64,
    },
    /// Leadership changed, and the staged chunks were lost.
    #[error("leadership changed during the restore, nothing was restored: {0}")]
    Lost(String),
    /// A record that the final transaction read was modified concurrently.
    #[error("the restore conflicted with a concurrent write; nothing was restored")]
    Changed,
    /// Committing the final entry or an earlier one failed.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// A disk error or unreadable data.
    #[error("restore: {0}")]
    Failed(String),
}

impl From<StagedError> for RestoreError {
    fn from(error: StagedError) -> Self {
        match error {
            StagedError::Format(error) => Self::Format(error),
            StagedError::Missing(_) => Self::Lost(error.to_string()),
            StagedError::View(error) => Self::Failed(error.to_string()),
        }
    }
}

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
    /// The restore lock. On drop, it moves to the cleanup task.
    guard: Option<OwnedMutexGuard<()>>,
}

/// A complete, verified backup file that is staged on the nodes.
pub struct VerifiedBackup {
    /// The file's metadata.
    pub summary: Summary,
    /// The file's records.
    pub records: Arc<StagedRecords>,
    /// Revision of the view that the chunks were verified in.
    read_revision: Revision,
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

    /// Checks every member's free space, because a node stops when its disk is full. Activating the
    /// restore writes a second copy of all records, while the log and the old state keep their
    /// files for a while.
    async fn check_disk_space(&self) -> Result<(), RestoreError> {
        let needed = space_needed(self.bytes);
        let free = self
            .node
            .free_space_by_member()
            .await
            .map_err(|error| RestoreError::Failed(error.to_string()))?;
        match member_short_of_space(free, needed) {
            None => Ok(()),
            Some((member, free)) => Err(RestoreError::DiskFull {
                member,
                free,
                needed,
            }),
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
                read_revision: view.revision(),
                records: Arc::new(StagedRecords::new(view, id, chunk_bytes, index)),
            })
        });

        read.await.map_err(|error| failed(error.to_string()))?
    }

    /// Starts to record the keys that are written in these ranges, for [`Self::take_changed_keys`].
    /// From now on, the restore fails if this node's activation ends.
    ///
    /// # Errors
    /// This node is not active.
    pub fn watch_writes(&mut self, ranges: Vec<(Bytes, Bytes)>) -> Result<(), RestoreError> {
        self.gate = None;
        self.gate = Some(WriteGate::open(&self.node, ranges)?);
        Ok(())
    }

    /// Makes writes to the selected application records wait, until the restore is activated or
    /// dropped. Call [`Self::take_changed_keys`] next, to wait for the writes in progress.
    ///
    /// # Errors
    /// [`Self::watch_writes`] was not called.
    pub fn pause_writes(&self, keys: KeyFilter) -> Result<(), RestoreError> {
        self.gate()?.pause(keys);
        Ok(())
    }

    /// Returns the watched keys that were written since the last call. Any view that is taken
    /// afterwards includes all writes from before this call.
    ///
    /// # Errors
    /// Leadership changed, the deadline passed, or too many keys were written.
    pub async fn take_changed_keys(
        &self,
        deadline: Instant,
    ) -> Result<BTreeSet<Bytes>, RestoreError> {
        self.gate()?.take_changed(&self.node, deadline).await
    }

    fn gate(&self) -> Result<&WriteGate, RestoreError> {
        let gate = self.gate.as_ref();
        gate.ok_or_else(|| RestoreError::Failed("writes are not watched".to_owned()))
    }

    /// Stages one chunk of changes to the backup's records. `None` deletes a record, and a later change
    /// to a key replaces an earlier one. The chunk must fit in a transaction.
    ///
    /// # Errors
    /// The cluster version is too low, a disk is too full, or this node is no longer active.
    pub async fn correct(
        &mut self,
        changes: Vec<(Bytes, Option<Record>)>,
    ) -> Result<(), RestoreError> {
        let view = self.node.view().map_err(|_| RestoreError::NotActive)?;
        if view.cluster_version() < CORRECTIONS_CLUSTER_VERSION {
            return Err(RestoreError::CorrectionsUnsupported);
        }
        drop(view);

        // Every node would stop at a key that it cannot apply.
        if !changes.iter().all(|(key, _)| is_backed_up(key)) {
            let problem = "a correction has a reserved key";
            return Err(RestoreError::Failed(problem.to_owned()));
        }

        let chunk = Bytes::from(encode_corrections(changes));
        self.bytes = self.bytes.saturating_add(chunk.len() as u64);
        if (self.corrections + 1).is_multiple_of(CHUNKS_PER_SPACE_CHECK) {
            self.check_disk_space().await?;
        }

        let key = staging::correction_key(&self.id, self.corrections);
        self.commit_chunk(key, chunk.clone()).await?;
        self.corrections += 1;
        self.corrections_digest.update(&chunk);
        Ok(())
    }

    /// Returns a revision at which all chunks were staged. Chunks are only ever deleted together, so
    /// the first one stands for all.
    fn staged_revision(&self) -> Result<Revision, RestoreError> {
        let view = self.node.view().map_err(|_| RestoreError::NotActive)?;
        let is_staged = view.contains_key(&staging::key(&self.id, 0));
        if !is_staged.map_err(StagedError::from)? {
            return Err(StagedError::Missing(0).into());
        }
        Ok(view.revision())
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
        let (writer, staged_revision) = match &self.gate {
            // Corrections were staged after the verification, and other writes may have filled the
            // conflict window since.
            Some(gate) => (gate.writer(&self.node)?, self.staged_revision()?),
            None => {
                let writer = self.node.writer().ok_or(RestoreError::NotActive)?;
                (writer, verified.read_revision)
            }
        };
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
            // The chunks must be unchanged since they were verified.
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

fn encode_corrections(changes: Vec<(Bytes, Option<Record>)>) -> Vec<u8> {
    let corrections = changes.into_iter().map(|(key, record)| match record {
        Some(record) => wire::Correction {
            key,
            value: Some(record.value),
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
        },
        None => wire::Correction {
            key,
            ..wire::Correction::default()
        },
    });

    let corrections = corrections.collect();
    wire::Corrections { corrections }.encode_to_vec()
}

/// Returns the free space that a node needs once it has staged a snapshot of `bytes`.
///
/// A committed restore cannot be undone, and a node that fills its disk while applying it fails again
/// at every start. Besides the new state, the disk must therefore hold the flushes and compactions
/// that staging has set off in the log and in the old state. Their input files stay until they finish.
fn space_needed(bytes: u64) -> u64 {
    let background = bytes.saturating_mul(BACKGROUND_WRITE_FACTOR);
    let background = background.min(BACKGROUND_WRITE_BYTES_MAX);
    bytes.saturating_add(background + RESTORE_DISK_FREE_BYTES)
}

/// Returns the member with the least free space, if that is less than `needed`.
fn member_short_of_space(free: Vec<(String, u64)>, needed: u64) -> Option<(String, u64)> {
    free.into_iter()
        .min_by_key(|(_, free)| *free)
        .filter(|(_, free)| *free < needed)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_needed_includes_background_writes() {
        const MIB: u64 = 1 << 20;
        assert_eq!(space_needed(0), 64 * MIB);
        assert_eq!(space_needed(128 * MIB), (128 + 512 + 64) * MIB);
        assert_eq!(space_needed(10_240 * MIB), (10_240 + 2_048 + 64) * MIB);
    }

    /// Guards against checking only this node's disk.
    #[test]
    fn any_member_short_of_space_is_reported() {
        let free = |members: &[(&str, u64)]| -> Vec<(String, u64)> {
            members
                .iter()
                .map(|(name, free)| ((*name).to_owned(), *free))
                .collect()
        };
        assert_eq!(
            member_short_of_space(free(&[("a", 10), ("b", 10)]), 10),
            None
        );
        assert_eq!(member_short_of_space(free(&[]), 10), None);
        let short = member_short_of_space(free(&[("a", 99), ("b", 9), ("c", 8)]), 10);
        assert_eq!(short, Some(("c".to_owned(), 8)));
    }
}
