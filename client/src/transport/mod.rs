//! Carries requests to one address: as gRPC if possible, and as gRPC-Web through a proxy that does
//! not forward HTTP/2. Callers see gRPC either way. No request is sent twice here.

mod failure;
mod frames;
mod grpc_web;
mod http1;
mod http_response;
mod negotiate;
mod response;
mod routing;

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response, header::CONTENT_TYPE};
use tonic::{
    Status,
    body::Body,
    codegen::Service,
    transport::{Channel, Endpoint},
};

pub(crate) use failure::{FALLBACK_NOTE, is_transport_failure};
pub(crate) use grpc_web::Unbuffered;
use http1::Http1Client;
pub(crate) use http1::{Http1Endpoint, Socket};
pub use negotiate::PROBE_HEADER;
use negotiate::{Framing, HttpVersion};
use routing::Routing;

use crate::error::was_never_sent;

/// The client's user agent.
pub(crate) const USER_AGENT: &str = concat!("tenure-client/", env!("CARGO_PKG_VERSION"));

const GRPC: &str = "application/grpc";

/// How to connect to one address.
#[derive(Clone)]
pub(crate) struct Endpoints {
    pub(crate) http2: Endpoint,
    pub(crate) http1: Http1Endpoint,
}

/// The connections to one address. Clones share them.
#[derive(Clone)]
pub(crate) struct Transport(Arc<Shared>);

struct Shared {
    http2: Channel,
    http1: Http1Client,
    routing: Routing,
}

impl Transport {
    /// Creates a transport that connects on first use. Must be called within a Tokio runtime.
    pub(crate) fn new(endpoints: &Endpoints) -> Self {
        Self::with_routing(endpoints, Routing::default())
    }

    /// Like [`Self::new`], but shares the route with this transport.
    pub(crate) fn reconnected(&self, endpoints: &Endpoints) -> Self {
        self.allow_negotiation();
        Self::with_routing(endpoints, self.0.routing.clone())
    }

    fn with_routing(endpoints: &Endpoints, routing: Routing) -> Self {
        Self(Arc::new(Shared {
            http2: endpoints.http2.connect_lazy(),
            http1: endpoints.http1.client(),
            routing,
        }))
    }

    /// Waits until the route is known. Nothing but probes is sent.
    pub(crate) async fn ready(&self) -> Result<(), Status> {
        self.route().await.map(drop)
    }

    /// Sends a gRPC or HTTP request.
    pub(crate) async fn send(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let route = self.route().await?;
        if !is_grpc(request.headers()) {
            let expects_api_body = http_response::expects_api_body(&request);
            let response = match self.send_over(route.version, request).await {
                Ok(response) => http_response::check(response, expects_api_body).await,
                failure => failure,
            };
            return response.inspect_err(|_| self.forget_route());
        }

        let (response, is_fallback) = match route.framing {
            Framing::Grpc => (self.send_grpc(request).await, false),
            Framing::GrpcWeb => {
                let sending = Box::pin(self.send_grpc_web(route.version, request));
                (sending.await, true)
            }
            Framing::Unsupported(cause) => (Err(failure::not_sent(cause)), false),
        };

        response::monitor(response, self, is_fallback)
    }

    /// Checks that the connection still works. A failure is reported as a request that was not sent.
    pub(crate) async fn check(&self) -> Result<(), Status> {
        let route = self.route().await?;
        let Err(failure) = Box::pin(self.probe_route(&route)).await else {
            return Ok(());
        };

        self.forget_route();
        if was_never_sent(&failure) {
            // The node was closing the connection, and a new one may work at once.
            return self.ready().await;
        }

        Err(failure::not_sent(failure))
    }

    /// Returns whether a request can be sent without a negotiation.
    pub(crate) fn has_route(&self) -> bool {
        self.0.routing.borrow().current_route().is_some()
    }

    /// Returns whether calls are sent as gRPC-Web.
    pub(crate) fn is_fallback(&self) -> bool {
        let routing = self.0.routing.borrow();
        matches!(routing.last_route(), Some(route) if matches!(route.framing, Framing::GrpcWeb))
    }

    async fn send_grpc(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        response::check_grpc(self.send_over(HttpVersion::Two, request).await?)
    }

    async fn send_over(
        &self,
        version: HttpVersion,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        match version {
            HttpVersion::One => self.0.http1.send(request).await,
            HttpVersion::Two => self.send_http2(request).await,
        }
    }

    async fn send_http2(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let mut channel = self.0.http2.clone();
        let capacity = poll_fn(|cx| Service::<Request<Body>>::poll_ready(&mut channel, cx));
        capacity.await.map_err(failure::not_sent)?;

        channel.call(request).await.map_err(failure::interrupted)
    }
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

/// Returns whether the content type is gRPC or gRPC-Web.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    has_content_type(headers, GRPC)
}

fn has_content_type(headers: &HeaderMap, prefix: &str) -> bool {
    let content_type = headers.get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(prefix.as_bytes()))
}
