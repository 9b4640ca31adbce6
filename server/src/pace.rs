//! Paces the revocation of credentials that expire in bulk, so that it does not delay clients of
//! the cluster or of the external system. An explicit revocation waits for at most one pause, and
//! work that is far overdue is not throttled.

use std::time::Duration;

use tenure_core::types::UnixMillis;

use crate::limits::{PACE_LATE_MS_MAX, PACE_PAUSE_FACTOR, PACE_PAUSE_MS_MAX};

/// Returns whether work that became due at `due` is still recent enough to be paced.
pub fn can_pause(due: UnixMillis, now: UnixMillis) -> bool {
    now < due.saturating_add_ms(PACE_LATE_MS_MAX)
}

/// Pauses in proportion to the last step's duration, so that pauses grow on a busy machine.
pub async fn pause(step_duration: Duration) {
    let max_pause = Duration::from_millis(PACE_PAUSE_MS_MAX);
    tokio::time::sleep(
        step_duration
            .saturating_mul(PACE_PAUSE_FACTOR)
            .min(max_pause),
    )
    .await;
}
