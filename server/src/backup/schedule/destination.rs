//! The interface of a snapshot destination, and the check of a snapshot that is read back from one.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use tenure_raft::backup::Decoder;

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
    /// appears under `name`, even if the future is dropped or the process is killed.
    async fn store(&self, name: &str, content: Content) -> Result<u64, String>;

    /// Reads a file and checks that it is a complete snapshot of `size` bytes.
    async fn verify(&self, name: &str, size: u64) -> Result<(), String>;

    /// Deletes a file. Succeeds even if it does not exist.
    async fn delete(&self, name: &str) -> Result<(), String>;
}

/// Checks a snapshot's structure and checksums as a restore does, in bounded memory.
#[derive(Default)]
pub(super) struct Verifier(Decoder);

impl Verifier {
    /// Checks the next chunk of the file.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0.push(chunk);
        while self.0.next_frame().map_err(damaged)?.is_some() {}
        Ok(())
    }

    /// Checks that the file is complete and has the expected size.
    pub fn finish(self, size: u64) -> Result<(), String> {
        match self.0.finish().map_err(damaged)?.bytes {
            found if found == size => Ok(()),
            found => Err(damaged(format!("read {found} bytes instead of {size}"))),
        }
    }
}

fn damaged(problem: impl std::fmt::Display) -> String {
    format!("verification failed: {problem}")
}

/// Runs file I/O or hashing outside the async runtime.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|_| "the task was interrupted".to_owned())?
}
