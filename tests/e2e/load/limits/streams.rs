//! The limits on gRPC streams.

use prost::Message;
use tenure_client::proto::{KeepAliveRequest, WatchRequest};
use tenure_edge::limits::CONNECTIONS_MAX;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;

use super::client::{Call, Protocol};
use super::{INFLIGHT, Node, WINDOW};
use crate::TestResult;

const STREAMS_PER_TOKEN: usize = 64;

pub async fn open_streams(node: &mut Node, limit: usize) -> TestResult {
    // The limit is proportional to `max_connections`, so a smaller node keeps the test short.
    const SCALE: usize = 16;
    node.cluster.options.listener = format!("  max_connections = {}\n", CONNECTIONS_MAX / SCALE);
    node.cluster.restart(0).await?;
    let limit = limit / SCALE;
    node.unseal().await?;
    let watch = Call::grpc(&WatchRequest::default());
    let silent = Call::grpc(&KeepAliveRequest::default()).incomplete();
    for protocol in Protocol::GRPC {
        let source = node.new_address();
        let mut open = Vec::new();
        for _ in 0..limit / STREAMS_PER_TOKEN {
            let mut client = node.client_at(protocol, source, WINDOW);
            client.token = node.new_token().await?;
            for _ in 0..STREAMS_PER_TOKEN {
                let call = if open.is_empty() { &silent } else { &watch };
                open.push(client.expect_ok(call).await?);
            }
            client.expect_overloaded(&watch).await?;
        }
        // The only KeepAlive stream is evicted for the first new stream. Watches are not.
        let client = node.client_at(protocol, source, WINDOW);
        open.push(client.expect_ok(&watch).await?);
        let code = open.swap_remove(0).final_code().await?;
        ensure!(code == Code::ResourceExhausted, "{code:?}");
        client.expect_overloaded(&watch).await?;
        node.check_serves_other_clients(protocol, &watch).await?;
        let mut root = client;
        root.token = node.cluster.root().expose().to_owned();
        root.expect_ok(&watch).await?;
    }
    Ok(())
}

pub async fn watched_tokens(node: &mut Node, limit: usize) -> TestResult {
    const PER_WATCH: usize = 1_000;
    node.unseal().await?;
    let watch = |tokens: usize| {
        Call::grpc(&WatchRequest {
            // Too short to be tokens, so that the node does not spend time looking them up.
            tokens: (0..tokens).map(|n| n.to_string()).collect(),
            ..WatchRequest::default()
        })
    };
    let (full, single) = (watch(PER_WATCH), watch(1));
    let source = node.new_address();
    let clients = Protocol::GRPC.map(|protocol| node.client_at(protocol, source, WINDOW));
    let mut open = Vec::new();
    for client in clients.iter().cycle().take(limit / PER_WATCH) {
        open.push(client.expect_ok(&full).await?);
    }
    for client in &clients {
        client.expect_overloaded(&single).await?;
        node.check_serves_other_clients(client.protocol, &full).await?;
    }
    open.pop();
    let reopen = async || clients[0].expect_ok(&full).await.map(drop);
    wait_until("the tokens are released", WAIT_TIMEOUT, reopen).await?;
    Ok(())
}

pub async fn health_watches(node: &mut Node, limit: usize) -> TestResult {
    const PER_CONNECTION: usize = 4;
    let request = HealthCheckRequest::default().encode_to_vec();
    let watch = Call::raw("/grpc.health.v1.Health/Watch", &request);
    for protocol in Protocol::GRPC {
        let client = node.new_client(protocol);
        let mut open = Vec::new();
        for _ in 0..PER_CONNECTION + limit {
            let mut stream = client.expect_ok(&watch).await?;
            stream.next_message().await?;
            open.push(stream);
        }
        client.expect_error(&watch, Code::ResourceExhausted, 429).await?;
        node.wait_for_metric(INFLIGHT, open.len()).await?;
    }
    Ok(())
}
