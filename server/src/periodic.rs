//! Runs the backends' periodic tasks, such as scheduled key rotation, on the active node. The tasks
//! read only replicated state, so the next active node continues where this one stopped.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use tenure_backends::{
    Page,
    external_call::{ExternalCall, ExternalCalls, HttpMode, Planning},
    periodic_backends, run_periodic,
};
use tenure_core::types::MountId;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    effects::{calls, credentials::CredentialManager},
    error::Error,
    limits::{PERIODIC_PAGE_ROWS, PERIODIC_WORK_MS},
    random::SystemRandom,
    state::State,
};

/// The timeout for one commit or one external call.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of tasks that run at once, so that one tenant's slow external service delays no other.
const CONCURRENT_MOUNTS_MAX: usize = 8;

/// Spawns the periodic loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<CredentialManager>, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        loop {
            if let Err(error) = run_all(&state, &credentials).await {
                tracing::warn!(
                    reason = error.reason,
                    "periodic mount task failed; retrying in one minute"
                );
            }
            sleep(Duration::from_millis(PERIODIC_WORK_MS)).await;
        }
    }));
}

/// Runs a mount's periodic task immediately.
pub async fn run_now(state: &State, credentials: &CredentialManager, mount: MountId) {
    if let Err(error) = run_mount(state, credentials, mount).await {
        tracing::warn!(
            reason = error.reason,
            mount_id = %mount,
            namespace_id = state.namespace_label(mount),
            "periodic mount task failed; retrying in one minute"
        );
    }
}

/// Runs every mount's task, even if one fails.
async fn run_all(state: &State, credentials: &CredentialManager) -> Result<(), Error> {
    let mounts = state.all_mounts(periodic_backends()).await?;

    stream::iter(mounts)
        .for_each_concurrent(CONCURRENT_MOUNTS_MAX, |mount| async move {
            run_now(state, credentials, mount).await;
            tokio::task::yield_now().await;
        })
        .await;

    Ok(())
}

async fn run_mount(
    state: &State,
    credentials: &CredentialManager,
    mount: MountId,
) -> Result<(), Error> {
    let mut after = String::new();
    loop {
        after = run_page(state, credentials, mount, &after).await?;
        if after.is_empty() {
            return Ok(());
        }
    }
}

/// Processes one page of a mount's task, and returns the cursor of the next page.
async fn run_page(
    state: &State,
    credentials: &CredentialManager,
    mount: MountId,
    after: &str,
) -> Result<String, Error> {
    let mut results = ExternalCalls::default();
    let page = Page {
        after,
        limit: PERIODIC_PAGE_ROWS,
    };

    loop {
        let bounds = state.ttl.load_full();
        // The cursor of the next page, or the external call that the last plan needs.
        let mut progress = Planning::Finished(String::new());
        let committed = state.commit(Instant::now() + STEP_TIMEOUT, |pinned, view, keys| {
            let context = pinned.context(view, keys, &bounds, &(), None);
            let random = &mut SystemRandom;
            match results.plan(|calls| run_periodic(context, mount, page, random, calls)) {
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
        });
        committed.await?;

        let external_call = match progress {
            Planning::Finished(next_page) => return Ok(next_page),
            Planning::Suspended(call) => call,
        };

        let timeout = match &external_call {
            ExternalCall::Http(call) => match call.mode {
                HttpMode::Download(download) => Duration::from_millis(download.time_limit_ms),
                _ => STEP_TIMEOUT,
            },
            _ => STEP_TIMEOUT,
        };
        let deadline = Instant::now() + timeout;
        let result = calls::execute(&external_call, state, &credentials.drivers, deadline).await?;
        results.add(external_call, result);
    }
}
