//! One test for each row of `docs/reference/limits.md`, on a node limited to the memory of the
//! pods in `deploy/`. Each test reads its limit from that page, and reaches the limit from a single
//! client.

mod client;
mod memory;
mod peers;
mod requests;
mod slots;
mod streams;

use std::net::IpAddr;
use std::path::PathBuf;

use tenure_client::proto::{CreateTokenRequest, LookupSelfRequest};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, raise_file_limit, wait_until,
};
use tokio::task::JoinSet;

use self::client::{Call, Client, Protocol, Reply};
use crate::cluster::readiness::metric_value;
use crate::{TestResult, create_token, run, token_request};

const LIMITS_DOC: &str = include_str!("../../../../docs/reference/limits.md");
/// The node aborts if it allocates more than this.
const MEMORY_CAP_KIB: usize = 1 << 20;
/// One client at its limit must leave the node's peak resident memory below this.
const PEAK_MEMORY_MAX: usize = 384 << 20;
/// The default flow-control window of HTTP/2.
const WINDOW: u32 = 65_535;
const INFLIGHT: &str = "tenure_requests_inflight";

macro_rules! rows {
    ($($row:literal => $module:ident::$test:ident,)*) => {
        const TESTED_ROWS: &[&str] = &[$($row),*];
        $(
            #[test]
            #[ignore = "system: heavy load"]
            fn $test() {
                run(async |scenario| {
                    let mut node = Node::spawn(scenario).await?;
                    $module::$test(&mut node, documented_limit($row)).await?;
                    let peak = node.peak_memory()?;
                    scenario.log(format!("peak memory: {} MiB", peak >> 20));
                    ensure!(peak < PEAK_MEMORY_MAX, "peak memory: {peak} bytes");
Ok(())
                });
            }
        )*
    };
}

rows! {
    "Connections" => slots::connections,
    "Requests waiting for their body" => slots::requests_waiting_for_their_body,
    "Requests in progress" => slots::requests_in_progress,
    "Responses not completely sent" => slots::unsent_responses,
    "Request body bytes" => memory::request_bytes,
    "Unread response bytes" => memory::response_bytes,
    "Watch and KeepAlive streams" => streams::open_streams,
    "Tokens named by watches" => streams::watched_tokens,
    "Health watches beyond four per connection" => streams::health_watches,
    "Key shares waiting for a cluster" => slots::early_key_shares,
    "Peer port handshakes" => peers::peer_handshakes,
    "Peer port connections of non-members" => peers::non_member_connections,
    "Request size" => requests::request_size,
    "List and map entries" => requests::list_entries,
    "Token depth" => requests::token_depth,
}

#[test]
fn every_documented_limit_has_a_test() {
    let documented: Vec<_> = documented_limits().map(|(name, _)| name).collect();
    assert_eq!(documented, TESTED_ROWS);
}

/// Returns each table row that has a number, with its limit for one client or one request.
fn documented_limits() -> impl Iterator<Item = (&'static str, usize)> {
    let number = |cell: &str| {
        let (digits, unit) = cell.split_once(' ').unwrap_or((cell, ""));
        let number: usize = digits.replace(',', "").parse().ok()?;
        Some(match unit {
            "" => number,
            "MiB" => number << 20,
            _ => panic!("unknown unit in {cell:?}"),
        })
    };
    LIMITS_DOC.lines().filter_map(move |line| {
        let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
        Some((cells.next()?, cells.map_while(number).last()?))
    })
}

fn documented_limit(row: &str) -> usize {
    let found = documented_limits().find(|(name, _)| *name == row);
    found.expect("the page has this row").1
}

/// The node under test.
struct Node {
    cluster: ServerCluster,
    dir: PathBuf,
    /// A token without special privileges, once the node is unsealed.
    token: String,
    addresses_used: u8,
}

impl Node {
    async fn spawn(scenario: &Scenario) -> TestResult<Self> {
        raise_file_limit()?;
        let script = format!("ulimit -d {MEMORY_CAP_KIB} && exec \"$@\"");
        let options = ServerOptions {
            tls: false,
            launcher: ["sh", "-c", &script, "sh"].map(str::to_owned).to_vec(),
            ..ServerOptions::new(1)?.with_debug_logs()
        };
        Ok(Self {
            cluster: ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?,
            dir: scenario.dir().to_owned(),
            token: String::new(),
            addresses_used: 0,
        })
    }

    /// Initializes and unseals the node.
    async fn unseal(&mut self) -> TestResult {
        self.cluster.init(1, 1).await?;
        self.cluster.unseal(0).await?;
        self.cluster.wait_active().await?;
        let policy = r#"path "*" { capabilities = ["create", "read", "update", "list"] }"#;
        let root = self.cluster.client()?;
        root.write_policy("user", policy).await?;
        self.token = self.new_token().await?;
        Ok(())
    }

    async fn new_token(&self) -> TestResult<String> {
        let request =
            CreateTokenRequest { policies: vec!["user".to_owned()], ..token_request("user") };
        let (token, _) = create_token(&self.cluster.client()?, request).await?;
        Ok(token.expose().to_owned())
    }

    /// Returns a loopback address that no client has used yet.
    fn new_address(&mut self) -> IpAddr {
        self.addresses_used += 1;
        [127, 0, 200, self.addresses_used].into()
    }

    /// Creates a client with a connection of its own.
    fn client_at(&self, protocol: Protocol, source: IpAddr, window: u32) -> Client {
        Client::new(protocol, self.cluster.nodes[0].api, source, &self.token, window)
    }

    /// Creates a client with an address of its own.
    fn new_client(&mut self, protocol: Protocol) -> Client {
        let source = self.new_address();
        self.client_at(protocol, source, WINDOW)
    }

    /// Checks that a client with another address and token is served.
    async fn check_serves_other_clients(&mut self, protocol: Protocol, call: &Call) -> TestResult {
        let mut other = self.new_client(protocol);
        other.token = self.new_token().await?;
        other.expect_ok(call).await.map(drop)
    }

    async fn metric(&self, name: &str) -> TestResult<usize> {
        Ok(metric_value(self.cluster.node(0)?, name).await? as usize)
    }

    async fn wait_for_metric(&self, name: &str, expected: usize) -> TestResult {
        wait_until(&format!("{name} is {expected}"), WAIT_TIMEOUT, async || {
            let value = self.metric(name).await?;
            ensure!(value == expected, "{value}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    fn peak_memory(&mut self) -> TestResult<usize> {
        let pid = self.cluster.node_mut(0)?.process()?.pid();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.ok_or("the node has exited")?.trim_end_matches("kB").trim();
        Ok(kib.parse::<usize>()? << 10)
    }
}

fn lookup_self() -> Call {
    Call::grpc(&LookupSelfRequest::default()).get("auth/token/lookup-self")
}

/// Requests that are in flight. Dropping the set cancels them.
type Pending = JoinSet<TestResult<Reply>>;

/// Starts `count` requests, spread over `clients`.
fn spawn_requests(clients: &[Client], call: &Call, count: usize) -> Pending {
    let requests = clients.iter().cycle().take(count).map(|client| {
        let (client, call) = (client.clone(), call.clone());
        async move { client.send(&call).await }
    });
    requests.collect()
}

/// Waits for the next `count` responses, which must all be rejections by a shared limit.
async fn expect_rejections(pending: &mut Pending, count: usize) -> TestResult {
    for _ in 0..count {
        let reply = pending.join_next().await.ok_or("no request is left")?;
        let reply = reply??;
        ensure!(reply.is_overloaded(), "not limited: {:?}", reply.status);
    }
    Ok(())
}
