//! Work that blocks a thread. A simulation has no other threads, so it runs the work in a task,
//! after a simulated disk delay.

use std::{
    io,
    pin::pin,
    sync::mpsc as std_mpsc,
    task::{Context, Waker},
    thread,
    time::Duration,
};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::mpsc::{self, error::TrySendError},
    task::JoinHandle,
    time::timeout,
};

/// Runs `work` on tokio's pool of blocking threads. It must not wait for a task, except through a
/// [`BlockingSender`].
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        let delay = simulation.disk_operation();
        return tokio::spawn(async move {
            delay.await;
            work()
        });
    }
    tokio::task::spawn_blocking(work)
}

/// Runs slow `work` on the current thread. If that is a worker of a multi-threaded runtime, its other
/// tasks move to another thread first.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Precedes an fsync in the Raft log's [`spawn_worker`] loop, and takes as long as the simulated disk
/// does. Outside a simulation, it does nothing.
#[inline]
pub async fn simulated_fsync() {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        simulation.log_sync().await;
    }
}

/// A handle to a dedicated thread. In a simulation, there is no thread to wait for.
#[derive(Debug)]
pub struct Thread(Option<thread::JoinHandle<()>>);

impl Thread {
    /// Returns whether the thread has exited.
    pub fn is_finished(&self) -> bool {
        self.0.as_ref().is_none_or(thread::JoinHandle::is_finished)
    }

    /// Waits for the thread to exit.
    ///
    /// # Errors
    /// The thread panicked.
    pub fn join(self) -> thread::Result<()> {
        self.0.map_or(Ok(()), thread::JoinHandle::join)
    }
}

/// Runs `work` on a new thread. A simulation runs it before this function returns.
///
/// # Errors
/// The thread could not be created.
pub fn spawn_thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<Thread> {
    if crate::is_simulated() {
        work();
        return Ok(Thread(None));
    }
    let thread = thread::Builder::new().name(name.to_owned()).spawn(work)?;
    Ok(Thread(Some(thread)))
}

/// Runs a worker loop on a new thread, or in a simulation, as a task. The loop may await only
/// a [`JobReceiver`] and [`simulated_fsync`], which never suspend it on a real thread.
///
/// # Errors
/// The thread could not be created.
pub fn spawn_worker(
    name: &str,
    worker: impl Future<Output = ()> + Send + 'static,
) -> io::Result<Thread> {
    if crate::is_simulated() {
        tokio::spawn(worker);
        return Ok(Thread(None));
    }
    spawn_thread(name, move || run_to_completion(worker))
}

/// Runs a worker loop that blocks its thread instead of suspending.
pub(crate) fn run_to_completion(worker: impl Future<Output = ()>) {
    let polled = pin!(worker).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_ready(), "a worker thread awaited a task");
}

/// Creates the unbounded queue of a [`spawn_worker`] loop.
pub fn job_queue<T>() -> (JobSender<T>, JobReceiver<T>) {
    #[cfg(feature = "simulator")]
    if crate::is_simulated() {
        let (sender, receiver) = mpsc::unbounded_channel();
        return (JobSender::Task(sender), JobReceiver::Task(receiver));
    }
    let (sender, receiver) = std_mpsc::channel();
    (JobSender::Thread(sender), JobReceiver::Thread(receiver))
}

/// Sends jobs to a worker.
#[derive(Debug)]
pub enum JobSender<T> {
    /// The worker is a thread.
    Thread(std_mpsc::Sender<T>),
    /// The worker is a task of a simulation.
    #[cfg(feature = "simulator")]
    Task(mpsc::UnboundedSender<T>),
}

impl<T> JobSender<T> {
    /// Queues a job.
    ///
    /// # Errors
    /// Returns the job if the worker has exited.
    pub fn send(&self, job: T) -> Result<(), T> {
        match self {
            Self::Thread(sender) => sender.send(job).map_err(|error| error.0),
            #[cfg(feature = "simulator")]
            Self::Task(sender) => sender.send(job).map_err(|error| error.0),
        }
    }
}

/// A worker's end of its queue.
#[derive(Debug)]
pub enum JobReceiver<T> {
    /// The worker is a thread.
    Thread(std_mpsc::Receiver<T>),
    /// The worker is a task of a simulation.
    #[cfg(feature = "simulator")]
    Task(mpsc::UnboundedReceiver<T>),
}

impl<T> JobReceiver<T> {
    /// Waits for the next job, blocking the worker's thread. Returns `None` once the queue is empty
    /// and the sender is dropped.
    pub async fn recv(&mut self) -> Option<T> {
        match self {
            Self::Thread(receiver) => receiver.recv().ok(),
            #[cfg(feature = "simulator")]
            Self::Task(receiver) => receiver.recv().await,
        }
    }

    /// Like [`Self::recv`], but also returns `None` after `limit`.
    pub async fn recv_timeout(&mut self, limit: Duration) -> Option<T> {
        match self {
            Self::Thread(receiver) => receiver.recv_timeout(limit).ok(),
            #[cfg(feature = "simulator")]
            Self::Task(receiver) => timeout(limit, receiver.recv()).await.ok().flatten(),
        }
    }

    /// Returns the next job, if one is queued.
    pub fn try_recv(&mut self) -> Option<T> {
        match self {
            Self::Thread(receiver) => receiver.try_recv().ok(),
            #[cfg(feature = "simulator")]
            Self::Task(receiver) => receiver.try_recv().ok(),
        }
    }
}

/// Creates a channel from a [`spawn_blocking`] closure to a task. In a simulation the closure cannot
/// wait, so `capacity` does not apply. Must be called inside the tokio runtime.
pub fn channel<T>(capacity: usize) -> (BlockingSender<T>, mpsc::Receiver<T>) {
    let capacity = if crate::is_simulated() {
        tokio::sync::Semaphore::MAX_PERMITS
    } else {
        capacity
    };
    let (sender, receiver) = mpsc::channel(capacity);
    let runtime = Handle::current();
    (BlockingSender { sender, runtime }, receiver)
}

/// The receiver of a [`channel`] was dropped, or did not take a message in time.
#[derive(Debug, PartialEq, Eq)]
pub struct ReceiverGone;

/// The blocking end of a [`channel`].
#[derive(Debug)]
pub struct BlockingSender<T> {
    sender: mpsc::Sender<T>,
    runtime: Handle,
}

impl<T> BlockingSender<T> {
    /// Sends a message. While the channel is full, blocks for up to `limit`, if there is one.
    ///
    /// # Errors
    /// See [`ReceiverGone`].
    pub fn send(&self, message: T, limit: Option<Duration>) -> Result<(), ReceiverGone> {
        let message = match self.sender.try_send(message) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(ReceiverGone),
            Err(TrySendError::Full(message)) => message,
        };
        let sent = match limit {
            None => self.sender.blocking_send(message).ok(),
            Some(limit) => {
                let sent = async { timeout(limit, self.sender.send(message)).await };
                self.runtime.block_on(sent).ok().and_then(Result::ok)
            }
        };
        sent.ok_or(ReceiverGone)
    }
}
