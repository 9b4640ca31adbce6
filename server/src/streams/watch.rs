//! The Watch stream. It delivers events from this node's own state, once each and in order, as long
//! as the caller is authorized to see them.
//!
//! **Invariant:** an event is authorized against a state that contains it. The events of one
//! revision are sent in one message, so that a watch always resumes after a complete revision.

use std::{sync::Arc, time::Duration};

use futures_util::stream::BoxStream;
use tenure_core::{
    event::{TokenNotice, WatchFilter, WatchLeases, WatchedTokens},
    state::{Event, View},
    token::{Action, authorize},
    types::TokenId,
};
use tenure_edge::{listen::ResponseBudget, telemetry::ShedReason};
use tenure_proto::v1;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};
use zeroize::Zeroizing;

use super::{
    StreamSender, Streams,
    event_cache::{EventPage, RevisionEvents},
    slots::{StreamOwner, StreamSlot},
};
use crate::{
    error::Error,
    limits::{
        STREAM_CHECK_MS, WATCH_MESSAGE_BYTES, WATCH_PACE_MS, WATCH_PROGRESS_MS,
        WATCH_TOKENS_RECHECK_MS,
    },
    operations::{event_to_proto, watch_action},
    pipeline::{AnyCall, CallOptions, CallParameters, Context, Pipeline, Scope},
    state::StateView,
};

/// The responses of a watch.
pub type WatchStream = BoxStream<'static, Result<v1::WatchResponse, Status>>;

impl Streams {
    /// Authorizes a watch through the pipeline, and starts it.
    ///
    /// # Errors
    /// The caller is not authorized, or there are too many streams.
    pub async fn watch(
        &self,
        pipeline: &Arc<Pipeline>,
        request: Request<v1::WatchRequest>,
    ) -> Result<WatchStream, Status> {
        let context = Arc::new(Context::from_request(&request, CallOptions::default())?);
        let watch_request = request.get_ref().clone();
        let budget = request.extensions().get().cloned();
        let call = request.map(|call| -> Box<dyn AnyCall> { Box::new(call) });
        let opened = pipeline.call(call, CallOptions::default()).await?;
        let opened: v1::WatchResponse = opened.into_inner().into_message()?;
        let watch_context = Arc::clone(&context);
        let started = self.start_watch(
            pipeline,
            watch_context,
            watch_request.clone(),
            opened.revision,
            budget,
        );
        match started.await {
            Ok(stream) => Ok(stream),
            Err(error) => {
                let status = Status::from(error);
                // The request was already audited as successful, so record the failure too.
                (pipeline.audit_final_response(&watch_request, &context, Err(status.clone())))
                    .await;
                Err(status)
            }
        }
    }

    /// Starts an authorized watch, beginning after the revision `after`.
    async fn start_watch(
        &self,
        pipeline: &Arc<Pipeline>,
        context: Arc<Context>,
        mut request: v1::WatchRequest,
        after: u64,
        budget: Option<ResponseBudget>,
    ) -> Result<WatchStream, Error> {
        let action = watch_action(&request)?;
        // The watch keeps only the tokens' hashes.
        let tokens = Zeroizing::new(std::mem::take(&mut request.tokens));
        let tokens = tokens.iter().map(|token| TokenId::parse(token).ok());
        let tokens: Vec<Option<TokenId>> = tokens.collect();
        let parameters = CallParameters::new(&request, None);
        let open = |scope: &Scope<'_>| {
            let permit = authorize(scope.context, scope.caller, action.clone())?;
            if pipeline.audit.is_enabled() {
                // Needed for the audit record when the watch closes.
                context.audit.set_caller(scope.caller);
                (context.audit).set_authorization(
                    scope.context,
                    scope.caller,
                    Ok(permit.action().required_access()),
                );
            }
            // Count the watch against the stream limits (take its slot) before looking up the
            // tokens, because those limits also bound the number of lookups.
            let slot = self.slots.watch(&StreamOwner::new(scope)?, tokens.len());
            let slot =
                slot.inspect_err(|_| pipeline.instance.metrics.edge.shed(ShedReason::Streams))?;
            let named_tokens = match action.names_tokens {
                true => Some(WatchedTokens::open(scope.context, &action, &tokens)?),
                false => None,
            };
            Ok((WatchFilter::open(&permit)?, named_tokens, slot))
        };
        let opened = pipeline.recheck(&context, &parameters, open);
        // If this fails, the event cache may need clearing: a stream that closed meanwhile saw this
        // watch's slot in use, and so did not clear it.
        let (event_filter, named_tokens, slot) =
            opened.await.inspect_err(|_| self.on_stream_closed())?;
        let (sender, stream) = StreamSender::new(budget)?;
        let (streams, pipeline) = (self.clone(), Arc::clone(pipeline));
        tokio::spawn(async move {
            let mut task = WatchTask {
                streams: &streams,
                pipeline: &pipeline,
                context,
                request,
                action,
                event_filter,
                named_tokens,
                delivered_to: after,
                last_check: Instant::now(),
                _slot: slot,
            };
            let result = task.run(&sender).await.map_err(Status::from);
            // Audit the close under the same request ID as the open.
            (pipeline.audit_final_response(&task.request, &task.context, result.clone())).await;
            drop(task);
            streams.on_stream_closed();
            sender.finish(result);
        });
        Ok(stream)
    }
}

struct WatchTask<'a> {
    streams: &'a Streams,
    pipeline: &'a Pipeline,
    context: Arc<Context>,
    /// The request that opened the watch.
    request: v1::WatchRequest,
    action: WatchLeases,
    event_filter: WatchFilter,
    /// The tokens listed in the request, if any. Their leases are watched instead of those that
    /// `event_filter` selects.
    named_tokens: Option<WatchedTokens>,
    /// All events up to this revision have been delivered.
    delivered_to: u64,
    /// When the caller was last authorized.
    last_check: Instant,
    _slot: StreamSlot,
}

impl WatchTask<'_> {
    async fn run(&mut self, sender: &StreamSender<v1::WatchResponse>) -> Result<(), Error> {
        let mut applied = self.pipeline.state.node.watch_applied()?;
        if !sender.send(self.progress_message()).await? {
            return Ok(());
        }
        let mut sent_at = Instant::now();
        loop {
            if self.streams.stop.is_cancelled() {
                return Err(Error::stopping());
            }
            if sender.messages.is_closed() {
                return Ok(());
            }
            applied.borrow_and_update();
            let before = self.delivered_to;
            let mut last_sent = None;
            for message in self.next_messages().await? {
                // A slow reader must not receive events that it is no longer authorized to see.
                if self.last_check.elapsed() > Duration::from_millis(STREAM_CHECK_MS) {
                    // Named tokens may have become invalid too, so rebuild the remaining messages.
                    if let Some(last_sent) = last_sent.filter(|_| self.named_tokens.is_some()) {
                        self.delivered_to = last_sent;
                        break;
                    }
                    if self.streams.stop.is_cancelled() {
                        return Err(Error::stopping());
                    }
                    self.last_check = Instant::now();
                    self.recheck_authorization().await?;
                }
                last_sent = Some(message.revision);
                if !sender.send(message).await? {
                    return Ok(());
                }
                sent_at = Instant::now();
            }
            self.streams.check_serving()?;
            if sent_at.elapsed() >= Duration::from_millis(WATCH_PROGRESS_MS) {
                if !sender.send(self.progress_message()).await? {
                    return Ok(());
                }
                sent_at = Instant::now();
            }
            if self.delivered_to > before {
                sleep(Duration::from_millis(WATCH_PACE_MS)).await;
                continue;
            }
            tokio::select! {
                () = self.streams.stop.cancelled() => return Err(Error::stopping()),
                () = sender.messages.closed() => return Ok(()),
                changed = applied.changed() => {
                    changed.map_err(|_| Error::stopping())?;
                    sleep(Duration::from_millis(WATCH_PACE_MS)).await;
                }
                () = sleep(Duration::from_millis(STREAM_CHECK_MS)) => {}
            }
        }
    }

    /// Builds a progress message with the current revision, and notices of any listed tokens that
    /// have become invalid or were denied.
    fn progress_message(&mut self) -> v1::WatchResponse {
        v1::WatchResponse {
            events: Vec::new(),
            revision: self.delivered_to,
            tokens: self
                .named_tokens
                .as_mut()
                .map(take_token_notices)
                .unwrap_or_default(),
        }
    }

    /// Checks that the caller is still authorized for the watch.
    async fn recheck_authorization(&self) -> Result<(), Error> {
        let parameters = CallParameters::new(&self.request, None);
        let allow = |scope: &Scope<'_>, _| self.authorize_watch(scope);
        let pipeline = self.pipeline;
        let result = pipeline.recheck_locally(&self.context, &parameters, allow);
        result.await
    }

    fn authorize_watch(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let permit = authorize(scope.context, scope.caller, self.action.clone())?;
        Ok(self.event_filter.check_still_allowed(&permit)?)
    }

    /// Returns the next messages to send. Even without events, it authorizes the caller
    /// periodically.
    async fn next_messages(&mut self) -> Result<Vec<v1::WatchResponse>, Error> {
        let is_check_due = self.last_check.elapsed() >= Duration::from_millis(STREAM_CHECK_MS);
        if !is_check_due && let Some(to) = self.skippable_up_to()? {
            self.delivered_to = to;
            return Ok(Vec::new());
        }
        self.last_check = Instant::now();
        self.build_messages().await
    }

    /// Returns the revision up to which no event matches this watch, or `None` if one may match.
    fn skippable_up_to(&self) -> Result<Option<u64>, Error> {
        let state = StateView(self.pipeline.state.node.view()?);
        // Get the keyring after the snapshot, so that it has every barrier key that the snapshot
        // uses.
        let keys = self.pipeline.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&state, &keys.barrier);
        let page = self.streams.event_cache.after(&view, self.delivered_to)?;
        let EventPage::Events(revisions, to) = page else {
            return Ok(None);
        };
        let mut events = revisions
            .iter()
            .flat_map(|revisions| revisions.events.iter());
        let may_match = |event: &Event| match &self.named_tokens {
            Some(named_tokens) => named_tokens.may_match(event),
            None => self.event_filter.may_match(event),
        };
        Ok((!events.any(may_match)).then_some(to))
    }

    /// Converts an event to its API form. Includes the lease's payload if the watch requested
    /// payloads.
    fn to_proto(
        &self,
        scope: &Scope<'_>,
        event: &Event,
        revision: u64,
    ) -> Result<v1::LeaseEvent, Error> {
        let mut message = event_to_proto(event, revision);
        if self.action.readable {
            let payload = self.event_filter.payload(scope.context, event)?;
            message.payload = payload.map(|payload| payload.expose().clone());
            message.owner_accessor.clear();
        }
        Ok(message)
    }

    /// Builds the next messages from one state, and authorizes them against that same state.
    async fn build_messages(&mut self) -> Result<Vec<v1::WatchResponse>, Error> {
        let (after, event_cache) = (self.delivered_to, &self.streams.event_cache);
        let parameters = CallParameters::new(&self.request, None);
        let pipeline = self.pipeline;
        let mut named_tokens = self.named_tokens.take();
        let result = pipeline.recheck_locally(&self.context, &parameters, |scope, is_confirmed| {
            self.authorize_watch(scope)?;
            if let Some(named_tokens) = &mut named_tokens {
                named_tokens.begin(is_confirmed);
                // Each check covers a fraction of the tokens, so that all are rechecked within
                // `WATCH_TOKENS_RECHECK_MS`.
                let checks_per_round = WATCH_TOKENS_RECHECK_MS / STREAM_CHECK_MS;
                let count = named_tokens.len().div_ceil(checks_per_round as usize);
                named_tokens.recheck_next(scope.context, count)?;
            }
            let (revisions, mut to) = match event_cache.after(scope.context.view, after)? {
                EventPage::Events(revisions, to) => (revisions, to),
                EventPage::Compacted { oldest } => return Err(Error::compacted(oldest)),
            };
            let mut messages = MessageBatcher::default();
            for RevisionEvents { revision, events } in revisions {
                let mut visible = Vec::new();
                for event in events.iter() {
                    let is_visible = match &mut named_tokens {
                        Some(named_tokens) => named_tokens.matches(scope.context, event)?,
                        None => self.event_filter.matches(scope.context, event)?,
                    };
                    if is_visible {
                        visible.push(self.to_proto(scope, event, revision)?);
                    }
                }
                messages.add(revision, visible);
                // Payloads can be large, so stop after one full message. The next call continues
                // from here.
                if !messages.full.is_empty() {
                    to = revision;
                    break;
                }
            }
            let mut messages = messages.finish(to);
            let notices = named_tokens
                .as_mut()
                .map(take_token_notices)
                .unwrap_or_default();
            match messages.first_mut() {
                _ if notices.is_empty() => {}
                Some(first) => first.tokens = notices,
                None => messages.push(v1::WatchResponse {
                    events: Vec::new(),
                    revision: to,
                    tokens: notices,
                }),
            }
            Ok((messages, to))
        });
        let (messages, to) = result.await?;
        self.delivered_to = to;
        self.named_tokens = named_tokens;
        Ok(messages)
    }
}

/// Returns the pending notices about a watch's named tokens.
fn take_token_notices(named_tokens: &mut WatchedTokens) -> Vec<v1::WatchedToken> {
    let notice = |(position, notice)| v1::WatchedToken {
        position,
        reason: match notice {
            TokenNotice::Ended => "INVALID_TOKEN",
            TokenNotice::Denied => "PERMISSION_DENIED",
        }
        .to_owned(),
    };
    named_tokens
        .take_notices()
        .into_iter()
        .map(notice)
        .collect()
}

/// Batches events into messages.
#[derive(Default)]
struct MessageBatcher {
    full: Vec<v1::WatchResponse>,
    current: v1::WatchResponse,
    bytes: usize,
}

impl MessageBatcher {
    fn add(&mut self, revision: u64, events: Vec<v1::LeaseEvent>) {
        if events.is_empty() {
            return;
        }
        for event in events {
            self.bytes += prost::Message::encoded_len(&event);
            self.current.events.push(event);
        }
        self.current.revision = revision;
        if self.bytes >= WATCH_MESSAGE_BYTES {
            self.full.push(std::mem::take(&mut self.current));
            self.bytes = 0;
        }
    }

    /// Returns the messages. The last one carries `to`, the last revision that was scanned.
    fn finish(mut self, to: u64) -> Vec<v1::WatchResponse> {
        if !self.current.events.is_empty() {
            self.full.push(self.current);
        }
        if let Some(last) = self.full.last_mut() {
            last.revision = to;
        }
        self.full
    }
}
