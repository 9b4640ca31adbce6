//! The Watch stream. It delivers events from this node's own state, once each and in order, as long
//! as the caller is authorized to see them. An idle watch sleeps until the
//! [`WatchIndex`](crate::state::WatchIndex) wakes it.
//!
//! **Invariant:** an event is authorized against a state that contains it. The events of one
//! revision are sent in one message, so that a watch always resumes after a complete revision.

use std::{sync::Arc, time::Duration};

use futures_util::stream::BoxStream;
use prost::Message;
use tenure_core::{
    event::{TokenNotice, WatchFilter, WatchLeases, WatchedTokens, resume_floor},
    state::{Event, Events},
    token::{Action, authorize},
    types::{TokenId, UnixMillis},
};
use tenure_edge::{listen::ResponseBudget, telemetry::ShedReason};
use tenure_proto::v1;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Request, Status};
use zeroize::Zeroizing;

use super::{
    StreamSender, Streams, catch_up::next_ranges, cursor::Cursor, slots::StreamOwner,
    wait_until_readable,
};
use crate::{
    error::Error,
    limits::{
        WATCH_MESSAGE_BYTES, WATCH_PACE_MS, WATCH_PROGRESS_MS, WATCH_TOKENS_PER_RECHECK,
        WATCH_TOKENS_RECHECK_MS,
    },
    operations::{event_to_proto, watch_action},
    pipeline::{AnyCall, CallOptions, CallParameters, Context, Pipeline, Scope},
    state::{EventPage, RevisionEvents, Subscription, Topic},
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(WATCH_PROGRESS_MS);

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
                pipeline
                    .audit_final_response(&watch_request, &context, Err(status.clone()))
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
        if action.names_tokens {
            // Each named token authorizes its own events, but an open snapshot accepts only one.
            pipeline.state.check_not_frozen()?;
        }

        // The watch keeps only the tokens' hashes.
        let tokens = Zeroizing::new(std::mem::take(&mut request.tokens));
        let tokens: Vec<Option<TokenId>> = tokens
            .iter()
            .map(|token| TokenId::parse(token).ok())
            .collect();

        let parameters = CallParameters::for_stream(&request);
        let open = |scope: &Scope<'_>| {
            let permit = authorize(scope.context, scope.caller, action.clone())?;
            if pipeline.audit.is_enabled() {
                // Needed for the audit record when the watch closes.
                context.audit.set_caller(scope.caller);
                context.audit.set_authorization(
                    scope.context,
                    scope.caller,
                    Ok(permit.action().required_access()),
                );
            }

            // The namespace may have been deleted and created again since the call was planned.
            let floor = resume_floor(scope.context.view)?;
            if after < floor {
                return Err(Error::compacted(floor + 1));
            }

            // Count the watch against the stream limits (take its slot) before looking up the
            // tokens, because those limits also bound the number of lookups.
            let slot = self.slots.watch(&StreamOwner::new(scope)?, tokens.len());
            let slot =
                slot.inspect_err(|_| pipeline.instance.metrics.edge.shed(ShedReason::Streams))?;
            let named_tokens = if action.names_tokens {
                Some(WatchedTokens::open(scope.context, &action, &tokens)?)
            } else {
                None
            };
            Ok((WatchFilter::open(&permit)?, named_tokens, slot))
        };
        let opened = pipeline.recheck(&context, &parameters, open);
        let (event_filter, named_tokens, slot) = opened.await?;

        let (sender, stream) = StreamSender::new(budget)?;
        let topics = match &named_tokens {
            Some(named_tokens) => named_tokens.topics(),
            None => event_filter.topics(),
        };
        let subscription = self
            .watch_index
            .subscribe(topics.into_iter().map(Topic::Leases));

        let mut task = WatchTask {
            watch: Watch {
                streams: self.clone(),
                pipeline: Arc::clone(pipeline),
                context,
                request,
                action,
                event_filter,
            },
            named_tokens,
            subscription,
            cursor: Cursor::after(after),
        };

        let stop = self.stop.clone();
        tokio::spawn(async move {
            let result = tokio::select! {
                biased;
                () = stop.cancelled() => Err(Error::stopping()),
                () = sender.messages.closed() => Ok(()),
                result = task.serve(&sender) => result,
            };
            let result = result.map_err(Status::from);

            let watch = &task.watch;
            // Audit the close under the same request ID as the open.
            let pipeline = &watch.pipeline;
            Box::pin(pipeline.audit_final_response(&watch.request, &watch.context, result.clone()))
                .await;
            drop(slot);
            sender.finish(result);
        });

        Ok(stream)
    }
}

/// The parts of an open watch that never change.
struct Watch {
    streams: Streams,
    pipeline: Arc<Pipeline>,
    context: Arc<Context>,
    /// The request that opened the watch.
    request: v1::WatchRequest,
    action: WatchLeases,
    event_filter: WatchFilter,
}

struct WatchTask {
    watch: Watch,
    /// The tokens listed in the request, if any. Their leases are watched instead of those that the
    /// event filter selects.
    named_tokens: Option<WatchedTokens>,
    subscription: Subscription,
    cursor: Cursor,
}

impl WatchTask {
    /// Serves the watch until it fails.
    // The steps are boxed, so that an idle watch does not reserve memory for them.
    async fn serve(&mut self, sender: &StreamSender<v1::WatchResponse>) -> Result<(), Error> {
        Box::pin(self.send(sender, Vec::new())).await?;
        let mut progress_at = Instant::now() + PROGRESS_INTERVAL;
        loop {
            let wakeup = self.subscription.take();
            self.cursor.advance(&wakeup);

            let has_backlog = self.cursor.has_backlog();
            let mut events = Vec::new();
            if has_backlog || wakeup.must_recheck {
                wait_until_readable(&self.watch.pipeline, wakeup.revision).await?;
                // Events are read only when they can be queued at once, so that a slow reader
                // receives none that it is no longer authorized to see.
                Box::pin(sender.wait_for_capacity()).await?;
            }

            if wakeup.must_recheck {
                Box::pin(self.recheck()).await?;
            }
            if has_backlog {
                events = Box::pin(self.read_events()).await?;
            }

            let has_notices = self
                .named_tokens
                .as_ref()
                .is_some_and(WatchedTokens::has_notices);
            if !events.is_empty() || has_notices || Instant::now() >= progress_at {
                Box::pin(self.send(sender, events)).await?;
                progress_at = Instant::now() + PROGRESS_INTERVAL;
            }

            self.watch.streams.check_serving(&self.watch.pipeline)?;
            if self.cursor.has_backlog() {
                tokio::task::yield_now().await;
                continue;
            }
            if has_backlog {
                // Let the next message cover several commits.
                sleep(Duration::from_millis(WATCH_PACE_MS)).await;
            }
            tokio::select! {
                () = self.subscription.woken() => {}
                () = sleep_until(progress_at) => {}
            }
        }
    }

    /// Queues a message with these events, the current revision, and notices of any named tokens
    /// that have become invalid or were denied.
    async fn send(
        &mut self,
        sender: &StreamSender<v1::WatchResponse>,
        events: Vec<v1::LeaseEvent>,
    ) -> Result<(), Error> {
        let notices = self.named_tokens.as_mut().map(take_token_notices);
        let message = v1::WatchResponse {
            events,
            revision: self.cursor.delivered_to,
            tokens: notices.unwrap_or_default(),
        };
        sender.send(message).await.map(drop)
    }

    /// Checks that the caller and the next named tokens are still authorized, and subscribes to the
    /// rows that the result depends on.
    async fn recheck(&mut self) -> Result<(), Error> {
        let watch = &self.watch;
        let parameters = CallParameters::for_stream(&watch.request);
        let check = |scope: &Scope<'_>, is_confirmed| {
            watch.authorize(scope)?;
            let view = scope.context.view;
            let now = scope.context.now;
            let mut expires = scope.caller.entry().authorized_until(scope.context)?;
            let mut reads = view.reads();

            if let Some(named_tokens) = &mut self.named_tokens {
                named_tokens.begin(is_confirmed);
                let first_expiry =
                    named_tokens.recheck_next(scope.context, WATCH_TOKENS_PER_RECHECK)?;
                // A short list was checked completely, and can wait for a change like the caller.
                // A longer one is checked in turns, to keep its rows out of the index.
                let next_check = match named_tokens.len().div_ceil(WATCH_TOKENS_PER_RECHECK) {
                    0 | 1 => {
                        reads = view.reads();
                        first_expiry
                    }
                    turns => Some(now.saturating_add_ms(WATCH_TOKENS_RECHECK_MS / turns as u64)),
                };
                expires = earliest(expires, next_check);
            }

            self.subscription.authorized(&reads, now, expires);
            Ok(())
        };

        watch
            .pipeline
            .recheck_locally(&watch.context, &parameters, check)
            .await
    }

    /// Reads a message's worth of events from one state, authorizes them against that same state,
    /// and moves the cursor past them.
    async fn read_events(&mut self) -> Result<Vec<v1::LeaseEvent>, Error> {
        let watch = &self.watch;
        let state = &watch.pipeline.state;
        let ranges = next_ranges::<Events>(state, &self.subscription, &mut self.cursor).await;
        let Some(&(_, last)) = ranges.last() else {
            return Ok(Vec::new());
        };

        let parameters = CallParameters::for_stream(&watch.request);
        let read = |scope: &Scope<'_>, is_confirmed| {
            watch.authorize(scope)?;
            if let Some(named_tokens) = &mut self.named_tokens {
                named_tokens.begin(is_confirmed);
            }

            let mut visible = Vec::new();
            let mut bytes = 0;
            for &range in &ranges {
                let (revisions, to) =
                    match self.subscription.lease_events(scope.context.view, range)? {
                        EventPage::Events(revisions, to) => (revisions, to),
                        EventPage::Compacted { oldest } => return Err(Error::compacted(oldest)),
                    };

                for RevisionEvents { revision, events } in revisions {
                    for event in events.iter() {
                        let is_visible = match &mut self.named_tokens {
                            Some(named_tokens) => named_tokens.matches(scope.context, event)?,
                            None => watch.event_filter.matches(scope.context, event)?,
                        };
                        if is_visible {
                            let event = watch.to_proto(scope, event, revision)?;
                            bytes += event.encoded_len();
                            visible.push(event);
                        }
                    }
                    if bytes >= tenure_platform::limit!(WATCH_MESSAGE_BYTES) {
                        return Ok((visible, revision));
                    }
                }

                if to < range.1 {
                    return Ok((visible, to));
                }
            }

            Ok((visible, last))
        };

        let (events, to) = watch
            .pipeline
            .recheck_locally(&watch.context, &parameters, read)
            .await?;
        self.cursor.delivered_to = to;
        Ok(events)
    }
}

impl Watch {
    fn authorize(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let permit = authorize(scope.context, scope.caller, self.action.clone())?;
        Ok(self.event_filter.check_still_allowed(&permit)?)
    }

    /// Converts an event to its API form. Includes the lease's payload if the watch requested
    /// payloads.
    fn to_proto(
        &self,
        scope: &Scope<'_>,
        event: &Event,
        revision: u64,
    ) -> Result<v1::LeaseEvent, Error> {
        let mut message = event_to_proto(&self.event_filter.localize(event), revision);
        if self.action.readable {
            let payload = self.event_filter.payload(scope.context, event)?;
            message.payload = payload.map(|payload| payload.expose().clone());
            message.owner_accessor.clear();
        }
        Ok(message)
    }
}

fn earliest(one: Option<UnixMillis>, other: Option<UnixMillis>) -> Option<UnixMillis> {
    one.into_iter().chain(other).min()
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
