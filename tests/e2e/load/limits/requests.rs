//! The limits of a single request.

use serde_json::json;
use tenure_client::proto::{CreateTokenRequest, KeepAliveRequest, LookupSelfRequest};
use tenure_proto::Rpc;
use tonic::Code;

use super::Node;
use super::client::{Call, Protocol};
use super::memory::padded;
use crate::{TestResult, create_token};

pub async fn request_size(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let lookup = |size: usize| {
        // The field's tag and length take 6 bytes, and the JSON syntax takes 12.
        let json = json!({ "token": "x".repeat(size - 12) });
        padded(&LookupSelfRequest::default(), vec![0; size - 6])
            .post("auth/token/lookup-self", &json)
    };
    let (largest, too_large) = (lookup(limit), lookup(limit + 1));
    for protocol in Protocol::ALL {
        let client = node.new_client(protocol);
        client.expect_ok(&largest).await?;
        client.expect_error(&too_large, Code::ResourceExhausted, 413).await?;
    }
    let in_stream = padded(&KeepAliveRequest::default(), vec![0; limit]).keep_open();
    for protocol in Protocol::GRPC {
        let stream = node.new_client(protocol).expect_ok(&in_stream).await?;
        let code = stream.final_code().await?;
        ensure!(code == Code::ResourceExhausted, "{protocol:?}: {code:?}");
    }
    Ok(())
}

pub async fn list_entries(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let create = |entries: usize| {
        let request = CreateTokenRequest {
            policies: vec!["user".to_owned(); entries],
            ..CreateTokenRequest::default()
        };
        Call::grpc(&request).post("auth/token/create", &json!({ "policies": request.policies }))
    };
    for protocol in Protocol::ALL {
        let client = node.new_client(protocol);
        client.expect_ok(&create(1)).await?;
        client.expect_error(&create(limit + 1), Code::InvalidArgument, 400).await?;
    }
    // Field 2 is a list in both requests. Decoding these entries would take 50 to 170 MiB.
    let empty_entries = b"\x12\0".repeat(2_000_000);
    let before = node.peak_memory()?;
    for protocol in Protocol::GRPC {
        let client = node.new_client(protocol);
        let unary = Call::raw(CreateTokenRequest::METHOD, &empty_entries);
        client.expect_error(&unary, Code::InvalidArgument, 400).await?;
        let in_stream = Call::raw(KeepAliveRequest::METHOD, &empty_entries).keep_open();
        let code = client.expect_ok(&in_stream).await?.final_code().await?;
        ensure!(code == Code::InvalidArgument, "{protocol:?}: {code:?}");
    }
    let growth = node.peak_memory()?.saturating_sub(before);
    ensure!(growth < 45 << 20, "rejecting the lists took {growth} bytes");
    Ok(())
}

pub async fn token_depth(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let mut chain = vec![node.cluster.root()];
    while chain.len() <= limit {
        let parent = node.cluster.node(0)?.client_with_token(&chain[chain.len() - 1]);
        chain.push(create_token(&parent, CreateTokenRequest::default()).await?.0);
    }
    let create = Call::grpc(&CreateTokenRequest::default()).post("auth/token/create", &json!({}));
    for protocol in Protocol::ALL {
        let mut client = node.new_client(protocol);
        client.token = chain[limit - 1].expose().to_owned();
        client.expect_ok(&create).await?;
        client.token = chain[limit].expose().to_owned();
        client.expect_error(&create, Code::FailedPrecondition, 400).await?;
    }
    Ok(())
}
