//! Tests of `KvService.Watch`, which streams changes to KV secrets, on real nodes (guarantee G46 in
//! GUARANTEES.md).

mod changes;
mod closing;
mod failover;
mod slow;

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;
use tenure_client::proto::kv_service_client::KvServiceClient;
use tenure_client::proto::{
    CreateTokenRequest, KvEvent, KvServiceWatchRequest, KvServiceWatchResponse, MountRequest,
    WriteRequest,
};
use tenure_client::{Client, KvWatch, Secret};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tenure_tests::time_limit;
use tokio::time::timeout;
use tonic::{Request, Status, Streaming};

use crate::support::raw_grpc;
use crate::{TestResult, create_token, seconds};

/// Allows watching everything below `kv/app`.
pub const WATCHER_POLICY: &str = r#"
path "kv/metadata/app/*" { capabilities = ["list"] }
path "kv/data/app/*" { capabilities = ["read"] }
path "auth/token/create" { capabilities = ["update"] }
"#;

pub async fn mount_kv(client: &Client, path: &str, version: u32) -> TestResult {
    let request = MountRequest {
        path: path.to_owned(),
        r#type: "kv".to_owned(),
        options: [("version".to_owned(), version.to_string())].into(),
        ..MountRequest::default()
    };
    client.mount(request).await?;
    Ok(())
}

/// Writes with a request ID, so that the write is applied once even across a failover.
pub async fn write(client: &Client, path: &str, data: Value) -> TestResult {
    static WRITES: AtomicUsize = AtomicUsize::new(0);
    let request = WriteRequest {
        path: path.to_owned(),
        data: data.to_string().into_bytes(),
        request_id: format!("{:032}", WRITES.fetch_add(1, Ordering::Relaxed)),
    };
    client.write(request).await?;
    Ok(())
}

/// Writes the policy `watcher`, and returns the request for a token that has it.
async fn watcher_request(root: &Client) -> TestResult<CreateTokenRequest> {
    root.write_policy("watcher", WATCHER_POLICY).await?;
    Ok(CreateTokenRequest {
        policies: vec!["watcher".to_owned()],
        ttl: seconds(3600),
        ..CreateTokenRequest::default()
    })
}

async fn watcher_token(root: &Client) -> TestResult<Secret> {
    Ok(create_token(root, watcher_request(root).await?).await?.0)
}

/// Returns a request for a secret or, if the path is empty or ends in a slash, a directory.
pub fn request(mount: &str, path: &str, start_revision: Option<u64>) -> KvServiceWatchRequest {
    KvServiceWatchRequest {
        mount: mount.to_owned(),
        path: path.to_owned(),
        prefix: path.is_empty() || path.ends_with('/'),
        start_revision,
        ..KvServiceWatchRequest::default()
    }
}

/// Starts a watch, and returns it with its initial state: the events for the existing secrets.
pub async fn open(client: &Client, mount: &str, path: &str) -> TestResult<(KvWatch, Vec<KvEvent>)> {
    let mut watch = client.kv_watch(request(mount, path, None));
    let state = watch.next().await?;
    Ok((watch, state.events))
}

/// Reads until at least `count` events have arrived.
pub async fn read_events(watch: &mut KvWatch, count: usize) -> TestResult<Vec<KvEvent>> {
    let mut seen = Vec::new();
    while seen.len() < count {
        let next = timeout(time_limit(2 * WAIT_TIMEOUT), next_events(watch)).await;
        let next = next.map_err(|_| format!("only {} of {count} events arrived", seen.len()))?;
        seen.extend(next?);
    }
    Ok(seen)
}

async fn next_events(watch: &mut KvWatch) -> Result<Vec<KvEvent>, tenure_client::Error> {
    loop {
        let events = watch.next().await?.events;
        if !events.is_empty() {
            return Ok(events);
        }
    }
}

/// Checks that the next events have these [descriptions](describe).
pub async fn expect_events(watch: &mut KvWatch, expected: &[&str]) -> TestResult {
    let seen = describe(&read_events(watch, expected.len()).await?);
    ensure!(seen == expected, "{seen:?}, not {expected:?}");
    Ok(())
}

/// Checks that the watch fails with this reason, before it delivers another event.
pub async fn expect_failure(watch: &mut KvWatch, reason: &str) -> TestResult {
    match timeout(time_limit(WAIT_TIMEOUT), next_events(watch)).await {
        Ok(Err(error)) if error.reason() == Some(reason) => Ok(()),
        Ok(Err(error)) => Err(failure!("expected {reason}: {error}")),
        Ok(Ok(events)) => Err(failure!("expected {reason}: {:?}", describe(&events))),
        Err(_) => Err(failure!("expected {reason}, but the watch is still open")),
    }
}

/// Describes each event as its operation, path, version and value.
pub fn describe(events: &[KvEvent]) -> Vec<String> {
    let describe = |event: &KvEvent| {
        let (operation, data) = (event.operation(), String::from_utf8_lossy(event.data()));
        let line = format!("{operation:?} {} {} {data}", event.path, event.version);
        line.trim_end().to_owned()
    };
    events.iter().map(describe).collect()
}

/// A watch stream from one node. Unlike the SDK's watch, it does not reconnect after an error.
pub struct RawWatch(Streaming<KvServiceWatchResponse>);

impl RawWatch {
    /// Opens a watch with the root token.
    pub async fn open(
        cluster: &ServerCluster,
        node: usize,
        request: KvServiceWatchRequest,
    ) -> TestResult<Self> {
        let mut request = Request::new(request);
        let token = cluster.root().expose().parse()?;
        request.metadata_mut().insert("x-vault-token", token);
        let mut service = KvServiceClient::new(raw_grpc::channel(cluster, node)?);
        Ok(Self(service.watch(request).await?.into_inner()))
    }

    /// Opens a watch and reads its first message, retrying while the node cannot serve.
    pub async fn start(
        cluster: &ServerCluster,
        node: usize,
        request: KvServiceWatchRequest,
    ) -> TestResult<(Self, KvServiceWatchResponse)> {
        Ok(wait_until("the watch starts", WAIT_TIMEOUT, async || {
            let mut stream = Self::open(cluster, node, request.clone()).await?;
            let first = stream.next().await??;
            TestResult::Ok((stream, first))
        })
        .await?)
    }

    pub async fn next(&mut self) -> TestResult<Result<KvServiceWatchResponse, Status>> {
        let next = timeout(WAIT_TIMEOUT, self.0.message()).await;
        let next = next.map_err(|_| "the stream is silent")?.transpose();
        Ok(next.ok_or("the stream ended without an error")?)
    }

    /// Returns the status that closes the stream, and the messages before it.
    pub async fn read_to_end(mut self) -> TestResult<(Vec<KvServiceWatchResponse>, Status)> {
        let mut messages = Vec::new();
        let reading = async {
            loop {
                match self.next().await? {
                    Ok(message) => messages.push(message),
                    Err(status) => return TestResult::Ok(status),
                }
            }
        };
        let status = timeout(2 * WAIT_TIMEOUT, reading).await;
        let status = status.map_err(|_| "the stream is still open")??;
        Ok((messages, status))
    }
}
