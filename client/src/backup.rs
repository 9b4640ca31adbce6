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
use tonic::Streaming;

use crate::{
    call::{Client, Scope},
    error::Error,
    limits::{
        RESPONSE_BYTES_MAX, RESTORE_CHUNK_BYTES, RESTORE_CHUNKS_QUEUED, SNAPSHOT_DEADLINE_MS,
    },
    retry::Idempotency,
    transport::{Transport, Unbuffered},
};

/// A snapshot download. Concatenate its chunks to get the snapshot file, which has an end marker so
/// that truncation is detected.
pub struct Snapshot {
    chunks: Streaming<v1::SaveSnapshotResponse>,
}

impl Snapshot {
    /// Returns the next chunk, or `None` at the end of the snapshot.
    ///
    /// # Errors
    /// Fails if the stream is interrupted. The data received so far is then incomplete.
    pub async fn next_chunk(&mut self) -> Result<Option<impl AsRef<[u8]> + use<>>, Error> {
        let chunk = self
            .chunks
            .message()
            .await
            .map_err(|status| Error::from_status(&status, ""))?;
        Ok(chunk.map(|chunk| chunk.data))
    }
}

impl Client {
    /// Starts downloading a snapshot from any node.
    pub async fn save_snapshot(&self) -> Result<Snapshot, Error> {
        let chunks = self
            .for_snapshots()
            .call(
                Scope::Cluster,
                // `Repeatable` would apply the short read timeout to the whole stream.
                Idempotency::Once,
                v1::SaveSnapshotRequest {},
                |transport: Transport, request| async move {
                    BackupServiceClient::new(transport)
                        .max_decoding_message_size(RESPONSE_BYTES_MAX)
                        .save_snapshot(request)
                        .await
                },
            )
            .await?;
        Ok(Snapshot { chunks })
    }

    /// Restores a snapshot. If this cluster saved it, credentials that were revoked since then stay
    /// invalid; to restore those too, set `exact` in [`Client::restore_snapshot_with`].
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
        let options = v1::RestoreOptions {
            force,
            ..v1::RestoreOptions::default()
        };
        self.restore_snapshot_with(options, open).await
    }

    /// Like [`Client::restore_snapshot`], with all options.
    pub async fn restore_snapshot_with<R>(
        &self,
        options: v1::RestoreOptions,
        open: impl Fn() -> std::io::Result<R> + Send + Sync + 'static,
    ) -> Result<v1::RestoreSnapshotResponse, Error>
    where
        R: Read + Send + 'static,
    {
        let read_error: Arc<Mutex<Option<String>>> = Arc::default();
        let error_slot = Arc::clone(&read_error);
        let open = Arc::new(open);

        let response = self
            .for_snapshots()
            .call(
                Scope::Cluster,
                Idempotency::Once,
                open,
                move |transport: Transport, request| {
                    let error_slot = Arc::clone(&error_slot);
                    let mut request = request.map(|open| {
                        let (parts, queue) = mpsc::channel(RESTORE_CHUNKS_QUEUED);
                        tokio::task::spawn_blocking(move || {
                            if let Err(error) = send_file(options, &*open, &parts) {
                                let mut read_error =
                                    error_slot.lock().unwrap_or_else(PoisonError::into_inner);
                                *read_error = Some(error.to_string());
                            }
                        });
                        ReceiverStream::new(queue)
                    });
                    request.extensions_mut().insert(Unbuffered);

                    async move {
                        BackupServiceClient::new(transport)
                            .restore_snapshot(request)
                            .await
                    }
                },
            )
            .await;

        // A read error truncates the stream, so report it instead of the server's resulting error.
        let read_error = read_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        match read_error {
            Some(reason) => Err(Error::config(format!(
                "failed to read the snapshot: {reason}"
            ))),
            None => response,
        }
    }

    /// Resumes lease expiration, which a restore pauses. Returns the time at which the pause began.
    pub async fn resume_expiration(&self) -> Result<Option<prost_types::Timestamp>, Error> {
        let request = v1::ResumeExpirationRequest {};
        let response = self.invoke(request).await?;
        Ok(response.held_since)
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
    options: v1::RestoreOptions,
    open: &impl Fn() -> std::io::Result<R>,
    parts: &mpsc::Sender<v1::RestoreSnapshotRequest>,
) -> std::io::Result<()> {
    let send = |part| {
        let part = v1::RestoreSnapshotRequest { part: Some(part) };
        // The receiver is dropped once the call has its response.
        parts.blocking_send(part).is_ok()
    };
    let mut file = open()?;
    if !send(Part::Options(options)) {
        return Ok(());
    }
    loop {
        let mut chunk = vec![0; RESTORE_CHUNK_BYTES];
        let length = file.read(&mut chunk)?;
        chunk.truncate(length);
        if length == 0 || !send(Part::Data(chunk.into())) {
            return Ok(());
        }
    }
}
