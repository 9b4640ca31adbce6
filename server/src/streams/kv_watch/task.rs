//! The task that serves an open watch. It holds one message at a time, and builds it only when the
//! client has room for it.

use std::{collections::VecDeque, time::Duration};

use tenure_backends::{Page, WatchEvent, WatchTarget};
use tenure_core::{
    event,
    state::{SecretEvent, SecretEvents, View},
    types::{MountId, limits::EVENT_ROWS_READ_MAX},
};
use tenure_proto::v1;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

use super::{batch::Batch, compacted};
use crate::{
    error::Error,
    limits::{KV_WATCH_STATE_MS_MAX, WATCH_PACE_MS, WATCH_PROGRESS_MS},
    operations::kv_watch_request,
    pipeline::{Context, Pipeline, Scope},
    random::SystemRandom,
    state::{EventTable, Pinned, RevisionRange, Subscription},
    streams::{
        StreamSender, Streams, catch_up::next_ranges, cursor::Cursor, pin_confirmed,
        wait_until_readable,
    },
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(WATCH_PROGRESS_MS);

pub(super) struct WatchTask<'a> {
    pub(super) streams: &'a Streams,
    pub(super) pipeline: &'a Pipeline,
    pub(super) context: &'a Context,
    pub(super) request: &'a v1::KvServiceWatchRequest,
    pub(super) sender: &'a StreamSender<v1::KvServiceWatchResponse>,
    /// The mount that the watch was opened on.
    pub(super) mount: MountId,
}

/// The part of the initial state that has not been sent.
#[derive(Default)]
struct UnsentState {
    events: VecDeque<WatchEvent>,
    next_page: String,
    is_last_page: bool,
}

impl WatchTask<'_> {
    /// Serves the watch until it fails or the client disconnects.
    pub(super) async fn run(&self, subscription: Subscription) -> Result<(), Status> {
        tokio::select! {
            result = self.serve(subscription) => result,
            () = self.streams.stop.cancelled() => Err(Error::stopping().into()),
            () = self.sender.messages.closed() => Ok(()),
        }
    }

    // The steps are boxed, so that an idle watch does not reserve memory for them.
    async fn serve(&self, mut subscription: Subscription) -> Result<(), Status> {
        let (after, mut progress_at) = match self.request.start_revision {
            Some(start) => (start.saturating_sub(1), Instant::now()),
            None => {
                let revision = Box::pin(self.send_state(&mut subscription)).await?;
                (revision, Instant::now() + PROGRESS_INTERVAL)
            }
        };

        let mut cursor = Cursor::after(after);
        loop {
            let wakeup = subscription.take();
            cursor.advance(&wakeup);
            self.streams.check_serving(self.pipeline)?;

            let has_backlog = cursor.has_backlog();
            if has_backlog || wakeup.must_recheck {
                wait_until_readable(self.pipeline, wakeup.revision).await?;
                let state = &self.pipeline.state;
                let ranges = Box::pin(next_ranges::<SecretEvents>(
                    state,
                    &subscription,
                    &mut cursor,
                ))
                .await;

                if !ranges.is_empty() {
                    if Box::pin(self.send_changes(&mut subscription, &mut cursor, &ranges)).await? {
                        progress_at = Instant::now() + PROGRESS_INTERVAL;
                    }
                } else if wakeup.must_recheck {
                    Box::pin(self.recheck(&mut subscription)).await?;
                }
            }

            if Instant::now() >= progress_at {
                self.send(Vec::new(), cursor.delivered_to, false).await?;
                progress_at = Instant::now() + PROGRESS_INTERVAL;
            }

            if cursor.has_backlog() {
                tokio::task::yield_now().await;
                continue;
            }
            if has_backlog {
                // Let the next message cover several commits.
                sleep(Duration::from_millis(WATCH_PACE_MS)).await;
            }
            tokio::select! {
                () = subscription.woken() => {}
                () = sleep_until(progress_at) => {}
            }
        }
    }

    /// Sends the state at one revision, in as many messages as it takes, and returns that revision.
    async fn send_state(&self, subscription: &mut Subscription) -> Result<u64, Status> {
        let snapshot = pin_confirmed(self.pipeline).await?;
        let started = Instant::now();
        let mut sent_at = Instant::now();

        // All names and versions come from the snapshot. Each message after the first is
        // authorized, and its values are read, on the state that is current when the message is
        // built.
        let mut unsent = UnsentState::default();
        let mut newer = None;
        loop {
            let state = newer.as_ref().unwrap_or(&snapshot);
            let batch = self.with_target(state, subscription, |scope, target| {
                if unsent.events.is_empty() {
                    self.read_state_page(&snapshot, target, &mut unsent)?;
                }

                let mut batch = Batch::default();
                while !batch.is_full()
                    && let Some(event) = unsent.events.pop_front()
                {
                    batch.add(self, scope, target, &[event])?;
                }
                Ok(batch)
            })?;
            drop(newer.take());

            let events = batch.audit(self.pipeline).await?;
            if unsent.is_last_page && unsent.events.is_empty() {
                let revision = snapshot.state.0.revision();
                self.send(events, revision, true).await?;
                return Ok(revision);
            }
            if !events.is_empty() || sent_at.elapsed() >= PROGRESS_INTERVAL {
                self.send(events, 0, false).await?;
                sent_at = Instant::now();
            }

            if started.elapsed() > Duration::from_millis(KV_WATCH_STATE_MS_MAX) {
                return Err(Error::slow_consumer().into());
            }
            self.sender.wait_for_capacity().await?;
            self.streams.check_serving(self.pipeline)?;
            newer = Some(pin_confirmed(self.pipeline).await?);
        }
    }

    fn read_state_page(
        &self,
        snapshot: &Pinned,
        target: &WatchTarget,
        unsent: &mut UnsentState,
    ) -> Result<(), Error> {
        let state = &self.pipeline.state;
        let keys = state.keys.get().ok_or_else(Error::sealed)?;
        let ttl = state.ttl.load();
        let view = View::new(&snapshot.state, &keys.barrier, target.namespace().clone());
        let page = Page {
            after: &unsent.next_page,
            limit: EVENT_ROWS_READ_MAX,
        };
        let context = snapshot.context(&view, &keys, &ttl, &(), None);
        let (events, next_page) = target.state(context, page, &mut SystemRandom)?;
        *unsent = UnsentState {
            events: events.into(),
            is_last_page: next_page.is_empty(),
            next_page,
        };
        Ok(())
    }

    /// Reads the next changes and moves the cursor past them. Returns whether the caller was allowed
    /// to see any.
    async fn send_changes(
        &self,
        subscription: &mut Subscription,
        cursor: &mut Cursor,
        ranges: &[RevisionRange],
    ) -> Result<bool, Status> {
        self.sender.wait_for_capacity().await?;
        let state = pin_confirmed(self.pipeline).await?;
        let (batch, revision) = self.with_target(&state, subscription, |scope, target| {
            self.read_changes(scope, target, ranges)
        })?;
        drop(state);
        let events = batch.audit(self.pipeline).await?;
        let has_events = !events.is_empty();
        if has_events {
            self.send(events, revision, false).await?;
        }
        cursor.delivered_to = revision;
        Ok(has_events)
    }

    /// Returns a message's worth of the changes in these ranges, and the revision up to which it is
    /// complete.
    fn read_changes(
        &self,
        scope: &Scope<'_>,
        target: &WatchTarget,
        ranges: &[RevisionRange],
    ) -> Result<(Batch, u64), Error> {
        let view = scope.context.view;
        let floor = event::floor(view)?;
        if ranges.iter().any(|&(after, _)| after < floor) {
            return Err(compacted(floor + 1));
        }

        let mut batch = Batch::default();
        let mut complete_to = 0;
        for &range in ranges {
            let (rows, to) = SecretEvents::page(view, range)?;
            for row in rows {
                let revision = row.key;
                for event in &row.value {
                    if target.is_interrupted_by(event) {
                        return Err(compacted(revision + 1));
                    }
                    if let SecretEvent::Changed(change) = event {
                        batch.add(self, scope, target, &target.events(change, revision))?;
                    }
                }
                if batch.is_full() {
                    return Ok((batch, revision));
                }
            }

            complete_to = to;
            if to < range.1 {
                break;
            }
        }

        Ok((batch, complete_to))
    }

    /// Checks that the caller is still authorized, while there is nothing to deliver.
    async fn recheck(&self, subscription: &mut Subscription) -> Result<(), Error> {
        let check = |scope: &Scope<'_>, _| self.authorize(scope, subscription).map(drop);
        self.pipeline
            .recheck_locally(self.context, &(), check)
            .await
    }

    /// Runs `read` on a state if the caller is authorized in it.
    fn with_target<T>(
        &self,
        state: &Pinned,
        subscription: &mut Subscription,
        read: impl FnOnce(&Scope<'_>, &WatchTarget) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.pipeline.with_scope(state, self.context, &(), |scope| {
            read(scope, &self.authorize(scope, subscription)?)
        })
    }

    /// Authorizes the watch, and subscribes to the rows that the result depends on: the token and
    /// its ancestors, their revocations, the policies, the entity and the mount table.
    fn authorize(
        &self,
        scope: &Scope<'_>,
        subscription: &mut Subscription,
    ) -> Result<WatchTarget, Error> {
        let request = kv_watch_request(self.request);
        let (target, _) = WatchTarget::authorize(scope.context, scope.caller, request)?;
        let view = scope.context.view;
        if target.mount_id() != self.mount {
            return Err(compacted(view.revision() + 1));
        }
        let expires = scope.caller.entry().authorized_until(scope.context)?;
        subscription.authorized(&view.reads(), scope.context.now, expires);
        Ok(target)
    }

    /// Queues a message. If the client has disconnected, [`Self::run`] ends the watch.
    async fn send(
        &self,
        events: Vec<v1::KvEvent>,
        revision: u64,
        state_complete: bool,
    ) -> Result<(), Error> {
        let message = v1::KvServiceWatchResponse {
            events,
            revision,
            state_complete,
        };
        self.sender.send(message).await.map(drop)
    }
}
