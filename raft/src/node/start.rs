//! Starts a node from its data directory, or bootstraps it as the first member of a new cluster.

use std::{
    collections::BTreeMap,
    fmt::Display,
    io,
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
};

use arc_swap::ArcSwapOption;
use futures_util::future::BoxFuture;
use openraft::{Raft, StorageHelper};
use tenure_platform::{blocking::spawn_blocking, net::TcpListener, replica::report_durable_index};
use tokio::{runtime::Handle, sync::watch, time::Instant};
use tokio_util::{context::TokioContext, sync::CancellationToken};

use super::{
    Core, JoinGate, Lifecycle, Node, NodeConfig, Shared, StartError, Watchdog, fenced::FenceInbox,
    lifecycle::LifecycleCell, member_health::MemberHealth,
};
use crate::{
    clock::ClusterClock,
    data_dir::{completeness, files, permissions, vault_data},
    fence,
    history::refusals,
    identity::{NodeIdentity, NodeKey},
    log::LogStore,
    network::NetworkFactory,
    options::raft_config,
    peer_server::{PeerHandler, serve},
    peers::Peers,
    reads::Reads,
    removal,
    state::{ApplyObserver, State, StateMachine},
    storage::{self, Storage},
    types::NodeId,
};

/// ID of the node that bootstraps a cluster. Later IDs are allocated through the log.
pub(super) const FIRST_NODE_ID: NodeId = 1;

impl Node {
    /// Opens the data directory, listens on the peer port if any, and starts Raft if the node belongs to a
    /// cluster. `extra_routes` holds the application layer's peer services, which only members can
    /// reach.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        config: NodeConfig,
        observer: Arc<dyn ApplyObserver>,
        gate: Arc<dyn JoinGate>,
        extra_routes: tonic::service::Routes,
    ) -> Result<Self, StartError> {
        Self::start_on(Handle::current(), config, observer, gate, extra_routes).await
    }

    /// Like [`Self::start`], but Raft and the peer port, including `extra_routes`, run on `runtime`.
    /// The tasks that batch reads and writes stay with their callers, on the current runtime.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_on(
        runtime: Handle,
        config: NodeConfig,
        observer: Arc<dyn ApplyObserver>,
        gate: Arc<dyn JoinGate>,
        extra_routes: tonic::service::Routes,
    ) -> Result<Self, StartError> {
        let identity = NodeIdentity::load(&config.data_dir)?;
        if identity.is_none() {
            reject_vault_data(&config.data_dir)?;
        }

        prepare_data_dir(&config).map_err(|source| StartError::Io {
            what: "failed to prepare the data directory".to_owned(),
            source,
        })?;
        check_hard_links(&config.data_dir, identity.is_none())?;

        let key = Arc::new(NodeKey::open(&config.data_dir, &config.tls)?);
        let peers = Peers::new(Arc::clone(&key), config.tls.clone())
            .map_err(|error| StartError::Raft(error.to_string()))?;
        peers.set_runtime(runtime.clone());

        let listener = match config.peer_listen {
            Some(address) => Some(TokioContext::new(listen(address), runtime.clone()).await?),
            None => None,
        };

        let node = Self::without_core(runtime, config, key, peers, observer, gate, None)?;

        if let Some(identity) = identity {
            node.start_core(identity).await?;
        }
        if let Some(listener) = listener {
            node.serve_peers(listener, extra_routes);
        }

        Ok(node)
    }

    /// Creates a node that runs neither Raft nor a peer port.
    pub(super) fn without_core(
        runtime: Handle,
        config: NodeConfig,
        key: Arc<NodeKey>,
        peers: Peers,
        observer: Arc<dyn ApplyObserver>,
        gate: Arc<dyn JoinGate>,
        frozen: Option<State>,
    ) -> Result<Self, StartError> {
        let fence_receipt =
            fence::file::load(&config.data_dir).map_err(|source| StartError::Io {
                what: "failed to read whether this node is fenced".to_owned(),
                source,
            })?;
        let is_removed = removal::is_stored(&config.data_dir).map_err(|source| StartError::Io {
            what: "failed to read whether this node was removed".to_owned(),
            source,
        })?;
        let refusals = refusals::load(&config.data_dir).map_err(|source| StartError::Io {
            what: "failed to read which members refused this node's log".to_owned(),
            source,
        })?;
        for member in refusals {
            peers.progress().record_refusal(member);
        }

        let lifecycle = if is_removed {
            Lifecycle::Removed
        } else {
            Lifecycle::Member
        };
        let complete_until_ms = completeness::load(&config.data_dir).map_or(0, |(ms, _)| ms);

        Ok(Self {
            shared: Arc::new(Shared {
                member_health: Mutex::new(MemberHealth::new(config.timing.lag_limit())),
                watchdog: Watchdog::new(config.timing),
                config,
                runtime,
                request_runtime: Handle::current(),
                key,
                peers,
                join_gate: gate,
                observer,
                core: OnceLock::new(),
                frozen,
                initializing: tokio::sync::Mutex::default(),
                found_cluster: AtomicBool::new(false),
                unsealed: AtomicBool::new(false),
                transferring: AtomicBool::new(false),
                is_forked: AtomicBool::new(false),
                active: ArcSwapOption::empty(),
                proposed: Arc::default(),
                activating: tokio::sync::Mutex::default(),
                membership_lock: tokio::sync::Mutex::default(),
                name_conflict_logged: Mutex::default(),
                restoring: Arc::default(),
                samples: Mutex::default(),
                disk: Mutex::default(),
                lifecycle: LifecycleCell::new(lifecycle),
                removal: Default::default(),
                quorum: Default::default(),
                fence_inbox: FenceInbox::new(fence_receipt),
                fence_outbox: Default::default(),
                sightings: Default::default(),
                withdrawal: Default::default(),
                checker: Default::default(),
                read_index_requests: Default::default(),
                complete_until_ms: complete_until_ms.into(),
                started_ns: super::duplicate::now_ns(),
                snapshot_schedules: OnceLock::new(),
                leadership: watch::Sender::default(),
                stop: CancellationToken::new(),
            }),
        })
    }

    /// Returns the runtime that runs Raft. Its tasks must never compute for long.
    pub fn runtime(&self) -> &Handle {
        &self.shared.runtime
    }

    /// Marks the directory of a standalone node as initialized, for Vault and for scripts that were
    /// written for it. A failure is only logged.
    pub async fn mark_initialized(&self) {
        if !self.is_standalone() || self.is_frozen() {
            return;
        }

        let data_dir = self.shared.config.data_dir.clone();
        let marked = spawn_blocking(move || vault_data::mark_initialized(&data_dir)).await;
        if let Ok(Err(error)) = marked {
            tracing::warn!(
                %error,
                "failed to mark the data directory as initialized, so a script that looks for \
                 core/_keyring would take it for empty"
            );
        }
    }

    /// Starts Raft. The future is boxed so that it is compiled once, in this crate. An `async fn`
    /// would be compiled into every binary, together with all of openraft.
    pub(super) fn start_core(
        &self,
        identity: NodeIdentity,
    ) -> BoxFuture<'_, Result<(), StartError>> {
        let start = async move {
            if self.is_frozen() {
                return Err(StartError::Initialized);
            }

            let shared = &self.shared;
            let cluster_id = identity.cluster_id;
            let Storage {
                log,
                state,
                repair_record,
            } = self.open_storage(cluster_id).await?;
            if self.is_standalone() {
                let data_dir = &shared.config.data_dir;
                check_only_member(data_dir, identity.node_id, log.clone(), state.clone()).await?;
            }

            log.observe_state(state.watch_applied());
            state.set_cache_size(shared.config.cache_bytes);
            state.checks().skip_rounds_up_to(log.last_index());
            shared
                .peers
                .progress()
                .await_comparison_up_to(log.last_index());

            shared.peers.set_cluster_id(cluster_id);
            let config = raft_config(shared.config.timing)
                .map_err(|error| StartError::Timing(error.to_string()))?;
            let clock = Arc::new(ClusterClock::new(
                Arc::clone(&shared.config.clock),
                state.applied().time_ms,
            ));

            log.mark_all().await.map_err(|source| StartError::Io {
                what: "failed to sync the Raft log".into(),
                source,
            })?;
            report_durable_index(log.last_index());

            let raft = Raft::new(
                identity.node_id,
                config,
                NetworkFactory::new(shared.peers.clone(), shared.config.timing, log.reader()),
                log.clone(),
                StateMachine::new(state.clone()),
            )
            .await
            .map_err(|error| raft_error(&shared.config.data_dir, &error))?;

            let reads = Reads::start(
                raft.clone(),
                log.clone(),
                state.clone(),
                Arc::clone(&clock),
                shared.peers.clone(),
                shared.config.timing,
                &shared.request_runtime,
            );

            let core = Core {
                identity,
                raft,
                log,
                state,
                repair_record,
                clock,
                reads,
                started: Instant::now(),
            };
            if shared.core.set(core).is_err() {
                return Err(StartError::Initialized);
            }

            if let Some(core) = self.core()
                && shared.fence_inbox.is_stored()
            {
                shared.lifecycle.advance(Lifecycle::Fenced);
                self.stop_raft(core).await;
                return Ok(());
            }

            self.trust_initial_members();
            self.trust_members();

            // Check for a duplicate before the other members learn this process's address.
            if let Some(problem) = self.find_older_duplicate(&[]).await {
                self.shutdown().await;
                return Err(StartError::Duplicate(problem));
            }

            self.start_background_tasks();
            Ok(())
        };

        // The tasks that this spawns, including openraft's, then belong to Raft's runtime.
        Box::pin(TokioContext::new(start, self.shared.runtime.clone()))
    }

    /// Opens or creates the log and the state. Another user may have created their entries in a shared
    /// directory since the node started, and can do so until they exist.
    async fn open_storage(&self, cluster_id: [u8; 16]) -> Result<Storage, StartError> {
        let data_dir = &self.shared.config.data_dir;
        let observer = Arc::clone(&self.shared.observer);

        check_owners(&self.shared.config)?;
        let storage = storage::open(data_dir, cluster_id, observer).await?;
        check_owners(&self.shared.config)?;

        Ok(storage)
    }

    /// Makes this node the first member of a new cluster.
    ///
    /// # Errors
    /// The node already belongs to a cluster, or a disk operation failed.
    pub async fn bootstrap(&self) -> Result<(), StartError> {
        let _guard = self.shared.initializing.lock().await;
        let failed = |error: &dyn std::fmt::Display| StartError::Raft(error.to_string());

        match self.core() {
            // The node may have crashed between saving its identity and writing the first
            // membership.
            Some(core) if core.identity.node_id == FIRST_NODE_ID => {
                let initialized = core.raft.is_initialized().await;
                if initialized.map_err(|error| failed(&error))? {
                    return Err(StartError::Initialized);
                }
            }
            Some(_) => return Err(StartError::Initialized),
            None => {
                check_owners(&self.shared.config)?;

                let mut cluster_id = [0; 16];
                tenure_platform::fill_random(&mut cluster_id)
                    .map_err(|_| failed(&"failed to generate random bytes"))?;
                let identity = NodeIdentity {
                    cluster_id,
                    node_id: FIRST_NODE_ID,
                    name: self.shared.config.name.clone(),
                };
                identity.save(&self.shared.config.data_dir)?;
                self.start_core(identity).await?;
            }
        }

        let members = BTreeMap::from([(FIRST_NODE_ID, self.shared.own_member())]);
        let core = self.core().ok_or(StartError::Initialized)?;
        core.raft
            .initialize(members)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;
        Ok(())
    }

    fn serve_peers(&self, listener: TcpListener, extra_routes: tonic::service::Routes) {
        let handler: Arc<dyn PeerHandler> = Arc::new(self.clone());
        let peers = self.shared.peers.clone();
        let stop = self.shared.stop.clone();
        self.shared.runtime.spawn(async move {
            let stopped = stop.clone().cancelled_owned();
            if let Err(error) = serve(listener, peers, handler, extra_routes, stopped).await {
                tracing::error!(%error, "the peer listener failed");
                stop.cancel();
            }
        });
    }
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address)
        .await
        .map_err(|source| StartError::Io {
            what: format!("failed to listen for peers on {address}"),
            source,
        })
}

fn prepare_data_dir(config: &NodeConfig) -> io::Result<()> {
    files::create_dir_if_missing(&config.data_dir)?;
    permissions::protect_data_dir(&config.data_dir, config.peer_listen.is_none())
}

fn check_owners(config: &NodeConfig) -> Result<(), StartError> {
    let checked =
        permissions::check_shared_data_dir(&config.data_dir, config.peer_listen.is_none());
    checked.map_err(|source| StartError::Io {
        what: "failed to prepare the data directory".to_owned(),
        source,
    })
}

/// Fails unless the node is the only member, in the membership with which Raft would start.
async fn check_only_member(
    data_dir: &Path,
    id: NodeId,
    mut log: LogStore,
    state: State,
) -> Result<(), StartError> {
    let stored = StorageHelper::new(&mut log, &mut StateMachine::new(state))
        .get_membership()
        .await
        .map_err(|error| raft_error(data_dir, &error))?;
    let members: Vec<_> = stored.effective().nodes().map(|(id, _)| *id).collect();

    // Without a membership, the first node was interrupted in its bootstrap, and any other in a join.
    if members == [id] || (members.is_empty() && id == FIRST_NODE_ID) {
        Ok(())
    } else {
        Err(StartError::NotStandalone)
    }
}

/// Returns the error for a failure of Raft to read its log.
fn raft_error(data_dir: &Path, error: &impl Display) -> StartError {
    StartError::Raft(format!("failed to load {}: {error}", data_dir.display()))
}

/// Checks that RocksDB can take snapshots on the volume. A node that has data starts anyway, so that
/// it can be backed up or moved.
fn check_hard_links(data_dir: &Path, is_new: bool) -> Result<(), StartError> {
    let Err(source) = files::probe_hard_link(data_dir) else {
        return Ok(());
    };

    if is_new {
        let what = "the data directory needs a file system with hard links; use another volume";
        return Err(StartError::Io {
            what: what.to_owned(),
            source,
        });
    }

    tracing::warn!(
        error = %source,
        "failed to create a hard link in the data directory, so this node will exit at each Raft \
         snapshot; move its data to another volume"
    );
    Ok(())
}

fn reject_vault_data(data_dir: &Path) -> Result<(), StartError> {
    match vault_data::find(data_dir) {
        Ok(None) => Ok(()),
        Ok(Some(file)) => Err(StartError::VaultData(file)),
        Err(source) => Err(StartError::Io {
            what: "failed to check the data directory for the storage of Vault or OpenBao, which \
                   must be copied with `tenure migrate`"
                .to_owned(),
            source,
        }),
    }
}
