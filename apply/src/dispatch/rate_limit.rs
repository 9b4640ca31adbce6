//! The one rule for how long a bulk command waits for a rate limit.

use std::time::Duration;

use crate::limits::{
    RATE_LIMIT_DELAY_MAX, RATE_LIMIT_NOTICE_AFTER, RATE_LIMIT_POLL_MAX, RATE_LIMIT_POLL_MIN,
};

/// The shortest pause. With it, repeated rejections reach the limit on a task's total wait.
const DELAY_MIN: Duration = Duration::from_millis(10);

/// A wait before the repeat of a task that a rate limit has rejected.
pub struct Pause {
    /// The time to wait, unless the command is interrupted.
    pub duration: Duration,
    /// A line for the user, if this starts a long wait.
    pub notice: Option<String>,
}

impl Pause {
    /// The notice of a wait whose length is unknown.
    pub const NOTICE: &str = "Waiting for a rate limit.";

    /// Returns the next pause of a task that has `waited` so far. It lasts for the server's
    /// `retry_after`. Without one, it grows with `waited`.
    pub(super) fn new(retry_after: Option<Duration>, waited: Duration) -> Self {
        let duration = match retry_after {
            Some(delay) => delay.clamp(DELAY_MIN, RATE_LIMIT_DELAY_MAX),
            None => (waited / 4).clamp(RATE_LIMIT_POLL_MIN, RATE_LIMIT_POLL_MAX),
        };

        let notice = if retry_after.is_some() && duration >= RATE_LIMIT_NOTICE_AFTER {
            let seconds = duration.as_millis().div_ceil(1_000);
            Some(format!("Waiting {seconds} seconds for a rate limit."))
        } else if (waited..waited + duration).contains(&RATE_LIMIT_NOTICE_AFTER) {
            Some(Self::NOTICE.to_owned())
        } else {
            None
        };

        Self { duration, notice }
    }
}
