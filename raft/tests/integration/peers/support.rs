//! Test nodes that have a real peer port and a stub handler.

use std::{
    collections::BTreeMap,
    future::Future,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use openraft::Raft;
use tempfile::TempDir;
use tenure_proto::internal::{
    ChallengeResponse, HandOverRequest, HandOverResponse, JoinRequest, JoinResponse,
    PeerStatusResponse, ReadIndexResponse,
};
use tenure_raft::{
    identity::NodeKey,
    log::LogStore,
    network::NetworkFactory,
    options::{Timing, raft_config},
    peer_server::{PeerHandler, RaftHandle, async_trait, serve},
    peers::Peers,
    state::{NoObserver, State, StateMachine},
    storage::{self, Storage},
    tls::PeerTlsOptions,
    types::{Member, NodeId, Vote},
};
use tenure_testing::{is_strict, time_limit};
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};
use tonic::{Status, service::Routes};

pub const CLUSTER: [u8; 16] = [42; 16];
/// Timeout for anything that should happen promptly.
pub const TIMEOUT: Duration = Duration::from_secs(20);
/// Timeouts and leases that outlast a stalled machine.
pub const PATIENT: Timing = Timing {
    heartbeat_ms: 50,
    election_min_ms: 600_000,
    election_max_ms: 700_000,
    allows_lease_reads: true,
};

/// Runs the clock of a single-threaded runtime at a quarter of real time, and stops it while
/// the thread is stalled. Otherwise a busy machine would trigger the peer port's timeouts, such as
/// one second to connect. A strict run keeps real time.
pub fn slow_down_clock() {
    const STEP: Duration = Duration::from_millis(2);

    if is_strict() {
        return;
    }

    tokio::time::pause();
    let (tick, mut ticks) = mpsc::channel(1);
    // Tokio does not advance a paused clock by itself while a blocking task runs. This one exits
    // when the runtime drops the receiver.
    drop(spawn_blocking(move || {
        while tick.blocking_send(()).is_ok() {
            std::thread::sleep(4 * STEP);
        }
    }));
    tokio::spawn(async move {
        while ticks.recv().await.is_some() {
            tokio::time::advance(STEP).await;
        }
    });
}

pub async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    let limit = time_limit(TIMEOUT);
    match timeout(limit, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what}: did not happen within {limit:?}"),
    }
}

/// Waits until `condition` holds.
pub async fn wait_until<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    with_timeout(what, async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

pub struct Handler {
    dir: TempDir,
    pub raft: OnceLock<RaftHandle>,
    pub cluster_id: Mutex<Option<[u8; 16]>>,
    pub votes_allowed: AtomicBool,
    pub leads_quorum: AtomicBool,
    pub disk_stalled: AtomicBool,
    /// Increases with each call or stream.
    pub raft_lookups: AtomicUsize,
    /// Increases with each call or stream that the guard admits.
    pub cluster_lookups: AtomicUsize,
    pub is_fenced: AtomicBool,
    pub joins: Mutex<Vec<(Bytes, Option<NodeId>)>>,
}

#[async_trait]
impl PeerHandler for Handler {
    fn raft(&self) -> Option<RaftHandle> {
        self.raft_lookups.fetch_add(1, Ordering::SeqCst);
        self.raft.get().cloned()
    }

    fn data_dir(&self) -> &Path {
        self.dir.path()
    }

    fn cluster_id(&self) -> Option<[u8; 16]> {
        self.cluster_lookups.fetch_add(1, Ordering::SeqCst);
        *self.cluster_id.lock().unwrap()
    }

    fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::SeqCst)
    }

    fn votes_allowed(&self) -> bool {
        self.votes_allowed.load(Ordering::SeqCst)
    }

    fn leads_quorum(&self) -> bool {
        self.leads_quorum.load(Ordering::SeqCst)
    }

    fn follower_state(&self) -> tenure_proto::internal::FollowerState {
        tenure_proto::internal::FollowerState {
            lease_ms: Timing::default().election_max_ms,
            ..Default::default()
        }
    }

    fn disk_stalled(&self) -> bool {
        self.disk_stalled.load(Ordering::SeqCst)
    }

    fn log_reverted(&self, _acknowledged: tenure_raft::types::LogId) {}

    fn accepts_history(
        &self,
        _leader: tenure_raft::types::Vote,
        _ids: &mut dyn Iterator<Item = tenure_raft::types::LogId>,
    ) -> bool {
        true
    }

    async fn read_index(&self, _: NodeId, vote: Option<Vote>) -> Result<ReadIndexResponse, Status> {
        Ok(ReadIndexResponse {
            index: vote.map_or(7, |vote| vote.leader_id.term),
            time_ms: Some(8),
        })
    }

    async fn status(&self) -> PeerStatusResponse {
        PeerStatusResponse {
            version: "test".into(),
            ..Default::default()
        }
    }

    async fn handle_transfer_request(
        &self,
        from: NodeId,
        request: HandOverRequest,
    ) -> Result<HandOverResponse, Status> {
        Ok(HandOverResponse {
            accepted: from == request.node_id,
        })
    }

    async fn challenge(&self, peer_key: Bytes) -> Result<ChallengeResponse, Status> {
        Ok(ChallengeResponse {
            cluster_id: Bytes::copy_from_slice(&CLUSTER),
            challenge: peer_key,
            previous_node_id: None,
        })
    }

    async fn join(
        &self,
        peer_key: Bytes,
        from_member: Option<NodeId>,
        _request: JoinRequest,
    ) -> Result<JoinResponse, Status> {
        self.joins.lock().unwrap().push((peer_key, from_member));
        Ok(JoinResponse::default())
    }
}

pub struct TestNode {
    pub id: NodeId,
    pub key: Arc<NodeKey>,
    pub peers: Peers,
    pub address: SocketAddr,
    pub handler: Arc<Handler>,
    pub state: OnceLock<State>,
    pub log: OnceLock<LogStore>,
    stop: Option<oneshot::Sender<()>>,
    server: JoinHandle<()>,
}

impl TestNode {
    pub async fn start(id: NodeId) -> Self {
        Self::start_with(id, PeerTlsOptions::default()).await
    }

    pub async fn start_with(id: NodeId, options: PeerTlsOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = Arc::new(NodeKey::open(dir.path(), &options).unwrap());
        let peers = Peers::new(key.clone(), options).unwrap();
        peers.set_cluster_id(CLUSTER);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let handler = Arc::new(Handler {
            dir,
            raft: OnceLock::new(),
            cluster_id: Mutex::new(Some(CLUSTER)),
            votes_allowed: AtomicBool::new(true),
            leads_quorum: AtomicBool::new(false),
            disk_stalled: AtomicBool::new(false),
            raft_lookups: AtomicUsize::new(0),
            cluster_lookups: AtomicUsize::new(0),
            is_fenced: AtomicBool::new(false),
            joins: Mutex::default(),
        });
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = serve(
            tenure_platform::net::TcpListener::Os(listener),
            peers.clone(),
            handler.clone(),
            Routes::default(),
            async {
                let _ = stopped.await;
            },
        );
        let server = tokio::spawn(async { serving.await.unwrap() });
        Self {
            id,
            key,
            peers,
            address,
            handler,
            state: OnceLock::new(),
            log: OnceLock::new(),
            stop: Some(stop),
            server,
        }
    }

    pub fn member(&self) -> Member {
        Member {
            name: format!("node-{}", self.id),
            peer_address: self.address.to_string(),
            api_address: String::new(),
            public_key: self.key.public_key(),
            ..Member::default()
        }
    }

    /// Starts Raft on real stores, with automatic elections disabled.
    pub async fn start_raft(&self) -> RaftHandle {
        self.start_raft_with(Timing::default()).await
    }

    pub async fn start_raft_with(&self, timing: Timing) -> RaftHandle {
        let dir = self.handler.dir.path();
        let opened = storage::open(dir, CLUSTER, Arc::new(NoObserver)).await;
        let Storage { log, state, .. } = opened.unwrap();
        let raft = Raft::new(
            self.id,
            raft_config(timing).unwrap(),
            NetworkFactory::new(self.peers.clone(), timing, log.reader()),
            log.clone(),
            StateMachine::new(state.clone()),
        )
        .await
        .unwrap();
        self.log.set(log).ok().unwrap();
        self.state.set(state).ok().unwrap();
        self.handler.raft.set(raft.clone()).ok().unwrap();
        raft
    }

    /// Returns a factory of this node's Raft clients.
    pub async fn network(&self) -> NetworkFactory {
        self.network_with(PATIENT).await
    }

    /// The clients have an empty log of their own.
    pub async fn network_with(&self, timing: Timing) -> NetworkFactory {
        let dir = self.handler.dir.path().join("clients");
        let opened = storage::open(&dir, CLUSTER, Arc::new(NoObserver)).await;

        NetworkFactory::new(self.peers.clone(), timing, opened.unwrap().log.reader())
    }

    pub async fn stop(mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
        with_timeout("the peer port stops", &mut self.server)
            .await
            .unwrap();
        if let Some(raft) = self.handler.raft.get() {
            raft.shutdown().await.unwrap();
        }
    }
}

/// Returns a membership of these nodes.
pub fn members(nodes: &[&TestNode]) -> BTreeMap<NodeId, Member> {
    nodes.iter().map(|node| (node.id, node.member())).collect()
}

/// Makes these nodes trust one another.
pub fn trust_each_other(nodes: &[&TestNode]) {
    let members = members(nodes);
    for node in nodes {
        node.peers.set_initial_members(&members);
    }
}
