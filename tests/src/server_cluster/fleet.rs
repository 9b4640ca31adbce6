//! Simulates a fleet of services. Each client has its own address, token, connection and lease. It
//! renews the lease over a KeepAlive stream, sees the renewals on a Watch, and moves to another node
//! when its node fails.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tenure_client::Secret;
use tenure_proto::v1::lease_service_client::LeaseServiceClient;
use tenure_proto::v1::{
    CreateTokenRequest, GrantLeaseRequest, KeepAliveRequest, LeaseEventKind, LeaseRenewal,
    WatchRequest, WatchResponse,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use super::{Outcome, ServerCluster, ServerNode, WAIT_TIMEOUT, wait_until};

const POLICY: &str = r#"path "sys/leases/grant/fleet/*" { capabilities = ["update"] }"#;
/// Number of clients that start at the same time.
const WAVE: usize = 100;
/// A lease is renewed this many times within its TTL.
const RENEWALS_PER_TTL: u32 = 4;
/// The first and the longest pause before a client tries again, as in the SDK.
const BACKOFF_MS: (u64, u64) = (25, 1_000);

/// Raises the open file limit of this process to its hard limit.
pub fn raise_file_limit() -> Outcome<()> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    setrlimit(Resource::Nofile, raised).map_err(|error| error.to_string())
}

/// The running clients. Dropping the fleet stops them.
pub struct Fleet {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

/// What the clients needed to stay connected.
#[derive(Debug, Default)]
pub struct FleetCounts {
    /// The watches that were opened successfully.
    pub watches_opened: u64,
    /// The errors with which a node rejected or closed a stream, by reason.
    pub rejections: BTreeMap<String, u64>,
}

struct Shared {
    urls: Vec<String>,
    /// The CA certificate, if the nodes use TLS.
    ca_pem: Option<String>,
    renewal_interval: Duration,
    is_renewing: AtomicBool,
    /// Incremented to make every client renew at once.
    round: watch::Sender<u64>,
    statuses: Mutex<Vec<ClientStatus>>,
    counts: Mutex<FleetCounts>,
}

#[derive(Clone, Default)]
struct ClientStatus {
    /// The node on which both streams are open and a renewal has succeeded.
    node: Option<usize>,
    /// The last round in which a renewal has succeeded.
    round: u64,
    /// Renewals that were acknowledged, and renewal events that the watch has delivered.
    renewals: u64,
    events: u64,
    is_lease_lost: bool,
    /// Why the client has stopped.
    failure: Option<String>,
}

impl Fleet {
    /// Starts `count` clients, spread evenly over the nodes, and waits until each has renewed its
    /// lease.
    pub async fn start(cluster: &ServerCluster, count: usize, ttl: Duration) -> Outcome<Self> {
        tenure_testing::require_system_tier("heavy load");

        raise_file_limit()?;
        let root = cluster.client()?;
        let write_policy = async || root.write_policy("fleet", POLICY).await;
        wait_until("the policy is written", WAIT_TIMEOUT, write_policy).await?;
        let mut fleet = Self {
            shared: Arc::new(Shared {
                urls: cluster.nodes.iter().map(ServerNode::url).collect(),
                ca_pem: cluster.options.tls.then(|| cluster.ca.pem().to_owned()),
                renewal_interval: ttl / RENEWALS_PER_TTL,
                is_renewing: AtomicBool::new(true),
                round: watch::Sender::new(0),
                statuses: Mutex::default(),
                counts: Mutex::default(),
            }),
            clients: JoinSet::new(),
        };
        while fleet.clients.len() < count {
            let wave = fleet.clients.len()..count.min(fleet.clients.len() + WAVE);
            (fleet.shared.statuses()).resize(wave.end, ClientStatus::default());
            for number in wave {
                let (shared, root) = (Arc::clone(&fleet.shared), root.clone());
                fleet.clients.spawn(async move {
                    // An election can leave the outcome of the setup unknown. Start again with a
                    // new token, so that the client has exactly one lease.
                    let deadline = Instant::now() + WAIT_TIMEOUT;
                    let failure = loop {
                        match Client::create(&shared, number, &root, ttl).await {
                            Ok(client) => break client.run().await,
                            Err(failure) if Instant::now() >= deadline => break failure,
                            Err(_) => sleep(Duration::from_millis(BACKOFF_MS.1)).await,
                        }
                    };
                    shared.update(number, |status| status.failure = Some(failure));
                });
            }
            fleet.wait_connected(None, 2 * WAIT_TIMEOUT).await?;
        }
        Ok(fleet)
    }

    /// Pauses or resumes the periodic renewals. The streams stay open.
    pub fn set_renewing(&self, is_renewing: bool) {
        (self.shared.is_renewing).store(is_renewing, Ordering::Relaxed);
    }

    /// Waits until every client has both streams open and has renewed its lease over them, on a
    /// node other than `except`.
    pub async fn wait_connected(&self, except: Option<usize>, timeout: Duration) -> Outcome<()> {
        let is_connected = |status: &ClientStatus| status.node.is_some() && status.node != except;
        (self.wait_for_all("all clients are connected", timeout, is_connected)).await
    }

    /// Makes every client renew its lease, and waits until each watch has delivered an event for
    /// every renewal that was ever acknowledged.
    pub async fn renew_all(&self, timeout: Duration) -> Outcome<()> {
        self.shared.round.send_modify(|round| *round += 1);
        let round = *self.shared.round.borrow();
        let is_done =
            |status: &ClientStatus| status.round == round && status.events >= status.renewals;
        (self.wait_for_all("all renewals are watched", timeout, is_done)).await
    }

    /// Returns the number of clients that are connected to a node.
    pub fn clients_on(&self, node: usize) -> usize {
        self.count(|status| status.node == Some(node))
    }

    /// Returns the number of clients whose lease has expired or could not be renewed.
    pub fn lost_leases(&self) -> usize {
        self.count(|status| status.is_lease_lost)
    }

    /// Returns the counts since the previous call.
    pub fn take_counts(&self) -> FleetCounts {
        std::mem::take(&mut self.shared.counts())
    }

    fn count(&self, matches: impl Fn(&ClientStatus) -> bool) -> usize {
        let statuses = self.shared.statuses();
        statuses.iter().filter(|status| matches(status)).count()
    }

    /// Waits until each client is done or has lost its lease. Fails as soon as a client has
    /// stopped for another reason.
    async fn wait_for_all(
        &self,
        description: &str,
        timeout: Duration,
        is_done: impl Fn(&ClientStatus) -> bool,
    ) -> Outcome<()> {
        let poll = async || {
            let statuses = self.shared.statuses();
            let others = statuses.iter().filter(|status| !status.is_lease_lost);
            if let Some(failure) = others.clone().find_map(|status| status.failure.as_ref()) {
                return Ok(Err(format!("a client has failed: {failure}")));
            }
            match others.filter(|status| !is_done(status)).count() {
                0 => Ok(Ok(())),
                count => Err(format!("{count} clients are not")),
            }
        };
        wait_until(description, timeout, poll).await?
    }
}

impl Shared {
    fn statuses(&self) -> MutexGuard<'_, Vec<ClientStatus>> {
        self.statuses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn counts(&self) -> MutexGuard<'_, FleetCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, number: usize, change: impl FnOnce(&mut ClientStatus)) {
        change(&mut self.statuses()[number]);
    }
}

struct Client<'a> {
    shared: &'a Shared,
    number: usize,
    authorization: MetadataValue<Ascii>,
    lease_id: String,
    /// The revision up to which the watch has delivered all events.
    revision: Option<u64>,
    /// Failed attempts since the last renewal.
    failures: u32,
}

impl<'a> Client<'a> {
    /// Creates the client's token and lease.
    async fn create(
        shared: &'a Shared,
        number: usize,
        root: &tenure_client::Client,
        ttl: Duration,
    ) -> Outcome<Self> {
        let text = |error: tenure_client::Error| error.to_string();
        let token = CreateTokenRequest {
            policies: vec!["fleet".to_owned()],
            ..CreateTokenRequest::default()
        };
        let token = root.create_token(token).await.map_err(text)?.client_token;
        let lease = GrantLeaseRequest {
            path: format!("fleet/service-{}", number % 100),
            payload: vec![7; 64],
            ttl: ttl.try_into().ok(),
            ..GrantLeaseRequest::default()
        };
        let authorization = format!("Bearer {token}").parse();
        let owner = root.with_token(Secret::new(token)).map_err(text)?;
        Ok(Self {
            shared,
            number,
            authorization: authorization.map_err(|_| "the token is not a valid header value")?,
            lease_id: owner.grant_lease(lease).await.map_err(text)?.lease_id,
            revision: None,
            failures: 0,
        })
    }

    /// Keeps the streams open, and returns the error that makes this impossible.
    async fn run(mut self) -> String {
        let nodes = self.shared.urls.len();
        let (mut node, mut connection) = (self.number % nodes, None);
        loop {
            let channel = match connection.take() {
                Some(channel) => channel,
                None => match self.connect(node) {
                    Ok(channel) => channel,
                    Err(error) => return error.to_string(),
                },
            };
            let Err(status) = self.serve(channel.clone(), node).await;
            self.shared.update(self.number, |status| status.node = None);

            // Only the server's own errors have details.
            if let Some(info) = status.get_details_error_info() {
                let mut counts = self.shared.counts();
                *counts.rejections.entry(info.reason).or_default() += 1;
            }
            match status.code() {
                Code::DataLoss => return status.message().to_owned(),
                _ if status.details().is_empty() => {
                    // The clients of a failed node spread over the others.
                    node = (node + 1 + self.number / nodes % (nodes - 1).max(1)) % nodes;
                }
                Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded => {
                    connection = Some(channel);
                }
                _ => return status.to_string(),
            }
            let longest = (BACKOFF_MS.0 << self.failures.min(16)).min(BACKOFF_MS.1);
            let longest = Duration::from_millis(longest);
            sleep(longest / 2 + self.spread(longest / 2)).await;
            self.failures += 1;
        }
    }

    /// Returns this client's own fraction of a period, so that the clients do not act in step.
    fn spread(&self, period: Duration) -> Duration {
        period / 997 * (self.number * 389 % 997) as u32
    }

    fn connect(&self, node: usize) -> Result<Channel, tonic::transport::Error> {
        let first = u32::from(Ipv4Addr::new(127, 1, 0, 1));
        let address = IpAddr::V4((first + self.number as u32).into());
        let mut endpoint = Endpoint::from_shared(self.shared.urls[node].clone())?;
        if let Some(pem) = &self.shared.ca_pem {
            let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem));
            endpoint = endpoint.tls_config(tls)?;
        }
        Ok(endpoint.local_address(Some(address)).connect_lazy())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        (request.metadata_mut()).insert("authorization", self.authorization.clone());
        request
    }

    /// Opens both streams, and serves them until one fails. DATA_LOSS reports a broken guarantee.
    async fn serve(
        &mut self,
        channel: Channel,
        node: usize,
    ) -> Result<std::convert::Infallible, Status> {
        let closed = || Status::unavailable("the server closed the stream");
        let mut service = LeaseServiceClient::new(channel);
        let watch = self.request(WatchRequest {
            start_revision: self.revision.map(|revision| revision + 1),
            ..WatchRequest::default()
        });
        let mut events = service.watch(watch).await?.into_inner();
        self.shared.counts().watches_opened += 1;
        self.observe(events.message().await?.ok_or_else(closed)?)?;
        let (renewals, queue) = mpsc::channel(1);
        let keep_alive = self.request(ReceiverStream::new(queue));
        let mut responses = service.keep_alive(keep_alive).await?.into_inner();

        let interval = self.shared.renewal_interval;
        let mut renew_at = Instant::now() + self.spread(interval);
        let mut rounds = self.shared.round.subscribe();
        loop {
            let round = *rounds.borrow_and_update();
            let renewal = LeaseRenewal {
                lease_id: self.lease_id.clone(),
                increment: None,
            };
            let message = KeepAliveRequest {
                renewals: vec![renewal],
                tokens: Vec::new(),
            };
            // If the stream has closed, reading the response reports why.
            let _ = renewals.send(message).await;
            let response = responses.message().await?.ok_or_else(closed)?;
            match response.results.first() {
                Some(result) if result.reason.is_empty() => {}
                result => return Err(self.lease_lost(&format!("{result:?}"))),
            }
            self.failures = 0;
            self.shared.update(self.number, |status| {
                (status.node, status.round) = (Some(node), round);
                status.renewals += 1;
            });
            loop {
                tokio::select! {
                    message = events.message() => self.observe(message?.ok_or_else(closed)?)?,
                    response = responses.message() => return Err(response.err().unwrap_or_else(closed)),
                    _ = rounds.changed() => break,
                    () = sleep_until(renew_at) => {
                        renew_at += interval;
                        if self.shared.is_renewing.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                }
            }
        }
    }

    /// Checks and counts the events of a watch message.
    fn observe(&mut self, message: WatchResponse) -> Result<(), Status> {
        for event in &message.events {
            if Some(event.revision) <= self.revision {
                return Err(Status::data_loss(format!("a repeated event: {event:?}")));
            }
            if event.kind() != LeaseEventKind::Renewed {
                return Err(self.lease_lost(&format!("{event:?}")));
            }
        }
        self.revision = Some(message.revision);
        let count = message.events.len() as u64;
        (self.shared).update(self.number, |status| status.events += count);
        Ok(())
    }

    fn lease_lost(&self, evidence: &str) -> Status {
        (self.shared).update(self.number, |status| status.is_lease_lost = true);
        Status::data_loss(format!("the lease was lost: {evidence}"))
    }
}
