//! The `KvService.Watch` stream: the current state of a secret or a prefix, then its changes, once
//! each and in order. An idle watch sleeps until the [`WatchIndex`](crate::state::WatchIndex) wakes
//! it.
//!
//! **Invariant:** every event is authorized, and its value read, on a state that has all
//! acknowledged writes. No value is sent before it is audited.

mod batch;
mod task;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use tenure_backends::WatchTarget;
use tenure_core::{event, token::Action};
use tenure_proto::v1;
use tonic::{Request, Status};

use self::task::WatchTask;
use super::{StreamSender, Streams, open_audited, slots::StreamSlot};
use crate::{
    error::Error,
    operations::kv_watch_request,
    pipeline::{AnyCall, CallOptions, Context, Pipeline, Scope, wrap},
    state::Topic,
};

/// The responses of a watch of secrets.
pub type KvWatchStream = BoxStream<'static, Result<v1::KvServiceWatchResponse, Status>>;

impl Streams {
    /// Authorizes and audits a watch of secrets, and starts it.
    ///
    /// # Errors
    /// The request is invalid, the caller is not authorized, or there are too many streams.
    pub async fn kv_watch(
        &self,
        pipeline: &Arc<Pipeline>,
        request: Request<v1::KvServiceWatchRequest>,
    ) -> Result<KvWatchStream, Status> {
        pipeline.state.check_serving()?;
        pipeline.admit(&request, request.get_ref())?;
        let context = Context::from_request(&request, CallOptions::default())?;
        let (sender, stream) = StreamSender::new(request.extensions().get().cloned())?;

        let request = request.into_inner();
        let open = |scope: &Scope<'_>| self.open_kv_watch(pipeline, &context, &request, scope);
        let (target, slot) = open_audited(pipeline, &context, &request, open).await?;

        let mount = target.mount_id();
        let subscription = self.watch_index.subscribe([Topic::Secrets {
            mount,
            name: target.name(),
            is_prefix: request.prefix,
        }]);

        let streams = self.clone();
        let pipeline = Arc::clone(pipeline);
        tokio::spawn(async move {
            let task = WatchTask {
                streams: &streams,
                pipeline: &pipeline,
                context: &context,
                request: &request,
                sender: &sender,
                mount,
            };
            let result = task.run(subscription).await;

            // Audit the close under the same request ID as the open.
            Box::pin(pipeline.audit_final_response(&request, &context, result.clone())).await;
            drop(slot);
            sender.finish(result);
        });

        Ok(stream)
    }

    /// Validates and authorizes a new watch, and counts it against the stream limits.
    fn open_kv_watch(
        &self,
        pipeline: &Pipeline,
        context: &Context,
        request: &v1::KvServiceWatchRequest,
        scope: &Scope<'_>,
    ) -> Result<(WatchTarget, StreamSlot), Error> {
        let authorized =
            WatchTarget::authorize(scope.context, scope.caller, kv_watch_request(request));
        let authorized = authorized.map_err(Error::from);
        let access = authorized
            .as_ref()
            .map(|(_, action)| action.required_access());
        let path = access
            .as_ref()
            .map_or_else(|_| request.path(), |one| one.path.to_string());
        pipeline.collect_audit_details(context, scope, path, access);

        let (target, _) = authorized?;
        if context.wrap.is_some() {
            return Err(wrap::wrapping_unsupported());
        }
        let view = scope.context.view;

        if let Some(start) = request.start_revision {
            let after = start
                .checked_sub(1)
                .ok_or_else(|| Error::invalid_argument("start_revision: must be at least 1"))?;
            // This view includes every revision that a client can have seen, so a later one must be
            // from another cluster.
            let floor = event::secret_resume_floor(view)?;
            if after < floor || after > view.revision() {
                return Err(compacted(floor + 1));
            }
        }

        Ok((target, self.admit_secret_stream(pipeline, scope)?))
    }
}

/// Returns the error for a watch that cannot report all changes before the revision `oldest`.
fn compacted(oldest: u64) -> Error {
    Error {
        message: "the changes since this revision are not available: they have been compacted, or \
                  the mount, its namespace or the whole state was replaced; watch again without a \
                  start revision"
            .to_owned(),
        ..Error::compacted(oldest)
    }
}
