//! Creates, writes and zeroes the tails. They are filled with zeros, not merely allocated, so an fsync
//! changes no metadata and needs no commit of the file system's journal.

use std::{io, path::Path};

use bytes::Bytes;
use fs_err::{File, OpenOptions, os::unix::fs::FileExt};
use tenure_platform::{
    blocking::{JobReceiver, JobSender, job_queue, simulated_fsync, spawn_worker},
    limit, reached,
};

use super::{
    FILES, contents,
    format::{self, PAGE_BYTES, Record, Salt},
};
use crate::{
    data_dir::files,
    limits::LOG_TAIL_BYTES,
    log::{LogError, closed_error},
};

/// One tail with an intact header, open for writing.
pub(in crate::log) struct TailFile {
    file: File,
    salt: Salt,
}

impl TailFile {
    /// Opens the tails that are intact. Blocks.
    pub fn open_all(data_dir: &Path) -> Result<Vec<Self>, LogError> {
        let mut tails = Vec::new();

        for name in FILES {
            let path = data_dir.join(name);
            if let Some((_, salt)) = contents::read_file(&path)? {
                tails.push(Self::open(&path, salt)?);
            }
        }
        Ok(tails)
    }

    fn open(path: &Path, salt: Salt) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).open(path)?;
        Ok(Self { file, salt })
    }

    /// Durably removes all records. Blocks.
    pub fn zero(&self) -> io::Result<()> {
        let zeros = vec![0; LOG_TAIL_BYTES - PAGE_BYTES];

        self.file.write_all_at(&zeros, PAGE_BYTES as u64)?;
        self.file.sync_data()
    }

    async fn write_durably(&self, pages: &[u8], offset: usize) -> io::Result<()> {
        self.file.write_all_at(pages, offset as u64)?;
        fail::fail_point!("tail::before_sync");

        simulated_fsync().await;
        self.file.sync_data()
    }
}

/// A new pair of tails, whose files are created one at a time.
pub(in crate::log) struct NewTails {
    salt: Salt,
    pub files: Vec<TailFile>,
}

impl NewTails {
    pub fn new() -> io::Result<Self> {
        let mut salt = [0; size_of::<Salt>()];
        tenure_platform::fill_random(&mut salt)?;

        let salt = Salt::from_be_bytes(salt);
        let files = Vec::new();
        Ok(Self { salt, files })
    }

    /// Creates an empty tail, or atomically replaces one. Blocks.
    pub fn create(&mut self, path: &Path) -> io::Result<()> {
        if let Err(error) = files::replace_file(path, &format::empty_file(self.salt)) {
            // On a full disk, a partial file would take the last space.
            files::remove_file_if_exists(&path.with_extension("new"))?;
            return Err(error);
        }

        self.files.push(TailFile::open(path, self.salt)?);
        Ok(())
    }
}

/// Both tails. The caller's thread writes the first, and a helper thread the second.
pub(in crate::log) struct Tails {
    first: TailFile,
    /// The pages for the second, and their offset.
    requests: JobSender<(Bytes, usize)>,
    results: JobReceiver<io::Result<()>>,
    /// The offset of the next record.
    position: usize,
    /// The files hold only zeros from this offset on.
    used_end: usize,
}

impl Tails {
    /// Starts writing to files without records. Returns `None` unless they are a pair.
    pub fn start(files: Vec<TailFile>) -> io::Result<Option<Self>> {
        let Ok([first, second]) = <[TailFile; 2]>::try_from(files) else {
            return Ok(None);
        };
        if first.salt != second.salt {
            return Ok(None);
        }

        let (requests, mut queue) = job_queue::<(Bytes, usize)>();
        let (responses, results) = job_queue();
        // The helper exits when its queue is dropped, and is idle by then.
        spawn_worker("raft-log-tail", async move {
            while let Some((pages, offset)) = queue.recv().await {
                let _ = responses.send(second.write_durably(&pages, offset).await);
            }
        })?;

        Ok(Some(Self {
            first,
            requests,
            results,
            position: PAGE_BYTES,
            used_end: PAGE_BYTES,
        }))
    }

    /// Makes a record durable in both files. Returns `false`, and writes nothing, if it does not fit.
    pub async fn append(&mut self, record: Record) -> io::Result<bool> {
        let pages = record.encode(self.first.salt);
        let (start, end) = (self.position, self.position + pages.len());
        if end > limit!(LOG_TAIL_BYTES) {
            reached("tails wrapped");
            return Ok(false);
        }

        self.position = end;
        self.used_end = self.used_end.max(end);
        self.write_both(pages.into(), start).await?;
        Ok(true)
    }

    /// Lets later records overwrite the existing ones, which the log must hold durably.
    pub fn rewind(&mut self) {
        self.position = PAGE_BYTES;
    }

    /// Durably removes all records, which the log must hold durably.
    pub async fn zero(&mut self) -> io::Result<()> {
        if self.used_end > PAGE_BYTES {
            let zeros = vec![0; self.used_end - PAGE_BYTES];
            self.write_both(zeros.into(), PAGE_BYTES).await?;
        }

        self.rewind();
        self.used_end = PAGE_BYTES;
        Ok(())
    }

    /// Waits for both files, even if one fails.
    async fn write_both(&mut self, pages: Bytes, offset: usize) -> io::Result<()> {
        let request = (pages.clone(), offset);
        self.requests.send(request).map_err(|_| closed_error())?;

        let first = self.first.write_durably(&pages, offset).await;
        let second = self.results.recv().await;
        first.and(second.unwrap_or_else(|| Err(closed_error())))
    }
}
