//! Response wrapping in a cluster. Any node wraps and unwraps, a token unwraps only once, and
//! wrapped responses survive failover.

use prost::Message;
use prost::bytes::Bytes;
use serde_json::json;
use tenure_proto::v1;
use tenure_tests::server_cluster::ServerCluster;
use tonic::metadata::MetadataMap;

use crate::http_client::{Http, HttpResponse};
use crate::support::raw_grpc;
use crate::{TestResult, run, three_nodes};

/// Sends a request as root and asks for a wrapped response.
async fn send_wrapped(
    cluster: &ServerCluster,
    index: usize,
    (method, path, body): (&str, &str, &str),
) -> TestResult<HttpResponse> {
    let mut http = Http::connect(cluster, index, "").await?;
    let root = cluster.root();
    let headers = format!("x-vault-token: {}\r\nx-vault-wrap-ttl: 5m\r\n", root.expose());
    http.send(method, &format!("/v1/{path}"), &headers, body).await
}

async fn unwrap(cluster: &ServerCluster, index: usize, token: &str) -> TestResult<HttpResponse> {
    let mut http = Http::connect(cluster, index, token).await?;
    http.request("POST", "sys/wrapping/unwrap", "").await
}

#[test]
#[ignore = "system: elections"]
fn wrapped_response_is_unwrapped_once_on_any_node() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (active, standby) = (cluster.wait_active().await?, cluster.standby().await?);
        let mut root = Http::connect(&cluster, standby, cluster.root().expose()).await?;
        let mount = r#"{"type":"kv"}"#;
        root.request("POST", "sys/mounts/kv", mount).await?.must_be(204)?;
        let secret = r#"{"n":12345678901234567890,"k":"canary"}"#;
        root.request("POST", "kv/a", secret).await?.must_be(204)?;

        let read = send_wrapped(&cluster, standby, ("GET", "kv/a", "")).await?.must_be(200)?;
        ensure!(!read.body.contains("canary"), "{}", read.body);
        ensure!(
            read.json()["data"].is_null() && read.json()["wrap_info"]["ttl"] == 300,
            "{}",
            read.body
        );
        let token = read.text("/wrap_info/token")?;
        let lookup = json!({ "token": token }).to_string();
        let response = root.with_token("").request("POST", "sys/wrapping/lookup", &lookup).await?;
        ensure!(response.text("/data/creation_path")? == "kv/a", "{}", response.body);
        // The response to a lookup cannot be wrapped. A lookup does not consume the wrapping
        // token, so its holder could otherwise create any number of new wrapping tokens.
        send_wrapped(&cluster, active, ("POST", "sys/wrapping/lookup", &lookup))
            .await?
            .must_be(400)?;
        let unwrapped = unwrap(&cluster, standby, &token).await?.must_be(200)?;
        ensure!(unwrapped.body.contains(r#""n":12345678901234567890"#), "{}", unwrapped.body);
        for index in [standby, active] {
            unwrap(&cluster, index, &token).await?.must_be(400)?;
        }

        // Empty responses and errors are not wrapped.
        send_wrapped(&cluster, standby, ("POST", "kv/b", secret)).await?.must_be(204)?;
        send_wrapped(&cluster, standby, ("GET", "kv/none", "")).await?.must_be(404)?;
        // Responses that contain key shares or a root token cannot be wrapped. Storing the
        // wrapped response would be a separate Raft write. If that write failed, the secrets
        // would be lost, because they cannot be requested again. The request is rejected before
        // root token generation starts.
        let attempt = "sys/generate-root/attempt";
        send_wrapped(&cluster, active, ("POST", attempt, "{}")).await?.must_be(400)?;
        let mut http = Http::connect(&cluster, active, cluster.root().expose()).await?;
        let response = http.request("GET", attempt, "").await?.must_be(200)?;
        ensure!(response.json()["started"] == false, "{}", response.body);

        // A join token is also wrapped in a separate write. That is allowed, because the caller
        // can request another join token if the write fails.
        let join = ("POST", "sys/storage/raft/join-token", "{}");
        let created = send_wrapped(&cluster, standby, join).await?.must_be(200)?;
        ensure!(created.json()["data"].is_null(), "{}", created.body);
        let token = created.text("/wrap_info/token")?;
        let unwrapped = unwrap(&cluster, standby, &token).await?.must_be(200)?;
        ensure!(!unwrapped.text("/data/join_token")?.is_empty(), "{}", unwrapped.body);

        // A wrapped response survives failover.
        let created = send_wrapped(&cluster, standby, ("POST", "auth/token/create", "{}")).await?;
        let accessor = created.text("/wrap_info/wrapped_accessor")?;
        cluster.node_mut(active)?.kill();
        let new = cluster.wait_active_except(&[active]).await?;
        let unwrapped = unwrap(&cluster, new, &created.text("/wrap_info/token")?).await?;
        ensure!(unwrapped.text("/auth/accessor")? == accessor, "{}", unwrapped.body);
        check_wrapping_over_grpc(&cluster, standby).await?;
        check_mount_response_is_not_wrapped(&cluster, standby).await
    });
}

/// Over gRPC, the response message is empty and the wrap info is in the metadata.
async fn check_wrapping_over_grpc(cluster: &ServerCluster, index: usize) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let root = cluster.root();
    let request = v1::ReadRequest { path: "kv/a".to_owned(), ..v1::ReadRequest::default() };
    let path = "/tenure.v1.SecretsService/Read";
    let mut metadata = MetadataMap::new();
    metadata.insert("x-vault-wrap-ttl", "60".parse()?);
    let response =
        raw_grpc::call_with(&channel, path, request.encode_to_vec(), Some(root.expose()), metadata);
    let response = response.await?;
    ensure!(response.get_ref().is_empty(), "the response was not wrapped");
    let info = response.metadata().get_bin("tenure-wrap-info-bin");
    let info = info.ok_or("no wrap info")?.to_bytes()?;
    let info = v1::WrapInfo::decode(info)?;
    let path = "/tenure.v1.WrappingService/Unwrap";
    let unwrapped = raw_grpc::call(&channel, path, Bytes::new(), Some(&info.token)).await;
    let unwrapped = v1::UnwrapResponse::decode(unwrapped?)?;
    let actual = String::from_utf8_lossy(&unwrapped.response).into_owned();
    ensure!(actual.contains("12345678901234567890"), "{actual}");
    Ok(())
}

/// Over HTTP, a mount request returns 204 with no body, so its response is never wrapped. Checks
/// that a gRPC caller that asks for wrapping gets the plain response message, and gets the same
/// message when it retries with the same `request_id`. Also checks that clients cannot call
/// internal gRPC methods.
async fn check_mount_response_is_not_wrapped(cluster: &ServerCluster, index: usize) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let root = cluster.root();
    let request = v1::MountRequest {
        path: "repeated".to_owned(),
        r#type: "kv".to_owned(),
        request_id: "a-mount-that-is-repeated".to_owned(),
        ..v1::MountRequest::default()
    };
    let mut responses = Vec::new();
    for _ in 0..2 {
        let mut metadata = MetadataMap::new();
        metadata.insert("x-vault-wrap-ttl", "60".parse()?);
        let (path, request) = ("/tenure.v1.MountService/Mount", request.encode_to_vec());
        let response = raw_grpc::call_with(&channel, path, request, Some(root.expose()), metadata);
        responses.push(response.await?.into_inner());
    }
    ensure!(
        !responses[0].is_empty() && responses[0] == responses[1],
        "expected two equal, non-empty responses: {responses:?}"
    );
    let path = "/tenure.internal.v1.Http/Refuse";
    match raw_grpc::call(&channel, path, Bytes::new(), Some(root.expose())).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(()),
        other => Err(failure!("a client called an internal method: {other:?}")),
    }
}
