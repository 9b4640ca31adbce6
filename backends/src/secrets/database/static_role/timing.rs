//! Decides when a static role's password is rotated.

use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{StaticRole, schedule::next_occurrence};
use crate::{
    declare::Declared,
    limits::{
        ALTERNATION_PAUSE_SECONDS, ROTATION_WINDOW_SECONDS_MIN, STATIC_ROLE_PERIOD_SECONDS_MIN,
    },
    request::Request,
};

impl StaticRole {
    /// Applies a write, in which a period and a schedule replace each other. A write that repeats
    /// the stored settings does not move the next rotation.
    pub(super) fn update_settings(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let old_schedule = self.rotation_schedule.clone();
        let was_disabled = self.disable_automated_rotation;

        // Clear the setting that is replaced, so that both remain only if the request has both.
        if request.value_or_default::<u64>(&Self::FIELD.rotation_period)? > 0 {
            self.rotation_schedule.clear();
            self.rotation_window = 0;
        }
        if !request
            .value_or_default::<String>(&Self::FIELD.rotation_schedule)?
            .is_empty()
        {
            self.rotation_period = 0;
        }

        self.update(request)?;

        if self.rotation_schedule != old_schedule || self.disable_automated_rotation != was_disabled
        {
            self.restart_schedule(request.context.now);
        }

        Ok(())
    }

    /// Validates the settings that decide when the password is rotated.
    pub(super) fn check_timing(&self) -> Result<(), RequestError> {
        let has_schedule = !self.rotation_schedule.is_empty();
        let (period, window) = (Self::FIELD.rotation_period, Self::FIELD.rotation_window);

        let (field, problem) = if has_schedule && self.rotation_period > 0 {
            (
                period,
                "cannot be combined with rotation_schedule".to_owned(),
            )
        } else if !has_schedule && self.rotation_period == 0 && !self.disable_automated_rotation {
            let problem =
                "is required, unless rotation_schedule or disable_automated_rotation is set";
            (period, problem.to_owned())
        } else if (1..STATIC_ROLE_PERIOD_SECONDS_MIN).contains(&self.rotation_period) {
            (
                period,
                format!("must be at least {STATIC_ROLE_PERIOD_SECONDS_MIN} seconds"),
            )
        } else if !has_schedule && self.rotation_window > 0 {
            (window, "requires rotation_schedule".to_owned())
        } else if (1..ROTATION_WINDOW_SECONDS_MIN).contains(&self.rotation_window) {
            (
                window,
                format!("must be at least {ROTATION_WINDOW_SECONDS_MIN} seconds"),
            )
        } else {
            return Ok(());
        };

        Err(RequestError::argument(field.name, problem))
    }

    /// Makes the schedule's next occurrence the time of the next rotation.
    pub(super) fn restart_schedule(&mut self, now: UnixMillis) {
        let next = next_occurrence(&self.rotation_schedule, now);
        self.scheduled_ms = next.map_or(0, UnixMillis::get);
    }

    /// Returns when the served password should be or should have been replaced.
    fn planned_rotation(&self) -> Option<UnixMillis> {
        if self.password.is_empty() || self.disable_automated_rotation {
            return None;
        }

        let last = UnixMillis::new(self.last_rotation_ms);
        let scheduled = UnixMillis::new(self.scheduled_ms);

        Some(match self.rotation_period {
            // A requested rotation may have switched users just before the occurrence.
            0 if self.has_two_users() => {
                scheduled.max(last.saturating_add_ms(ALTERNATION_PAUSE_SECONDS * 1_000))
            }
            0 => scheduled,
            seconds => last.saturating_add_ms(seconds.saturating_mul(1_000)),
        })
    }

    /// Returns when the next automatic rotation starts. The time is in the past if it is due.
    pub(super) fn next_rotation(&self, now: UnixMillis) -> Option<UnixMillis> {
        let planned = self.planned_rotation()?;
        let window_ms = self.rotation_window.saturating_mul(1_000);
        let window_end = UnixMillis::new(self.scheduled_ms).saturating_add_ms(window_ms);
        if window_ms == 0 || now < window_end {
            return Some(planned);
        }

        // The window was missed. Find the first occurrence whose window has not closed.
        next_occurrence(
            &self.rotation_schedule,
            UnixMillis::new(now.get() - window_ms),
        )
    }

    /// Returns whether the settings call for a rotation now.
    pub(super) fn needs_rotation(&self, now: UnixMillis) -> bool {
        self.next_rotation(now).is_some_and(|next| next <= now)
    }

    /// Returns whether an automatic attempt should start. A pending rotation is completed whatever
    /// the settings say, because the database may already have the new password.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        let may_retry = self.change.as_ref().is_none_or(|change| change.is_due(now));

        may_retry && (self.is_pending() || self.needs_rotation(now))
    }

    /// Returns the time since which a planned or pending rotation has not completed. A missed
    /// window does not reset it.
    pub fn overdue_since(&self, now: UnixMillis) -> Option<UnixMillis> {
        let change = self.change.as_ref().filter(|_| self.is_pending());
        let pending_since = change.map(|change| match self.pending_since_ms {
            0 => change.waiting_since(),
            stored => UnixMillis::new(stored),
        });

        let earliest = self
            .planned_rotation()
            .into_iter()
            .chain(pending_since)
            .min();
        earliest.filter(|since| *since <= now)
    }
}
