//! Worker threads that sleep until they are woken explicitly. In a simulation, they are tasks.

#[cfg(feature = "simulator")]
use std::sync::Arc;
use std::{io, thread, time::Duration};

#[cfg(feature = "simulator")]
use tokio::sync::Notify;

use crate::blocking::run_to_completion;

/// Lets a worker sleep.
#[derive(Debug)]
pub enum Parker {
    /// The worker is a thread.
    Thread,
    /// The worker is a task of a simulation.
    #[cfg(feature = "simulator")]
    Task(Arc<Notify>),
}

impl Parker {
    /// Sleeps until [`Unparker::unpark`] is called, or for `limit`. It may return earlier.
    pub async fn park(&self, limit: Option<Duration>) {
        match (self, limit) {
            (Self::Thread, None) => thread::park(),
            (Self::Thread, Some(limit)) => thread::park_timeout(limit),
            #[cfg(feature = "simulator")]
            (Self::Task(wakeup), None) => wakeup.notified().await,
            #[cfg(feature = "simulator")]
            (Self::Task(wakeup), Some(limit)) => {
                let _ = tokio::time::timeout(limit, wakeup.notified()).await;
            }
        }
    }
}

/// Wakes a worker.
#[derive(Clone, Debug)]
pub enum Unparker {
    /// The worker is a thread.
    Thread(thread::Thread),
    /// The worker is a task of a simulation.
    #[cfg(feature = "simulator")]
    Task(Arc<Notify>),
}

impl Unparker {
    /// Ends the worker's current sleep, or else its next one.
    pub fn unpark(&self) {
        match self {
            Self::Thread(thread) => thread.unpark(),
            #[cfg(feature = "simulator")]
            Self::Task(wakeup) => wakeup.notify_one(),
        }
    }
}

/// Runs a worker loop on a new, detached thread. The loop may await only [`Parker::park`] and
/// [`pause_point`](crate::pause_point), which never suspend it on a real thread.
///
/// # Errors
/// The thread could not be created.
pub fn spawn_parking_worker<F: Future<Output = ()> + Send + 'static>(
    name: &str,
    worker: impl FnOnce(Parker) -> F,
) -> io::Result<Unparker> {
    #[cfg(feature = "simulator")]
    if crate::is_simulated() {
        let wakeup = Arc::new(Notify::new());
        tokio::spawn(worker(Parker::Task(Arc::clone(&wakeup))));
        return Ok(Unparker::Task(wakeup));
    }
    let builder = thread::Builder::new();
    let worker = worker(Parker::Thread);
    let handle = builder
        .name(name.to_owned())
        .spawn(move || run_to_completion(worker))?;
    Ok(Unparker::Thread(handle.thread().clone()))
}
