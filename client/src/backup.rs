//! `BackupService` calls. Snapshots are streamed in both directions, with only a few chunks in
//! memory at a time.

use std::{
    io::Read,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_proto::v1::{
    self, backup_service_client::BackupServiceClient, restore_snapshot_request::Part,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, transport::Channel};

use crate::{
    call::{Client, Scope},
    error::Error,
    limits::{ANSWER_BYTES_MAX, RESTORE_PIECE_BYTES, RESTORE_PIECES_QUEUED, SNAPSHOT_DEADLINE_MS},
    retry::Effect,
};

/// A snapshot download. Concatenate its chunks to get the snapshot file, which has an end marker so
/// that truncation is detected.
pub struct Snapshot {
    pieces: Streaming<v1::SaveSnapshotResponse>,
}

impl Snapshot {
    /// Returns the next chunk, or `None` at the end of the snapshot.
    ///
    /// # Errors
    /// Fails if the stream is interrupted. The data received so far is then incomplete.
    pub async fn next_chunk(&mut self) -> Result<Option<impl AsRef<[u8]> + use<>>, Error> {
        let chunk = self.pieces.message().await;
        let chunk = chunk.map_err(|status| Error::from_status(&status, ""))?;
        Ok(chunk.map(|chunk| chunk.data))
    }

    /// The former name of [`Snapshot::next_chunk`].
    #[deprecated(note = "renamed to `next_chunk`")]
    pub async fn piece(&mut self) -> Result<Option<impl AsRef<[u8]> + use<>>, Error> {
        self.next_chunk().await
    }
}

impl Client {
    /// Starts downloading a snapshot from any node.
    pub async fn save_snapshot(&self) -> Result<Snapshot, Error> {
        let pieces = self
            .for_snapshots()
            .call(
                Scope::Cluster,
                // `Repeatable` would apply the short read timeout to the whole stream.
                Effect::Once,
                v1::SaveSnapshotRequest {},
                |channel: Channel, request| async move {
                    BackupServiceClient::new(channel)
                        .max_decoding_message_size(ANSWER_BYTES_MAX)
                        .save_snapshot(request)
                        .await
                },
            )
            .await?;
        Ok(Snapshot { pieces })
    }

    /// Restores a snapshot.
    ///
    /// `open` returns a reader for the file and is called once per attempt. An attempt that may
    /// have succeeded is never retried. `force` allows a snapshot that uses different keys.
    pub async fn restore_snapshot<R>(
        &self,
        force: bool,
        open: impl Fn() -> std::io::Result<R> + Send + Sync + 'static,
    ) -> Result<v1::RestoreSnapshotResponse, Error>
    where
        R: Read + Send + 'static,
    {
        let failed: Arc<Mutex<Option<String>>> = Arc::default();
        let note = Arc::clone(&failed);
        let open = Arc::new(open);
        let answer = self
            .for_snapshots()
            .call(
                Scope::Cluster,
                Effect::Once,
                open,
                move |channel: Channel, request| {
                    let note = Arc::clone(&note);
                    let request = request.map(|open| {
                        let (parts, queue) = mpsc::channel(RESTORE_PIECES_QUEUED);
                        tokio::task::spawn_blocking(move || {
                            if let Err(error) = send_file(force, &*open, &parts) {
                                let mut failed =
                                    note.lock().unwrap_or_else(PoisonError::into_inner);
                                *failed = Some(error.to_string());
                            }
                        });
                        ReceiverStream::new(queue)
                    });
                    async move {
                        BackupServiceClient::new(channel)
                            .restore_snapshot(request)
                            .await
                    }
                },
            )
            .await;
        // A read error truncates the stream, so report it instead of the server's resulting error.
        let failed = failed.lock().unwrap_or_else(PoisonError::into_inner).take();
        match failed {
            Some(reason) => Err(Error::config(format!(
                "failed to read the snapshot: {reason}"
            ))),
            None => answer,
        }
    }

    /// Resumes expiration after a restore. Returns the time at which the hold began.
    pub async fn resume_expiration(&self) -> Result<Option<prost_types::Timestamp>, Error> {
        let request = v1::ResumeExpirationRequest {};
        let answer = self.ask(Effect::Once, request).await?;
        Ok(answer.held_since)
    }

    /// Returns a client with the long snapshot deadline and the normal retry window.
    fn for_snapshots(&self) -> Self {
        let mut client = self.with_deadline(Duration::from_millis(SNAPSHOT_DEADLINE_MS));
        let window = self.settings.retry_window;
        client.settings.retry_window = Some(window.unwrap_or(self.settings.deadline));
        client
    }
}

fn send_file<R: Read>(
    force: bool,
    open: &impl Fn() -> std::io::Result<R>,
    parts: &mpsc::Sender<v1::RestoreSnapshotRequest>,
) -> std::io::Result<()> {
    let send = |part| {
        let part = v1::RestoreSnapshotRequest { part: Some(part) };
        // The receiver is dropped once the call has its response.
        parts.blocking_send(part).is_ok()
    };
    let mut file = open()?;
    if !send(Part::Options(v1::RestoreOptions { force })) {
        return Ok(());
    }
    loop {
        let mut piece = vec![0; RESTORE_PIECE_BYTES];
        let length = file.read(&mut piece)?;
        piece.truncate(length);
        if length == 0 || !send(Part::Data(piece.into())) {
            return Ok(());
        }
    }
}
