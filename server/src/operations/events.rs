//! The request of `sys/events/subscribe`, as rate limits and audit records see it. `streams::events`
//! authorizes and serves it. It has no gRPC method, and is never forwarded.

use tenure_backends::SubscribeToEvents;
use tenure_proto::Rpc;

use crate::{
    error::Error,
    pipeline::{Access, Call},
};

/// A request to subscribe to events.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubscribeRequest {
    /// The glob pattern of the event types.
    #[prost(string, tag = "1")]
    pub pattern: String,
    /// Whether the client also asks for the events of all child namespaces.
    #[prost(bool, tag = "2")]
    pub includes_children: bool,
}

impl Rpc for SubscribeRequest {
    const METHOD: &'static str = "/tenure.internal.v1.Http/SubscribeToEvents";
    const MESSAGE: &'static str = "";
    type Answer = ();
}

impl Call for SubscribeRequest {
    const ACCESS: Access = Access::Local;
    const IN_NAMESPACES: bool = true;
    type Action = SubscribeToEvents;

    fn action(&self) -> Result<SubscribeToEvents, Error> {
        Ok(SubscribeToEvents(self.pattern.clone()))
    }
}
