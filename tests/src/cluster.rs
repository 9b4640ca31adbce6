//! A cluster of bare Raft nodes (`raft_node`), each a process with its own data directory.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tenure_raft::options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES};

use crate::control::{CallError, Control, Status};
use crate::invariants;
use crate::ledger::{Ledger, Records};
use crate::lostwrite::{self, Disk, LostData};
use crate::ports::free_address;
use crate::process::Process;
use crate::random::Random;
use crate::scenario::Scenario;
use crate::wait::{eventually, try_eventually};

/// The timeout for anything that takes a healthy cluster a second or two.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const QUICK_STATUS_TIMEOUT: Duration = Duration::from_millis(400);

/// Settings shared by all nodes of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Path of the `raft_node` binary (`env!("CARGO_BIN_EXE_raft_node")`).
    pub binary: PathBuf,
    /// Number of nodes.
    pub nodes: usize,
    /// Log bytes after which a snapshot is built.
    pub snapshot_log_bytes: u64,
    /// Number of log entries retained after a snapshot.
    pub trailing_entries: u64,
    /// If set, nodes run on the `lostwrite` library with this simulated disk.
    pub disk: Option<Disk>,
    /// Whether the cluster is raised from the minimum version to the newest, whose logs have tails.
    pub is_raised: bool,
}

impl ClusterOptions {
    /// Creates options for `nodes` nodes with default settings.
    pub fn new(binary: &str, nodes: usize) -> Self {
        Self {
            binary: PathBuf::from(binary),
            nodes,
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            trailing_entries: TRAILING_ENTRIES,
            disk: None,
            is_raised: true,
        }
    }
}

/// A node's directories, addresses and process.
pub struct Node {
    /// The node name, which is stable across restarts.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// The directory in which the `lostwrite` library mirrors synced data.
    pub mirror: PathBuf,
    /// The peer address.
    pub peer: SocketAddr,
    /// The address of the control port.
    pub control: SocketAddr,
    /// The most recently started process.
    pub process: Option<Process>,
    /// Environment variables for the next start.
    pub environment: BTreeMap<String, String>,
    /// Extra arguments for the next start.
    pub arguments: Vec<String>,
    start_count: usize,
}

impl Node {
    /// Creates a node without starting it.
    pub fn new(dir: &Path, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            data: dir.join(name),
            mirror: dir.join("mirrors").join(name),
            peer: free_address(),
            control: free_address(),
            process: None,
            environment: BTreeMap::new(),
            arguments: Vec::new(),
            start_count: 0,
        }
    }

    /// Starts the process without waiting for it to be ready.
    pub fn spawn(&mut self, options: &ClusterOptions, logs: &Path) {
        let mut command = crate::command(&options.binary);
        command
            .arg("--data")
            .arg(&self.data)
            .args(["--name", &self.name])
            .args(["--peer", &self.peer.to_string()])
            .args(["--control", &self.control.to_string()])
            .args([
                "--snapshot-log-bytes",
                &options.snapshot_log_bytes.to_string(),
            ])
            .args(["--entries-kept", &options.trailing_entries.to_string()])
            .args(&self.arguments)
            .envs(&self.environment);
        if let Some(disk) = &options.disk {
            lostwrite::preload(&mut command, &self.data, &self.mirror, disk);
        }
        let log = format!("{}.{}", self.name, self.start_count);
        self.start_count += 1;
        self.process =
            Some(Process::spawn(command, logs, &log).expect("failed to start raft_node"));
    }

    /// Returns whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.process
            .as_mut()
            .is_some_and(|process| process.exited().is_none())
    }

    /// Connects to the control port.
    pub fn connect(&self) -> Result<Control, CallError> {
        Control::connect(self.control, CALL_TIMEOUT)
            .map_err(|error| CallError::NotApplied(format!("{}: {error}", self.name)))
    }

    /// Sends one command on a new connection.
    pub fn call(&self, line: &str) -> Result<String, CallError> {
        self.connect()?.call(line)
    }

    /// Returns the node's status.
    pub fn status(&self) -> Result<Status, CallError> {
        self.connect()?.status()
    }

    /// Returns the status with a short timeout, so that a paused node does not delay every poll.
    fn quick_status(&self) -> Result<Status, CallError> {
        Control::connect(self.control, QUICK_STATUS_TIMEOUT)
            .map_err(|error| CallError::NotApplied(format!("{}: {error}", self.name)))?
            .status()
    }

    /// Waits until the control port responds. Panics immediately if the process exits.
    pub fn wait_up(&mut self) -> Status {
        let timeout = WAIT_TIMEOUT;
        let found = try_eventually(timeout, || match self.status() {
            Ok(status) => Ok(Ok(status)),
            Err(error) => match self.process.as_mut().and_then(Process::exited) {
                Some(exit) => Ok(Err(format!("{} exited: {exit}", self.name))),
                None => Err(error),
            },
        });
        match found {
            Ok(Ok(status)) => status,
            Ok(Err(exit)) => panic!("{exit}\n{}", self.log_tail()),
            Err(error) => panic!("{} did not start: {error}\n{}", self.name, self.log_tail()),
        }
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        self.process
            .as_ref()
            .map(|process| process.log_tail(30))
            .unwrap_or_default()
    }

    /// Returns the whole log of the current process.
    pub fn log(&self) -> String {
        let path = self
            .process
            .as_ref()
            .map(|process| process.stderr().to_owned());
        let bytes = path
            .and_then(|path| fs::read(path).ok())
            .unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// A running cluster.
pub struct Cluster {
    /// The nodes. The first was bootstrapped, and the others joined with a token.
    pub nodes: Vec<Node>,
    /// Settings shared by all nodes.
    pub options: ClusterOptions,
    dir: PathBuf,
    logs: PathBuf,
}

impl Cluster {
    /// Bootstraps one node, joins the others with tokens, and waits until all are voters.
    pub fn start(scenario: &Scenario, options: ClusterOptions) -> Self {
        let mut cluster = Self::unstarted(scenario, options);
        cluster.bootstrap();
        for index in 1..cluster.options.nodes {
            cluster.spawn(index);
            cluster.nodes[index].wait_up();
            cluster.join(index);
        }
        cluster.wait_voters(cluster.options.nodes);
        cluster
    }

    /// Creates a cluster without starting any node.
    pub fn unstarted(scenario: &Scenario, options: ClusterOptions) -> Self {
        tenure_testing::require_system_tier("elections");

        let dir = scenario.dir().to_owned();
        let nodes = (1..=options.nodes)
            .map(|n| Node::new(&dir, &format!("n{n}")))
            .collect();
        Self {
            nodes,
            options,
            logs: scenario.logs(),
            dir,
        }
    }

    /// Starts the first node and bootstraps it.
    pub fn bootstrap(&mut self) {
        self.spawn(0);
        self.nodes[0].wait_up();
        self.nodes[0]
            .call("bootstrap")
            .expect("failed to bootstrap the cluster");
        self.wait_active();

        if self.options.is_raised {
            self.raise_version();
        }
    }

    /// Raises the cluster to the newest version. All members must be running.
    pub fn raise_version(&self) {
        eventually("the cluster version is raised", WAIT_TIMEOUT, || {
            self.nodes[self.wait_active()].call("raise")
        });
    }

    /// Adds a node without starting it, and returns its index.
    pub fn add(&mut self, name: &str, directory: &str) -> usize {
        let mut node = Node::new(&self.dir, directory);
        node.name = name.to_owned();
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Starts a node's process without waiting for it.
    pub fn spawn(&mut self, index: usize) {
        self.nodes[index].spawn(&self.options, &self.logs);
    }

    /// Restarts a node and waits until it responds.
    pub fn restart(&mut self, index: usize) -> Status {
        self.spawn(index);
        self.nodes[index].wait_up()
    }

    /// Restarts all stopped nodes and waits until they respond.
    pub fn restart_all(&mut self) {
        let down: Vec<usize> = (0..self.nodes.len())
            .filter(|&index| !self.nodes[index].is_running())
            .collect();
        for &index in &down {
            self.spawn(index);
        }
        for &index in &down {
            self.nodes[index].wait_up();
        }
    }

    /// Kills one node with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        if let Some(process) = &mut self.nodes[index].process {
            process.kill();
        }
    }

    /// Kills all nodes at the same time with SIGKILL.
    pub fn kill_all(&mut self) {
        for node in &mut self.nodes {
            if let Some(process) = &mut node.process {
                process.send_kill();
            }
        }
        for index in 0..self.nodes.len() {
            self.kill(index);
        }
    }

    /// Returns a node's process. The node must have been started.
    pub fn process(&mut self, index: usize) -> &mut Process {
        self.nodes[index]
            .process
            .as_mut()
            .expect("the node has no process: it was not started")
    }

    /// Simulates power loss: kills all nodes and discards their unsynced data. With `torn_writes`,
    /// each file keeps a random part of its unsynced data.
    pub fn cut_power(&mut self, mut torn_writes: Option<&mut Random>) -> LostData {
        self.kill_all();
        let mut lost = LostData::default();
        for node in &self.nodes {
            let node_loss =
                lostwrite::cut_power(&node.data, &node.mirror, torn_writes.as_deref_mut());
            let node_loss = node_loss.expect("failed to simulate the power cut");
            lost.bytes += node_loss.bytes;
            lost.files += node_loss.files;
        }
        lost
    }

    /// Joins a running node with a new token. Retries while another membership change is in
    /// progress.
    pub fn join(&mut self, index: usize) {
        let token = self.create_join_token(300_000);
        eventually("join", WAIT_TIMEOUT, || {
            let joined = self.join_with(index, &token);
            match &joined {
                Err(error) if !error.to_string().contains("no member could be reached") => {
                    panic!("the node failed to join the cluster: {error}")
                }
                _ => joined.map(|_| ()),
            }
        });
    }

    /// Requests a join token from the active node.
    pub fn create_join_token(&mut self, ttl_ms: u64) -> String {
        let active = self.wait_active();
        eventually("a join token", WAIT_TIMEOUT, || {
            self.nodes[active].call(&format!("mint {ttl_ms}"))
        })
    }

    /// Makes a node join through the active node, using `token`.
    pub fn join_with(&mut self, index: usize, token: &str) -> Result<String, CallError> {
        let active = self.wait_active();
        let address = self.nodes[active].peer;
        let mut connection = Control::connect(self.nodes[index].control, WAIT_TIMEOUT)
            .map_err(|error| CallError::NotApplied(error.to_string()))?;
        connection.call(&format!("join {address} {token}"))
    }

    /// Returns the node that reports being active in the highest term, if any.
    pub fn active(&self) -> Option<usize> {
        let mut found: Option<(u64, usize)> = None;
        for (index, node) in self.nodes.iter().enumerate() {
            if let Ok(status) = node.quick_status()
                && status.active
                && found.is_none_or(|(term, _)| term < status.term)
            {
                found = Some((status.term, index));
            }
        }
        found.map(|(_, index)| index)
    }

    /// Waits until a node is active.
    pub fn wait_active(&self) -> usize {
        eventually("an active node", WAIT_TIMEOUT, || {
            self.active().ok_or_else(|| self.describe_nodes())
        })
    }

    /// Waits until a node other than `excluded` is active.
    pub fn wait_other_active(&self, excluded: usize) -> usize {
        eventually("another active node", WAIT_TIMEOUT, || {
            self.active()
                .filter(|&index| index != excluded)
                .ok_or_else(|| self.describe_nodes())
        })
    }

    /// Waits until all running nodes see `count` voters, no learner and one leader.
    pub fn wait_voters(&self, count: usize) {
        eventually("all nodes are voters", WAIT_TIMEOUT * 2, || {
            for node in &self.nodes {
                let status = node.status().map_err(|error| error.to_string())?;
                if status.voters.len() != count
                    || !status.learners.is_empty()
                    || status.leader.is_none()
                {
                    return Err(self.describe_nodes());
                }
            }
            Ok(())
        });
    }

    /// Waits until every running node has reached the active node's applied index.
    pub fn wait_caught_up(&mut self) {
        let active = self.wait_active();
        let goal = eventually("status", WAIT_TIMEOUT, || self.nodes[active].status()).applied;
        for node in &mut self.nodes {
            if node.is_running() {
                eventually("caught up", WAIT_TIMEOUT, || match node.status() {
                    Ok(status) if status.applied >= goal => Ok(()),
                    Ok(status) => Err(format!("{}: {} of {goal}", node.name, status.applied)),
                    Err(error) => Err(format!("{}: {error}", node.name)),
                });
            }
        }
    }

    /// Returns the control addresses of all nodes.
    pub fn control_addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.control).collect()
    }

    /// Describes the status of each node, for failure messages.
    pub fn describe_nodes(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            let state = match node.quick_status() {
                Ok(status) => format!("{status:?}"),
                Err(error) => error.to_string(),
            };
            text.push_str(&format!("\n  {}: {state}", node.name));
        }
        text
    }

    /// Reads the whole state through every running node. Checks that no acknowledged write was
    /// lost, that all nodes agree, that no node voted twice in a term, and that each term had one
    /// leader.
    pub fn verify(&mut self, ledger: &Ledger) -> Result<(), String> {
        let mut first: Option<(String, Records)> = None;
        for index in 0..self.nodes.len() {
            if !self.nodes[index].is_running() {
                continue;
            }
            let node = &self.nodes[index];
            let (revision, records) = try_eventually(WAIT_TIMEOUT, || node.connect()?.dump())
                .map_err(|error| {
                    format!("linearizable read through {} failed: {error}", node.name)
                })?;
            ledger
                .check(revision, &records)
                .map_err(|text| format!("{}: {text}", node.name))?;
            match &first {
                None => first = Some((node.name.clone(), records)),
                Some((name, first_records)) if *first_records != records => {
                    return Err(format!("{name} and {} differ", node.name));
                }
                Some(_) => {}
            }
        }
        invariants::check(&self.logs).map(|_| ())
    }
}
