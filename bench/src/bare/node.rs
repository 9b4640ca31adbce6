//! One node of the bare stack, run as a child process of this program. The bare stack is the
//! benchmark's baseline: gRPC, Raft and RocksDB, without tokens, policies or encryption.

use std::{
    net::SocketAddr,
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_raft::{
    clock::SystemClock,
    node::{JoinCredential, Node, NodeConfig, TokensOnly},
    options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing},
    reads::Consistency,
    state::NoObserver,
    tls::PeerTlsOptions,
    txn::{Op, Txn},
    types::NodeId,
};
use tokio::time::Instant;
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint, Server},
};

use super::proto::{
    BootstrapRequest, BootstrapResponse, EchoRequest, EchoResponse, GetRequest, GetResponse,
    GetStatusRequest, GetStatusResponse, JoinRequest, JoinResponse, MintJoinTokenRequest,
    MintJoinTokenResponse, PutRequest, PutResponse,
    bare_service_client::BareServiceClient,
    bare_service_server::{BareService, BareServiceServer},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const TOKEN_TTL: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Command-line options of a bare node.
#[derive(Debug, clap::Args)]
pub struct NodeArguments {
    /// Data directory
    #[arg(long)]
    data: PathBuf,
    /// Node name
    #[arg(long)]
    name: String,
    /// Peer listen address
    #[arg(long)]
    peer: SocketAddr,
    /// Client listen address
    #[arg(long)]
    api: SocketAddr,
}

/// Runs the node until the process is killed.
pub async fn run(arguments: NodeArguments) -> ExitCode {
    tracing_subscriber::fmt()
        .with_env_filter("warn,openraft=error")
        .with_writer(std::io::stderr)
        .init();
    let config = NodeConfig {
        data_dir: arguments.data,
        name: arguments.name,
        peer_listen: arguments.peer,
        peer_address: arguments.peer.to_string(),
        api_address: format!("http://{}", arguments.api),
        seeds: Vec::new(),
        timing: Timing::default(),
        snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
        trailing_entries: TRAILING_ENTRIES,
        cache_bytes: tenure_raft::rocks::STATE_CACHE_BYTES,
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    };
    let routes = tonic::service::Routes::default();
    let node = Node::start(config, Arc::new(NoObserver), Arc::new(TokensOnly), routes).await;
    let node = match node {
        Ok(node) => node,
        Err(error) => {
            eprintln!("failed to start the node: {error}");
            return ExitCode::FAILURE;
        }
    };
    node.set_unsealed(true).await;
    tokio::spawn(activate_when_leader(node.clone()));
    let service = Service {
        node,
        active_channel: Mutex::default(),
    };
    let server = Server::builder().tcp_nodelay(true);
    let served = { server }
        .add_service(BareServiceServer::new(service))
        .serve(arguments.api)
        .await;
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("failed to serve requests: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Activates the node whenever it is the leader.
async fn activate_when_leader(node: Node) {
    let mut leadership = node.leadership();
    loop {
        let is_leader = leadership.borrow_and_update().is_leader;
        if is_leader && !node.is_active() {
            let _ = node.activate().await;
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, leadership.changed()).await;
    }
}

struct Service {
    node: Node,
    /// Cached channel to the active node, with that node's ID.
    active_channel: Mutex<Option<(NodeId, Channel)>>,
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn deadline() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

impl Service {
    fn active_node_client(&self) -> Result<BareServiceClient<Channel>, Status> {
        let leader = self.node.leadership().borrow().leader;
        let leader = leader.ok_or_else(|| unavailable("no leader"))?;
        let mut cached = self
            .active_channel
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((node_id, channel)) = cached.as_ref()
            && *node_id == leader
        {
            return Ok(BareServiceClient::new(channel.clone()));
        }
        let status = self
            .node
            .status()
            .ok_or_else(|| unavailable("this node is not a cluster member"))?;
        let mut members = status.members.into_iter();
        let member = members.find(|member| member.id == leader);
        let address = member
            .ok_or_else(|| unavailable("no leader"))?
            .member
            .api_address;
        let endpoint = Endpoint::from_shared(address).map_err(unavailable)?;
        let channel = endpoint.tcp_nodelay(true).connect_lazy();
        *cached = Some((leader, channel.clone()));
        Ok(BareServiceClient::new(channel))
    }
}

#[tonic::async_trait]
impl BareService for Service {
    async fn echo(&self, request: Request<EchoRequest>) -> Result<Response<EchoResponse>, Status> {
        let payload = request.into_inner().payload;
        Ok(Response::new(EchoResponse { payload }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        if !self.node.is_active() {
            return self.active_node_client()?.put(request.into_inner()).await;
        }
        let ops = request.into_inner().pairs.into_iter().map(|pair| Op::Put {
            key: pair.key,
            value: pair.value,
            create_revision: None,
        });
        let txn = Txn {
            ops: ops.collect(),
            ..Txn::default()
        };
        let revision = self
            .node
            .submit(txn, deadline())
            .await
            .map_err(unavailable)?;
        Ok(Response::new(PutResponse { revision }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let read = self.node.read(Consistency::Lease, deadline()).await;
        let (view, _) = read.map_err(unavailable)?;
        let found = view.get(&request.into_inner().key).map_err(unavailable)?;
        let value = found.map(|record| record.value).unwrap_or_default();
        Ok(Response::new(GetResponse { value }))
    }

    async fn bootstrap(
        &self,
        _request: Request<BootstrapRequest>,
    ) -> Result<Response<BootstrapResponse>, Status> {
        self.node.bootstrap().await.map_err(unavailable)?;
        self.node.set_unsealed(true).await;
        Ok(Response::new(BootstrapResponse {}))
    }

    async fn mint_join_token(
        &self,
        _request: Request<MintJoinTokenRequest>,
    ) -> Result<Response<MintJoinTokenResponse>, Status> {
        let token = self.node.mint_join_token(TOKEN_TTL, deadline()).await;
        let token = token.map_err(unavailable)?.to_string();
        Ok(Response::new(MintJoinTokenResponse { token }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let request = request.into_inner();
        let credential = JoinCredential::Token(Arc::new(request.token.into()));
        let joined = self
            .node
            .join(&[request.peer_address], &credential, Default::default())
            .await;
        joined.map_err(unavailable)?;
        self.node.set_unsealed(true).await;
        Ok(Response::new(JoinResponse {}))
    }

    async fn get_status(
        &self,
        _request: Request<GetStatusRequest>,
    ) -> Result<Response<GetStatusResponse>, Status> {
        let voters = self.node.status().map_or(0, |status| {
            status.members.iter().filter(|member| member.voter).count()
        });
        Ok(Response::new(GetStatusResponse {
            active: self.node.is_active(),
            voters: u32::try_from(voters).unwrap_or(u32::MAX),
        }))
    }
}
