//! The kinds of fault, and the parts of a machine that each one changes.

use crate::world::world;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A process dies, and its connections close.
    Crash,
    /// A machine dies without closing its connections, and loses the bytes that it has not synced.
    PowerLoss,
    /// All machines die at once.
    PowerLossEverywhere,
    /// A process gets SIGTERM, and is killed if it takes too long.
    Restart,
    Pause,
    Suspend,
    /// A virtual machine is paused, and all its clocks stop.
    Freeze,
    /// A node is short of CPU time, so its tasks wait at the pause points.
    CpuStarvation,
    /// A node reaches no other node. Clients still reach it.
    Isolate,
    /// Random links between nodes fail.
    Partition,
    /// Data from or to a node stalls.
    OneWayStall,
    /// A node's responses stall, and then its connections are reset.
    LostResponses,
    /// Single connections to a node break, again and again.
    ConnectionResets,
    Delay,
    NarrowLinks,
    SlowDisk,
    SlowDisksEverywhere,
    /// The log's fsyncs take longer than a flush of the state. The node often stops during one.
    SlowLog,
    HungDisk,
    ClockDrift,
    /// The first node's wall clock is set forward or back.
    ClockJump,
    StepDown,
    Seal,
    RotateKey,
    Rekey,
    /// A node is removed, wiped, and joins again.
    ReplaceMember,
    /// A node loses its disk, and joins again without having been removed.
    LoseDisk,
    /// A voter is demoted or a non-voter promoted, often across a failover, and later changed back.
    ChangeRole,
    /// Clients send large writes to slow disks, and give up on them.
    Flood,
}

/// A part of a machine that one fault at a time may change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Process,
    Cpu,
    Connections,
    Disk,
    Clock,
    /// Claimed on node 0 for the whole cluster, which survives the loss of one disk at a time.
    Membership,
    /// Claimed on node 0 for the whole cluster.
    Shares,
}

impl Fault {
    pub const ALL: &[Self] = &[
        Self::Crash,
        Self::PowerLoss,
        Self::PowerLossEverywhere,
        Self::Restart,
        Self::Pause,
        Self::Suspend,
        Self::Isolate,
        Self::Partition,
        Self::OneWayStall,
        Self::LostResponses,
        Self::Delay,
        Self::NarrowLinks,
        Self::SlowDisk,
        Self::SlowDisksEverywhere,
        Self::HungDisk,
        Self::ClockDrift,
        Self::ClockJump,
        Self::StepDown,
        Self::Seal,
        Self::ReplaceMember,
        Self::LoseDisk,
        Self::Flood,
        Self::Freeze,
        Self::RotateKey,
        Self::Rekey,
        Self::ChangeRole,
        Self::SlowLog,
        // Runs with a degraded standby have these two, so the fixed seeds can end before them.
        Self::CpuStarvation,
        Self::ConnectionResets,
    ];

    /// The faults that can disable a node for as long as they last.
    pub const DISABLING: &[Self] = &[
        Self::Crash,
        Self::PowerLoss,
        Self::Pause,
        Self::Isolate,
        Self::OneWayStall,
        Self::HungDisk,
    ];

    /// The faults that cut a leader off from its followers at once.
    pub const SILENCING: &[Self] = &[
        Self::Crash,
        Self::PowerLoss,
        Self::Pause,
        Self::Isolate,
        Self::OneWayStall,
    ];

    /// The faults that make the nodes' disks differ before a quorum recovery. None starts a process.
    pub const BEFORE_OUTAGE: &[Self] = &[
        Self::Partition,
        Self::Isolate,
        Self::Delay,
        Self::StepDown,
        Self::SlowDisk,
        Self::HungDisk,
        Self::SlowLog,
    ];

    /// Returns whether the fault takes so much CPU time that a run injects it at most once.
    pub fn is_costly(self) -> bool {
        self == Self::Flood
    }

    /// Returns whether it is an operator's change to the replicated state.
    pub fn is_operation(self) -> bool {
        matches!(self, Self::RotateKey | Self::Rekey)
    }

    /// Returns whether the process later continues where it stopped.
    pub fn is_pause(self) -> bool {
        matches!(self, Self::Pause | Self::Suspend | Self::Freeze)
    }

    pub fn changes_membership(self) -> bool {
        matches!(
            self,
            Self::ReplaceMember | Self::LoseDisk | Self::ChangeRole
        )
    }

    pub(super) fn parts(self, node: usize) -> Vec<(usize, Part)> {
        let everywhere = |part| (0..world().plan.nodes).map(|node| (node, part)).collect();
        match self {
            Self::Crash
            | Self::PowerLoss
            | Self::Restart
            | Self::Pause
            | Self::Suspend
            | Self::Freeze => {
                vec![(node, Part::Process)]
            }
            Self::ReplaceMember | Self::LoseDisk => {
                vec![(node, Part::Process), (0, Part::Membership)]
            }
            Self::PowerLossEverywhere => everywhere(Part::Process),
            Self::SlowDisk | Self::SlowLog | Self::HungDisk => vec![(node, Part::Disk)],
            Self::SlowDisksEverywhere | Self::Flood => everywhere(Part::Disk),
            Self::CpuStarvation => vec![(node, Part::Cpu)],
            Self::ConnectionResets => vec![(node, Part::Connections)],
            Self::ClockDrift => vec![(node, Part::Clock)],
            Self::ChangeRole => vec![(0, Part::Membership)],
            Self::Rekey => vec![(0, Part::Shares)],
            _ => Vec::new(),
        }
    }
}
