//! Runs the backends' periodic tasks, such as scheduled key rotation, on the active node. The tasks
//! read only replicated state, so the next active node continues where this one stopped.

use std::{sync::Arc, time::Duration};

use tenure_backends::{
    Page, periodic_mounts,
    question::{Answer, Answers, Question},
    run_periodic,
};
use tenure_core::{state::View, types::MountId};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    effects::{
        credentials::{Credentials, write_note},
        https, service_account,
    },
    error::Error,
    limits::{PERIODIC_PAGE_ROWS, PERIODIC_WORK_MS},
    pipeline::compute_aside,
    random::SystemRandom,
    state::State,
};

/// The timeout for one commit or one external call.
const STEP_WAIT: Duration = Duration::from_secs(10);

/// Spawns the periodic loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, credentials: Arc<Credentials>, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        loop {
            if let Err(error) = all(&state, &credentials).await {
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
pub async fn now(state: &State, credentials: &Credentials, mount: MountId) {
    if let Err(error) = at_mount(state, credentials, mount).await {
        tracing::warn!(
            reason = error.reason,
            "periodic mount task failed; retrying in one minute"
        );
    }
}

/// Runs every mount's task, even if one fails, and returns the first error.
async fn all(state: &State, credentials: &Credentials) -> Result<(), Error> {
    let mounts = {
        let pinned = state.pin(false, Instant::now() + STEP_WAIT).await?;
        let keys = state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = state.ttl.load_full();
        periodic_mounts(pinned.context(&view, &keys, &bounds, &(), None))?
    };
    let mut ended = Ok(());
    for mount in mounts {
        ended = ended.and(at_mount(state, credentials, mount).await);
    }
    ended
}

async fn at_mount(state: &State, credentials: &Credentials, mount: MountId) -> Result<(), Error> {
    let mut after = String::new();
    loop {
        after = page(state, credentials, mount, &after).await?;
        if after.is_empty() {
            return Ok(());
        }
    }
}

/// Processes one page of a mount's task, and returns the cursor of the next page.
async fn page(
    state: &State,
    credentials: &Credentials,
    mount: MountId,
    after: &str,
) -> Result<String, Error> {
    let (mut answers, mut next) = (Answers::default(), String::new());
    let page = Page {
        after,
        limit: PERIODIC_PAGE_ROWS,
    };
    loop {
        let bounds = state.ttl.load_full();
        // The results are `Send` but not `Sync`, so the closure captures a mutable reference.
        let (known, next_page) = (&mut answers, &mut next);
        let done = state.commit(Instant::now() + STEP_WAIT, move |pinned, view, keys| {
            let context = pinned.context(view, keys, &bounds, &(), None);
            let planned = run_periodic(context, mount, page, &mut SystemRandom, known)?;
            *next_page = planned.reply.next_page;
            Ok(Some(planned.txn).filter(|txn| !txn.is_empty()))
        });
        let done = done.await;
        let Some(question) = answers.take_open() else {
            done?;
            return Ok(next);
        };
        let answer = answer(&question, state, credentials).await?;
        answers.add(question, answer);
    }
}

/// Executes an external call. No client is waiting, so computations use at most one CPU.
async fn answer(
    question: &Question,
    state: &State,
    credentials: &Credentials,
) -> Result<Answer, Error> {
    Ok(match question {
        Question::Compute { work, input } => {
            Answer::Computed(compute_aside(*work, input.clone(), ()).await?)
        }
        Question::ComputeParts { work, inputs } => {
            let mut outputs = Vec::with_capacity(inputs.len());
            for input in inputs {
                outputs.push(compute_aside(*work, input.clone(), ()).await?);
            }
            Answer::ComputedParts(outputs)
        }
        Question::Https(request) => https::send(request, Instant::now() + STEP_WAIT).await,
        Question::ServiceAccount => Answer::ServiceAccount(service_account::read().await),
        Question::Postgres(call) => {
            let deadline = Instant::now() + STEP_WAIT;
            Answer::Postgres(credentials.databases.call(call, deadline).await)
        }
        Question::Aws(call) => {
            let deadline = Instant::now() + STEP_WAIT;
            Answer::Aws(credentials.aws.call(call, deadline).await)
        }
        Question::Note(note) => write_note(state, note).await?,
    })
}
