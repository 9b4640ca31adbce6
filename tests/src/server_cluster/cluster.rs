//! Starts, initializes and unseals a cluster, and finds its active node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tenure_client::proto::{GetClusterStatusResponse, Member, MemberRole};
use tenure_client::{Client, Health, Secret};

use super::node::client_builder;
use super::{
    Host, Outcome, ServerNode, SlowHardware, TestCa, WAIT_TIMEOUT, tenure_binary, wait_until,
};
use crate::scenario::require_elections_group;

/// The timing of a stable leader. Fewer heartbeats save CPU time.
const STABLE_TIMING: &str =
    "  performance {\n    heartbeat_ms = 200\n    election_max_ms = 8000\n  }\n";

/// Settings shared by all nodes of a cluster.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Path of the `tenure` binary.
    pub binary: PathBuf,
    /// Number of nodes.
    pub nodes: usize,
    /// Whether the client port uses TLS.
    pub tls: bool,
    /// `log_level` of the nodes.
    pub log_level: String,
    /// Whether the election timeout is 8 seconds, so that a stall does not change the leader. The
    /// leader is still replaced if it dies, but only after that time.
    pub stable_leader: bool,
    /// Extra lines for the `listener` stanza.
    pub listener: String,
    /// Whether the nodes use `storage "file"`, without `api_addr` or `retry_join`.
    pub file_storage: bool,
    /// Extra lines for the `storage` stanza.
    pub storage: String,
    /// Extra top-level configuration. `{dir}` is replaced with the node's directory.
    pub extra_config: String,
    /// A wrapper command, which must `exec` the server.
    pub launcher: Vec<String>,
    /// Whether the nodes' wall clocks can be set (`ServerNode::shift_clock`).
    pub adjustable_clocks: bool,
    /// Whether the nodes' disks and links can be slowed down (`ServerCluster::hardware`).
    pub slow_hardware: bool,
    /// The network namespace of each node. If empty, nodes run in the test's namespace.
    pub hosts: Vec<Host>,
}

impl ServerOptions {
    /// Creates options for `nodes` nodes with `info` logs. Several nodes get a stable leader, and so
    /// does a single one unless the run is strict.
    pub fn new(nodes: usize) -> Outcome<Self> {
        Ok(Self {
            binary: tenure_binary()?,
            nodes,
            tls: true,
            log_level: "info".to_owned(),
            stable_leader: nodes > 1 || !tenure_testing::is_strict(),
            listener: String::new(),
            file_storage: false,
            storage: String::new(),
            extra_config: String::new(),
            launcher: Vec::new(),
            adjustable_clocks: false,
            slow_hardware: false,
            hosts: Vec::new(),
        })
    }

    /// Selects a stable leader even for one node, which then also tolerates longer disk stalls.
    #[must_use]
    pub fn with_stable_leader(mut self) -> Self {
        self.stable_leader = true;
        self
    }

    /// Selects the server's default election timeout. Use it if the leader changes, or if all nodes
    /// restart. With several nodes, the test must be in an `elections` group of nextest.
    #[must_use]
    pub fn with_elections(mut self) -> Self {
        self.stable_leader = false;
        self
    }

    /// Selects `debug` logs, for a test that reads such a line or checks the log for secrets.
    #[must_use]
    pub fn with_debug_logs(mut self) -> Self {
        self.log_level = "debug".to_owned();
        self
    }

    /// Returns the extra lines of the `storage` stanza. A test's own timing takes precedence.
    pub(super) fn storage_lines(&self) -> String {
        if self.stable_leader && !self.storage.contains("performance") {
            self.storage.clone() + STABLE_TIMING
        } else {
            self.storage.clone()
        }
    }
}

/// The keys that initialization returned.
#[derive(Clone)]
pub struct Keys {
    /// All key shares.
    pub shares: Vec<Vec<u8>>,
    /// The number of shares needed to unseal a node.
    pub threshold: usize,
    /// The root token.
    pub root: Secret,
}

impl Keys {
    /// Returns the minimum set of shares that meets the threshold.
    pub fn quorum(&self) -> &[Vec<u8>] {
        &self.shares[..self.threshold.min(self.shares.len())]
    }
}

/// A cluster of `tenure server` processes.
pub struct ServerCluster {
    /// The nodes, in the order they were added.
    pub nodes: Vec<ServerNode>,
    /// Settings shared by all nodes.
    pub options: ServerOptions,
    /// The CA that issued the nodes' certificates.
    pub ca: TestCa,
    dir: PathBuf,
    logs: PathBuf,
    hardware: Vec<SlowHardware>,
    /// The keys from initialization. A test may replace them.
    pub keys: Option<Keys>,
}

impl ServerCluster {
    /// Starts the nodes, each configured to join the others, and waits until they respond. Does not
    /// initialize the cluster.
    pub async fn spawn(dir: &Path, logs: &Path, options: ServerOptions) -> Outcome<Self> {
        let mut cluster = Self {
            nodes: Vec::new(),
            options,
            ca: TestCa::new()?,
            dir: dir.to_owned(),
            logs: logs.to_owned(),
            hardware: Vec::new(),
            keys: None,
        };
        for _ in 0..cluster.options.nodes {
            let node = cluster.new_node()?;
            cluster.nodes.push(node);
        }
        if cluster.options.slow_hardware {
            let attached = SlowHardware::attach(&mut cluster.nodes).await;
            cluster.hardware =
                attached.map_err(|error| format!("failed to set up slow hardware: {error}"))?;
        }
        for index in 0..cluster.nodes.len() {
            cluster.launch(index)?;
        }
        for node in &mut cluster.nodes {
            node.wait_up().await?;
        }
        Ok(cluster)
    }

    /// Starts a cluster, initializes it (5 shares, threshold 3), and waits until all nodes are
    /// unsealed voters.
    pub async fn start(dir: &Path, logs: &Path, options: ServerOptions) -> Outcome<Self> {
        let mut cluster = Self::spawn(dir, logs, options).await?;
        cluster.init(5, 3).await?;
        cluster.unseal_all().await?;
        cluster.wait_converged().await?;
        Ok(cluster)
    }

    /// Creates the next node without starting it.
    fn new_node(&self) -> Outcome<ServerNode> {
        let index = self.nodes.len();
        let (name, host) = (format!("node-{}", index + 1), self.options.hosts.get(index));
        let node = ServerNode::new(&self.dir, &name, &self.ca, self.options.tls, host)?;
        if self.options.adjustable_clocks {
            node.with_clock()
        } else {
            Ok(node)
        }
    }

    /// Writes a node's configuration from the options, and starts it without waiting.
    pub fn launch(&mut self, index: usize) -> Outcome<()> {
        if self.nodes.len() > 1 && !self.options.stable_leader {
            require_elections_group()?;
        }
        let own_peer = self.node(index)?.peer;
        let others: Vec<_> = self
            .nodes
            .iter()
            .map(|node| node.peer)
            .filter(|peer| *peer != own_peer)
            .collect();
        let (options, logs) = (self.options.clone(), self.logs.clone());
        let node = self.node_mut(index)?;
        node.configure(&others, &options)?;
        node.spawn(&options, &logs)
    }

    /// Returns the node at `index`.
    pub fn node(&self, index: usize) -> Outcome<&ServerNode> {
        self.nodes
            .get(index)
            .ok_or_else(|| format!("there is no node {index}"))
    }

    /// Returns the node at `index`.
    pub fn node_mut(&mut self, index: usize) -> Outcome<&mut ServerNode> {
        self.nodes
            .get_mut(index)
            .ok_or_else(|| format!("there is no node {index}"))
    }

    /// Returns the controls of a node's disk and link.
    pub fn hardware(&self, index: usize) -> Outcome<&SlowHardware> {
        let hardware = self.hardware.get(index);
        hardware.ok_or_else(|| format!("node {index} does not run on slow hardware"))
    }

    /// Restarts a node and waits until it responds. It starts sealed. A running process is killed
    /// first, to free its addresses.
    pub async fn restart(&mut self, index: usize) -> Outcome<()> {
        self.node_mut(index)?.kill();
        self.launch(index)?;
        self.node_mut(index)?.wait_up().await
    }

    /// Simulates a long outage: kills all nodes, then restarts and unseals them with their clocks
    /// `shift_ms` ahead of real time.
    pub async fn simulate_outage(&mut self, shift_ms: i64) -> Outcome<()> {
        for node in &mut self.nodes {
            node.kill();
            node.shift_clock(shift_ms)?;
        }
        for index in 0..self.nodes.len() {
            self.restart(index).await?;
        }
        self.unseal_all().await?;
        self.wait_converged().await
    }

    /// Kills a node and assigns it new addresses for its next start.
    pub fn change_addresses(&mut self, index: usize) -> Outcome<()> {
        let node = self.nodes.get_mut(index);
        let node = node.ok_or_else(|| format!("there is no node {index}"))?;
        node.kill();
        node.change_addresses(&self.ca)
    }

    /// Starts a new node, waits until it responds, and returns its index.
    pub async fn add_node(&mut self) -> Outcome<usize> {
        let index = self.nodes.len();
        let node = self.new_node()?;
        self.nodes.push(node);
        self.restart(index).await?;
        Ok(index)
    }

    /// Initializes the cluster on the first node.
    pub async fn init(&mut self, shares: u32, threshold: u32) -> Outcome<Keys> {
        let node = self.node(0)?;
        let response = node.client().init(shares, threshold).await;
        let response = response
            .map_err(|error| format!("failed to initialize: {error}\n{}", node.log_tail()))?;
        let keys = Keys {
            shares: response.shares.iter().map(|share| share.to_vec()).collect(),
            threshold: threshold as usize,
            root: response.root_token,
        };
        self.keys = Some(keys.clone());
        Ok(keys)
    }

    /// Returns the cluster's keys.
    pub fn keys(&self) -> Outcome<&Keys> {
        self.keys
            .as_ref()
            .ok_or_else(|| "the cluster is not initialized".to_owned())
    }

    /// Returns the root token.
    pub fn root(&self) -> Secret {
        self.keys
            .as_ref()
            .map_or_else(|| Secret::new("none"), |keys| keys.root.clone())
    }

    /// Unseals a node with a quorum of shares. This also joins a node that is not yet a member.
    pub async fn unseal(&self, index: usize) -> Outcome<()> {
        self.node(index)?.unseal(self.keys()?.quorum()).await
    }

    /// Unseals all nodes in order.
    pub async fn unseal_all(&self) -> Outcome<()> {
        for index in 0..self.nodes.len() {
            self.unseal(index).await?;
        }
        Ok(())
    }

    /// Returns a client for all nodes, with the root token.
    pub fn client(&self) -> Outcome<Client> {
        let urls = self.nodes.iter().map(ServerNode::url);
        let client = client_builder(&self.ca)
            .addresses(urls)
            .token(self.root())
            .build();
        client.map_err(|error| error.to_string())
    }

    /// Returns a client that tries the given nodes in order, with the root token.
    pub fn client_for_nodes(&self, indexes: &[usize]) -> Outcome<Client> {
        let urls: Outcome<Vec<String>> = indexes
            .iter()
            .map(|index| Ok(self.node(*index)?.url()))
            .collect();
        let client = client_builder(&self.ca)
            .addresses(urls?)
            .token(self.root())
            .build();
        client.map_err(|error| error.to_string())
    }

    /// Returns a client for only one node, with the root token.
    pub fn root_at(&self, index: usize) -> Outcome<Client> {
        Ok(self.node(index)?.client_with_token(&self.root()))
    }

    /// Returns the nodes that respond and report being active.
    pub async fn active_nodes(&mut self) -> Vec<usize> {
        let mut found = Vec::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if node.is_running()
                && matches!(node.health("tenure.active").await, Ok(Health::Serving))
            {
                found.push(index);
            }
        }
        found
    }

    /// Waits until exactly one node is active.
    pub async fn wait_active(&mut self) -> Outcome<usize> {
        self.wait_active_except(&[]).await
    }

    /// Waits until exactly one node outside `excluded` is active. Exclude paused nodes, which would
    /// delay every poll.
    pub async fn wait_active_except(&mut self, excluded: &[usize]) -> Outcome<usize> {
        wait_until("one node is active", WAIT_TIMEOUT, async || {
            let mut found = Vec::new();
            for (index, node) in self.nodes.iter_mut().enumerate() {
                if excluded.contains(&index) || !node.is_running() {
                    continue;
                }
                if matches!(node.health("tenure.active").await, Ok(Health::Serving)) {
                    found.push(index);
                }
            }
            match found[..] {
                [index] => Ok(index),
                _ => Err(format!("active: {found:?}")),
            }
        })
        .await
    }

    /// Returns the index of a standby.
    pub async fn standby(&mut self) -> Outcome<usize> {
        let active = self.wait_active().await?;
        let standby = (0..self.nodes.len()).find(|index| *index != active);
        standby.ok_or_else(|| "a single-node cluster has no standby".to_owned())
    }

    /// Returns the cluster status, including the members.
    pub async fn members(&self) -> Outcome<GetClusterStatusResponse> {
        let status = self.client()?.cluster_status().await;
        status.map_err(|error| format!("failed to get the cluster status: {error}"))
    }

    /// Returns the membership entry with this node's name.
    pub async fn member(&self, index: usize) -> Outcome<Member> {
        let name = &self.node(index)?.name;
        let members = self.members().await?.members;
        let found = members.into_iter().find(|member| member.name == *name);
        found.ok_or_else(|| format!("{name} is not a member"))
    }

    /// Waits until every running node is an unsealed voter and has applied the current commit
    /// index.
    pub async fn wait_converged(&mut self) -> Outcome<()> {
        let goal = wait_until("the committed index", WAIT_TIMEOUT, async || {
            self.members().await
        })
        .await?;
        let goal = goal.committed_index;
        let mut expected = Vec::new();
        for node in &mut self.nodes {
            if node.is_running() {
                expected.push(node.name.clone());
            }
        }
        wait_until("all nodes are caught up voters", WAIT_TIMEOUT, async || {
            let members = self.members().await?.members;
            for name in &expected {
                let member = members.iter().find(|member| member.name == *name);
                let member = member.ok_or_else(|| format!("{name} is not a member"))?;
                let state = member
                    .state
                    .as_ref()
                    .ok_or_else(|| format!("{name} has not reported its state"))?;
                if member.role() != MemberRole::Voter {
                    return Err(format!("{name} is not a voter"));
                }
                if state.sealed || state.applied_index < goal {
                    let applied_index = state.applied_index;
                    return Err(format!(
                        "{name}: sealed {}, {applied_index} of {goal}",
                        state.sealed
                    ));
                }
            }
            Ok(())
        })
        .await
    }

    /// Waits until the cluster accepts a write.
    pub async fn wait_writable(&self, timeout: Duration) -> Outcome<()> {
        let client = self.client()?;
        wait_until("a write succeeds", timeout, async || {
            let created = client.create_token(Default::default()).await;
            created.map(drop).map_err(|error| error.to_string())
        })
        .await
    }
}
