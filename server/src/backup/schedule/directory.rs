//! Stores snapshots in a directory. A file gets its final name only after it is synced and its
//! checksums are verified.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::StreamExt;
use rustix::fs::{Advice, fadvise, fstatvfs};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::{
    destination::{Content, Destination, Verifier, VerifyError, blocking},
    names::PARTIAL_SUFFIX,
};
use crate::state::Keys;

/// The size of each read during verification.
const READ_BYTES: usize = 256 << 10;
/// Writing a snapshot fails if free space drops below this, or below 10% of the volume if that is
/// less. The volume may also hold the node's data, and a node stops when its disk is full.
const RESERVED_BYTES: u64 = 256 << 20;

/// A directory, which is created when the first snapshot is written.
pub(super) struct Directory {
    pub path: PathBuf,
    /// The keys that decrypt a snapshot during verification.
    pub keys: Arc<Keys>,
}

#[tonic::async_trait]
impl Destination for Directory {
    fn locate(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, String> {
        let dir = self.path.clone();
        let prefix = prefix.to_owned();
        blocking(move || match list(&dir, &prefix) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(failed("list", &dir)),
        })
        .await
    }

    async fn store(&self, name: &str, content: Content) -> Result<u64, String> {
        let dir = self.path.clone();
        let path = self.path.join(name);
        let partial = self.path.join(format!("{name}{PARTIAL_SUFFIX}"));
        let keys = Arc::clone(&self.keys);

        // If this future is dropped, the thread sees the end of the content and cleans up.
        let abandoned = CancellationToken::new();
        let _guard = abandoned.clone().drop_guard();
        let content = content.take_until(abandoned.cancelled_owned()).boxed();

        blocking(move || {
            let mut builder = DirBuilder::new();
            builder
                .recursive(true)
                .mode(0o700)
                .create(&dir)
                .map_err(failed("create", &dir))?;

            let mut options = OpenOptions::new();
            let file = options.write(true).create_new(true).mode(0o600);
            let file = file.open(&partial).map_err(failed("create", &partial))?;

            let written = write(file, content).map_err(failed("write", &partial));
            let published = written.and_then(|size| {
                let outcome = match verify(&partial, size, keys) {
                    Ok(()) => Ok(size),
                    // Keep the file, because it is the only recent copy of the other records.
                    Err(error @ VerifyError::Undecodable(_)) => Err(error.to_string()),
                    Err(error) => return Err(error.to_string()),
                };
                fs::rename(&partial, &path).map_err(failed("rename", &partial))?;
                Ok(outcome)
            });
            let outcome = published.inspect_err(|_| drop(fs::remove_file(&partial)))?;

            // The new name must be durable before older snapshots are deleted.
            match File::open(&dir).and_then(|dir| dir.sync_all()) {
                // Some network file systems cannot sync a directory.
                Err(error) if error.kind() == ErrorKind::InvalidInput => outcome,
                synced => synced.map_err(failed("sync", &dir)).and(outcome),
            }
        })
        .await
    }

    async fn verify(&self, name: &str, size: u64) -> Result<(), VerifyError> {
        let path = self.path.join(name);
        let keys = Arc::clone(&self.keys);
        blocking(move || verify(&path, size, keys)).await
    }

    async fn delete(&self, name: &str) -> Result<(), String> {
        let path = self.path.join(name);
        blocking(move || match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed("delete", &path)),
        })
        .await
    }
}

fn failed(action: &str, path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("failed to {action} {}: {error}", path.display())
}

fn list(dir: &Path, prefix: &str) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // An entry has no metadata if it was deleted in the meantime.
        if let Ok(name) = entry.file_name().into_string()
            && name.starts_with(prefix)
            && let Ok(metadata) = entry.metadata()
            && metadata.is_file()
        {
            files.push((name, metadata.len()));
        }
    }
    Ok(files)
}

fn write(mut file: File, mut content: Content) -> io::Result<u64> {
    let runtime = Handle::current();
    let mut size = 0;
    while let Some(chunk) = runtime.block_on(content.next()) {
        let chunk = chunk.map_err(io::Error::other)?;
        check_free_space(&file)?;
        file.write_all(&chunk)?;
        size += chunk.len() as u64;
    }
    file.sync_all()?;
    // Drop the cached pages, so that verification reads the disk. This is only advice.
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    Ok(size)
}

fn check_free_space(file: &File) -> io::Result<()> {
    let volume = fstatvfs(file)?;
    let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
    let free = bytes(volume.f_bavail);
    if free < RESERVED_BYTES.min(bytes(volume.f_blocks) / 10) {
        return Err(io::Error::other(format!(
            "only {} MiB are free; enlarge the volume, or delete snapshots and lower retain",
            free >> 20
        )));
    }
    Ok(())
}

fn verify(path: &Path, size: u64, keys: Arc<Keys>) -> Result<(), VerifyError> {
    let mut file = File::open(path).map_err(failed("open", path))?;
    let mut verifier = Verifier::new(keys);
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match file.read(&mut buffer).map_err(failed("read", path))? {
            0 => return verifier.finish(size),
            length => verifier.push(&buffer[..length])?,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn invalid_or_interrupted_content_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let directory = Directory {
            path: dir.path().join("new"),
            keys: Arc::default(),
        };
        for (content, expected) in [
            (vec![], "verification failed"),
            (vec![Ok(Bytes::from("no snapshot"))], "verification failed"),
            (vec![Err("unreadable".to_owned())], "unreadable"),
        ] {
            let stored = directory.store("a.snap", stream::iter(content).boxed());
            let error = stored.await.unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert_eq!(fs::read_dir(&directory.path).unwrap().count(), 0);
        }
    }
}
