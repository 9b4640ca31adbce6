//! The limits on the number of connections, requests and responses.

use serde_json::json;
use tenure_client::proto::{
    CreateTokenRequest, GetSealStatusRequest, RestoreSnapshotRequest, UnsealRequest,
};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tokio::io::AsyncWriteExt;

use super::client::{Call, Protocol, connect};
use super::{INFLIGHT, Node, WINDOW, expect_rejections, lookup_self, spawn_requests};
use crate::TestResult;

/// How far the tests exceed a limit.
const EXCESS: usize = 4;
/// Requests on one HTTP/2 connection; below the server's limit for concurrent streams.
const PER_CONNECTION: usize = 128;

pub async fn connections(node: &mut Node, limit: usize) -> TestResult {
    const EVICTED: &str = r#"tenure_connections_ended_total{listener="client",reason="gave_way"}"#;
    node.unseal().await?;
    // The node cannot tell gRPC from HTTP/2 on a connection without requests.
    let greetings: [(Protocol, &[u8]); 2] = [
        (Protocol::Http1, b"GET /v1/sys/health HTTP/1.1\r\n"),
        (Protocol::Grpc, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"),
    ];
    for (protocol, greeting) in greetings {
        let (source, before) = (node.new_address(), node.metric(EVICTED).await?);
        let mut idle = Vec::new();
        for _ in 0..limit + EXCESS {
            let mut connection = connect(source, node.cluster.node(0)?.api).await?;
            connection.write_all(greeting).await?;
            idle.push(connection);
        }
        node.wait_for_metric(EVICTED, before + EXCESS).await?;
        node.check_serves_other_clients(protocol, &lookup_self()).await?;
        let same_address = node.client_at(protocol, source, WINDOW);
        same_address.expect_ok(&lookup_self()).await?;
        node.wait_for_metric(EVICTED, before + EXCESS + 1).await?;
    }
    Ok(())
}

pub async fn requests_waiting_for_their_body(node: &mut Node, limit: usize) -> TestResult {
    const SHED: &str = r#"tenure_requests_shed_total{reason="arriving"}"#;
    node.unseal().await?;
    let call = Call::grpc(&CreateTokenRequest::default()).post("auth/token/create", &json!({}));
    let call = call.incomplete();
    for protocol in Protocol::ALL {
        let (source, before) = (node.new_address(), node.metric(SHED).await?);
        let clients =
            (0..=limit / PER_CONNECTION).map(|_| node.client_at(protocol, source, WINDOW));
        let mut pending = spawn_requests(&clients.collect::<Vec<_>>(), &call, limit + EXCESS);
        expect_rejections(&mut pending, EXCESS).await?;
        // Requests that wait for their body do not count as in progress, so even the same client is
        // served.
        let same_address = node.client_at(protocol, source, WINDOW);
        same_address.expect_ok(&lookup_self()).await?;
        let shed = node.metric(SHED).await? - before;
        // Over HTTP/2, the `lookup_self` request may itself have waited for its body, and displaced
        // one more request.
        ensure!((EXCESS..=EXCESS + 1).contains(&shed), "{protocol:?}: {shed} rejected");
    }
    Ok(())
}

pub async fn requests_in_progress(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    // A restore is in progress while it waits for its first message.
    let stalled = Call::grpc(&RestoreSnapshotRequest::default()).incomplete();
    let source = node.new_address();
    let clients = [(); 4].map(|()| node.client_at(Protocol::Grpc, source, WINDOW));
    let mut pending = spawn_requests(&clients, &stalled, limit + EXCESS);
    expect_rejections(&mut pending, EXCESS).await?;
    node.wait_for_metric(INFLIGHT, limit).await?;
    for protocol in Protocol::ALL {
        let mut same_address = node.client_at(protocol, source, WINDOW);
        same_address.token = node.new_token().await?;
        same_address.expect_overloaded(&lookup_self()).await?;
        same_address.token = node.cluster.root().expose().to_owned();
        same_address.expect_ok(&lookup_self()).await?;
        let same_token = node.new_client(protocol);
        same_token.expect_overloaded(&lookup_self()).await?;
        node.check_serves_other_clients(protocol, &lookup_self()).await?;
    }
    Ok(())
}

pub async fn unsent_responses(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let seal_status = Call::grpc(&GetSealStatusRequest::default()).get("sys/seal-status");
    let source = node.new_address();
    let mut unread = Vec::new();
    // HTTP/1.1 has one response per connection, so it cannot reach this limit on its own.
    let protocols = Protocol::ALL[1..].iter().cycle();
    for protocol in protocols.take(limit / PER_CONNECTION) {
        let client = node.client_at(*protocol, source, 0);
        // Authenticate the connection first. Otherwise the node would close it to admit new
        // requests.
        unread.push(client.expect_ok(&lookup_self()).await?);
        for reply in spawn_requests(&[client], &seal_status, PER_CONNECTION - 1).join_all().await {
            unread.push(reply?);
        }
    }
    ensure!(unread.iter().all(|reply| reply.is_ok()), "rejected below the limit");
    for protocol in Protocol::ALL {
        let same_address = node.client_at(protocol, source, WINDOW);
        same_address.expect_overloaded(&lookup_self()).await?;
        node.check_serves_other_clients(protocol, &lookup_self()).await?;
    }
    drop(unread);
    node.wait_for_metric(INFLIGHT, 0).await?;
    let same_address = node.client_at(Protocol::Grpc, source, WINDOW);
    wait_until("the slots are released", WAIT_TIMEOUT, async || {
        same_address.expect_ok(&lookup_self()).await.map(drop)
    })
    .await?;
    Ok(())
}

pub async fn early_key_shares(node: &mut Node, limit: usize) -> TestResult {
    // After the restart, the node tries to join the second node, which is not initialized either.
    // Unseal requests therefore wait for a cluster.
    node.cluster.add_node().await?;
    node.cluster.restart(0).await?;
    let share = [7; 33];
    let request = UnsealRequest { share: share.to_vec(), ..UnsealRequest::default() };
    let call = Call::grpc(&request).post("sys/unseal", &json!({ "key": hex::encode(share) }));
    for protocol in Protocol::ALL {
        let mut pending = spawn_requests(&[node.new_client(protocol)], &call, limit + EXCESS);
        expect_rejections(&mut pending, EXCESS).await?;
        node.wait_for_metric(INFLIGHT, limit).await?;
        drop(pending);
        node.wait_for_metric(INFLIGHT, 0).await?;
    }
    Ok(())
}
