//! Decides when a static role's password is rotated.

use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::StaticRole;
use crate::limits::STATIC_ROLE_PERIOD_SECONDS_MIN;

impl StaticRole {
    /// Validates the settings that decide when the password is rotated.
    pub(super) fn check_timing(&self) -> Result<(), RequestError> {
        let is_manual = self.disable_automated_rotation && self.rotation_period == 0;
        if !is_manual && self.rotation_period < STATIC_ROLE_PERIOD_SECONDS_MIN {
            let problem = format!("must be at least {STATIC_ROLE_PERIOD_SECONDS_MIN} seconds");
            return Err(RequestError::argument(
                Self::FIELD.rotation_period.name,
                problem,
            ));
        }

        Ok(())
    }

    /// Returns when the next automatic rotation starts. The time is in the past if it is due.
    pub(super) fn next_rotation(&self) -> Option<UnixMillis> {
        let period_ms = self.rotation_period.saturating_mul(1_000);
        let last = UnixMillis::new(self.last_rotation_ms);

        let is_planned = !self.password.is_empty() && !self.disable_automated_rotation;
        is_planned.then(|| last.saturating_add_ms(period_ms))
    }

    /// Returns whether the settings call for a rotation now.
    pub(super) fn needs_rotation(&self, now: UnixMillis) -> bool {
        self.next_rotation().is_some_and(|next| next <= now)
    }

    /// Returns whether an automatic attempt should start. A pending rotation is completed whatever
    /// the settings say, because the database may already have the new password.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        let may_retry = self.change.as_ref().is_none_or(|change| change.is_due(now));

        may_retry && (self.is_pending() || self.needs_rotation(now))
    }

    /// Returns the time since which a planned or pending rotation has not completed.
    pub fn overdue_since(&self, now: UnixMillis) -> Option<UnixMillis> {
        let change = self.change.as_ref().filter(|_| self.is_pending());
        let pending_since = change.map(|change| match self.pending_since_ms {
            0 => change.waiting_since(),
            stored => UnixMillis::new(stored),
        });

        let earliest = self.next_rotation().into_iter().chain(pending_since).min();
        earliest.filter(|since| *since <= now)
    }
}
