//! Paces the revocation of credentials that expire in bulk, so that it does not delay clients of
//! the cluster or of the external system. An explicit revocation waits for at most one pause, and
//! overdue work is not paced.

use std::time::Duration;

use tenure_core::types::UnixMillis;

use crate::limits::{PACE_LATE_MS_MAX, PACE_REST_FACTOR, PACE_REST_MS_MAX};

/// Returns whether work that became due at `due` is still recent enough to be paced.
pub fn has_time(due: UnixMillis, now: UnixMillis) -> bool {
    now < due.saturating_add_ms(PACE_LATE_MS_MAX)
}

/// Pauses in proportion to the last step's duration, so that pauses grow on a busy machine.
pub async fn rest(took: Duration) {
    let most = Duration::from_millis(PACE_REST_MS_MAX);
    tokio::time::sleep(took.saturating_mul(PACE_REST_FACTOR).min(most)).await;
}
