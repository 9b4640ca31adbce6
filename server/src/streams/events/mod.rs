//! Event subscriptions (`sys/events/subscribe`): the changes of kv secrets in one namespace, from
//! the moment of subscribing, once each and in order. Events never hold a value.
//!
//! **Invariant:** every event is authorized on a state that has all acknowledged writes. A
//! subscription that cannot report a change closes instead of skipping it.

mod cloud_event;
mod task;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use tenure_backends::{SubscribeToEvents, Subscriber};
use tenure_core::{namespace, token::Action, types::NamespaceId};
use tonic::{Request, Status};

use self::task::SubscriptionTask;
use super::{StreamSender, Streams, open_audited, slots::StreamSlot};
use crate::{
    error::Error,
    operations::SubscribeRequest,
    pipeline::{AnyCall, CallOptions, Context, Pipeline, Scope, wrap},
    state::Topic,
};

/// The events of a subscription.
pub type EventStream = BoxStream<'static, Result<EventBatch, Status>>;

/// The events that were authorized together. It is a protobuf message only so that stream queues
/// can measure it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventBatch {
    /// Each event, as a line of JSON.
    #[prost(string, repeated, tag = "1")]
    pub events: Vec<String>,
}

impl Streams {
    /// Authorizes and audits a subscription, and starts it.
    ///
    /// # Errors
    /// The request is invalid, the caller is not authorized, or there are too many streams.
    pub async fn subscribe_to_events(
        &self,
        pipeline: &Arc<Pipeline>,
        request: Request<SubscribeRequest>,
    ) -> Result<EventStream, Status> {
        pipeline.state.check_serving()?;
        pipeline.admit(&request, request.get_ref())?;
        let context = Context::from_request(&request, CallOptions::default())?;
        let (sender, stream) = StreamSender::new(request.extensions().get().cloned())?;

        let request = request.into_inner();
        let open = |scope: &Scope<'_>| self.open_subscription(pipeline, &context, &request, scope);
        let (namespace, revision, slot) = open_audited(pipeline, &context, &request, open).await?;

        let subscription = self.watch_index.subscribe([Topic::AnySecret(namespace)]);
        let streams = self.clone();
        let pipeline = Arc::clone(pipeline);
        tokio::spawn(async move {
            let task = SubscriptionTask {
                streams: &streams,
                pipeline: &pipeline,
                context: &context,
                request: &request,
                sender: &sender,
            };
            let result = task.run(subscription, revision).await;

            // Audit the close under the same request ID as the open.
            Box::pin(pipeline.audit_final_response(&request, &context, result.clone())).await;
            drop(slot);
            sender.finish(result);
        });

        Ok(stream)
    }

    /// Authorizes a new subscription and counts it against the stream limits. Returns its namespace,
    /// and the revision after which it reports changes.
    fn open_subscription(
        &self,
        pipeline: &Pipeline,
        context: &Context,
        request: &SubscribeRequest,
        scope: &Scope<'_>,
    ) -> Result<(NamespaceId, u64, StreamSlot), Error> {
        let authorized = authorize(scope, request).map(drop);
        let action = SubscribeToEvents(request.pattern.clone());
        let access = authorized.as_ref().map(|_| action.required_access());
        pipeline.collect_audit_details(context, scope, request.path(), access);
        authorized?;
        if context.wrap.is_some() {
            return Err(wrap::wrapping_unsupported());
        }
        let view = scope.context.view;

        let slot = self.admit_secret_stream(pipeline, scope)?;
        Ok((view.namespace().id(), view.revision(), slot))
    }
}

/// Authorizes a subscription, and checks that it can deliver all the events that it asks for.
fn authorize<'s>(scope: &Scope<'s>, request: &SubscribeRequest) -> Result<Subscriber<'s>, Error> {
    let subscriber = Subscriber::authorize(scope.context, scope.caller, &request.pattern)?;
    if request.includes_children && namespace::has_children(scope.context.view)? {
        return Err(Error::invalid_argument(
            "namespaces: this namespace has children; subscribe in each one separately",
        ));
    }

    Ok(subscriber)
}
