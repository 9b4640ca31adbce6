//! The gRPC API. Unary methods share one piece of code: bytes go in and come out, and the table of
//! operations says what they are. It decides nothing.

mod codec;
mod entries;
mod framing;
mod generic;
mod streams;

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
use tenure_proto::{Rpc, v1};
use tonic::{
    Status,
    body::Body,
    codec::CompressionEncoding,
    metadata::MetadataValue,
    server::{Grpc, UnaryService},
    service::Routes,
};
use tower::Service;

use self::codec::AnswerCodec;
use super::Services;
use crate::{
    audit::Incoming,
    error::Error,
    limits::REFLECTION_REQUEST_BYTES_MAX,
    operations::{self, Method},
    pipeline::{Answer, CallOptions},
};

/// Beside an empty message: where the answer waits.
const WRAP_INFO: &str = "tenure-wrap-info-bin";

/// What else speaks gRPC: reflection in both versions that clients speak.
///
/// # Errors
/// The descriptor set can't be read.
pub fn reflection() -> Result<Routes, tonic_reflection::server::Error> {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(v1::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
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

/// The services of the contract, and behind them what else speaks gRPC.
#[derive(Clone)]
pub struct GrpcApi {
    /// What they stand on.
    pub services: Arc<Services>,
    /// What isn't ours: reflection, health.
    pub others: Routes,
}

impl Service<Request<Body>> for GrpcApi {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        <Routes as Service<Request<Body>>>::poll_ready(&mut self.others, cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let services = Arc::clone(&self.services);
        // A message of a stream is no method.
        if let Some(serve) = streams::handler(request.uri().path()) {
            let opened = serve(services, request);
            return Box::pin(async move { Ok(opened.await.unwrap_or_else(Status::into_http)) });
        }
        let path = request.uri().path().to_owned();
        let Some(method) = operations::method(&path) else {
            return Box::pin(self.others.call(request));
        };
        let unary = Unary {
            services,
            path,
            method,
        };
        // The listener has decompressed the request and applied the configured size limit.
        let mut grpc = Grpc::new(AnswerCodec)
            .send_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_CEILING);
        Box::pin(async move { Ok(grpc.unary(unary, request).await) })
    }
}

/// One unary method.
struct Unary {
    services: Arc<Services>,
    path: String,
    method: Method,
}

impl UnaryService<Bytes> for Unary {
    type Response = Answer;
    type Future = BoxFuture<'static, Result<tonic::Response<Answer>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (services, method) = (Arc::clone(&self.services), self.method);
        let path = std::mem::take(&mut self.path);
        Box::pin(async move {
            entries::check(&path, request.get_ref())?;
            let read = match method {
                Method::Call(read) => read,
                Method::Open(serve) => {
                    let remote = request.remote_addr();
                    if let Some(changed) = changes_node(&path) {
                        let audit = &services.pipeline.audit;
                        Incoming::begin(request.extensions(), audit, changed).await;
                    }
                    let answer = serve(&services.pipeline.instance, request.into_inner(), remote);
                    let mut response = tonic::Response::new(answer.await?);
                    response.disable_compression();
                    return Ok(response);
                }
            };
            let request = match generic::serve(&services, &path, request).await {
                Ok(mut answered) => {
                    answered
                        .iter_mut()
                        .for_each(tonic::Response::disable_compression);
                    return answered.map(tell_wrap_info);
                }
                Err(request) => request,
            };
            let (metadata, extensions, body) = request.into_parts();
            let call =
                read(body).map_err(|_| Error::invalid_argument("the message can't be decoded"))?;
            let is_list = call.kind().is_list;
            let request = tonic::Request::from_parts(metadata, extensions, call);
            let mut answer = services
                .pipeline
                .call(request, CallOptions::default())
                .await?;
            // The length of what is compressed tells of what it holds: of a secret, too.
            if !is_list {
                answer.disable_compression();
            }
            Ok(tell_wrap_info(answer))
        })
    }
}

/// The path by which HTTP calls a method that changes a node without a token.
fn changes_node(method: &str) -> Option<&'static str> {
    match method {
        v1::InitRequest::METHOD => Some("sys/init"),
        v1::UnsealRequest::METHOD => Some("sys/unseal"),
        v1::JoinRequest::METHOD => Some("sys/storage/raft/join"),
        _ => None,
    }
}

/// Tells beside the message where a wrapped answer waits. The message is empty then.
fn tell_wrap_info(mut response: tonic::Response<Answer>) -> tonic::Response<Answer> {
    if let Some(info) = response.get_ref().wrap_info() {
        let mut info = MetadataValue::from_bytes(&info.encode_to_vec());
        info.set_sensitive(true);
        response.metadata_mut().insert_bin(WRAP_INFO, info);
        *response.get_mut() = Answer::encoded(Bytes::new());
    }
    response
}
