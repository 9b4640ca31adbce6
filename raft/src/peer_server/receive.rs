//! Receives a snapshot. It is fully verified before openraft sees it, because openraft stops the
//! process on an invalid snapshot.

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use openraft::{Snapshot, type_config::alias::SnapshotOf};
use tenure_platform::blocking::spawn_blocking;
use tenure_proto::internal::{SnapshotChunk, SnapshotHeader, snapshot_chunk::Part};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::{
    PeerHandler, RaftHandle,
    raft_service::{CallingMember, codec_error_status, contradiction_status, raft_stopped_status},
};
use crate::{
    codec::{CodecError, check_format, snapshot_meta_from_proto, vote_from_proto},
    limits::SNAPSHOT_IDLE_MS,
    raft_state,
    snapshot::{ImportError, SnapshotDir, SnapshotImport},
    types::{SnapshotMeta, TypeConfig, Vote},
};

/// Receives one snapshot at a time. A newer transfer cancels the current one.
#[derive(Default)]
pub(super) struct SnapshotReceiver {
    current: Mutex<Option<Transfer>>,
}

struct Transfer {
    vote: Vote,
    superseded: CancellationToken,
}

impl SnapshotReceiver {
    /// Receives and installs a snapshot, and returns this node's vote. Returns early if that vote
    /// is higher than the sender's.
    pub(super) async fn receive(
        &self,
        raft: &RaftHandle,
        handler: &dyn PeerHandler,
        cluster_id: [u8; 16],
        caller: &CallingMember,
        mut chunks: Streaming<SnapshotChunk>,
    ) -> Result<Vote, Status> {
        let header = match next_chunk(&mut chunks, caller).await?.part {
            Some(Part::Header(header)) => header,
            _ => {
                return Err(Status::invalid_argument(
                    "a snapshot must start with its header",
                ));
            }
        };

        let (vote, meta) = check_header(&header, cluster_id, caller)?;
        if !handler.accepts_history(vote, &mut meta.last_log_id.into_iter()) {
            return Err(contradiction_status());
        }
        if let Some(higher) = check_against_local_state(raft, vote, &meta).await? {
            return Ok(higher);
        }

        let superseded = self.begin(vote)?;
        let staged = tokio::select! {
            staged = stage(handler.data_dir(), cluster_id, header, chunks, caller) => staged?,
            () = superseded.cancelled() => {
                return Err(Status::aborted("superseded by a newer snapshot transfer"));
            }
        };

        // Check again, because the vote or commit index may have changed during the transfer.
        match check_against_local_state(raft, vote, &meta).await {
            Ok(None) => {}
            rejected => {
                // Discard the received files.
                staged.snapshot.supersede();
                return rejected.map(|higher| higher.unwrap_or(vote));
            }
        }

        let response = raft
            .install_full_snapshot(vote, staged)
            .await
            .map_err(raft_stopped_status)?;
        Ok(response.vote)
    }

    /// Cancels and replaces the current transfer, unless that one is from a newer leader.
    fn begin(&self, vote: Vote) -> Result<CancellationToken, Status> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(before) = current.as_ref() {
            if before.vote.leader_id.term > vote.leader_id.term {
                return Err(Status::aborted(
                    "a newer leader is already sending a snapshot",
                ));
            }
            before.superseded.cancel();
        }
        let superseded = CancellationToken::new();
        *current = Some(Transfer {
            vote,
            superseded: superseded.clone(),
        });
        Ok(superseded)
    }
}

/// Returns the next chunk. Fails after the idle timeout, or if the caller is no longer a member.
async fn next_chunk(
    chunks: &mut Streaming<SnapshotChunk>,
    caller: &CallingMember,
) -> Result<SnapshotChunk, Status> {
    let limit = Duration::from_millis(SNAPSHOT_IDLE_MS);
    let chunk = timeout(limit, chunks.message())
        .await
        .map_err(|_| Status::deadline_exceeded("the snapshot stream stalled"))??
        .ok_or_else(|| Status::aborted("the snapshot stream ended early"))?;
    caller.check()?;
    Ok(chunk)
}

fn check_header(
    header: &SnapshotHeader,
    cluster_id: [u8; 16],
    caller: &CallingMember,
) -> Result<(Vote, SnapshotMeta), Status> {
    check_format("snapshot", header.format).map_err(codec_error_status)?;
    if header.cluster_id.as_ref() != cluster_id.as_slice() {
        return Err(Status::failed_precondition(
            "the snapshot belongs to another cluster",
        ));
    }

    let vote = header
        .vote
        .as_ref()
        .map(vote_from_proto)
        .ok_or(CodecError::Missing { what: "vote" })
        .map_err(codec_error_status)?;
    caller.check_owns_vote(&vote)?;

    let meta = snapshot_meta_from_proto(header).map_err(codec_error_status)?;
    let covers_nothing = meta.last_log_id.is_none();
    let newer_than_sender_term = meta
        .last_log_id
        .is_some_and(|last| last.committed_leader_id().term > vote.leader_id.term);
    if !vote.committed || covers_nothing || newer_than_sender_term {
        return Err(Status::invalid_argument(
            "the snapshot's vote and log ID cannot come from a leader",
        ));
    }

    Ok((vote, meta))
}

/// Returns this node's vote if it is higher than the sender's. Fails if the snapshot conflicts with
/// locally committed entries.
async fn check_against_local_state(
    raft: &RaftHandle,
    vote: Vote,
    meta: &SnapshotMeta,
) -> Result<Option<Vote>, Status> {
    let (local_vote, committed) = raft_state::query(raft, |state| {
        (*state.vote_ref(), state.local_committed().copied())
    })
    .await
    .map_err(raft_stopped_status)?;
    if local_vote > vote {
        return Ok(Some(local_vote));
    }
    if let (Some(last), Some(committed)) = (meta.last_log_id, committed)
        && last > committed
        && last.index() <= committed.index()
    {
        return Err(Status::failed_precondition(
            "the snapshot conflicts with entries committed on this node",
        ));
    }
    Ok(None)
}

/// Writes a snapshot's files to a staging directory and verifies them.
async fn stage(
    data_dir: &Path,
    cluster_id: [u8; 16],
    header: SnapshotHeader,
    mut chunks: Streaming<SnapshotChunk>,
    caller: &CallingMember,
) -> Result<StagedSnapshot, Status> {
    let data_dir = data_dir.to_owned();
    let begun = spawn_blocking(move || SnapshotImport::begin(&data_dir, cluster_id, &header)).await;
    let import = begun
        .map_err(|_| Status::internal("the snapshot import task failed"))?
        .map_err(import_error_status)?;

    let mut incoming = Incoming(Some(import));
    loop {
        let chunk = next_chunk(&mut chunks, caller).await?;
        let last = matches!(chunk.part, Some(Part::End(_)));
        incoming
            .import()?
            .push(chunk)
            .await
            .map_err(import_error_status)?;
        if last {
            break;
        }
    }

    let import = incoming.0.take().ok_or_else(abandoned_error)?;
    let (_, meta, snapshot) = import.finish().await.map_err(import_error_status)?;
    Ok(Snapshot { meta, snapshot })
}

type StagedSnapshot = SnapshotOf<TypeConfig, SnapshotDir>;

/// An import in progress. If the transfer fails, its files are removed on a blocking thread.
struct Incoming(Option<SnapshotImport>);

impl Incoming {
    fn import(&mut self) -> Result<&mut SnapshotImport, Status> {
        self.0.as_mut().ok_or_else(abandoned_error)
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if let Some(import) = self.0.take() {
            spawn_blocking(move || drop(import));
        }
    }
}

fn abandoned_error() -> Status {
    Status::internal("the snapshot import was abandoned")
}

fn import_error_status(error: ImportError) -> Status {
    tracing::warn!(%error, "failed to receive a snapshot");
    match error {
        ImportError::OtherCluster => Status::failed_precondition(error.to_string()),
        ImportError::Codec(error) => codec_error_status(error),
        // The sender verifies its own state after DATA_LOSS, but this is a fault of the receiver.
        ImportError::Io(error) => {
            Status::unavailable(format!("failed to store the snapshot: {error}"))
        }
        _ => Status::data_loss(format!("failed to receive the snapshot: {error}")),
    }
}
