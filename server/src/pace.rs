//! Credentials that expire by the thousand are ended with rests in between, so that neither the callers of the cluster
//! nor those of the other system wait behind them. A revocation waits for one rest at most, and work that is overdue
//! gets none.

use std::time::Duration;

use tenure_core::types::UnixMillis;

use crate::limits::{PACE_LATE_MS_MAX, PACE_REST_FACTOR, PACE_REST_MS_MAX};

/// Whether work that has been due since then can still afford rests.
pub fn has_time(due: UnixMillis, now: UnixMillis) -> bool {
    now < due.saturating_add_ms(PACE_LATE_MS_MAX)
}

/// Rests after a step that took so long. On a busy machine steps take longer, and so do the rests.
pub async fn rest(took: Duration) {
    let most = Duration::from_millis(PACE_REST_MS_MAX);
    tokio::time::sleep(took.saturating_mul(PACE_REST_FACTOR).min(most)).await;
}
