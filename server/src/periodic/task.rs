//! Runs one mount's periodic task, page by page. A call to an external service is never sent from a
//! plan that was made before a wait for a slot, because the state may have changed since.
//!
//! Every mount's task can be waiting at once, so the large futures are boxed after the wait.

use std::time::Duration;

use tenure_backends::{
    Page,
    external_call::{ExternalCall, ExternalCalls, ExternalResult, HttpMode, Planning},
    run_periodic,
};
use tenure_core::types::MountId;
use tokio::{task::yield_now, time::Instant};

use super::slots::{Slot, TenantSlots, Work};
use crate::{
    effects::{calls, https, registry::Drivers},
    error::Error,
    limits::{PERIODIC_PAGE_ROWS, PERIODIC_SMALL_DOWNLOAD_BYTES_MAX},
    random::SystemRandom,
    state::State,
};

/// The timeout for one commit or one external call.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct MountTask<'a> {
    pub state: &'a State,
    pub drivers: &'a Drivers,
    pub slots: TenantSlots<'a>,
    pub mount: MountId,
}

enum PageOutcome {
    /// The cursor of the next page, which is empty after the last.
    Finished(String),
    /// The page must start again with this slot, and hold it for as long as it holds the responses.
    NeedsSlot(Work),
}

impl MountTask<'_> {
    pub async fn run(&self) -> Result<(), Error> {
        let mut after = String::new();
        let mut slot = None;

        loop {
            match self.run_page(&after, slot.take()).await? {
                PageOutcome::Finished(next) if next.is_empty() => return Ok(()),
                PageOutcome::Finished(next) => after = next,
                PageOutcome::NeedsSlot(work) => slot = Some(self.slots.acquire(work).await?),
            }

            yield_now().await;
        }
    }

    async fn run_page(&self, after: &str, slot: Option<Slot<'_>>) -> Result<PageOutcome, Error> {
        let mut results = ExternalCalls::default();

        loop {
            let call = match self.commit(after, &mut results).await? {
                Planning::Finished(next) => return Ok(PageOutcome::Finished(next)),
                Planning::Suspended(call) => Box::new(call),
            };

            let result = match (&*call, &slot) {
                (ExternalCall::SlowPlan, _) => ExternalResult::SlowPlanAllowed,
                (ExternalCall::Compute { .. } | ExternalCall::ComputeParts { .. }, _) => {
                    let _slot = self.slots.acquire(Work::Computation).await?;
                    self.execute(&call).await?
                }
                (_, None) => return Ok(PageOutcome::NeedsSlot(Work::Call)),
                (_, Some(slot)) => match Box::pin(self.call_service(&call, slot.work)).await? {
                    Some(result) => result,
                    None => return Ok(PageOutcome::NeedsSlot(Work::LargeDownload)),
                },
            };
            results.add(*call, result);
        }
    }

    /// Commits a page and returns the next cursor, or returns the external call that the plan needs.
    async fn commit(
        &self,
        after: &str,
        results: &mut ExternalCalls,
    ) -> Result<Planning<String>, Error> {
        let _slot = self.slots.acquire(Work::Commit).await?;
        let deadline = Instant::now() + STEP_TIMEOUT;
        let page = Page {
            after,
            limit: PERIODIC_PAGE_ROWS,
        };

        let mut progress = Planning::Finished(String::new());
        Box::pin(self.state.commit(deadline, |context| {
            let random = &mut SystemRandom;
            match results.plan(|calls| run_periodic(context, self.mount, page, random, calls)) {
                Planning::Finished(planned) => {
                    let planned = planned?;
                    progress = Planning::Finished(planned.reply.next_page);
                    Ok(Some(planned.txn).filter(|txn| !txn.is_empty()))
                }
                // `commit` accepts a plan without writes only on a confirmed state, so the call is
                // never based on uncommitted writes.
                Planning::Suspended(call) => {
                    progress = Planning::Suspended(call);
                    Ok(None)
                }
            }
        }))
        .await?;

        Ok(progress)
    }

    /// Calls an external service. Returns `None` if a download is too large for the `held` slot.
    async fn call_service(
        &self,
        call: &ExternalCall,
        held: Work,
    ) -> Result<Option<ExternalResult>, Error> {
        if held == Work::Call
            && let ExternalCall::Http(http) = call
            && let HttpMode::Download(mut download) = http.mode
        {
            download.bytes_max = download.bytes_max.min(PERIODIC_SMALL_DOWNLOAD_BYTES_MAX);
            let mut limited = http.clone();
            limited.mode = HttpMode::Download(download);

            let result = https::send_unless_too_large(&limited, deadline(call)).await;
            return Ok(result.map(ExternalResult::Http));
        }

        self.execute(call).await.map(Some)
    }

    async fn execute(&self, call: &ExternalCall) -> Result<ExternalResult, Error> {
        Box::pin(calls::execute(
            call,
            self.state,
            self.drivers,
            deadline(call),
        ))
        .await
    }
}

fn deadline(call: &ExternalCall) -> Instant {
    if let ExternalCall::Http(http) = call
        && let HttpMode::Download(download) = http.mode
    {
        return Instant::now() + Duration::from_millis(download.time_limit_ms);
    }

    Instant::now() + STEP_TIMEOUT
}
