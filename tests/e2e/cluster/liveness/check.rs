//! The liveness and safety checks that run during and after each fault.

use std::time::{Duration, Instant};

use tenure_client::proto::{CreateTokenRequest, MountRequest, WriteRequest};
use tenure_client::{Client, Health, Secret};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, tenure_binary, wait_until,
};
use tenure_tests::{Process, Scenario, time_bound, verdict::note_violation};

use crate::{ALL_NODES, TestResult, create_token, seconds, start, token_request};

/// How long a healthy majority may take to serve. The guarantee is five seconds, which a separate
/// test checks on an idle machine. The extra time allows for other tests that share the cores.
pub const SERVES_WITHIN: Duration = Duration::from_secs(20);
/// Longer than any leader lease or election timeout.
const IDLE_PERIOD: Duration = Duration::from_secs(4);
/// Shorter than the interval between lease renewals. A renewal is a write, so it would confirm the
/// leader and hide a read that is stuck.
const IDLE_READ_WITHIN: Duration = Duration::from_secs(5);
/// TTL of the token and the lease that a client keeps renewing.
const TTL_SECONDS: i64 = 20;

/// A cluster of three whose disks and links can be slowed down, with a writer and a client that
/// renews a lease.
pub struct Checker<'a> {
    pub scenario: &'a Scenario,
    pub cluster: ServerCluster,
    /// When a node first served during the latest call of [`Self::check_serves`].
    pub first_served: Instant,
    traffic: Traffic,
    token: Secret,
    lease: String,
    _renewer: Process,
}

impl<'a> Checker<'a> {
    pub async fn start(scenario: &'a Scenario) -> TestResult<Self> {
        let options =
            ServerOptions { slow_hardware: true, ..ServerOptions::new(3)?.with_elections() };
        let cluster = start(scenario, options).await?;
        let root = cluster.client()?;
        let mount = MountRequest {
            path: "kv".to_owned(),
            r#type: "kv".to_owned(),
            ..MountRequest::default()
        };
        root.mount(mount).await?;
        let periodic = CreateTokenRequest {
            ttl: None,
            period: seconds(TTL_SECONDS),
            ..token_request("renewer")
        };
        let (token, _) = create_token(&root, periodic).await?;
        let client = root.with_token(token.clone())?;
        let lease = crate::streams::grant_lease(&client, "job", TTL_SECONDS).await?;

        let ca = scenario.dir().join("ca.pem");
        std::fs::write(&ca, cluster.ca.pem())?;
        let addresses: Vec<String> = cluster.nodes.iter().map(|node| node.url()).collect();
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .args(["lease", "keep-alive", "-and-token", &lease])
            .env("TENURE_ADDR", addresses.join(","))
            .env("TENURE_CACERT", ca)
            .env("TENURE_TOKEN", token.expose());
        Ok(Self {
            _renewer: Process::spawn(command, &scenario.logs(), "renewer")?,
            traffic: Traffic::start(&cluster, &ALL_NODES, 2)?,
            first_served: Instant::now(),
            scenario,
            cluster,
            token,
            lease,
        })
    }

    /// Checks that each of `nodes` is ready, and writes and reads back a secret of `bytes` there.
    pub async fn check_serves(&mut self, nodes: &[usize], bytes: usize) -> TestResult {
        let began = Instant::now();
        for index in nodes {
            let client = self.cluster.root_at(*index)?.with_retry_window(Duration::ZERO);
            let description = format!("node {index} serves");
            wait_until(&description, SERVES_WITHIN, async || {
                write_and_read_back(&client, bytes).await
            })
            .await?;
            if nodes.first() == Some(index) {
                self.first_served = Instant::now();
            }
            self.scenario.log(format!("{description} after {} ms", began.elapsed().as_millis()));
        }
        for index in nodes {
            let node = self.cluster.node(*index)?;
            node.wait_health("tenure.ready", Health::Serving).await?;
        }
        Ok(())
    }

    /// Checks that every node serves reads while nothing is written. Only responses to heartbeats
    /// confirm the leader then.
    pub async fn check_serves_while_idle(&self) -> TestResult {
        self.traffic.set_suspended(true);
        let began = Instant::now();
        while began.elapsed() < IDLE_PERIOD {
            for index in ALL_NODES {
                let client = self.cluster.root_at(index)?.with_retry_window(Duration::ZERO);
                let description = format!("idle node {index} serves a read");
                wait_until(&description, time_bound(IDLE_READ_WITHIN), async || {
                    client.lookup_self().await
                })
                .await?;
            }
        }
        self.traffic.set_suspended(false);
        Ok(())
    }

    /// Checks that nothing acknowledged was lost and that the renewed lease survived.
    pub async fn finish(self) -> TestResult {
        let ledger = self.traffic.finish().await?;
        ledger.verify(&self.cluster, &ALL_NODES).await?;
        let client = self.cluster.client()?.with_token(self.token)?;
        let lease = client.lookup_lease(&self.lease).await;
        lease.map(drop).map_err(|error| failure!("the renewed lease: {error}"))
    }
}

async fn write_and_read_back(client: &Client, bytes: usize) -> TestResult {
    let path = "kv/probe".to_owned();
    let marker = format!("{:?}", Instant::now());
    let data = serde_json::json!({"marker": marker, "padding": "x".repeat(bytes)});
    let write = WriteRequest {
        path: path.clone(),
        data: data.to_string().into(),
        ..WriteRequest::default()
    };
    client.write(write).await?;
    let read = client.read(&path, b"").await?;
    if !String::from_utf8_lossy(&read.data).contains(&marker) {
        note_violation();
        bail!("a stale read");
    }
    Ok(())
}

/// Waits until a node is not ready and names `kind` as the cause.
pub async fn wait_for_problem(cluster: &ServerCluster, index: usize, kind: &str) -> TestResult {
    let node = cluster.node(index)?;
    wait_until(kind, WAIT_TIMEOUT, async || {
        let problems = node.status().await?.problems;
        ensure!(problems.iter().any(|problem| problem.kind == kind), "{problems:?}");
        Ok(())
    })
    .await?;
    node.wait_health("tenure.ready", Health::NotServing).await?;
    Ok(())
}
