//! Reads a configured secret from a file or a pipe, with limits on its size and on the wait. An error
//! never includes the content.

use std::{
    fs::{File, Metadata},
    io::{self, ErrorKind, Read},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags},
    io::Errno,
};
use tenure_edge::limits::FILE_BYTES_MAX;
use tenure_platform::blocking::block_in_place;
use zeroize::Zeroizing;

use crate::limits::{SECRET_PIPE_OPEN_MS_MAX, SECRET_PIPE_WRITE_MS_MAX};

/// How often a read that waits checks its limits.
const POLL_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};
const CHUNK_BYTES: usize = 4_096;

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// How long a read waits for a writer, and for the writer's last byte.
#[derive(Clone, Copy)]
struct Patience {
    open: Duration,
    write: Duration,
}

/// Makes every read fail instead of waiting, so that no pipe delays the exit of this process.
pub(crate) fn stop_waiting_for_pipes() {
    IS_STOPPING.store(true, Ordering::Relaxed);
}

/// Returns the content of a file, or what the writer of a pipe sends.
pub(super) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let patience = Patience {
        open: Duration::from_millis(SECRET_PIPE_OPEN_MS_MAX),
        write: Duration::from_millis(SECRET_PIPE_WRITE_MS_MAX),
    };

    read_with(path, patience).map_err(|error| format!("failed to read {}: {error}", path.display()))
}

fn read_with(path: &Path, patience: Patience) -> io::Result<Zeroizing<Vec<u8>>> {
    // Without `NONBLOCK`, opening a named pipe waits for a writer.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);

    let metadata = file.metadata()?;
    if is_accessible_to_others(metadata.mode(), metadata.gid()) {
        tracing::warn!(
            path = %path.display(),
            "this file holds a secret, and is accessible to users other than its owner; set its mode to 0600"
        );
    }

    if metadata.is_file() {
        read_to_end(&file, &metadata, patience)
    } else {
        block_in_place(|| read_to_end(&file, &metadata, patience))
    }
}

/// Group root may read the file. A systemd credential has that mode if an ACL admits the service.
fn is_accessible_to_others(mode: u32, group: u32) -> bool {
    let allowed = if group == 0 { 0o040 } else { 0 };
    mode & 0o077 & !allowed != 0
}

fn read_to_end(
    mut file: &File,
    metadata: &Metadata,
    patience: Patience,
) -> io::Result<Zeroizing<Vec<u8>>> {
    let started = Instant::now();
    let mut content = Zeroizing::new(Vec::new());
    let mut chunk = Zeroizing::new([0; CHUNK_BYTES]);
    // A pipe also reads as empty before its first writer has opened it. Only a poll tells them apart.
    let mut may_end = !metadata.file_type().is_fifo();

    loop {
        let (limit, problem) = match file.read(&mut *chunk) {
            Ok(0) if may_end => return Ok(content),
            Ok(0) => (patience.open, "no process has opened the pipe for writing"),
            Ok(length) => {
                append(&mut content, &chunk[..length])?;
                may_end = true;
                continue;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                (patience.write, "the writer has not closed it")
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };

        if IS_STOPPING.load(Ordering::Relaxed) {
            return Err(io::Error::other("the server is shutting down"));
        }
        if started.elapsed() >= limit {
            let message = format!("timed out after {} s: {problem}", limit.as_secs());
            return Err(io::Error::new(ErrorKind::TimedOut, message));
        }

        match poll(
            &mut [PollFd::new(file, PollFlags::IN)],
            Some(&POLL_INTERVAL),
        ) {
            Ok(ready) => may_end |= ready > 0,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Appends bytes without leaving a copy of the content in freed memory.
fn append(content: &mut Zeroizing<Vec<u8>>, bytes: &[u8]) -> io::Result<()> {
    if (content.len() + bytes.len()) as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("the file is too large to be a key"));
    }

    *content = Zeroizing::new([content.as_slice(), bytes].concat());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write, path::PathBuf, thread};

    use super::*;

    const SHORT: Duration = Duration::from_millis(100);
    const LONG: Duration = Duration::from_secs(60);

    fn named_pipe() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &path, Mode::RUSR | Mode::WUSR).unwrap();

        (dir, path)
    }

    fn error(path: &Path, open: Duration, write: Duration) -> String {
        let result = read_with(path, Patience { open, write });
        result.err().unwrap().to_string()
    }

    #[test]
    fn a_pipe_is_read_until_its_writer_closes_it() {
        for content in [Vec::new(), vec![7; 200_000]] {
            let (_dir, path) = named_pipe();

            let read = thread::scope(|scope| {
                scope.spawn(|| fs::write(&path, &content).unwrap());
                let (open, write) = (LONG, LONG);
                read_with(&path, Patience { open, write })
            });

            assert!(*read.unwrap() == content);
        }
    }

    #[test]
    fn a_missing_or_stuck_writer_times_out() {
        let (_dir, path) = named_pipe();

        assert!(error(&path, SHORT, LONG).contains("no process has opened"));

        let mut writer = File::options().read(true).write(true).open(&path).unwrap();
        writer.write_all(b"half a key").unwrap();

        assert!(error(&path, LONG, SHORT).contains("has not closed"));
    }

    #[test]
    fn an_endless_source_is_rejected() {
        assert!(error(Path::new("/dev/zero"), LONG, LONG).contains("too large"));
    }

    #[test]
    fn only_group_root_may_read_a_key() {
        for (mode, group, is_accessible) in [
            (0o600, 7, false),
            (0o440, 0, false),
            (0o440, 7, true),
            (0o460, 0, true),
            (0o404, 0, true),
        ] {
            assert_eq!(is_accessible_to_others(mode, group), is_accessible);
        }
    }
}
