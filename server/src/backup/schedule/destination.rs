//! The interface of a snapshot destination, and the check of a snapshot that is read back from one.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use tenure_raft::backup::{Decoder, FormatError};

use crate::{backup::ContentCheck, state::Keys};

/// The content of a snapshot that is being taken.
pub(super) type Content = BoxStream<'static, Result<Bytes, String>>;

/// A directory or bucket. Names are relative to it, and errors contain no secrets.
#[tonic::async_trait]
pub(super) trait Destination: Send + Sync {
    /// Returns the path or URL of a file, for messages.
    fn locate(&self, name: &str) -> String;

    /// Returns the name and size of each file whose name starts with `prefix`.
    async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, String>;

    /// Writes a snapshot durably, verifies it, and returns its size. An incomplete snapshot never
    /// appears under `name`, even if the future is dropped or the process is killed. After a
    /// failure, `name` may hold a file that is not verified.
    async fn store(&self, name: &str, content: Content) -> Result<u64, String>;

    /// Reads a file and checks that it is a complete snapshot of `size` bytes, whose records decode.
    async fn verify(&self, name: &str, size: u64) -> Result<(), VerifyError>;

    /// Deletes a file. Succeeds even if it does not exist.
    async fn delete(&self, name: &str) -> Result<(), String>;
}

/// Why a file failed verification.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum VerifyError {
    /// The content was read, and is truncated or corrupt. Only this justifies deleting the file.
    #[error("verification failed: {0}")]
    Damaged(FormatError),
    /// The file may be intact. For example, it is archived, access is denied, or a newer release
    /// wrote it.
    #[error("verification failed: {0}")]
    Unreadable(String),
    /// The file is complete, but this node cannot decode all of it. Its other records can still be
    /// restored, or it may have other keys because it predates a restore.
    #[error("verification failed: {0}")]
    Undecodable(String),
}

impl VerifyError {
    /// Returns advice about a file from before this node became active.
    pub fn hint(&self) -> Option<&'static str> {
        matches!(self, Self::Undecodable(_)).then_some(
            "after a restore, an intact snapshot can have keys that this node lacks; check it with \
             `tenure operator raft snapshot verify` before you delete it",
        )
    }
}

impl From<FormatError> for VerifyError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Truncated | FormatError::Checksum | FormatError::Malformed(_) => {
                Self::Damaged(error)
            }
            other => Self::Unreadable(other.to_string()),
        }
    }
}

impl From<String> for VerifyError {
    fn from(problem: String) -> Self {
        Self::Unreadable(problem)
    }
}

/// Checks a snapshot's structure and checksums as a restore does, and decodes its records with this
/// node's keys, in bounded memory.
pub(super) struct Verifier {
    keys: Arc<Keys>,
    decoder: Decoder,
    content: ContentCheck,
    bytes_read: u64,
}

impl Verifier {
    pub fn new(keys: Arc<Keys>) -> Self {
        Self {
            keys,
            decoder: Decoder::default(),
            content: ContentCheck::default(),
            bytes_read: 0,
        }
    }

    /// Checks the next chunk of the file.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), VerifyError> {
        self.bytes_read += chunk.len() as u64;
        self.decoder.push(chunk);

        while let Some(frame) = self.decoder.next_frame()? {
            // Hold the keys for only one frame, so that sealing the node erases them.
            let keys = self.keys.get().ok_or_else(sealed)?;
            self.content.add(&keys.barrier, frame);
        }

        Ok(())
    }

    /// Checks that all `size` bytes of the file were read, that they are a complete snapshot, and
    /// that every record was decoded.
    pub fn finish(self, size: u64) -> Result<(), VerifyError> {
        if self.bytes_read != size {
            return Err(format!("read {} bytes instead of {size}", self.bytes_read).into());
        }
        self.decoder.finish()?;

        let keys = self.keys.get().ok_or_else(sealed)?;
        self.content
            .result(&keys.barrier)
            .map_err(|error| VerifyError::Undecodable(error.to_string()))
    }
}

fn sealed() -> VerifyError {
    VerifyError::Unreadable("this node is sealed".to_owned())
}

/// Runs file I/O or hashing outside the async runtime.
pub(super) async fn blocking<T: Send + 'static, E: From<String> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|_| "the task was interrupted".to_owned())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_corrupt_content_counts_as_damaged() {
        let is_damaged = |error| matches!(error, VerifyError::Damaged(_));
        for (error, expected) in [
            (FormatError::Checksum, true),
            (FormatError::Truncated, true),
            (FormatError::Newer { found: 99 }, false),
            (FormatError::NotASnapshot, false),
        ] {
            assert_eq!(is_damaged(error.into()), expected);
        }
        // An empty file is truncated, but an empty read of a longer file proves nothing.
        assert!(is_damaged(
            Verifier::new(Arc::default()).finish(0).unwrap_err()
        ));
        assert!(!is_damaged(
            Verifier::new(Arc::default()).finish(1).unwrap_err()
        ));
    }
}
