//! Sends the independent gRPC requests of a command through the dispatcher that `apply` uses.

use std::time::Duration;

use tenure_apply::{Dispatcher, TaskVerdict};
use tenure_client::{Applied, Error};

use crate::interrupt;

/// The time between two attempts of a request that a rate limit has rejected.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of such attempts. They outlast a block interval of several minutes.
const RATE_LIMITED_ATTEMPTS_MAX: usize = 600;

/// The requests of one command.
pub(super) struct Bulk(Dispatcher<'static>);

impl Bulk {
    pub(super) fn new() -> Self {
        Self(Dispatcher::new(&interrupt::is_requested))
    }

    /// Prevents the start of further requests.
    pub(super) fn stop(&self) {
        self.0.stop();
    }

    /// Sends a request for each item, several at a time, and passes each result to `report` in the
    /// order of the items. After an error that `is_tolerated` rejects, it starts no further request.
    ///
    /// A request is repeated while a rate limit rejects it. A command that stopped there would send
    /// the same requests in its next run, and never get further.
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
                Err(error) if error.reason() == Some("RATE_LIMITED") => {
                    tokio::time::sleep(RATE_LIMIT_PAUSE).await;
                    TaskVerdict::Throttled {
                        attempts_max: RATE_LIMITED_ATTEMPTS_MAX,
                    }
                }
                Err(error) if is_overload(error) => TaskVerdict::Throttled { attempts_max: 1 },
                Err(error) if is_tolerated(error) => TaskVerdict::Continue,
                Err(_) => TaskVerdict::Stop,
            };
            (result, verdict)
        };

        let report = |index: usize, result| report(&items[index], result);
        self.0.run(items.len(), |_, _| true, task, report).await;
    }
}

/// Returns whether the command's other requests may have caused an error, which changed nothing.
fn is_overload(error: &Error) -> bool {
    matches!(error.reason(), Some("OVERLOADED" | "BUSY" | "CONFLICT"))
        && error.applied() == Applied::No
}
