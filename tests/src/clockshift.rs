//! Skews the wall clock of one process by preloading `faults/clockshift.c`. The offset can change
//! while the process runs, and the server needs no test-only option.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::preload::library;

/// An adjustable wall clock offset for one process.
#[derive(Clone, Debug)]
pub struct ClockShift {
    file: PathBuf,
}

impl ClockShift {
    /// Creates an offset of zero, stored in `file`.
    pub fn new(file: &Path) -> io::Result<Self> {
        fs::write(file, 0_i64.to_ne_bytes())?;
        Ok(Self {
            file: file.to_owned(),
        })
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(String, String)> {
        let library = library("clockshift");
        vec![
            ("LD_PRELOAD".to_owned(), library.display().to_string()),
            (
                "CLOCKSHIFT_FILE".to_owned(),
                self.file.display().to_string(),
            ),
        ]
    }

    /// Sets the offset from real time. It takes effect immediately.
    pub fn set_ms(&self, shift: i64) -> io::Result<()> {
        // Write in place, because the process has this file memory-mapped.
        OpenOptions::new()
            .write(true)
            .open(&self.file)?
            .write_all_at(&shift.to_ne_bytes(), 0)
    }
}
