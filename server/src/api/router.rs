//! Serves gRPC and HTTP on one port, choosing the protocol by content type.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use ::http::{Request, Response};
use futures_util::future::{BoxFuture, Either};
use tenure_edge::listen::Protocol;
use tonic::{Code, body::Body, service::Routes};
use tower::Service;

use super::{Services, grpc::GrpcApi, http};
use crate::{
    audit::{Incoming, code_of},
    config::UnauthenticatedAccess,
};

/// Routes each request to the gRPC or the HTTP API.
#[derive(Clone)]
pub struct ApiRouter {
    grpc: GrpcApi,
    http: Arc<Services>,
    unauthenticated_access: UnauthenticatedAccess,
}

impl ApiRouter {
    /// Creates a router for one listener. `others` holds additional gRPC services, and
    /// `unauthenticated_access` is the listener's setting.
    pub fn new(
        services: Arc<Services>,
        others: Routes,
        unauthenticated_access: UnauthenticatedAccess,
    ) -> Self {
        Self {
            http: Arc::clone(&services),
            grpc: GrpcApi { services, others },
            unauthenticated_access,
        }
    }
}

impl Service<Request<Body>> for ApiRouter {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<
        <GrpcApi as Service<Request<Body>>>::Future,
        BoxFuture<'static, Result<Response<Body>, Infallible>>,
    >;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        <GrpcApi as Service<Request<Body>>>::poll_ready(&mut self.grpc, cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().insert(self.unauthenticated_access);
        let audit = Arc::clone(&self.http.pipeline.audit);
        let incoming = audit.is_on().then(|| {
            let path = http::logical_path(request.uri().path());
            Incoming::of(&mut request, path)
        });
        let answer = self.answer(request);
        let Some(incoming) = incoming else {
            return answer;
        };
        Either::Right(Box::pin(async move {
            let answer = answer.await;
            let code = answer.as_ref().map_or(Code::Ok, code_of);
            incoming.end(&audit, code).await;
            answer
        }))
    }
}

impl ApiRouter {
    fn answer(&mut self, request: Request<Body>) -> <Self as Service<Request<Body>>>::Future {
        match Protocol::of(&request) {
            Protocol::Grpc => Either::Left(self.grpc.call(request)),
            Protocol::Http => {
                let services = Arc::clone(&self.http);
                let answer = async move { Ok(http::answer(services, request).await) };
                Either::Right(Box::pin(answer))
            }
        }
    }
}
