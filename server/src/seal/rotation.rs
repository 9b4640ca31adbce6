//! Rotates the barrier key automatically when it is due, on the active node. It reads only
//! replicated state, so the next active node continues where this one stopped.

use std::{sync::Arc, time::Duration};

use tenure_core::seal::rotate_when_due;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    error::Error, limits::ROTATION_LOOK_MS, problems::Problems, random::SystemRandom, state::State,
};

/// The health problem reported after `FAILURES_BEFORE_PROBLEM` consecutive failures.
const STUCK: &str = "key_rotation_stuck";
const STUCK_LOOKS: u32 = 6;
/// The timeout for one check.
const LOOK_WAIT: Duration = Duration::from_secs(5);

/// Spawns the rotation loop, which runs until `deactivated` is cancelled.
pub fn start(state: State, problems: Arc<Problems>, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        // Clear the problem on exit, because the next active node takes over.
        let _ended = Ended(&problems);
        let mut failed = 0;
        loop {
            match look(&state).await {
                Ok(added) => {
                    failed = 0;
                    problems.clear(STUCK);
                    if added {
                        tracing::info!("rotated the barrier key automatically");
                    }
                }
                Err(error) => {
                    failed += 1;
                    tracing::debug!(
                        reason = error.reason,
                        "automatic barrier key rotation check failed"
                    );
                    if failed >= STUCK_LOOKS {
                        let text = format!(
                            "Failed to check whether the barrier key is due for rotation, \
                             or to rotate it ({}).",
                            error.reason
                        );
                        problems.set(STUCK, text);
                    }
                }
            }
            sleep(Duration::from_millis(ROTATION_LOOK_MS)).await;
        }
    }));
}

struct Ended<'a>(&'a Problems);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.clear(STUCK);
    }
}

/// Rotates the key if it is due, and returns whether it did.
async fn look(state: &State) -> Result<bool, Error> {
    let rotated = state.commit(Instant::now() + LOOK_WAIT, |pinned, view, _| {
        Ok(rotate_when_due(view, pinned.now, &mut SystemRandom)?)
    });
    rotated.await
}
