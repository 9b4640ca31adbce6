//! A simulated machine: its clocks, its disk, and the state of its process.

mod clock;
mod damage;
mod durability;
mod files;
mod platform;
mod process;

use std::{
    cell::Cell,
    net::{IpAddr, SocketAddr},
};

use tokio::sync::watch;

use self::damage::Damaged;
pub use self::{
    clock::Clock,
    files::{record_sync, record_write},
    platform::Platform,
    process::Process,
};
use crate::{libc_overrides, world::world};

pub const API_PORT: u16 = 8200;
const PEER_PORT: u16 = 8201;

/// Returns a machine's IP address.
pub fn address(machine: usize) -> IpAddr {
    [10, 0, 0, machine as u8].into()
}

/// Returns the machine that has a socket address.
pub fn index_of(socket: SocketAddr) -> Option<usize> {
    (0..world().machines.len()).find(|machine| address(*machine) == socket.ip())
}

/// Returns a node's name in the cluster.
pub fn name(node: usize) -> String {
    format!("n{node}")
}

/// The condition of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    Healthy,
    /// Each operation takes between these numbers of milliseconds.
    Slow(u64, u64),
    /// Each fsync of the Raft log takes this many milliseconds, so a flush of the state overtakes it.
    SlowLog(u64),
    /// No operation completes.
    Hung,
}

/// A machine's power supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    /// It fails during an fsync of the Raft log, after this many others have started.
    FailsAfter(u64),
    /// No fsync of the Raft log starts, and the process dies at the end of the current step.
    Off,
}

/// Whether a process gets to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheduling {
    Running,
    /// Stopped as by SIGSTOP, while its clocks continue.
    Paused,
    /// Stopped together with its monotonic clock, as in a suspended machine.
    Suspended,
    /// Stopped together with all its clocks, as in a virtual machine that the hypervisor pauses.
    Frozen,
}

/// The output of `recover` before it is confirmed.
#[derive(Clone, Copy)]
pub struct Inspection {
    /// The term and index of the last entry.
    pub position: (u64, u64),
    pub has_other_members: bool,
    pub is_removed: bool,
    pub holds_expiration: bool,
}

/// How a node without data joins a cluster.
#[derive(Clone, Copy, Debug)]
pub struct JoinTarget {
    pub through: usize,
    pub is_non_voter: bool,
}

/// The parts of a machine that faults change.
pub struct Machine {
    index: usize,
    pub clock: Clock,
    pub disk: watch::Sender<Disk>,
    pub power: Cell<Power>,
    /// The file that a power loss has damaged, until the log has accepted an append again.
    damaged: Cell<Option<Damaged>>,
    pub scheduling: Cell<Scheduling>,
    /// While it is short of CPU time, the longest that a task waits at a pause point.
    pub starvation_ms_max: Cell<Option<u64>>,
    /// Whether its process exists.
    pub is_up: Cell<bool>,
    /// How many processes it has started.
    pub starts: Cell<u64>,
    pub has_restarted: Cell<bool>,
    /// The last log index that any of its processes regarded as durable, and may have acknowledged.
    pub durable_index: Cell<u64>,
    /// The term of the last vote that any of its processes has saved.
    pub durable_term: Cell<u64>,
    /// Whether the operator has reason to unseal it.
    pub may_be_sealed: Cell<bool>,
    /// What `recover` last printed for its data directory, unless it rejected the node.
    pub inspection: Cell<Option<Inspection>>,
    /// The cluster of its data directory. A node that is recovered beside its old cluster starts another.
    pub cluster: Cell<usize>,
    /// Replaces the plan's `retry_join` settings.
    pub join: Cell<Option<JoinTarget>>,
}

impl Machine {
    pub fn new(index: usize) -> Self {
        Self {
            index,
            clock: Clock::default(),
            disk: watch::Sender::new(Disk::Healthy),
            power: Cell::new(Power::On),
            damaged: Cell::new(None),
            scheduling: Cell::new(Scheduling::Running),
            starvation_ms_max: Cell::new(None),
            is_up: Cell::new(false),
            starts: Cell::new(0),
            has_restarted: Cell::new(false),
            durable_index: Cell::new(0),
            durable_term: Cell::new(0),
            may_be_sealed: Cell::new(false),
            inspection: Cell::default(),
            cluster: Cell::default(),
            join: Cell::default(),
        }
    }

    /// Makes this the machine whose code is running.
    pub fn enter(&self) {
        world().running.set(self.index);
        libc_overrides::set_clocks(self.clock.monotonic(), self.clock.wall());
    }
}
