//! The gRPC adapter. All unary methods share one handler, which decodes the request through the
//! operations table. Typed calls are first translated into generic ones.

mod entries;
mod framing;
mod generic;
mod namespace;
mod streams;
mod typed;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use prost::Message;
use tenure_edge::limits::REQUEST_BYTES_CEILING;
use tenure_proto::{BytesCodec, Rpc, v1};
use tonic::{
    Status,
    body::Body,
    codec::CompressionEncoding,
    metadata::MetadataValue,
    server::{Grpc, UnaryService},
    service::Routes,
};
use tower::Service;

use super::Services;
use crate::{
    audit::IncomingRequest,
    error::Error,
    limits::REFLECTION_REQUEST_BYTES_MAX,
    operations::{self, MethodHandler},
    pipeline::{AnyCall, CallOptions, CallResponse, Pipeline, RequestedNamespace, is_misrouted},
};

/// The metadata key that carries the `WrapInfo` of a wrapped response.
const WRAP_INFO: &str = "tenure-wrap-info-bin";

/// Returns the routes for gRPC reflection, in both `v1` and `v1alpha`.
///
/// # Errors
/// Fails if the descriptor set cannot be decoded.
pub fn reflection() -> Result<Routes, tonic_reflection::server::Error> {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(v1::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // No service imports the error details, but clients need them to decode a status.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    Ok(Routes::default()
        .add_service(
            builder()
                .build_v1()?
                .max_decoding_message_size(REFLECTION_REQUEST_BYTES_MAX),
        )
        .add_service(
            builder()
                .build_v1alpha()?
                .max_decoding_message_size(REFLECTION_REQUEST_BYTES_MAX),
        ))
}

/// Serves Tenure's gRPC API, and falls back to the standard gRPC services.
#[derive(Clone)]
pub struct GrpcApi {
    /// The server components that execute calls.
    pub services: Arc<Services>,
    /// The standard services: reflection and health.
    pub standard_services: Routes,
}

impl Service<Request<Body>> for GrpcApi {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        <Routes as Service<Request<Body>>>::poll_ready(&mut self.standard_services, cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let services = Arc::clone(&self.services);
        // Check streams first, because their messages are also in the operations table.
        if let Some(serve) = streams::handler(request.uri().path()) {
            let opened = serve(services, request);
            return Box::pin(async move { Ok(opened.await.unwrap_or_else(Status::into_http)) });
        }

        let path = request.uri().path().to_owned();
        let method = operations::method(&path).map(UnaryMethod::Direct);
        let Some(method) = method.or_else(|| typed::handler(&path).map(UnaryMethod::Typed)) else {
            return Box::pin(self.standard_services.call(request));
        };

        let unary = UnaryHandler {
            services,
            path,
            method,
        };
        // The listener has decompressed the request and applied the configured size limit.
        let mut grpc = Grpc::new(BytesCodec)
            .send_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_CEILING);
        Box::pin(async move { Ok(grpc.unary(unary, request).await) })
    }
}

/// The handler of one unary call.
struct UnaryHandler {
    services: Arc<Services>,
    path: String,
    method: UnaryMethod,
}

/// How a unary method is served.
#[derive(Clone, Copy)]
enum UnaryMethod {
    /// By its own handler in the operations table.
    Direct(MethodHandler),
    /// By translating it into a generic call.
    Typed(typed::Handler),
}

impl UnaryService<Bytes> for UnaryHandler {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<tonic::Response<Bytes>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let services = Arc::clone(&self.services);
        let method = self.method;
        let path = std::mem::take(&mut self.path);

        Box::pin(async move {
            entries::check(&path, request.get_ref())?;

            let copy = services
                .pipeline
                .may_misroute()
                .then(|| copy_request(&request));
            match (serve_unary(&services, &path, method, request).await, copy) {
                (Err(status), Some(copy)) if is_misrouted(&status) => {
                    services.pipeline.catch_up(copy.extensions()).await?;
                    Box::pin(serve_unary(&services, &path, method, copy)).await
                }
                (result, _) => result,
            }
        })
    }
}

fn copy_request(request: &tonic::Request<Bytes>) -> tonic::Request<Bytes> {
    tonic::Request::from_parts(
        request.metadata().clone(),
        request.extensions().clone(),
        request.get_ref().clone(),
    )
}

/// Decodes and serves a unary call. `path` is the method's.
async fn serve_unary(
    services: &Arc<Services>,
    path: &str,
    method: UnaryMethod,
    request: tonic::Request<Bytes>,
) -> Result<tonic::Response<Bytes>, Status> {
    let decode = match method {
        UnaryMethod::Typed(serve) => {
            let reply = serve(&services.pipeline, request).await?;
            return Ok(attach_wrap_info(reply).map(CallResponse::into_bytes));
        }
        UnaryMethod::Direct(MethodHandler::Call(decode)) => decode,
        UnaryMethod::Direct(MethodHandler::Probe(serve)) => {
            let reply = serve(&services.pipeline, request).await?;
            return Ok(tonic::Response::new(reply.into_bytes()));
        }
        UnaryMethod::Direct(MethodHandler::Unauthenticated(serve)) => {
            if path != v1::GetSealStatusRequest::METHOD {
                RequestedNamespace::from_request(&request)?.require_root()?;
            }

            let remote = request.remote_addr();
            if let Some(audit_path) = unauthenticated_write_path(path) {
                let audit = &services.pipeline.audit;
                IncomingRequest::begin(request.extensions(), audit, audit_path).await;
            }

            let reply = serve(&services.pipeline.instance, request.into_inner(), remote);
            let mut response = tonic::Response::new(reply.await?.into_bytes());
            response.disable_compression();
            return Ok(response);
        }
    };

    let request = match generic::serve(services, path, request).await {
        Ok(mut result) => {
            result
                .iter_mut()
                .for_each(tonic::Response::disable_compression);
            return Ok(attach_wrap_info(result?).map(CallResponse::into_bytes));
        }
        Err(request) => request,
    };

    let (metadata, extensions, body) = request.into_parts();
    let call = decode(body)
        .map_err(|_| Error::invalid_argument("failed to decode the request message"))?;
    let request = tonic::Request::from_parts(metadata, extensions, call);
    let reply = execute(&services.pipeline, request).await?;
    Ok(attach_wrap_info(reply).map(CallResponse::into_bytes))
}

/// Takes a decoded call through the pipeline.
async fn execute(
    pipeline: &Pipeline,
    request: tonic::Request<Box<dyn AnyCall>>,
) -> Result<tonic::Response<CallResponse>, Status> {
    let request = namespace::enter(pipeline, request);
    let is_list = request.get_ref().kind().is_list;
    let mut reply = pipeline.call(request, CallOptions::default()).await?;
    // The compressed length would leak information about secrets in the response.
    if !is_list {
        reply.disable_compression();
    }
    Ok(reply)
}

/// Returns the HTTP path of an unauthenticated method that changes the node, for auditing.
fn unauthenticated_write_path(method: &str) -> Option<&'static str> {
    match method {
        v1::InitRequest::METHOD => Some("sys/init"),
        v1::UnsealRequest::METHOD => Some("sys/unseal"),
        v1::JoinRequest::METHOD => Some("sys/storage/raft/join"),
        _ => None,
    }
}

/// If the response is wrapped, moves its `WrapInfo` into the metadata and empties the message.
fn attach_wrap_info(mut response: tonic::Response<CallResponse>) -> tonic::Response<CallResponse> {
    if let Some(info) = response.get_ref().wrap_info() {
        let mut info = MetadataValue::from_bytes(&info.encode_to_vec());
        info.set_sensitive(true);
        response.metadata_mut().insert_bin(WRAP_INFO, info);
        *response.get_mut() = CallResponse::encoded(Bytes::new());
    }
    response
}
