//! Streams a view (the state at one log index) as backup frames. A blocking thread reads the
//! records and waits for a slow receiver, so only a few frames are in memory at a time.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, future, stream};
use tenure_backup::{Encoder, RECORDS_TAG};
use tenure_platform::{
    blocking::{self, BlockingSender, spawn_blocking},
    limit,
};
use tenure_proto::internal::{BackupHeader, BackupRecord};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    limits::{BACKUP_FRAME_BYTES, BACKUP_FRAMES_QUEUED, BACKUP_IDLE_MS},
    view::{View, ViewError},
};

/// An error that interrupted a backup.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// The state is unreadable or was replaced.
    #[error(transparent)]
    View(#[from] ViewError),
    /// The receiver was too slow, or the reading thread failed.
    #[error("the backup was interrupted")]
    Interrupted,
}

type FrameSender = BlockingSender<Bytes>;

/// Streams a view's records as a backup file, one frame at a time. An interrupted backup is
/// detectable because it lacks the end frame. `guard` is dropped together with the view, even if
/// the stream is no longer polled. Must be called inside the Tokio runtime.
pub fn save<T: Send + 'static>(
    view: View,
    cluster_id: [u8; 16],
    guard: T,
) -> impl Stream<Item = Result<Bytes, SaveError>> + Send + Unpin + use<T> {
    save_with_idle_timeout(
        Duration::from_millis(BACKUP_IDLE_MS),
        view,
        cluster_id,
        guard,
    )
}

/// Like [`save`], with a custom idle timeout for the receiver.
pub fn save_with_idle_timeout<T: Send + 'static>(
    idle_timeout: Duration,
    view: View,
    cluster_id: [u8; 16],
    guard: T,
) -> impl Stream<Item = Result<Bytes, SaveError>> + Send + Unpin + use<T> {
    let (frames, queue) = blocking::channel(BACKUP_FRAMES_QUEUED);
    let sending = spawn_blocking(move || {
        let _guard = guard;
        send_all(&view, cluster_id, idle_timeout, &frames)
    });
    // Append the error after the frames instead of queuing it. A full queue would drop it, and the
    // stream would appear to end normally.
    let trailing_error = async move {
        match sending.await {
            Ok(Ok(())) => None,
            Ok(Err(StopReason::Failed(error))) => Some(Err(error)),
            Ok(Err(StopReason::ReceiverGone)) | Err(_) => Some(Err(SaveError::Interrupted)),
        }
    };
    let trailing_error = stream::once(Box::pin(trailing_error)).filter_map(future::ready);
    ReceiverStream::new(queue).map(Ok).chain(trailing_error)
}

enum StopReason {
    /// The receiver was dropped or timed out.
    ReceiverGone,
    Failed(SaveError),
}

impl From<ViewError> for StopReason {
    fn from(error: ViewError) -> Self {
        Self::Failed(error.into())
    }
}

fn send_all(
    view: &View,
    cluster_id: [u8; 16],
    idle_timeout: Duration,
    frames: &FrameSender,
) -> Result<(), StopReason> {
    let send = |frame: Bytes| {
        frames
            .send(frame, Some(idle_timeout))
            .map_err(|_| StopReason::ReceiverGone)
    };

    let header = BackupHeader {
        cluster_id: Bytes::copy_from_slice(&cluster_id),
        revision: view.revision(),
        time_ms: view.time_ms(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let (mut encoder, first) = Encoder::begin(view.cluster_version(), &header);
    send(first)?;

    let mut records = Vec::new();
    let mut bytes = 0;
    view.for_each_record(&[RECORDS_TAG], &[RECORDS_TAG + 1], |key, record| {
        bytes += key.len() + record.value.len();
        records.push(BackupRecord {
            key,
            value: record.value,
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
        });
        if bytes >= limit!(BACKUP_FRAME_BYTES) {
            bytes = 0;
            send(encoder.records(std::mem::take(&mut records)))?;
        }
        Ok::<(), StopReason>(())
    })?;

    if !records.is_empty() {
        send(encoder.records(records))?;
    }
    send(encoder.end())
}
