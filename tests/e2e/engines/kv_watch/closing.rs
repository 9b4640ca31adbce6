//! Tests that a KV watch closes when it cannot continue, even if no watched secret changes: when
//! its token becomes invalid, its mount is moved or removed, a snapshot is restored, or the node is
//! sealed. Resuming a watch must fail if it would miss changes.

use std::time::Duration;

use prost::Message;
use serde_json::json;
use tenure_client::proto::{CreateTokenRequest, TokenType, WatchRequest};
use tenure_client::{Client, KvWatch};
use tenure_tests::server_cluster::ServerCluster;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::{RawWatch, expect_failure, mount_kv, open, request, watcher_request, write};
use crate::operations::backup::{restore, save};
use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, seconds, single_node};

#[test]
#[ignore = "system: real time"]
fn a_watch_closes_when_it_cannot_continue() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        mount_kv(&root, "kv", 2).await?;
        tokens_are_enforced(&root).await?;
        lease_streams_are_counted_separately(&root).await?;
        wrapping_is_rejected(&cluster).await?;
        mount_changes_leave_no_gap(&root).await?;

        let snapshot = save(&root).await?;
        write(&root, "kv/data/app/a", json!({"data": {"n": 1}})).await?;
        let (mut watch, _) = open(&root, "kv", "app/a").await?;
        restore(&root, &snapshot, false).await?;
        expect_failure(&mut watch, "COMPACTED").await?;
        expect_failure(&mut resume(&root, "kv", &watch), "COMPACTED").await?;
        let mut future = root.kv_watch(request("kv", "", Some(u64::MAX)));
        expect_failure(&mut future, "COMPACTED").await?;

        expiry_is_noticed_without_cleanup(&root).await?;

        let (stream, _) = RawWatch::start(&cluster, 0, request("kv", "", None)).await?;
        root.seal().await?;
        stream.read_to_end().await.map(drop)
    });
}

/// Returns a watch of a whole mount that continues after another watch's revision.
fn resume(client: &Client, mount: &str, watch: &KvWatch) -> KvWatch {
    client.kv_watch(request(mount, "", watch.revision().map(|last| last + 1)))
}

/// Creates a child token, and returns a client that uses it.
async fn client_of(parent: &Client, request: CreateTokenRequest) -> TestResult<Client> {
    let (token, _) = create_token(parent, request).await?;
    Ok(parent.with_token(token)?)
}

async fn lease_streams_are_counted_separately(root: &Client) -> TestResult {
    const STREAMS_PER_TOKEN: usize = 64;
    let client = client_of(root, watcher_request(root).await?).await?;
    let mut watches = Vec::new();
    for _ in 0..STREAMS_PER_TOKEN {
        watches.push(open(&client, "kv", "app/a").await?);
    }
    let mut leases = client.watch(WatchRequest::default());
    leases.next().await?;
    Ok(())
}

async fn tokens_are_enforced(root: &Client) -> TestResult {
    let watcher = watcher_request(root).await?;
    let parent = client_of(root, watcher.clone()).await?;
    let child = client_of(&parent, watcher.clone()).await?;
    let (mut watch, _) = open(&child, "kv", "app/").await?;
    parent.revoke_self().await?;
    expect_failure(&mut watch, "INVALID_TOKEN").await?;

    // A batch token is not stored, so no write tells the watch that the token has expired.
    let batch =
        CreateTokenRequest { r#type: TokenType::Batch.into(), ttl: seconds(2), ..watcher.clone() };
    let batch = client_of(root, batch).await?;
    expect_failure(&mut batch.kv_watch(request("kv", "app/", None)), "INVALID_TOKEN").await?;

    let limited = CreateTokenRequest { num_uses: Some(1), ..watcher };
    let limited = client_of(root, limited).await?;
    expect_failure(&mut limited.kv_watch(request("kv", "app/", None)), "PERMISSION_DENIED").await?;
    let unspent = limited.lookup_self().await;
    ensure!(unspent.is_ok(), "the denied watch consumed a token use");
    Ok(())
}

/// Checks that a watch closes when its token's parent expires, even though nothing deletes the
/// parent's record. Must run after a snapshot restore, which pauses the cleanup of expired tokens.
async fn expiry_is_noticed_without_cleanup(root: &Client) -> TestResult {
    let watcher = watcher_request(root).await?;
    let parent = client_of(root, watcher.clone()).await?;
    let child = client_of(&parent, watcher).await?;
    let (mut watch, _) = open(&child, "kv", "app/").await?;
    parent.renew_self(Some(Duration::from_secs(1))).await?;
    // Time out before the server's periodic authorization check, which would close the watch after
    // 30 seconds anyway.
    let closed = expect_failure(&mut watch, "INVALID_TOKEN");
    let closed = tokio::time::timeout(Duration::from_secs(25), closed).await;
    closed.map_err(|_| "the watch outlived its token's parent")?
}

/// Checks that a watch with response wrapping is rejected. Uses a raw gRPC call, because the SDK
/// never requests wrapping for a stream.
async fn wrapping_is_rejected(cluster: &ServerCluster) -> TestResult {
    let mut metadata = MetadataMap::new();
    metadata.insert("x-vault-wrap-ttl", MetadataValue::from_static("60"));
    let (channel, token) = (raw_grpc::channel(cluster, 0)?, cluster.root());
    let (path, message) = ("/tenure.v1.KvService/Watch", request("kv", "a", None).encode_to_vec());
    let opened = raw_grpc::call_with(&channel, path, message, Some(token.expose()), metadata).await;
    let status = opened.err().ok_or("a watch ignored the wrapping TTL")?;
    ensure!(raw_grpc::details(&status)?.0 == "NOT_OFFERED", "{status}");
    Ok(())
}

async fn mount_changes_leave_no_gap(root: &Client) -> TestResult {
    mount_kv(root, "here", 1).await?;
    let (mut watch, _) = open(root, "here", "").await?;
    root.remount("here", "there").await?;
    expect_failure(&mut watch, "MOUNT_NOT_FOUND").await?;
    expect_failure(&mut resume(root, "there", &watch), "COMPACTED").await?;

    let (mut watch, _) = open(root, "there", "").await?;
    root.unmount("there").await?;
    expect_failure(&mut watch, "MOUNT_NOT_FOUND").await?;
    mount_kv(root, "there", 1).await?;
    expect_failure(&mut resume(root, "there", &watch), "COMPACTED").await
}
