//! The Watch stream. It delivers events from this node's own state, once each and in order, as long
//! as the caller is authorized to see them.
//!
//! **Invariant:** an event is authorized against a state that contains it. The events of one
//! revision are sent in one message, so that a watch always resumes after a complete revision.

use std::{sync::Arc, time::Duration};

use futures_util::stream::BoxStream;
use tenure_core::{
    event::{TokenNotice, WatchLeases, Watched, WatchedTokens},
    state::{Event, View},
    token::{Action, authorize},
    types::TokenId,
};
use tenure_edge::{listen::ResponseBudget, telemetry::Shed};
use tenure_proto::v1;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};
use zeroize::Zeroizing;

use super::{
    Leaderless, Outlet, Streams,
    shared::{Part, RevisionEvents},
    slots::{Owner, Slot},
};
use crate::{
    error::Error,
    limits::{
        STREAM_CHECK_MS, WATCH_MESSAGE_BYTES, WATCH_PACE_MS, WATCH_PROGRESS_MS,
        WATCH_TOKENS_ROUND_MS,
    },
    operations::{event_on_wire, watch_action},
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
        let context = Arc::new(Context::of(&request, CallOptions::default())?);
        let asked = request.get_ref().clone();
        let budget = request.extensions().get().cloned();
        let call = request.map(|call| -> Box<dyn AnyCall> { Box::new(call) });
        let opened = pipeline.call(call, CallOptions::default()).await?;
        let opened: v1::WatchResponse = opened.into_inner().into_message()?;
        let of_watch = Arc::clone(&context);
        let followed = self.follow(pipeline, of_watch, asked.clone(), opened.revision, budget);
        match followed.await {
            Ok(stream) => Ok(stream),
            Err(error) => {
                let refused = Status::from(error);
                // The request was already audited as successful, so record the failure too.
                (pipeline.audit_end(&asked, &context, Err(refused.clone()))).await;
                Err(refused)
            }
        }
    }

    /// Starts an authorized watch, beginning after the revision `after`.
    async fn follow(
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
        let sent = CallParameters::new(&request, None);
        let open = |scope: &Scope<'_>| {
            let permit = authorize(scope.context, scope.caller, action.clone())?;
            if pipeline.audit.is_on() {
                // Needed for the audit record when the watch closes.
                context.audit.set_caller(scope.caller);
                (context.audit).judged(
                    scope.context,
                    scope.caller,
                    Ok(permit.action().required_access()),
                );
            }
            // Take the slot before looking up the tokens, because it limits that work.
            let slot = self.slots.watch(&Owner::new(scope)?, tokens.len());
            let slot = slot.inspect_err(|_| pipeline.instance.metrics.edge.shed(Shed::Streams))?;
            let named = match action.names_tokens {
                true => Some(WatchedTokens::open(scope.context, &action, &tokens)?),
                false => None,
            };
            Ok((Watched::open(&permit)?, named, slot))
        };
        let opened = pipeline.recheck(&context, &sent, open);
        // A stream that closed meanwhile saw this slot taken, and left the event cache in place.
        let (watched, named, slot) = opened.await.inspect_err(|_| self.ended())?;
        let (outlet, stream) = Outlet::new(budget)?;
        let (streams, pipeline) = (self.clone(), Arc::clone(pipeline));
        tokio::spawn(async move {
            let mut task = Task {
                streams: &streams,
                pipeline: &pipeline,
                context,
                request,
                action,
                watched,
                named,
                shown_to: after,
                checked: Instant::now(),
                leaderless: Leaderless(None),
                _slot: slot,
            };
            let ended = task.run(&outlet).await.map_err(Status::from);
            // Audit the close under the same request ID as the open.
            (pipeline.audit_end(&task.request, &task.context, ended.clone())).await;
            drop(task);
            streams.ended();
            outlet.end(ended);
        });
        Ok(stream)
    }
}

struct Task<'a> {
    streams: &'a Streams,
    pipeline: &'a Pipeline,
    context: Arc<Context>,
    /// The request that opened the watch.
    request: v1::WatchRequest,
    action: WatchLeases,
    watched: Watched,
    /// The named tokens whose leases are watched instead, if any.
    named: Option<WatchedTokens>,
    /// All events up to this revision have been delivered.
    shown_to: u64,
    /// When the caller was last authorized.
    checked: Instant,
    leaderless: Leaderless,
    _slot: Slot,
}

impl Task<'_> {
    async fn run(&mut self, outlet: &Outlet<v1::WatchResponse>) -> Result<(), Error> {
        let mut applied = self.pipeline.state.node.watch_applied()?;
        if !outlet.send(self.progress()).await? {
            return Ok(());
        }
        let mut sent_at = Instant::now();
        loop {
            if self.streams.stop.is_cancelled() {
                return Err(Error::stopping());
            }
            if outlet.messages.is_closed() {
                return Ok(());
            }
            applied.borrow_and_update();
            let before = self.shown_to;
            let mut sent = None;
            for message in self.next().await? {
                // A slow reader must not receive events that it is no longer authorized to see.
                if self.checked.elapsed() > Duration::from_millis(STREAM_CHECK_MS) {
                    // Named tokens may have become invalid too, so rebuild the remaining messages.
                    if let Some(sent) = sent.filter(|_| self.named.is_some()) {
                        self.shown_to = sent;
                        break;
                    }
                    if self.streams.stop.is_cancelled() {
                        return Err(Error::stopping());
                    }
                    self.checked = Instant::now();
                    self.check().await?;
                }
                sent = Some(message.revision);
                if !outlet.send(message).await? {
                    return Ok(());
                }
                sent_at = Instant::now();
            }
            self.leaderless.check(&self.pipeline.state)?;
            if sent_at.elapsed() >= Duration::from_millis(WATCH_PROGRESS_MS) {
                if !outlet.send(self.progress()).await? {
                    return Ok(());
                }
                sent_at = Instant::now();
            }
            if self.shown_to > before {
                sleep(Duration::from_millis(WATCH_PACE_MS)).await;
                continue;
            }
            tokio::select! {
                () = self.streams.stop.cancelled() => return Err(Error::stopping()),
                () = outlet.messages.closed() => return Ok(()),
                changed = applied.changed() => {
                    changed.map_err(|_| Error::stopping())?;
                    sleep(Duration::from_millis(WATCH_PACE_MS)).await;
                }
                () = sleep(Duration::from_millis(STREAM_CHECK_MS)) => {}
            }
        }
    }

    /// Builds a progress message with the current revision and any token notices.
    fn progress(&mut self) -> v1::WatchResponse {
        v1::WatchResponse {
            events: Vec::new(),
            revision: self.shown_to,
            tokens: self.named.as_mut().map(notices).unwrap_or_default(),
        }
    }

    /// Checks that the caller is still authorized for the watch.
    async fn check(&self) -> Result<(), Error> {
        let sent = CallParameters::new(&self.request, None);
        let allow = |scope: &Scope<'_>, _| self.allow(scope);
        let pipeline = self.pipeline;
        let checked = pipeline.recheck_locally(&self.context, &sent, allow);
        checked.await
    }

    fn allow(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let permit = authorize(scope.context, scope.caller, self.action.clone())?;
        Ok(self.watched.still_allowed(&permit)?)
    }

    /// Returns the next messages to send. Even without events, it authorizes the caller
    /// periodically.
    async fn next(&mut self) -> Result<Vec<v1::WatchResponse>, Error> {
        let due = self.checked.elapsed() >= Duration::from_millis(STREAM_CHECK_MS);
        if !due && let Some(to) = self.nothing_up_to()? {
            self.shown_to = to;
            return Ok(Vec::new());
        }
        self.checked = Instant::now();
        self.look().await
    }

    /// Returns the revision up to which no event matches this watch, or `None` if one may match.
    fn nothing_up_to(&self) -> Result<Option<u64>, Error> {
        let state = StateView(self.pipeline.state.node.view()?);
        // Fetch the keys after pinning, so that they include every key term in the pinned state.
        let keys = self.pipeline.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&state, &keys.barrier);
        let part = self.streams.shared.after(&view, self.shown_to)?;
        let Part::Events(told, to) = part else {
            return Ok(None);
        };
        let mut events = told.iter().flat_map(|told| told.events.iter());
        let may_show = |event: &Event| match &self.named {
            Some(named) => named.may_show(event),
            None => self.watched.may_show(event),
        };
        Ok((!events.any(may_show)).then_some(to))
    }

    /// Converts an event to its API form, with the lease's payload if the watch is for readable
    /// leases.
    fn on_wire(
        &self,
        scope: &Scope<'_>,
        event: &Event,
        revision: u64,
    ) -> Result<v1::LeaseEvent, Error> {
        let mut shown = event_on_wire(event, revision);
        if self.action.readable {
            let payload = self.watched.payload(scope.context, event)?;
            shown.payload = payload.map(|payload| payload.expose().clone());
            shown.owner_accessor.clear();
        }
        Ok(shown)
    }

    /// Builds the next messages from one state, and authorizes them against that same state.
    async fn look(&mut self) -> Result<Vec<v1::WatchResponse>, Error> {
        let (after, shared) = (self.shown_to, &self.streams.shared);
        let sent = CallParameters::new(&self.request, None);
        let pipeline = self.pipeline;
        let mut named = self.named.take();
        let look = pipeline.recheck_locally(&self.context, &sent, |scope, is_confirmed| {
            self.allow(scope)?;
            if let Some(named) = &mut named {
                named.begin(is_confirmed);
                // Each check covers a share of the tokens, so that all are rechecked within the
                // interval.
                let turns = WATCH_TOKENS_ROUND_MS / STREAM_CHECK_MS;
                let count = named.len().div_ceil(turns as usize);
                named.look_at_next(scope.context, count)?;
            }
            let (told, mut to) = match shared.after(scope.context.view, after)? {
                Part::Events(told, to) => (told, to),
                Part::Compacted { oldest } => return Err(Error::compacted(oldest)),
            };
            let mut messages = Messages::default();
            for RevisionEvents { revision, events } in told {
                let mut shown = Vec::new();
                for event in events.iter() {
                    let is_shown = match &mut named {
                        Some(named) => named.shows(scope.context, event)?,
                        None => self.watched.shows(scope.context, event)?,
                    };
                    if is_shown {
                        shown.push(self.on_wire(scope, event, revision)?);
                    }
                }
                messages.add(revision, shown);
                // Payloads can be large, so stop after one full message. The next call continues
                // from here.
                if !messages.full.is_empty() {
                    to = revision;
                    break;
                }
            }
            let mut messages = messages.done(to);
            let notices = named.as_mut().map(notices).unwrap_or_default();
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
        let (messages, to) = look.await?;
        self.shown_to = to;
        self.named = named;
        Ok(messages)
    }
}

/// Returns the pending notices about a watch's named tokens.
fn notices(named: &mut WatchedTokens) -> Vec<v1::WatchedToken> {
    let notice = |(position, notice)| v1::WatchedToken {
        position,
        reason: match notice {
            TokenNotice::Ended => "INVALID_TOKEN",
            TokenNotice::Denied => "PERMISSION_DENIED",
        }
        .to_owned(),
    };
    named.notices().into_iter().map(notice).collect()
}

/// Batches events into messages.
#[derive(Default)]
struct Messages {
    full: Vec<v1::WatchResponse>,
    open: v1::WatchResponse,
    bytes: usize,
}

impl Messages {
    fn add(&mut self, revision: u64, events: Vec<v1::LeaseEvent>) {
        if events.is_empty() {
            return;
        }
        for event in events {
            self.bytes += prost::Message::encoded_len(&event);
            self.open.events.push(event);
        }
        self.open.revision = revision;
        if self.bytes >= WATCH_MESSAGE_BYTES {
            self.full.push(std::mem::take(&mut self.open));
            self.bytes = 0;
        }
    }

    /// Returns the messages. The last one carries `to`, the last revision that was scanned.
    fn done(mut self, to: u64) -> Vec<v1::WatchResponse> {
        if !self.open.events.is_empty() {
            self.full.push(self.open);
        }
        if let Some(last) = self.full.last_mut() {
            last.revision = to;
        }
        self.full
    }
}
