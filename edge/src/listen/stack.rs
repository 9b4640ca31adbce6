//! Assembles the middleware stack that wraps every service.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use tonic::body::Body;
use tower::{Service, ServiceBuilder};

use super::layers::{
    Admit, AssembleMessages, Bottom, CatchPanic, EnforceDeadline, LimitMessages, Observe, Origin,
    Receive, Scrub, Speak, Stack, StepLayer,
};
use super::{BoxedService, Edge};
use crate::config::ForwardedFor;
use crate::limits::EdgeLimits;

/// Wraps `service` in the middleware. A request passes through the layers in the order listed.
pub(super) fn client_stack(
    service: BoxedService,
    limits: &EdgeLimits,
    forwarded_for: Option<&ForwardedFor>,
    edge: &Edge,
) -> impl Service<
    Request<Body>,
    Response = Response<Body>,
    Error = Infallible,
    Future = impl Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
> + Clone
+ Send
+ Sync
+ 'static {
    let stack = ServiceBuilder::new()
        // Request IDs, logs and metrics. It is outermost, so that rejected requests are recorded
        // too.
        .layer(StepLayer(Observe::new(edge)))
        // Converts errors from the layers below to JSON for HTTP clients.
        .layer(StepLayer(Speak(edge.refuse_http)))
        // Takes the client's address from a trusted proxy's X-Forwarded-For.
        .layer(StepLayer(Origin(forwarded_for.cloned())))
        // Removes headers that only nodes and proxies may set, before anything else can trust them.
        .layer(StepLayer(Scrub))
        // Starts the request's deadline.
        .layer(StepLayer(EnforceDeadline::new(limits)))
        // Enforces the message size limit, before buffering where possible, and the shared memory
        // budget.
        .layer(StepLayer(LimitMessages::new(limits, edge)))
        // Waits for the body, so that a slow sender does not hold an in-flight slot.
        .layer(StepLayer(Receive::new(edge)))
        // Sheds excess load before any work is done.
        .layer(StepLayer(Admit::new(limits, edge)))
        // Decompresses gRPC messages and delimits those of streams; after admission, because it costs CPU.
        .layer(StepLayer(AssembleMessages::new(limits, edge)))
        // Confines a panic to its call. It is innermost, so that the layers above record and format
        // the error.
        .layer(StepLayer(CatchPanic))
        .service(Bottom(service));
    Stack(Arc::new(stack))
}
