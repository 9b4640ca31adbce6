//! Rotates the barrier key automatically when it is due, on the active node. It reads only
//! replicated state, so the next active node continues where this one stopped.

use std::{sync::Arc, time::Duration};

use tenure_core::seal::rotate_when_due;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    error::Error, limits::ROTATION_CHECK_MS, problems::Problems, random::SystemRandom, state::State,
};

/// The health problem reported after `FAILURES_BEFORE_PROBLEM` consecutive failures.
const ROTATION_STUCK_PROBLEM: &str = "key_rotation_stuck";
const FAILURES_BEFORE_PROBLEM: u32 = 6;
/// The timeout for one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Spawns the rotation loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, problems: Arc<Problems>, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        // Clear the problem on exit, because the next active node takes over.
        let _guard = ClearProblemOnDrop(&problems);

        let mut failures = 0;
        loop {
            match rotate_if_due(&state).await {
                Ok(rotated) => {
                    failures = 0;
                    problems.clear(ROTATION_STUCK_PROBLEM);
                    if rotated {
                        tracing::info!("rotated the barrier key automatically");
                    }
                }
                Err(error) => {
                    failures += 1;
                    tracing::debug!(
                        reason = error.reason,
                        "automatic barrier key rotation check failed"
                    );
                    if failures >= FAILURES_BEFORE_PROBLEM {
                        let text = format!(
                            "Failed to check whether the barrier key is due for rotation, \
                             or to rotate it ({}).",
                            error.reason
                        );
                        problems.set(ROTATION_STUCK_PROBLEM, text);
                    }
                }
            }

            sleep(Duration::from_millis(ROTATION_CHECK_MS)).await;
        }
    }));
}

struct ClearProblemOnDrop<'a>(&'a Problems);

impl Drop for ClearProblemOnDrop<'_> {
    fn drop(&mut self) {
        self.0.clear(ROTATION_STUCK_PROBLEM);
    }
}

/// Rotates the key if it is due, and returns whether it did.
async fn rotate_if_due(state: &State) -> Result<bool, Error> {
    let rotated = state.commit(Instant::now() + CHECK_TIMEOUT, |root| {
        Ok(rotate_when_due(root.view, root.now, &mut SystemRandom)?)
    });
    rotated.await
}
