//! Resource exhaustion by unauthenticated clients and by single tenants. Other clients are still
//! served, and the cluster still fails over.

use std::net::SocketAddr;
use std::time::Duration;

use tenure_client::proto::lease_service_client::LeaseServiceClient;
use tenure_client::proto::{KeepAliveRequest, LeaseRenewal, WatchRequest};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, raise_file_limit, wait_until,
};
use tenure_tests::time_bound;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Request;

use crate::cluster::readiness::metric_value;
use crate::http_client::Http;
use crate::streams::grant_lease;
use crate::support::raw_grpc;
use crate::{TestResult, create_token, other_nodes_of, run, start, three_nodes, token_request};

/// The HTTP/2 connection preface, with no request.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Number of idle connections held open to each peer port.
const IDLE_PEER_CONNECTIONS: usize = 300;
/// The time limit for the first write after the active node is killed.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(5);

/// Holds `count` idle connections open, and reconnects whenever the server closes one.
fn hold_idle_connections(tasks: &mut JoinSet<()>, address: SocketAddr, count: usize) {
    for _ in 0..count {
        tasks.spawn(async move {
            loop {
                if let Ok(mut stream) = TcpStream::connect(address).await {
                    let _ = stream.read_u8().await;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
    }
}

#[test]
#[ignore = "system: elections"]
fn idle_peer_connections_do_not_prevent_failover() {
    run(async |scenario| {
        raise_file_limit()?;
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let mut idle_connection_tasks = JoinSet::new();
        for node in &cluster.nodes {
            hold_idle_connections(&mut idle_connection_tasks, node.peer, IDLE_PEER_CONNECTIONS);
        }
        // Long enough for the first connections to be closed and reopened.
        tokio::time::sleep(Duration::from_secs(4)).await;
        let survivors = cluster.client_for_nodes(&other_nodes_of(active))?;
        survivors.create_token(token_request("before")).await?;
        cluster.node_mut(active)?.kill();
        let killed = Instant::now();
        wait_until("a write after the failover", WAIT_TIMEOUT, async || {
            survivors.create_token(token_request("after")).await
        })
        .await?;
        let took = killed.elapsed();
        scenario.log(format!("the first write came {took:?} after the kill"));
        ensure!(took < time_bound(FAILOVER_TIME_MAX), "a write took {took:?}");
        Ok(())
    });
}

/// Returns options for a single node without TLS.
fn plaintext_node() -> TestResult<ServerOptions> {
    Ok(ServerOptions { tls: false, ..ServerOptions::new(1)? })
}

/// Connections must not use up the file descriptors that storage needs.
#[test]
#[ignore = "system: heavy load"]
fn connections_leave_file_descriptors_for_storage() {
    run(async |scenario| {
        raise_file_limit()?;
        let few_files = ["sh", "-c", "ulimit -n 1024; exec \"$@\"", "sh"];
        let options =
            ServerOptions { launcher: few_files.map(str::to_owned).to_vec(), ..plaintext_node()? };
        let cluster = start(scenario, options).await?;
        check_new_clients_are_served(&cluster, 1_500).await?;
        cluster.client()?.create_token(token_request("after")).await?;
        Ok(())
    });
}

/// Opens `connection_count` idle connections, and checks that new clients are still served.
async fn check_new_clients_are_served(
    cluster: &ServerCluster,
    connection_count: usize,
) -> TestResult {
    let (api, root) = (cluster.node(0)?.api, cluster.root().expose().to_owned());
    let mut idle_connections = Vec::new();
    while idle_connections.len() < connection_count {
        let mut stream = TcpStream::connect(api).await?;
        stream.write_all(HTTP2_PREFACE).await?;
        idle_connections.push(stream);
        if idle_connections.len() % 100 == 0 {
            for path in ["sys/health", "auth/token/lookup-self"] {
                let mut new_client = Http::plain(api, &root).await?;
                new_client.request("GET", path, "").await?.must_be(200)?;
            }
        }
    }
    Ok(())
}

/// A connection's first call is a write that waits for an active node. When the listener is full, a
/// new client must evict an idle connection, not the connection with the pending write.
#[test]
#[ignore = "system: elections"]
fn new_connection_does_not_evict_a_pending_first_call() {
    run(async |scenario| {
        let options = ServerOptions {
            listener: "  max_connections = 16\n".to_owned(),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = start(scenario, options).await?;
        let survivor = cluster.standby().await?;
        // Exceed the connection limit, so that all earlier connections are evicted.
        let mut idle = Vec::new();
        for _ in 0..20 {
            let mut client = Http::connect(&cluster, survivor, cluster.root().expose()).await?;
            let lookup = client.request("GET", "auth/token/lookup-self", "").await?;
            lookup.must_be(200)?;
            idle.push(client);
        }
        for index in other_nodes_of(survivor) {
            cluster.node_mut(index)?.kill();
        }
        let writer = cluster.client_for_nodes(&[survivor])?.with_retry_window(Duration::ZERO);
        let writer = writer.with_deadline(WAIT_TIMEOUT);
        let write = tokio::spawn(async move { writer.create_token(token_request("first")).await });
        wait_until("the write waits", WAIT_TIMEOUT, async || {
            let in_flight =
                metric_value(cluster.node(survivor)?, "tenure_requests_inflight").await?;
            ensure!(in_flight == 1, "{in_flight} calls");
            Ok(())
        })
        .await?;
        let mut new_client = Http::connect(&cluster, survivor, "").await?;
        let status = new_client.request("GET", "sys/seal-status", "").await?;
        status.must_be(200)?;
        let rejected = write.await?;
        let rejected = rejected.err().ok_or("a write succeeded without a quorum")?;
        ensure!(
            rejected.reason() == Some("NO_ACTIVE_NODE"),
            "the write was interrupted: {rejected}"
        );
        Ok(())
    });
}

/// Opens a keep-alive stream that never sends a message.
pub async fn open_idle_stream(
    channel: &tonic::transport::Channel,
    token: &str,
) -> TestResult<tonic::Streaming<tenure_client::proto::KeepAliveResponse>> {
    let mut request = Request::new(tokio_stream::pending::<KeepAliveRequest>());
    let value = format!("Bearer {token}").parse()?;
    request.metadata_mut().insert("authorization", value);
    let mut client = LeaseServiceClient::new(channel.clone());
    let stream = client.keep_alive(request);
    Ok(stream.await?.into_inner())
}

#[test]
#[ignore = "system: heavy load"]
fn sixteen_tokens_cannot_exhaust_the_streams() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        let mut idle_streams = Vec::new();
        for number in 0..16 {
            let (token, _) =
                create_token(&root, token_request(&format!("tenant-{number}"))).await?;
            let channel = raw_grpc::channel(&cluster, 0)?;
            for _ in 0..64 {
                idle_streams.push(open_idle_stream(&channel, token.expose()).await?);
            }
        }
        // Another tenant and the operator can still open a keep-alive stream, and the operator can
        // still open a watch.
        let (token, _) = create_token(&root, token_request("other")).await?;
        let other = cluster.node(0)?.client_with_token(&token);
        for client in [&other, &root] {
            let renewal = LeaseRenewal {
                lease_id: grant_lease(client, "crowds/a", 3600).await?,
                increment: None,
            };
            let renewed = client.keep_alive().renew(vec![renewal]).await?;
            ensure!(renewed.len() == 1, "{renewed:?}");
        }
        let mut watch = root.watch(WatchRequest::default());
        watch.next().await?;
        Ok(())
    });
}

/// A CIDR-bound token is checked against the address that a trusted load balancer reports, even
/// when a standby forwards the call.
#[test]
#[ignore = "system: heavy load"]
fn forwarded_for_address_survives_forwarding() {
    run(async |scenario| {
        let options = ServerOptions {
            listener: "  x_forwarded_for_authorized_addrs = \"127.0.0.1\"\n".to_owned(),
            ..ServerOptions::new(3)?
        };
        let mut cluster = start(scenario, options).await?;
        let request = tenure_client::proto::CreateTokenRequest {
            bound_cidrs: vec!["192.0.2.0/24".to_owned()],
            ..token_request("bound")
        };
        let (token, _) = create_token(&cluster.client()?, request).await?;
        for index in [cluster.wait_active().await?, cluster.standby().await?] {
            let mut client = Http::connect(&cluster, index, "").await?;
            for (forwarded_for, status) in [
                ("x-forwarded-for: 192.0.2.1\r\n", 200),
                ("x-forwarded-for: 192.0.2.1, 198.51.100.1\r\n", 403),
                ("", 403),
            ] {
                let headers = format!("x-vault-token: {}\r\n{forwarded_for}", token.expose());
                // Use a write, so that a standby forwards it.
                let path = "/v1/auth/token/renew-self";
                let response = client.send("POST", path, &headers, "{}").await?;
                response.must_be(status)?;
            }
        }
        Ok(())
    });
}
