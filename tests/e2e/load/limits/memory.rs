//! The limits on the bytes of requests and responses that a node holds.

use serde_json::json;
use tenure_client::proto::{KeepAliveRequest, LookupSelfRequest, ReadRequest, WriteRequest};
use tenure_proto::Rpc;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::client::{Call, Protocol};
use super::{INFLIGHT, Node, WINDOW, lookup_self, spawn_requests};
use crate::TestResult;
use crate::streams::grant_lease;

/// Returns `request` with an unknown field appended, which the server skips.
pub fn padded<R: Rpc>(request: &R, padding: Vec<u8>) -> Call {
    let mut message = request.encode_to_vec();
    prost::encoding::bytes::encode(1_000, &padding, &mut message);
    Call::raw(R::METHOD, &message)
}

pub async fn request_bytes(node: &mut Node, limit: usize) -> TestResult {
    const SHED: &str = r#"tenure_requests_shed_total{reason="bytes"}"#;
    const SIZE: usize = 3 << 20;
    node.unseal().await?;
    let lookup = |padding| {
        let json = json!({ "token": "x".repeat(SIZE) });
        padded(&LookupSelfRequest::default(), padding).post("auth/token/lookup-self", &json)
    };
    // Random bytes keep their size in gzip, and zeros shrink to almost nothing.
    let mut random = vec![0; SIZE];
    rand::TryRng::try_fill_bytes(&mut rand::rngs::SysRng, &mut random).unwrap();
    let (stalled, large) = (lookup(random).incomplete(), lookup(vec![0; SIZE]));
    for protocol in Protocol::ALL {
        let (source, before) = (node.new_address(), node.metric(SHED).await?);
        let client = node.client_at(protocol, source, WINDOW);
        let mut pending = Vec::new();
        // Requests are added until one is rejected. Less than `SIZE` bytes of the budget are then
        // left.
        wait_until("a request is rejected", WAIT_TIMEOUT, async || {
            if pending.len() <= limit / SIZE {
                pending.push(spawn_requests(std::slice::from_ref(&client), &stalled, 1));
            }
            ensure!(node.metric(SHED).await? > before, "none yet");
            Ok(())
        })
        .await?;
        ensure!(pending.len() > limit / SIZE, "{protocol:?}: rejected below the limit");
        let probe = node.client_at(Protocol::GrpcGzip, source, WINDOW);
        wait_until("a compressed request counts with its real size", WAIT_TIMEOUT, async || {
            // Several requests may have been rejected at once, which frees part of the budget.
            // Fill it again.
            pending.push(spawn_requests(std::slice::from_ref(&client), &stalled, 1));
            probe.expect_overloaded(&large).await
        })
        .await?;
        client.expect_ok(&lookup_self()).await?;
        node.check_serves_other_clients(protocol, &large).await?;
        // Wait until all requests are gone. Otherwise a late rejection would be counted for the
        // next protocol.
        drop(pending);
        node.wait_for_metric(INFLIGHT, 0).await?;
    }
    check_idle_streams_release_memory(node, limit).await
}

/// Opens streams whose first messages add up to twice the limit.
async fn check_idle_streams_release_memory(node: &mut Node, limit: usize) -> TestResult {
    const SIZE: usize = 2 << 20;
    let owner =
        node.cluster.node(0)?.client_with_token(&tenure_client::Secret::new(node.token.clone()));
    let request = KeepAliveRequest {
        renewals: vec![tenure_client::proto::LeaseRenewal {
            lease_id: grant_lease(&owner, "limits", 3600).await?,
            increment: None,
        }],
        tokens: Vec::new(),
    };
    let call = padded(&request, vec![0; SIZE]).keep_open();
    let (mut idle, before) = (Vec::new(), node.peak_memory()?);
    for protocol in Protocol::GRPC {
        let client = node.new_client(protocol);
        for _ in 0..2 * limit / SIZE {
            let mut stream = client.expect_ok(&call).await?;
            stream.next_message().await?;
            idle.push(stream);
        }
    }
    let growth = node.peak_memory()?.saturating_sub(before);
    ensure!(growth < limit, "idle streams hold {growth} bytes");
    Ok(())
}

pub async fn response_bytes(node: &mut Node, limit: usize) -> TestResult {
    const SIZE: usize = 1_000_000;
    const PATH: &str = "cubbyhole/large";
    node.unseal().await?;
    let write = WriteRequest {
        path: PATH.to_owned(),
        data: format!(r#"{{"v":"{}"}}"#, "x".repeat(SIZE)).into_bytes(),
        ..WriteRequest::default()
    };
    node.new_client(Protocol::Grpc).expect_ok(&Call::grpc(&write)).await?;
    let read = ReadRequest { path: PATH.to_owned(), ..ReadRequest::default() };
    let read = Call::grpc(&read).get(PATH).late_status();
    // All protocols share one budget and fill it together. If the responses of any protocol were
    // not counted, the limit would not be reached.
    let source = node.new_address();
    let clients = Protocol::ALL.map(|protocol| node.client_at(protocol, source, 1));
    let mut unread = Vec::new();
    for client in clients.iter().cycle().take(limit / SIZE) {
        unread.push(client.expect_ok(&read).await?);
    }
    for client in &clients {
        client.expect_overloaded(&read).await?;
        client.expect_ok(&lookup_self()).await?;
        node.new_client(client.protocol).expect_ok(&read).await?;
    }
    // With each protocol, abandoning a response returns its bytes to the budget.
    for (index, client) in clients.iter().enumerate() {
        let reader = async || client.expect_ok(&read).await;
        unread.swap_remove(index);
        unread.push(wait_until("the bytes are released", WAIT_TIMEOUT, reader).await?);
    }
    Ok(())
}
