//! Raw gRPC calls that bypass the SDK, with arbitrary methods, bytes and metadata.

use std::time::{Duration, Instant};

use prost::bytes::Bytes;
use tenure_proto::BytesCodec;
use tenure_tests::server_cluster::ServerCluster;
use tenure_tests::time_limit;
use tonic::metadata::MetadataMap;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Extensions, Request, Response, Status};
use tonic_types::StatusExt;

use crate::TestResult;

/// Returns a TLS channel to one node.
pub fn channel(cluster: &ServerCluster, index: usize) -> TestResult<Channel> {
    connect(cluster, index, ClientTlsConfig::new())
}

/// Like [`channel`], but presents that node's own certificate as a client certificate.
pub fn channel_with_certificate(cluster: &ServerCluster, index: usize) -> TestResult<Channel> {
    let dir = &cluster.node(index)?.dir;
    let read = |name| std::fs::read(dir.join(name));
    let identity = Identity::from_pem(read("server.crt")?, read("server.key")?);
    connect(cluster, index, ClientTlsConfig::new().identity(identity))
}

fn connect(cluster: &ServerCluster, index: usize, tls: ClientTlsConfig) -> TestResult<Channel> {
    let ca = Certificate::from_pem(cluster.ca.pem());
    let endpoint = Endpoint::from_shared(cluster.node(index)?.url())?;
    let endpoint = endpoint.tls_config(tls.ca_certificate(ca))?;
    Ok(endpoint.connect_lazy())
}

/// Calls a method with an encoded message, and sends `token` as a bearer token if given.
pub async fn call(
    channel: &Channel,
    path: &str,
    message: impl Into<Bytes>,
    token: Option<&str>,
) -> Result<Bytes, Status> {
    let response = call_with(channel, path, message, token, MetadataMap::new()).await?;
    Ok(response.into_inner())
}

/// Like [`call`], with extra request metadata. Also returns the response metadata.
pub async fn call_with(
    channel: &Channel,
    path: &str,
    message: impl Into<Bytes>,
    token: Option<&str>,
    metadata: MetadataMap,
) -> Result<Response<Bytes>, Status> {
    let message = message.into();
    let deadline = Instant::now() + time_limit(Duration::from_secs(10));
    loop {
        match call_once(channel, path, message.clone(), token, metadata.clone()).await {
            // A sealed node closes its connections with GOAWAY. Like other gRPC libraries, resend a
            // call that failed because of that. The channel can pick the closing connection again.
            Err(status) if is_go_away_error(&status) && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            result => return result,
        }
    }
}

fn is_go_away_error(status: &Status) -> bool {
    let cause = format!("{:?}", std::error::Error::source(status));
    cause.contains("Canceled") || cause.contains("GoAway(b\"\", NO_ERROR, Remote)")
}

async fn call_once(
    channel: &Channel,
    path: &str,
    message: Bytes,
    token: Option<&str>,
    metadata: MetadataMap,
) -> Result<Response<Bytes>, Status> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    let mut request = Request::from_parts(metadata, Extensions::new(), message);
    request.set_timeout(time_limit(Duration::from_secs(10)));
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse();
        let value = value.map_err(|_| Status::internal("the token is not a valid header value"))?;
        request.metadata_mut().insert("authorization", value);
    }
    client.ready().await.map_err(|error| Status::unavailable(format!("connect: {error}")))?;
    let path = http::uri::PathAndQuery::try_from(path).map_err(|_| Status::internal("path"))?;
    if path.as_str().ends_with("/Watch") {
        // A watch never finishes, so treat its first message as the response.
        let mut stream = client.server_streaming(request, path, BytesCodec).await?.into_inner();
        let first = stream.message().await?;
        let first = first.ok_or_else(|| Status::internal("the stream is empty"))?;
        return Ok(Response::new(first));
    }
    client.unary(request, path, BytesCodec).await
}

/// Returns an error's reason and whether it may have been applied. Every Tenure error carries both
/// in an `ErrorInfo`.
pub fn details(status: &Status) -> TestResult<(String, String)> {
    let details = status.get_error_details();
    let info = details.error_info().ok_or_else(|| format!("no ErrorInfo: {status:?}"))?;
    if info.domain != "tenure" {
        bail!("ErrorInfo of the domain {:?}: {status:?}", info.domain);
    }
    let applied = info.metadata.get("applied").cloned().unwrap_or_default();

    for (name, expected) in [("tenure-reason", &info.reason), ("tenure-applied", &applied)] {
        let values: Vec<_> = status.metadata().get_all(name).iter().collect();
        ensure!(values == [expected], "the trailer {name} differs from ErrorInfo: {status:?}");
    }

    Ok((info.reason.clone(), applied))
}

/// Returns every method of the public services as `/package.Service/Method`.
pub fn methods() -> Vec<String> {
    let pool = prost_reflect::DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET);
    let pool = pool.expect("failed to decode the file descriptor set");
    let services = pool.services();
    services
        .filter(|service| service.full_name().starts_with("tenure.v1."))
        .flat_map(|service| {
            let name = service.full_name().to_owned();
            let methods: Vec<_> = service.methods().collect();
            methods.into_iter().map(move |method| format!("/{name}/{}", method.name()))
        })
        .collect()
}
