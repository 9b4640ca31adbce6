//! The trait that each layer implements, and its adapters to `tower`.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Request, Response};
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{Layer, Service, ServiceExt};

/// The service behind a listener. It is boxed so that the middleware and protocol code are compiled
/// once, in this crate, rather than for each binary.
pub type BoxedService = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// The remainder of the stack: a layer with everything below it, or the innermost service.
pub(in crate::listen) trait Next: Send + Sync + 'static {
    /// Handles a request and returns its response.
    fn handle(&self, request: Request<Body>) -> impl Future<Output = Response<Body>> + Send;
}

/// A middleware layer, written as one async function.
pub(in crate::listen) trait Middleware: Send + Sync + 'static {
    /// Handles a request, either by passing it to `next` or by responding directly.
    fn run<N: Next>(
        &self,
        request: Request<Body>,
        next: &N,
    ) -> impl Future<Output = Response<Body>> + Send;
}

/// Adapts a [`Middleware`] to a tower layer.
#[derive(Clone, Debug)]
pub(in crate::listen) struct MiddlewareLayer<M>(pub M);

impl<M: Clone, N> Layer<N> for MiddlewareLayer<M> {
    type Service = Layered<M, N>;

    fn layer(&self, inner: N) -> Self::Service {
        Layered {
            middleware: self.0.clone(),
            inner,
        }
    }
}

/// A middleware and the rest of the stack below it.
#[derive(Debug)]
pub(in crate::listen) struct Layered<M, N> {
    middleware: M,
    inner: N,
}

impl<M: Middleware, N: Next> Next for Layered<M, N> {
    fn handle(&self, request: Request<Body>) -> impl Future<Output = Response<Body>> + Send {
        self.middleware.run(request, &self.inner)
    }
}

/// The innermost service.
#[derive(Debug)]
pub(in crate::listen) struct Innermost(pub BoxedService);

impl Next for Innermost {
    async fn handle(&self, request: Request<Body>) -> Response<Body> {
        match self.0.clone().oneshot(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}

/// The whole stack as a tower service. Clones share it, and each call allocates one future
/// regardless of the number of layers.
#[derive(Debug)]
pub(in crate::listen) struct Stack<N>(pub Arc<N>);

impl<N> Clone for Stack<N> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<N: Next> Service<Request<Body>> for Stack<N> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // There is no backpressure here: excess load is rejected in `call`.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let stack = Arc::clone(&self.0);
        Box::pin(async move { Ok(stack.handle(request).await) })
    }
}
