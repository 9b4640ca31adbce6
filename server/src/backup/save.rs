//! Saves a snapshot. The request is authorized like a read, and the snapshot includes every
//! acknowledged write. It is streamed while the node keeps serving, in bounded memory.

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tenure_proto::v1;
use tenure_raft::{
    backup::{self, SaveError},
    reads::Consistency,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};
use tonic::{Code, Status};

use crate::{
    error::Error,
    limits::{SAVE_MS_MAX, SAVES_MAX},
    pipeline::{Context, Pipeline},
};

/// A snapshot file, as a stream of frames.
pub type Frames = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// Limits concurrent snapshot downloads, because each keeps old versions of the state from being
/// deleted.
#[derive(Clone, Debug)]
pub struct SnapshotSaver(Arc<Semaphore>);

impl Default for SnapshotSaver {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SAVES_MAX)))
    }
}

impl SnapshotSaver {
    /// Authorizes the caller and streams a snapshot.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn save(&self, pipeline: &Pipeline, context: &Context) -> Result<Frames, Status> {
        let call = v1::SaveSnapshotRequest {};
        pipeline.serve(&call, context).await?;
        let frames = self.stream_frames(pipeline, context).await;
        if let Err(error) = &frames {
            // The request was already audited as successful, so record the failure too.
            pipeline
                .audit_final_response(&call, context, Err(error.clone()))
                .await;
        }
        frames
    }

    async fn stream_frames(
        &self,
        pipeline: &Pipeline,
        context: &Context,
    ) -> Result<Frames, Status> {
        let permit = Arc::clone(&self.0).try_acquire_owned();
        let permit = permit.map_err(|_| {
            let message =
                format!("this node is already streaming the maximum of {SAVES_MAX} snapshots");
            Status::from(Error::new(Code::ResourceExhausted, "OVERLOADED", message))
        })?;

        let read = pipeline
            .state
            .node
            .read(Consistency::Lease, context.deadline);
        let (view, _) = read.await.map_err(Error::from)?;
        let cluster_id = pipeline
            .state
            .node
            .cluster_id()
            .ok_or_else(Error::not_initialized)?;

        tracing::info!(
            revision = view.revision(),
            remote = context.remote,
            request_id = context.trace_id,
            "saving a snapshot"
        );

        let deadline = Instant::now() + Duration::from_millis(SAVE_MS_MAX);
        // The permit is released together with the view, so a stalled receiver holds neither.
        let frames = backup::save(view, cluster_id, permit).map(|frame| frame.map_err(interrupted));
        let timed_out = stream::once(async move {
            sleep_until(deadline).await;
            let message = "timed out saving the snapshot";
            Err(Error::new(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message).into())
        });

        let state = (frames, Box::pin(timed_out), false);
        let bounded = stream::unfold(state, |(mut frames, mut timed_out, finished)| async move {
            if finished {
                return None;
            }

            let (item, finished) = tokio::select! {
                biased;
                item = frames.next() => (item?, false),
                item = timed_out.next() => (item?, true),
            };
            let finished = finished || item.is_err();
            Some((item, (frames, timed_out, finished)))
        });

        Ok(Box::pin(bounded))
    }
}

fn interrupted(error: SaveError) -> Status {
    tracing::warn!(%error, "snapshot save was interrupted");
    let message = "snapshot save was interrupted: the state was replaced or could not be read";
    Error::new(Code::Aborted, "SNAPSHOT_BROKEN_OFF", message).into()
}
