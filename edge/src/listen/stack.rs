//! The stack around every service, in one place, top to bottom.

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

/// Puts the layers around `service`. A request passes them from the first to the last.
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
        // Names, times and counts everything below, refusals too: first, so that nothing escapes it.
        .layer(StepLayer(Observe::new(edge)))
        // Says in JSON what the layers below refuse, to those who speak HTTP.
        .layer(StepLayer(Speak(edge.refuse_http)))
        // Whose request it is, by the word of a proxy that is believed.
        .layer(StepLayer(Origin(forwarded_for.cloned())))
        // Takes away what only nodes and proxies may say, before anything else can believe it.
        .layer(StepLayer(Scrub))
        // Starts the clock.
        .layer(StepLayer(EnforceDeadline::new(limits)))
        // Refuses a message by its announced length, before it is read into memory, and by what
        // all calls hold there.
        .layer(StepLayer(LimitMessages::new(limits, edge)))
        // Waits until the body is there: until then a request holds no place of others.
        .layer(StepLayer(Receive::new(edge)))
        // Refuses what is too much, at once, before anybody works on it.
        .layer(StepLayer(Admit::new(limits, edge)))
        // Decompresses gRPC messages and delimits those of streams; after admission, because it costs CPU.
        .layer(StepLayer(AssembleMessages::new(limits, edge)))
        // A panic ends its own call alone; innermost, so that the layers above count and answer it.
        .layer(StepLayer(CatchPanic))
        .service(Bottom(service));
    Stack(Arc::new(stack))
}
