//! Tenure under load: a cluster of real server processes, and clients that use plain gRPC channels,
//! as a third-party client would.

mod cli;
mod client;
mod keep_alive;

use std::{path::Path, rc::Rc, time::Duration};

use tenure_tests::server_cluster::{Keys, Outcome, ServerCluster, ServerOptions};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

pub use self::client::{
    Client, DatabaseUserCreator, LeaseCreator, Token, bearer, describe_status, lease_request,
    token_request, with_token,
};
use crate::{
    client::{Pool, create_pool},
    closed_loop::{Repeat, Window, measure},
    http_client::HttpEndpoint,
    limits::CHANNELS_MAX,
    metrics::{self, value},
    operation::{Operation, TargetNode},
    sample::Sample,
    system::{CREATOR_POLICY, CREATOR_POLICY_TEXT, System},
};

const LOOKUP_SELF_RPC: &str = "/tenure.v1.TokenService/LookupSelf";

/// A running Tenure cluster.
pub struct Tenure {
    /// The server processes.
    pub cluster: ServerCluster,
    /// The key shares and the root token.
    pub keys: Keys,
    tls: bool,
    pool: Pool<Client>,
}

impl Tenure {
    /// Starts an unsealed cluster of `nodes` nodes, and creates the token pool.
    ///
    /// # Errors
    /// Fails if the cluster does not start or a request fails.
    pub async fn start(dir: &Path, nodes: usize, tls: bool) -> Outcome<Self> {
        Self::start_with(dir, Self::options(nodes, tls)?).await
    }

    /// Returns the server options for benchmarks.
    ///
    /// # Errors
    /// Fails if the `tenure` executable is not found.
    pub fn options(nodes: usize, tls: bool) -> Outcome<ServerOptions> {
        Ok(ServerOptions {
            tls,
            ..ServerOptions::new(nodes)?.with_elections()
        })
    }

    /// Like [`start`](Self::start), with custom options.
    ///
    /// # Errors
    /// Fails if the cluster does not start or a request fails.
    pub async fn start_with(dir: &Path, options: ServerOptions) -> Outcome<Self> {
        let tls = options.tls;
        let cluster = ServerCluster::start(dir, &dir.join("logs"), options).await?;
        let keys = cluster.keys()?.clone();
        let mut tenure = Self {
            cluster,
            keys,
            tls,
            pool: Rc::default(),
        };
        let active = tenure.node_index(TargetNode::Active).await?;
        if let Some(client) = tenure.clients(active, 1).await?.pop() {
            tenure.pool = create_pool(client).await?;
        }
        Ok(tenure)
    }

    /// Returns the index of the active node or of a standby.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub async fn node_index(&mut self, target_node: TargetNode) -> Outcome<usize> {
        match target_node {
            TargetNode::Active => self.cluster.wait_active().await,
            TargetNode::Standby => self.cluster.standby().await,
        }
    }

    /// Connects `clients` clients to one node.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn clients(&self, node: usize, clients: usize) -> Outcome<Vec<Client>> {
        let client = |channel: &Channel| Client::new(channel, self.keys.root.expose());
        self.channels(node, clients)
            .await?
            .iter()
            .map(client)
            .collect()
    }

    /// Returns the HTTP endpoint of the active node or of a standby.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub async fn http_endpoint(&mut self, target_node: TargetNode) -> Outcome<HttpEndpoint> {
        let node = self.node_index(target_node).await?;
        let ca = self.tls.then_some(self.cluster.ca.pem());
        Ok(HttpEndpoint {
            address: self.cluster.node(node)?.api,
            tls: ca.map(crate::http_client::tls_config).transpose()?,
        })
    }

    /// Returns one channel to a node for each of `clients` clients, which share the connections.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn channels(&self, node: usize, clients: usize) -> Outcome<Vec<Channel>> {
        let mut endpoint = Endpoint::from_shared(self.cluster.node(node)?.url())
            .map_err(|error| error.to_string())?
            .tcp_nodelay(true);
        if self.tls {
            let ca = Certificate::from_pem(self.cluster.ca.pem());
            let tls = ClientTlsConfig::new().ca_certificate(ca);
            endpoint = endpoint
                .tls_config(tls)
                .map_err(|error| error.to_string())?;
        }
        let channels = connect(&endpoint, clients).await?;
        Ok(channels.into_iter().cycle().take(clients).collect())
    }

    async fn scrape_active(&mut self) -> Outcome<metrics::MetricValues> {
        let active = self.node_index(TargetNode::Active).await?;
        metrics::scrape(self.cluster.node(active)?.metrics).await
    }

    /// Measures one operation.
    ///
    /// # Errors
    /// Fails if a connection cannot be established, or a read was served by another node.
    pub async fn measure(
        &mut self,
        operation: Operation,
        target_node: TargetNode,
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let node = self.node_index(target_node).await?;
        let before = self.scrape().await?;
        let sample = self.measure_on(operation, &[node], clients, window).await?;

        // Without this check, a standby that forwards its reads would be credited with serving them.
        if operation == Operation::LookupSelf {
            let served = metrics::served_locally(&before, &self.scrape().await?, LOOKUP_SELF_RPC);
            let serving_nodes = (0..served.len()).filter(|index| served[*index] > 0);
            if serving_nodes.ne([node]) {
                return Err(format!(
                    "reads were sent to node {node}, but the counts served by each node are {served:?}"
                ));
            }
        }

        Ok(sample)
    }

    /// Measures one operation on several nodes at once, with `clients` clients for each.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn measure_on(
        &self,
        operation: Operation,
        nodes: &[usize],
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let mut workers = Vec::new();
        for node in nodes {
            for mut client in self.clients(*node, clients).await? {
                let pool = Rc::clone(&self.pool);
                let mut index = workers.len() * pool.len() / (nodes.len() * clients);
                workers.push(Repeat(async move || {
                    index = (index + 1) % pool.len();
                    client.send(operation, &pool[index]).await
                }));
            }
        }

        measure(workers, window).await
    }

    /// Returns the metrics of all nodes.
    ///
    /// # Errors
    /// Fails if a node does not respond.
    pub async fn scrape(&self) -> Outcome<Vec<metrics::MetricValues>> {
        let mut scrapes = Vec::new();
        for node in &self.cluster.nodes {
            scrapes.push(metrics::scrape(node.metrics).await?);
        }
        Ok(scrapes)
    }
}

impl System for Tenure {
    type Client = Client;
    const NAME: &'static str = "Tenure";
    const POLL_INTERVAL: Duration = Duration::from_millis(20);

    fn nodes(&self) -> usize {
        self.cluster.nodes.len()
    }

    async fn active(&mut self) -> Outcome<usize> {
        self.node_index(TargetNode::Active).await
    }

    async fn connect(&self, node: usize, clients: usize) -> Outcome<Vec<Client>> {
        self.clients(node, clients).await
    }

    fn pool(&self) -> Pool<Client> {
        Rc::clone(&self.pool)
    }

    async fn write_creator_policy(&mut self) -> Outcome<()> {
        self.cluster
            .client()?
            .write_policy(CREATOR_POLICY, CREATOR_POLICY_TEXT)
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    async fn is_clean(&mut self) -> Outcome<bool> {
        let values = self.scrape_active().await?;
        let tree = value(&values, "tenure_revocations_pending{kind=\"tree\"}")?;
        let prefix = value(&values, "tenure_revocations_pending{kind=\"prefix\"}")?;
        Ok(tree + prefix == 0.0)
    }

    async fn expired_count(&mut self) -> Outcome<i64> {
        let values = self.scrape_active().await?;
        let count = |kind: &str| {
            let name = format!("tenure_expiration_lateness_seconds_count{{kind=\"{kind}\"}}");
            values.get(&name).copied().unwrap_or_default()
        };
        Ok((count("token") + count("lease")) as i64)
    }
}

/// Opens the channels that `clients` clients share.
///
/// # Errors
/// Fails if a connection cannot be established.
pub async fn connect(endpoint: &Endpoint, clients: usize) -> Outcome<Vec<Channel>> {
    let mut channels = Vec::new();
    for _ in 0..clients.clamp(1, CHANNELS_MAX) {
        let channel = endpoint.connect().await;
        channels.push(channel.map_err(|error| format!("failed to connect: {error}"))?);
    }
    Ok(channels)
}
