//! Sends a snapshot as a header, file chunks and an end marker. Files are read only as fast as the
//! transport accepts them, and never on the async runtime (`crate::snapshot::export`).

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    Stream, StreamExt, TryStreamExt, future::BoxFuture, pin_mut, stream::BoxStream,
};
use openraft::{
    RPCTypes,
    errors::{ReplicationClosed, StreamingError, Unreachable},
    raft::SnapshotResponse,
    type_config::alias::SnapshotOf,
};
use tenure_proto::internal::{self, SnapshotChunk, snapshot_chunk::Part};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout},
};
use tonic::{Code, Response, Status};

use super::{
    client::{Network, malformed_response},
    wire,
};
use crate::{
    limits::{
        SNAPSHOT_IDLE_MS, SNAPSHOT_INSTALL_MS, SNAPSHOT_REJECTED_PAUSE_MS, SNAPSHOT_VERIFY_CHUNK_MS,
    },
    peers::TrafficClass,
    snapshot::{SnapshotDir, export, header},
    types::{TypeConfig, Vote},
};

/// Sends `snapshot` and waits until the target has installed it, or rejected it because of a higher
/// vote.
pub(super) async fn send(
    network: &Network,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, SnapshotDir>,
    cancel: impl Future<Output = ReplicationClosed> + Send,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let (progress, watch_progress) = watch::channel(Progress::Sending(0));
    let read_error = Arc::new(Mutex::new(None));
    let chunks = Chunks {
        inner: Some(begin_transfer(network, vote, snapshot.snapshot)),
        sent: 0,
        progress,
        read_error: read_error.clone(),
    };

    let mut client = network.client(TrafficClass::Snapshot)?;
    pin_mut!(cancel);
    let outcome = {
        // Without the box and explicit lifetime, the compiler cannot prove that this is `Send`.
        let mut call: BoxFuture<'static, Result<Response<internal::SnapshotResponse>, Status>> =
            Box::pin(async move { client.install_snapshot(chunks).await });
        tokio::select! {
            closed = &mut cancel => Err(SendFailure::Closed(closed)),
            response = &mut call => response.map_err(|status| SendFailure::Failed(Box::new(status))),
            limit = stalled(watch_progress) => Err(SendFailure::Stalled(limit)),
        }
    };

    // A local read error ends the stream early. Report it instead of the target's resulting error.
    let read_error = read_error
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .take();
    if let Some(error) = read_error {
        network.log_failure(&format!("failed to read this node's snapshot: {error}"));
        network.peers.snapshot_failures().notify_one();
        return Err(Unreachable::new(&error).into());
    }

    if matches!(&outcome, Err(SendFailure::Failed(status)) if status.code() == Code::DataLoss) {
        network.peers.snapshot_failures().notify_one();

        if let Ok(closed) = timeout(Duration::from_millis(SNAPSHOT_REJECTED_PAUSE_MS), cancel).await
        {
            return Err(closed.into());
        }
    }

    to_raft_result(network, outcome)
}

/// Retains the log after the snapshot for the target, and returns the snapshot's chunks.
fn begin_transfer(
    network: &Network,
    vote: Vote,
    snapshot: SnapshotDir,
) -> BoxStream<'static, io::Result<SnapshotChunk>> {
    let peers = network.peers.clone();
    let target = network.target;
    let node = network.node.name.clone();

    let index = snapshot.meta().last_log_id.map_or(0, |id| id.index());
    peers.catch_ups().begin(target, index);

    let header = header(&snapshot, peers.cluster_id().unwrap_or_default(), &vote);
    let chunks = export(snapshot, header).inspect_ok(move |chunk| {
        peers.catch_ups().record_chunk(target);

        // The transport takes the header only once it has reached the target.
        if let Some(Part::Header(header)) = &chunk.part {
            let bytes = header.total_bytes;
            peers.catch_ups().count_transfer(target, bytes);

            let attempt = peers.catch_ups().transfers(target);
            tracing::info!(node, index, bytes, attempt, "sending a Raft snapshot");
        }
    });

    chunks.boxed()
}

enum SendFailure {
    Closed(ReplicationClosed),
    Failed(Box<Status>),
    Stalled(Duration),
}

fn to_raft_result(
    network: &Network,
    outcome: Result<Response<internal::SnapshotResponse>, SendFailure>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    match outcome {
        Ok(response) => wire::snapshot_response_from_proto(&response.into_inner())
            .map_err(|e| malformed_response(&e).into()),
        Err(SendFailure::Closed(closed)) => Err(closed.into()),
        Err(SendFailure::Failed(status)) => {
            let limit = Duration::from_millis(SNAPSHOT_IDLE_MS);
            Err(network
                .rpc_error(RPCTypes::InstallSnapshot, limit, &status)
                .into())
        }
        Err(SendFailure::Stalled(limit)) => {
            Err(network.timed_out(RPCTypes::InstallSnapshot, limit).into())
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The transport has taken this many chunks.
    Sending(u64),
    /// All of these chunks were sent, and the target is verifying and installing the snapshot.
    Sent(u64),
}

/// Resolves when there has been no progress for the current phase's timeout, and returns that
/// timeout.
async fn stalled(mut progress: watch::Receiver<Progress>) -> Duration {
    loop {
        let limit = Duration::from_millis(match *progress.borrow_and_update() {
            Progress::Sending(_) => SNAPSHOT_IDLE_MS,
            Progress::Sent(chunks) => SNAPSHOT_INSTALL_MS + chunks * SNAPSHOT_VERIFY_CHUNK_MS,
        });
        let deadline = Instant::now() + limit;
        tokio::select! {
            () = sleep_until(deadline) => return limit,
            changed = progress.changed() => {
                if changed.is_err() {
                    // The transport dropped the stream, so the call will finish soon.
                    sleep_until(deadline).await;
                    return limit;
                }
            }
        }
    }
}

/// Wraps the exported chunks to track progress and capture read errors.
struct Chunks {
    inner: Option<BoxStream<'static, io::Result<SnapshotChunk>>>,
    sent: u64,
    progress: watch::Sender<Progress>,
    read_error: Arc<Mutex<Option<io::Error>>>,
}

impl Stream for Chunks {
    type Item = SnapshotChunk;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<SnapshotChunk>> {
        let Some(inner) = self.inner.as_mut() else {
            return Poll::Ready(None);
        };

        match inner.poll_next_unpin(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Some(Ok(chunk))) => {
                self.sent += 1;
                self.progress.send_replace(Progress::Sending(self.sent));
                Poll::Ready(Some(chunk))
            }
            Poll::Ready(Some(Err(error))) => {
                *self
                    .read_error
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner) = Some(error);
                self.inner = None;
                // Without the end marker, the target discards the partial snapshot.
                Poll::Ready(None)
            }
            Poll::Ready(None) => {
                self.inner = None;
                self.progress.send_replace(Progress::Sent(self.sent));
                Poll::Ready(None)
            }
        }
    }
}
