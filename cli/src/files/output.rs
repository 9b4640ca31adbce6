//! Writes an output file. A regular file is replaced atomically, so it is never incomplete. Any
//! other destination is a stream, and is written directly.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, IsTerminal, Write},
    os::unix::fs::{FileTypeExt, MetadataExt, fchown},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{OFlags, fcntl_getfl},
    io::ioctl_fionbio,
};
use tempfile::TempPath;

use super::{Target, duplicate, is_dash, is_null, target::parent_directory};

/// An open destination. Dropping it before [`Self::finish`] leaves a regular file unchanged.
pub(crate) struct OutputFile {
    file: File,
    /// The temporary path of `file` and its final path. `None` for a stream.
    rename: Option<(TempPath, PathBuf)>,
}

impl OutputFile {
    /// Opens `path` for binary data, or standard output for `-`. Waits until a FIFO has a reader.
    /// Only the owner can read a new file.
    pub(crate) async fn open(path: &Path) -> io::Result<Self> {
        if is_dash(path) {
            return Self::stream(duplicate(io::stdout())?);
        }

        match Target::resolve(path)? {
            Target::Regular(path) => Self::replacing(path),
            Target::Descriptor(file) => Self::stream(file),
            Target::Special => {
                let path = path.to_owned();
                let open = move || OpenOptions::new().append(true).open(path);

                Self::stream(tokio::task::spawn_blocking(open).await??)
            }
        }
    }

    fn stream(file: File) -> io::Result<Self> {
        if file.is_terminal() {
            return Err(io::Error::other("it is a terminal; use a file or a pipe"));
        }

        let access = fcntl_getfl(&file)? & OFlags::RWMODE;
        if access == OFlags::RDONLY {
            return Err(io::Error::other("it is open only for reading"));
        }

        // The end of the data could not be found again.
        let metadata = file.metadata()?;
        if metadata.file_type().is_block_device() {
            return Err(io::Error::other(
                "it is a block device; use a file or a pipe",
            ));
        }

        // Neither the old content nor the new could be used.
        if metadata.is_file() && metadata.len() > 0 {
            return Err(io::Error::other(
                "the file behind it is not empty; redirect only this command, with >",
            ));
        }

        // Rust reopens a closed standard descriptor as a read-write `/dev/null`. A redirection to
        // `/dev/null` is write-only.
        if is_null(&metadata) && access == OFlags::RDWR {
            return Err(io::Error::other(
                "it is closed or discarded; use a file or a pipe",
            ));
        }

        // The parent process may have left a pipe non-blocking.
        ioctl_fionbio(&file, false)?;

        Ok(Self { file, rename: None })
    }

    fn replacing(path: PathBuf) -> io::Result<Self> {
        let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        let Some(name) = path.file_name().filter(|_| !is_directory) else {
            return Err(io::Error::other("the path has no file name"));
        };

        let mut prefix = name.to_owned();
        prefix.push(".");

        let (file, temporary) = tempfile::Builder::new()
            .prefix(&prefix)
            .suffix(".partial")
            .tempfile_in(parent_directory(&path))?
            .into_parts();

        Ok(Self {
            file,
            rename: Some((temporary, path)),
        })
    }

    /// Returns the file to write to.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Returns whether writes reach the destination before [`Self::finish`].
    pub(crate) fn is_stream(&self) -> bool {
        self.rename.is_none()
    }

    /// Makes the data durable, and gives a regular file its final name.
    pub(crate) fn finish(self) -> io::Result<()> {
        // Standard output may be a regular file too.
        if self.file.metadata()?.is_file() {
            self.file.sync_all()?;
        }

        if let Some((temporary, path)) = self.rename {
            temporary.persist(&path)?;
            File::open(parent_directory(&path))?.sync_all()?;
        }

        Ok(())
    }
}

/// Atomically replaces the content of an existing [`Target::Regular`], and keeps its permissions.
pub(crate) fn rewrite(path: PathBuf, content: &[u8]) -> io::Result<()> {
    let old = fs::metadata(&path)?;
    let mut output = OutputFile::replacing(path)?;
    output.file.write_all(content)?;

    // Best effort: only a member can set the group, and only root the owner.
    let _ = fchown(&output.file, None, Some(old.gid()));
    let _ = fchown(&output.file, Some(old.uid()), None);
    output.file.set_permissions(old.permissions())?;

    output.finish()
}
