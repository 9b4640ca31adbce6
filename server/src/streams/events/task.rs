//! The task that serves an open subscription. It reads events only when the client has room for
//! them.

use std::time::Duration;

use tenure_backends::Subscriber;
use tenure_core::{event, state::SecretEvent, types::limits::EVENT_ROWS_READ_MAX};
use tonic::Status;

use super::{EventBatch, authorize, cloud_event};
use crate::{
    error::Error,
    limits::{EVENTS_PACE_MS, WATCH_MESSAGE_BYTES},
    operations::SubscribeRequest,
    pipeline::{Context, Pipeline, Scope},
    state::Subscription,
    streams::{StreamSender, Streams, cursor::Cursor, pin_confirmed, wait_until_readable},
};

pub(super) struct SubscriptionTask<'a> {
    pub(super) streams: &'a Streams,
    pub(super) pipeline: &'a Pipeline,
    pub(super) context: &'a Context,
    pub(super) request: &'a SubscribeRequest,
    pub(super) sender: &'a StreamSender<EventBatch>,
}

impl SubscriptionTask<'_> {
    /// Sends the changes after a revision, until that fails or the client disconnects.
    pub(super) async fn run(&self, subscription: Subscription, after: u64) -> Result<(), Status> {
        tokio::select! {
            result = self.serve(subscription, Cursor::after(after)) => result.map_err(Status::from),
            () = self.streams.stop.cancelled() => Err(Error::stopping().into()),
            () = self.sender.messages.closed() => Ok(()),
        }
    }

    // The steps are boxed, so that an idle subscription does not reserve memory for them.
    async fn serve(&self, mut subscription: Subscription, mut cursor: Cursor) -> Result<(), Error> {
        loop {
            let wakeup = subscription.take();
            cursor.advance(&wakeup);
            self.streams.check_serving(self.pipeline)?;

            if cursor.has_backlog() {
                wait_until_readable(self.pipeline, wakeup.revision).await?;
                Box::pin(self.send_events(&mut subscription, &mut cursor)).await?;
                if cursor.has_backlog() {
                    tokio::task::yield_now().await;
                    continue;
                }
                tokio::time::sleep(Duration::from_millis(EVENTS_PACE_MS)).await;
            } else if wakeup.must_recheck {
                wait_until_readable(self.pipeline, wakeup.revision).await?;
                let check =
                    |scope: &Scope<'_>, _| self.authorize(scope, &mut subscription).map(drop);
                Box::pin(self.pipeline.recheck_locally(self.context, &(), check)).await?;
            }

            subscription.woken().await;
        }
    }

    /// Sends the next events that the caller may receive, and moves the cursor past them.
    async fn send_events(
        &self,
        subscription: &mut Subscription,
        cursor: &mut Cursor,
    ) -> Result<(), Error> {
        self.sender.wait_for_capacity().await?;
        let state = pin_confirmed(self.pipeline).await?;
        let range = (cursor.delivered_to, cursor.read_to);
        let (batch, revision) = self
            .pipeline
            .with_scope(&state, self.context, &(), |scope| {
                read_events(scope, &self.authorize(scope, subscription)?, range)
            })?;
        drop(state);
        if !batch.events.is_empty() {
            self.sender.send(batch).await?;
        }
        cursor.delivered_to = revision;
        Ok(())
    }

    /// Authorizes the subscription, and follows the rows that the result depends on.
    fn authorize<'s>(
        &self,
        scope: &Scope<'s>,
        subscription: &mut Subscription,
    ) -> Result<Subscriber<'s>, Error> {
        let context = scope.context;
        let subscriber = authorize(scope, self.request)?;
        let expires = scope.caller.entry().authorized_until(context)?;
        subscription.authorized(&context.view.reads(), context.now, expires);
        Ok(subscriber)
    }
}

/// Returns a batch of the events after revision `after` and up to `last`, and the revision up to
/// which it is complete.
fn read_events(
    scope: &Scope<'_>,
    subscriber: &Subscriber<'_>,
    (after, last): (u64, u64),
) -> Result<(EventBatch, u64), Error> {
    let view = scope.context.view;
    let floor = event::floor(view)?;
    if after < floor {
        return Err(missed_changes(floor + 1));
    }

    let mut batch = EventBatch::default();
    let mut bytes = 0;
    let mut complete_to = last;
    for (revision, events) in event::secret_page(view, (after, last), EVENT_ROWS_READ_MAX)? {
        for (index, event) in events.iter().enumerate() {
            if subscriber.is_interrupted_by(event) {
                return Err(missed_changes(revision + 1));
            }
            if let SecretEvent::Changed(change) = event
                && let Some(notification) = subscriber.notification(change)?
            {
                let id = format!("{revision}-{index}");
                let line = cloud_event::format(&id, change.at, view.namespace(), notification);
                bytes += line.len();
                batch.events.push(line);
            }
        }

        complete_to = revision;
        if bytes >= WATCH_MESSAGE_BYTES {
            break;
        }
    }

    Ok((batch, complete_to))
}

/// Returns the error for a subscription that cannot report all changes before the revision `oldest`.
fn missed_changes(oldest: u64) -> Error {
    Error {
        message: "some changes have no events; read the secrets and subscribe again".to_owned(),
        ..Error::compacted(oldest)
    }
}
