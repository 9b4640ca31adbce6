//! One node of the replicated store. The server and the crash tests use the store through [`Node`].
//!
//! **Leader and active node are distinct.** Raft elects a leader, sealed or not. The application
//! layer activates an unsealed leader ([`Node::activate`]): the leader commits an empty entry, and
//! once that is applied, its sequencer (which batches transactions into log entries) accepts
//! writes. A sealed leader proposes no commands, and transfers leadership to an unsealed voter.

mod active;
mod addresses;
mod admit;
mod background;
mod cluster_version;
mod compaction;
mod completeness;
mod duplicate;
mod fenced;
mod fencing;
mod frozen;
#[doc(hidden)]
pub mod fuzz;
mod history_check;
mod init_status;
mod join;
mod join_gate;
mod join_token;
mod leadership_transfer;
mod lifecycle;
mod lost_history;
mod member_health;
mod membership;
mod minimum_version;
mod names;
mod peer;
mod polling;
mod quorum;
mod removal;
mod repair;
mod restore;
mod roles;
mod sample;
mod stale_snapshot;
mod start;
mod state_check;
mod state_scan;
mod status;
mod survivors;
mod voter_sets;
mod watchdog;
mod withdrawal;
mod writer;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use openraft::Raft;
use tenure_platform::blocking::spawn_blocking;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

pub use self::{
    active::ActivateError,
    cluster_version::{RaiseError, RaisedVersion},
    fencing::{FenceError, select_recovery},
    join::{ChallengeSolver, JoinCredential, JoinError},
    join_gate::{INVALID_CHALLENGE_RESPONSE, JoinGate, TokensOnly},
    leadership_transfer::TransferLeadershipError,
    lifecycle::Lifecycle,
    member_health::Impairments,
    minimum_version::{MinimumVersionError, OutdatedMember},
    quorum::{QUORUM_SILENCE_MAX, Quorum},
    restore::{Restore, RestoreError, VerifiedBackup},
    roles::ChangeMemberError,
    sample::SAMPLE_AGE_MAX,
    status::{MemberStatus, NodeStatus},
    survivors::OtherSurvivor,
    watchdog::Watchdog,
    writer::{Sequenced, Writer},
};
pub use crate::data_dir::files::DiskSpace;
use crate::{
    batch::{Sequencer, SharedProposedCounts},
    clock::{ClusterClock, WallClock},
    data_dir::repair_record::RepairRecord,
    identity::{IdentityError, NodeIdentity, NodeKey},
    log::LogStore,
    options::Timing,
    peers::{PeerChannel, PeerError, Peers},
    reads::{Consistency, ReadError, Reads, to_read_error},
    state::{AppliedInfo, ApplyObserver, State, StateError, StateMachine},
    storage::OpenError,
    tls::PeerTlsOptions,
    types::{Member, NodeId, Role, TypeConfig},
    view::View,
};

/// A node's configuration.
pub struct NodeConfig {
    /// The data directory.
    pub data_dir: PathBuf,
    /// Stable name that is unique in the cluster, such as a pod name.
    pub name: String,
    /// Bind address of the peer listener. A standalone node has none, and must be the only member.
    pub peer_listen: Option<SocketAddr>,
    /// `host:port` advertised to peers, or [`Member::NO_ADDRESS`].
    pub peer_address: String,
    /// URL advertised to clients, or [`Member::NO_ADDRESS`].
    pub api_address: String,
    /// Peer addresses (`host:port`) to search when a member is not at the address in the
    /// membership.
    pub seeds: Vec<String>,
    /// Raft's timing.
    pub timing: Timing,
    /// Log growth in bytes that triggers a snapshot.
    pub snapshot_log_bytes: u64,
    /// Log entries retained behind a snapshot, for nodes that were briefly down.
    pub trailing_entries: u64,
    /// Size of the cache of state that was read from disk.
    pub cache_bytes: usize,
    /// The machine's clocks.
    pub clock: Arc<dyn WallClock>,
    /// TLS settings of the peer port.
    pub tls: PeerTlsOptions,
}

/// An error from starting a node.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Reading or writing the key pair or identity failed.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log or the state cannot be opened, or has lost data.
    #[error(transparent)]
    Storage(#[from] OpenError),
    /// The node has no state of its own, and its directory holds this file of another server.
    #[error(
        "the data directory holds the storage of Vault or OpenBao ({}), which Tenure cannot read. \
         Nothing was changed. Give Tenure an empty directory, keep the old server running, and copy \
         its data with `tenure migrate`. If the file names Tenure, it remains from deleted data: \
         delete its directory too",
        .0.display()
    )]
    VaultData(PathBuf),
    /// A standalone node has the data of a cluster with other members.
    #[error(
        "storage \"file\" runs a single node, but the data directory belongs to a cluster with other \
         members. Use storage \"raft\". To return to a single node, see docs/operations/single-node.md"
    )]
    NotStandalone,
    /// The Raft timing is invalid.
    #[error("invalid Raft timing: {0}")]
    Timing(String),
    /// Binding the peer port or a file operation failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// openraft returned an error.
    #[error("raft: {0}")]
    Raft(String),
    /// Another running process has this node's identity.
    #[error("{0}")]
    Duplicate(String),
    /// The node already belongs to a cluster.
    #[error("this node already belongs to a cluster")]
    Initialized,
}

/// Leadership as this node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Current term.
    pub term: u64,
    /// Leader of the term, if known.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_leader: bool,
}

/// A running node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    config: NodeConfig,
    /// Runs Raft and the peer port.
    runtime: Handle,
    /// Runs the callers of this node.
    request_runtime: Handle,
    key: Arc<NodeKey>,
    peers: Peers,
    join_gate: Arc<dyn JoinGate>,
    observer: Arc<dyn ApplyObserver>,
    core: OnceLock<Core>,
    /// The state of a frozen node, which never has a core.
    frozen: Option<State>,
    /// Serializes bootstrap and join.
    initializing: tokio::sync::Mutex<()>,
    /// Set once a cluster has sent this process a join challenge.
    found_cluster: AtomicBool,
    unsealed: AtomicBool,
    transferring: AtomicBool,
    /// Set once a leader has contradicted a committed entry: see [`lost_history`].
    is_forked: AtomicBool,
    active: ArcSwapOption<Active>,
    proposed: SharedProposedCounts,
    /// Serializes activations. Holds the previous sequencer, which may still be proposing after it
    /// was removed from `active`.
    activating: tokio::sync::Mutex<Option<Sequencer>>,
    /// Serializes membership changes. Joint consensus takes two steps, and the task that completes
    /// a previous leader's half-finished change must not act on one that this leader is still
    /// making.
    membership_lock: tokio::sync::Mutex<()>,
    /// When a name conflict was last logged.
    name_conflict_logged: Mutex<Option<Instant>>,
    /// Serializes restores, including their cleanup.
    restoring: Arc<tokio::sync::Mutex<()>>,
    /// The latest status response from each peer.
    samples: Mutex<BTreeMap<NodeId, sample::PeerSample>>,
    member_health: Mutex<member_health::MemberHealth>,
    /// The latest disk space sample, if the disk responded.
    disk: Mutex<Option<DiskSpace>>,
    lifecycle: lifecycle::LifecycleCell,
    removal: removal::RemovalTracker,
    quorum: quorum::QuorumTracker,
    watchdog: Watchdog,
    withdrawal: withdrawal::Withdrawal,
    checker: state_check::Checker,
    fence_inbox: fenced::FenceInbox,
    fence_outbox: fencing::FenceOutbox,
    sightings: survivors::Sightings,
    /// See [`Node::read_index_requests`].
    read_index_requests: AtomicU32,
    /// The time in the `complete-until` file, or 0.
    complete_until_ms: AtomicU64,
    /// Identifies this process among processes with the same data: see [`duplicate`].
    started_ns: u64,
    /// See [`Node::announce_snapshot_schedules`].
    snapshot_schedules: OnceLock<Vec<String>>,
    leadership: watch::Sender<Leadership>,
    stop: CancellationToken,
}

/// The parts of a node that exist only once it belongs to a cluster.
pub(crate) struct Core {
    identity: NodeIdentity,
    raft: Raft<TypeConfig, StateMachine>,
    log: LogStore,
    state: State,
    repair_record: Arc<RepairRecord>,
    clock: Arc<ClusterClock>,
    reads: Reads,
    started: Instant,
}

/// One activation of this node.
struct Active {
    term: u64,
    /// Cluster time of the activation.
    since_ms: u64,
    sequencer: Sequencer,
}

impl Node {
    /// Returns whether the node belongs to a cluster, or is frozen.
    pub fn is_initialized(&self) -> bool {
        self.readable_state().is_some()
    }

    fn readable_state(&self) -> Option<&State> {
        let replicated = self.core().map(|core| &core.state);
        replicated.or(self.shared.frozen.as_ref())
    }

    fn core(&self) -> Option<&Core> {
        self.shared.core.get()
    }

    /// Returns whether this node has no peer port, and so cannot be part of a larger cluster.
    pub fn is_standalone(&self) -> bool {
        self.shared.config.peer_listen.is_none()
    }

    /// Returns this node's ID.
    pub fn id(&self) -> Option<NodeId> {
        self.core().map(|core| core.identity.node_id)
    }

    /// Returns the cluster's ID.
    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.readable_state().map(State::cluster_id)
    }

    /// Returns this node's public key (DER SubjectPublicKeyInfo).
    pub fn public_key(&self) -> Bytes {
        self.shared.key.public_key()
    }

    /// Sets whether the application layer is unsealed. An unsealed node stands for election.
    pub async fn set_unsealed(&self, unsealed: bool) {
        self.shared.unsealed.store(unsealed, Ordering::Release);
        if !unsealed {
            self.deactivate();
        }
        self.update_elections_enabled();
        // A single voter need not wait for the election timer.
        if let Some(core) = self
            .core()
            .filter(|core| unsealed && core.is_single_voter())
        {
            let _ = core.raft.trigger().elect(true).await;
        }
    }

    /// Subscribes to this node's view of leadership.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Returns a view of the local state, which may be stale.
    ///
    /// # Errors
    /// The node is uninitialized, or its state is unreadable.
    pub fn view(&self) -> Result<View, ReadError> {
        let state = self.readable_state().ok_or(ReadError::NoLeader)?;
        state.view().map_err(to_read_error)
    }

    /// Subscribes to the applied position of the local state.
    ///
    /// # Errors
    /// The node is uninitialized.
    pub fn watch_applied(&self) -> Result<watch::Receiver<AppliedInfo>, ReadError> {
        let state = self.readable_state().ok_or(ReadError::NoLeader)?;
        Ok(state.watch_applied())
    }

    /// Returns a view that includes every write acknowledged before the call, and cluster time in
    /// milliseconds since the Unix epoch. Works on any node.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(View, u64), ReadError> {
        let Some(core) = self.core() else {
            let now_ms = self.frozen_time_ms().ok_or(ReadError::NoLeader)?;
            return Ok((self.view()?, now_ms));
        };
        if self.is_disk_stalled() || self.is_forked() {
            return Err(ReadError::NoLeader);
        }
        let began = (consistency == Consistency::Quorum).then(|| core.clock.boottime());
        let active_term = self.lease_term();
        let read = core.reads.read(consistency, active_term, deadline).await?;
        if let Some(began) = began {
            self.shared.quorum.record_confirmed_read(began);
        }
        Ok(read)
    }

    /// Returns the term in which this node is active, unless it has begun to transfer leadership.
    fn lease_term(&self) -> Option<u64> {
        let term = self.shared.active.load().as_ref().map(|active| active.term);
        // An activation can complete just after a transfer has begun.
        term.filter(|_| !self.shared.transferring.load(Ordering::Acquire))
    }

    /// Returns whether the local state includes every write acknowledged before the call, because a
    /// leader confirms it or this node is the only voter. Waits until `deadline`.
    pub async fn is_current(&self, deadline: Instant) -> bool {
        let Some(core) = self.core() else {
            return false;
        };
        let log_fully_applied = core.state.applied().index >= core.log.last_index();
        let is_current_single_voter = log_fully_applied && core.is_single_voter();
        is_current_single_voter || self.read(Consistency::Quorum, deadline).await.is_ok()
    }

    /// Makes this node apply everything that it has applied so far again after a power loss, even if
    /// it then finds no quorum.
    ///
    /// # Errors
    /// The fsync failed, or the log is closed.
    pub async fn sync_commit_index(&self) -> std::io::Result<()> {
        match self.core() {
            Some(core) => core.log.sync().await,
            None => Ok(()),
        }
    }

    /// Returns this node's estimate of cluster time, in milliseconds since the Unix epoch.
    pub fn cluster_time_ms(&self) -> u64 {
        match self.core() {
            Some(core) => core.clock.now_ms(),
            None => self.frozen_time_ms().unwrap_or(0),
        }
    }

    /// Performs a small read from disk, for deep health checks. Blocks.
    ///
    /// # Errors
    /// The read failed.
    pub fn probe_disk(&self) -> Result<(), StateError> {
        self.core().map_or(Ok(()), |core| core.state.probe())
    }

    /// Returns a channel to a member's peer port, for the application layer's services.
    ///
    /// # Errors
    /// The member is unknown.
    pub fn peer_channel(&self, id: NodeId) -> Result<PeerChannel, PeerError> {
        self.shared.peers.channel(id)
    }

    /// Returns the state's generation number, which grows with each snapshot install or restore.
    pub fn generation(&self) -> u64 {
        self.core().map_or(0, |core| core.state.generation())
    }

    /// Triggers a snapshot without waiting for it.
    pub async fn snapshot(&self) {
        if let Some(core) = self.core() {
            core.log.reset_bytes();
            let _ = core.raft.trigger().snapshot().await;
        }
    }

    /// Stops the background tasks and Raft, syncs the log, and flushes the state.
    pub async fn shutdown(&self) {
        self.shared.stop.cancel();
        self.deactivate();
        self.wait_until_fence_is_stored().await;

        if let Some(core) = self.core() {
            let _ = core.raft.shutdown().await;

            // If the disk is too slow for this, the next start reconciles the log with the state.
            let _ = timeout(self.shared.config.timing.lease(), core.log.sync()).await;

            let state = core.state.clone();
            let _ = spawn_blocking(move || state.flush()).await;
        }
    }

    /// Resolves when the node has stopped, through [`Node::shutdown`] or a fatal error in the peer
    /// listener or Raft.
    pub async fn stopped(&self) {
        self.shared.stop.cancelled().await;
    }
}

impl Shared {
    fn own_member(&self) -> Member {
        Member {
            name: self.config.name.clone(),
            peer_address: self.config.peer_address.clone(),
            api_address: self.config.api_address.clone(),
            public_key: self.key.public_key(),
            role: Role::Voter,
        }
    }

    fn samples(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, sample::PeerSample>> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
