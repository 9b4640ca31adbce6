//! The interface that the simulator implements.

use std::{cell::Cell, io, net::SocketAddr, pin::Pin, time::Duration};

use tokio::{io::DuplexStream, sync::mpsc};

use crate::replica::Replica;

/// A future that the simulation completes.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// One end of a simulated TCP connection.
#[derive(Debug)]
pub struct Connection {
    /// The byte stream.
    pub stream: DuplexStream,
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
}

/// A simulated machine. Each call concerns the node that is currently running.
pub trait Simulation {
    /// Fills `bytes` from the seeded generator.
    fn fill_random(&self, bytes: &mut [u8]);
    /// Returns the monotonic time, including suspend.
    fn boottime(&self) -> Duration;
    /// Returns the total suspend time.
    fn suspend_time(&self) -> Duration;
    /// Returns a future that takes as long as one disk operation.
    fn disk_operation(&self) -> Pending<()>;
    /// Returns a future that takes as long as one fsync of the Raft log.
    fn log_sync(&self) -> Pending<()>;
    /// Returns a delay for the task that is at this pause point, if it is to be suspended.
    fn pause(&self, name: &'static str) -> Option<Pending<()>>;
    /// Counts a rare path.
    fn reached(&self, name: &'static str);
    /// Records the size of a queue.
    fn queue_size(&self, name: &'static str, size: usize);
    /// Returns the value that replaces a limit in this run, if there is one.
    fn limit(&self, name: &'static str) -> Option<u64>;
    /// Records the node's newest state.
    fn state_reached(&self, state: Box<dyn Replica>);
    /// Records a log entry that the node applies.
    fn entry_applied(&self, index: u64, content: &[u8]);
    /// See [`crate::replica::report_durable_index`].
    fn index_durable(&self, index: u64);
    /// See [`crate::replica::report_durable_term`].
    fn term_durable(&self, term: u64);
    /// Records that the node is the leader in `term`.
    fn elected(&self, term: u64);
    /// See [`crate::replica::wrong_digest`].
    fn wrong_digest(&self) -> Option<Vec<u8>> {
        None
    }
    /// Listens on a port until the receiver is dropped.
    fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<Connection>;
    /// Connects to `host:port`.
    fn connect(&self, address: &str) -> Pending<io::Result<Connection>>;
}

thread_local! {
    static CURRENT: Cell<Option<&'static dyn Simulation>> = const { Cell::new(None) };
}

/// Makes this thread use `simulation` from now on. Other threads are unaffected.
pub fn install(simulation: &'static dyn Simulation) {
    CURRENT.set(Some(simulation));
}

pub(crate) fn current() -> Option<&'static dyn Simulation> {
    CURRENT.get()
}
