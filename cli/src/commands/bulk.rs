//! Sends the independent gRPC requests of a command through the dispatcher that `apply` uses.

use tenure_apply::{BoxFuture, Dispatcher, Pause, TaskVerdict};
use tenure_client::{Applied, Error};

use crate::{console::Console, interrupt};

/// The requests of one command.
pub(super) struct Bulk(Dispatcher<'static>);

impl Bulk {
    pub(super) fn new() -> Self {
        Self(Dispatcher::new(&interrupt::is_requested, &wait))
    }

    /// Prevents the start of further requests.
    pub(super) fn stop(&self) {
        self.0.stop();
    }

    /// Sends a request for each item, several at a time, and passes each result to `report` in the
    /// order of the items. After an error that `is_tolerated` rejects, it starts no further request.
    ///
    /// A request is repeated while a rate limit rejects it. A command that stopped there would send
    /// the same requests in its next run, and never get further. A write must have the same request
    /// ID in every repeat, because a rejection can follow a resend whose outcome is unknown.
    pub(super) async fn send<'i, I, T>(
        &self,
        items: &'i [I],
        request: impl AsyncFn(&I) -> Result<T, Error>,
        is_tolerated: impl Fn(&Error) -> bool,
        mut report: impl FnMut(&'i I, Result<T, Error>),
    ) {
        let task = async |index: usize| {
            let result = request(&items[index]).await;

            let verdict = match &result {
                Ok(_) => TaskVerdict::Continue,
                Err(error) if is_rate_limit(error) => TaskVerdict::RateLimited(error.retry_after()),
                Err(error) if is_overload(error) => TaskVerdict::Overloaded,
                Err(error) if is_tolerated(error) => TaskVerdict::Continue,
                Err(_) => TaskVerdict::Stop,
            };
            (result, verdict)
        };

        let report = |index: usize, result| report(&items[index], result);
        self.0.run(items.len(), |_, _| true, task, report).await;
    }
}

/// Prints the notice of a pause, and waits until the pause is over or Ctrl-C is pressed.
pub(super) fn wait(pause: Pause) -> BoxFuture<'static, ()> {
    if let Some(notice) = &pause.notice {
        Console::new().error(notice);
    }

    Box::pin(interrupt::sleep(pause.duration))
}

/// Returns the error that stopped a command. An earlier request that awaited its repeat at that
/// time is reported with its rejection by a limit, so any other error takes precedence.
pub(super) fn stopping_error<I>(errors: &[(I, Error)]) -> Option<&(I, Error)> {
    errors
        .iter()
        .min_by_key(|(_, error)| (is_rate_limit(error), is_overload(error)))
}

/// Returns whether Ctrl-C ended the wait that followed this rejection by a rate limit.
pub(super) fn is_interrupted_wait(error: &Error) -> bool {
    interrupt::is_requested() && is_rate_limit(error)
}

fn is_rate_limit(error: &Error) -> bool {
    error.reason() == Some("RATE_LIMITED")
}

/// Returns whether the command's other requests may have caused an error, which changed nothing.
fn is_overload(error: &Error) -> bool {
    matches!(error.reason(), Some("OVERLOADED" | "BUSY" | "CONFLICT"))
        && error.applied() == Applied::No
}
