//! Closes replaced databases in the background.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
};

use tenure_platform::blocking::Thread;

use crate::data_dir::files;

/// Runs the threads that close replaced databases. Dropping the last clone waits for them: process
/// exit destroys RocksDB's global objects, which aborts a thread that is still closing a database.
#[derive(Clone, Default)]
pub(crate) struct Closer(Arc<Mutex<Threads>>);

#[derive(Default)]
struct Threads(Vec<Thread>);

impl Closer {
    /// Runs `close` on a new thread.
    pub fn spawn(&self, close: impl FnOnce() -> io::Result<()> + Send + 'static) {
        let mut threads = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        threads.0.retain(|thread| !thread.is_finished());
        threads.0.extend(files::clean_up_in_background(close));
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        for thread in self.0.drain(..) {
            // The panic hook has already reported a panic.
            let _ = thread.join();
        }
    }
}
