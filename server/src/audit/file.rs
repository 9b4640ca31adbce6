//! The output of a file device: a file that only the server's user can access, or standard
//! output. Writes are all or nothing, as far as the operating system allows. All calls block, so
//! never make them on the async runtime.

use std::{
    fs::{File, OpenOptions, Permissions},
    io::{self, ErrorKind, Seek, Write},
    os::{
        fd::AsFd,
        unix::fs::{OpenOptionsExt, PermissionsExt},
    },
    path::PathBuf,
};

/// Owner read and write only.
const MODE: u32 = 0o600;

/// A device's target, opened on demand.
pub(super) struct FileSink {
    /// The file's path, or `None` for standard output.
    path: Option<PathBuf>,
    target: Option<OpenTarget>,
}

struct OpenTarget {
    file: File,
    /// Whether the target is a configured regular file, rather than a pipe, a terminal or standard
    /// output.
    is_file: bool,
    /// Whether the last line may be incomplete.
    is_torn: bool,
}

impl FileSink {
    pub(super) fn new(path: Option<PathBuf>) -> Self {
        Self { path, target: None }
    }

    /// Opens the target, unless it is already open.
    ///
    /// # Errors
    /// The target cannot be opened.
    pub(super) fn open(&mut self) -> io::Result<()> {
        self.ensure_open().map(drop)
    }

    fn ensure_open(&mut self) -> io::Result<&mut OpenTarget> {
        if self.target.is_none() {
            self.target = Some(OpenTarget::new(self.path.as_ref())?);
        }
        self.target
            .as_mut()
            .ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Writes complete lines.
    ///
    /// # Errors
    /// Some or all of the lines were not written. The next call reopens the target.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let target = self.ensure_open()?;
        let written = target.write(lines);
        // After a partial write, keep the target open, so that the next write knows to end the
        // incomplete line.
        if written.is_err() && !target.is_torn {
            self.target = None;
        }
        written
    }
}

impl OpenTarget {
    fn new(path: Option<&PathBuf>) -> io::Result<Self> {
        let file = match path {
            None => File::from(io::stdout().as_fd().try_clone_to_owned()?),
            Some(path) => {
                let mut options = OpenOptions::new();
                options.append(true).create(true).mode(MODE).open(path)?
            }
        };
        let metadata = file.metadata()?;
        let is_file = path.is_some() && metadata.is_file();
        if is_file && metadata.permissions().mode() & 0o7777 != MODE {
            file.set_permissions(Permissions::from_mode(MODE))?;
        }
        Ok(Self {
            file,
            is_file,
            is_torn: false,
        })
    }

    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.is_torn {
            self.file.write_all(b"\n")?;
            self.is_torn = false;
        }

        // Where the lines begin in the file. Only a partial write needs to look that up.
        let mut previous_len = None;
        let mut remaining = lines;
        while !remaining.is_empty() {
            let error = match self.file.write(remaining) {
                Ok(0) => ErrorKind::WriteZero.into(),
                Ok(count) => {
                    if self.is_file && remaining.len() == lines.len() && count < lines.len() {
                        let end = self.file.stream_position().ok();
                        previous_len = end.and_then(|end| end.checked_sub(count as u64));
                    }

                    remaining = remaining.get(count..).unwrap_or_default();
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => error,
            };

            // A full disk can leave a partial record. Try to remove it.
            let bytes_written = lines.len() - remaining.len();
            self.is_torn = bytes_written > 0
                && !previous_len.is_some_and(|length| self.truncate_partial(length, bytes_written));
            return Err(error);
        }

        Ok(())
    }

    /// Truncates a partial record by restoring the previous length, unless another process has
    /// written since.
    fn truncate_partial(&self, previous_len: u64, bytes_written: usize) -> bool {
        let is_last =
            |metadata: std::fs::Metadata| metadata.len() == previous_len + bytes_written as u64;
        self.file.metadata().is_ok_and(is_last) && self.file.set_len(previous_len).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn file_is_owner_only_and_appended_to() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        fs::write(&path, "before\n").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
        let mut sink = FileSink::new(Some(path.clone()));
        sink.write(b"a\n").unwrap();
        sink.write(b"b\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "before\na\nb\n");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o7777, MODE);
        // Missing directories are not created.
        let in_missing_dir = dir.path().join("none/audit.log");
        assert!(FileSink::new(Some(in_missing_dir)).open().is_err());
    }

    #[test]
    fn full_disk_is_an_error() {
        let mut sink = FileSink::new(Some("/dev/full".into()));
        sink.open().unwrap();
        assert!(sink.write(b"a\n").is_err());
        assert!(sink.write(b"a\n").is_err());
    }
}
