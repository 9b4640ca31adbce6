//! Serves gRPC and HTTP on one port, choosing the protocol by content type, and the console's files.

use std::{
    convert::Infallible,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use ::http::{Request, Response};
use futures_util::future::{BoxFuture, Either};
use tenure_edge::listen::Protocol;
use tonic::{Code, body::Body, service::Routes};
use tower::Service;

use super::{Services, console, grpc::GrpcApi, http, snapshot_gate};
use crate::{
    audit::{IncomingRequest, response_code},
    config::UnauthenticatedAccess,
};

/// Routes each request to the gRPC or the HTTP API.
#[derive(Clone)]
pub struct ApiRouter {
    grpc: GrpcApi,
    http: Arc<Services>,
    unauthenticated_access: UnauthenticatedAccess,
    serves_console: bool,
}

impl ApiRouter {
    /// Creates a router for one listener. `standard_services` holds additional gRPC services, such
    /// as reflection and health, and `unauthenticated_access` is the listener's setting.
    pub fn new(
        services: Arc<Services>,
        standard_services: Routes,
        unauthenticated_access: UnauthenticatedAccess,
        serves_console: bool,
    ) -> Self {
        Self {
            http: Arc::clone(&services),
            grpc: GrpcApi {
                services,
                standard_services,
            },
            unauthenticated_access,
            serves_console,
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
        let incoming = audit.is_enabled().then(|| {
            let path = http::logical_path(request.uri().path());
            IncomingRequest::capture(&mut request, path)
        });
        let response = self.route_request(request);
        let Some(incoming) = incoming else {
            return response;
        };
        Either::Right(Box::pin(async move {
            let response = response.await;
            let code = response.as_ref().map_or(Code::Ok, response_code);
            incoming.end(&audit, code).await;
            response
        }))
    }
}

impl ApiRouter {
    fn route_request(
        &mut self,
        mut request: Request<Body>,
    ) -> <Self as Service<Request<Body>>>::Future {
        if let Some(gate) = &self.http.snapshot_gate
            && !gate.admit(&mut request)
        {
            let response = async move { Ok(snapshot_gate::reject(request).await) };
            return Either::Right(Box::pin(response));
        }

        match Protocol::from_request(&request) {
            Protocol::Grpc => Either::Left(self.grpc.call(request)),
            Protocol::Http if self.serves_console && console::serves(request.uri().path()) => {
                Either::Right(Box::pin(ready(Ok(console::respond(&request)))))
            }
            Protocol::Http => {
                let services = Arc::clone(&self.http);
                let response = async move { Ok(http::handle_request(services, request).await) };
                Either::Right(Box::pin(response))
            }
        }
    }
}
