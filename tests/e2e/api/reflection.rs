//! gRPC reflection lets a client that knows only an address discover and use the API.

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use tenure_tests::server_cluster::ServerOptions;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use crate::support::raw_grpc;
use crate::{TestResult, run, start};

const TOKEN_SERVICE: &str = "/tenure.v1.TokenService/";

/// A client without compiled descriptors uses reflection to create a token and look it up.
#[test]
#[ignore = "system: other programs"]
fn a_generic_client_uses_reflection() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let channel = raw_grpc::channel(&cluster, 0)?;
        let services = reflect(&channel, MessageRequest::ListServices(String::new())).await?;
        let Some(MessageResponse::ListServicesResponse(list)) = services.message_response else {
            bail!("no list of services");
        };
        let names: Vec<String> = list.service.into_iter().map(|service| service.name).collect();
        for name in [
            "AuthService",
            "TokenService",
            "LeaseService",
            "SealService",
            "ClusterService",
            "KeyService",
        ] {
            ensure!(names.contains(&format!("tenure.v1.{name}")), "{names:?}");
        }
        ensure!(names.contains(&"grpc.health.v1.Health".to_owned()), "{names:?}");

        let mut pool = DescriptorPool::new();
        fetch_descriptors(&channel, &mut pool, "tenure.v1.TokenService").await?;
        fetch_descriptors(&channel, &mut pool, "google.rpc.ErrorInfo").await?;
        ensure!(
            pool.get_message_by_name("google.rpc.RetryInfo").is_some(),
            "reflection lacks the error details"
        );
        let service = pool.get_service_by_name("tenure.v1.TokenService").ok_or("no service")?;
        let method = |name: &str| {
            let found = service.methods().find(|method| method.name() == name);
            found.ok_or_else(|| format!("no method {name}"))
        };
        let create = method("CreateToken")?;
        let mut message = DynamicMessage::new(create.input());
        message.set_field_by_name("display_name", Value::String("generic".into()));
        message.set_field_by_name("policies", Value::List(vec![Value::String("default".into())]));
        let root = cluster.root();
        let path = format!("{TOKEN_SERVICE}CreateToken");
        let result =
            raw_grpc::call(&channel, &path, message.encode_to_vec(), Some(root.expose())).await;
        let created = DynamicMessage::decode(create.output(), result?)?;
        let auth = created.get_field_by_name("auth").ok_or("no auth")?;
        let auth = auth.as_message().ok_or("auth is not a message")?;
        let token = auth.get_field_by_name("client_token").ok_or("no client_token")?;
        let token = token.as_str().ok_or("client_token is not a string")?.to_owned();

        let lookup = method("LookupSelf")?;
        let path = format!("{TOKEN_SERVICE}LookupSelf");
        let result = raw_grpc::call(&channel, &path, Vec::new(), Some(&token)).await?;
        let found = DynamicMessage::decode(lookup.output(), result)?;
        let info = found.get_field_by_name("token").ok_or("no token")?;
        let info = info.as_message().ok_or("token is not a message")?;
        let name = info.get_field_by_name("display_name").ok_or("no display_name")?;
        ensure!(name.as_str() == Some("token-generic"), "{name:?}");
        Ok(())
    });
}

async fn reflect(
    channel: &tonic::transport::Channel,
    request: MessageRequest,
) -> TestResult<ServerReflectionResponse> {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(request) };
    let mut client = ServerReflectionClient::new(channel.clone());
    let responses = client.server_reflection_info(tokio_stream::once(request)).await;
    let next = responses?.into_inner().message().await?;
    Ok(next.ok_or_else(|| "reflection sent no response".to_owned())?)
}

/// Older tools use the v1alpha reflection service.
#[test]
#[ignore = "system: other programs"]
fn reflection_supports_v1alpha() {
    use tonic_reflection::pb::v1alpha::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let mut client = ServerReflectionClient::new(raw_grpc::channel(&cluster, 0)?);
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::FileContainingSymbol(
                "tenure.v1.TokenService".to_owned(),
            )),
        };
        let responses = client.server_reflection_info(tokio_stream::once(request));
        let mut responses = responses.await?.into_inner();
        let response = responses.message().await?.ok_or("no response")?;
        match response.message_response {
            Some(MessageResponse::FileDescriptorResponse(found)) => {
                ensure!(!found.file_descriptor_proto.is_empty(), "no file");
                Ok(())
            }
            other => Err(failure!("{other:?}")),
        }
    });
}

/// Fetches the file that defines a symbol, and all its imports.
async fn fetch_descriptors(
    channel: &tonic::transport::Channel,
    pool: &mut DescriptorPool,
    symbol: &str,
) -> TestResult {
    let mut pending_requests = vec![MessageRequest::FileContainingSymbol(symbol.to_owned())];
    let mut files: Vec<prost_types::FileDescriptorProto> = Vec::new();
    while let Some(request) = pending_requests.pop() {
        let response = reflect(channel, request).await?;
        let Some(MessageResponse::FileDescriptorResponse(found)) = response.message_response else {
            bail!("reflection doesn't know {symbol}: {response:?}");
        };
        for bytes in found.file_descriptor_proto {
            let file = prost_types::FileDescriptorProto::decode(bytes.as_slice())?;
            if files.iter().any(|known| known.name == file.name) {
                continue;
            }
            pending_requests
                .extend(file.dependency.iter().cloned().map(MessageRequest::FileByFilename));
            files.push(file);
        }
    }
    let set = prost_types::FileDescriptorSet { file: files };
    Ok(pool.add_file_descriptor_set(set)?)
}
