//! The client side of a watch that must miss nothing: it resumes on one node after another.

use std::{fmt, time::Duration};

use tenure_proto::{Rpc, v1};
use tokio::time::{Instant, sleep};

use super::Load;
use crate::{
    client::{Client, encode},
    world::{random, world},
};

/// The time within which a watch must catch up or close, once all faults are repaired.
pub const WATCH_DELAY_MAX: Duration = Duration::from_secs(15);
/// A slow reader's flow-control window, which a few events fill.
const SMALL_WINDOW_BYTES: u32 = 1_024;

impl Load {
    /// Returns the current revision.
    pub(super) async fn revision(&self) -> u64 {
        let list = v1::ListLeasesRequest::default();
        self.client.insist(&list).await.revision
    }

    /// Watches from after `revision`, until the next events have been deleted. `request` gets the
    /// first revision to watch, and `receive` returns the revision of a message. Some watches read
    /// slowly. Returns whether the run's limits explain the deletion.
    pub(super) async fn follow<R: Rpc>(
        &self,
        mut revision: u64,
        request: impl Fn(u64) -> R,
        receive: impl Fn(R::Answer) -> u64,
    ) -> bool {
        let delay_ms_max = random().pick(&[0, 0, 0, 1_000, 15_000]);
        let slow_reader = Client::with_stream_window(SMALL_WINDOW_BYTES);
        let root = self.client.root();
        loop {
            let is_slow = delay_ms_max > 0 && !self.stop.is_cancelled();
            let client = if is_slow { &slow_reader } else { self.client };
            let request = encode([request(revision + 1)]);
            let failure = match client.open::<R>(world().any_node(), &root, request).await {
                Ok(mut messages) => loop {
                    let message = match messages.next(random().millis(500..=4_000)).await {
                        Ok(message) => message,
                        Err(failure) => break failure,
                    };
                    let last = std::mem::replace(&mut revision, receive(message));
                    if revision < last {
                        world().fail(format_args!("a watch went back from {last}"));
                    }
                    if is_slow {
                        world().count("fault", "slow stream reader");
                        self.wait(0..=delay_ms_max).await;
                    }
                },
                Err(failure) => failure,
            };
            if failure.reason == "COMPACTED" {
                return world().plan.limits.shortens_event_retention();
            }
            sleep(random().millis(0..=500)).await;
        }
    }
}

/// Waits until a watch has received something, and ends the run if it does not.
pub async fn expect_from_watch(what: fmt::Arguments<'_>, has_arrived: impl Fn() -> bool) {
    let deadline = Instant::now() + WATCH_DELAY_MAX;
    while !has_arrived() {
        if Instant::now() > deadline {
            world().fail(format_args!("a watch never received {what}"));
        }
        sleep(Duration::from_millis(50)).await;
    }
}
