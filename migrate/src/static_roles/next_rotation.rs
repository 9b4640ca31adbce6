//! Finds when the source next rotates a static role, which invalidates the adopted password.

use std::time::{Duration, UNIX_EPOCH};

use prost_types::Timestamp;
use serde_json::Value;
use tenure_core::types::UnixMillis;

use super::role::StaticRole;
use crate::compare::{is_set, text};

/// The largest difference between a TTL and a period's end that rounding and latency explain.
const TTL_ERROR_SECONDS_MAX: u64 = 5;
/// The last second that RFC 3339 can express.
const UNIX_SECONDS_MAX: u64 = 253_402_300_799;

/// The source's next rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRotation {
    /// At this Unix time, in seconds.
    At(u64),
    /// It is overdue or in progress.
    Due,
    NotPlanned,
    Unknown,
}

impl NextRotation {
    /// `now` is the Unix time, in seconds, at which the role's credentials were read.
    pub fn for_role(role: &StaticRole, now: u64) -> Self {
        let settings = &role.settings;
        if is_set(settings, "rotation_pending") {
            return Self::Due;
        }
        if !role.rotates_automatically() {
            return Self::NotPlanned;
        }

        let time = |name| {
            let seconds = UnixMillis::from_rfc3339(text(settings, name))?.as_seconds();
            // Vault returns the year 1 for a role that it has never rotated.
            (seconds > 0).then_some(seconds)
        };
        let period = settings.get("rotation_period").and_then(Value::as_u64);
        let period_end = time("last_vault_rotation")
            .zip(period.filter(|_| !is_set(settings, "rotation_schedule")))
            .filter(|(_, period)| *period > 0)
            .map(|(last, period)| last.saturating_add(period));
        let ttl = role.credentials.get("ttl").and_then(Value::as_i64);
        let ttl_end = ttl.map(|ttl| now.saturating_add_signed(ttl));

        // The period's end is the same in every run, but only the TTL shows a rescheduled rotation.
        let period_end = period_end.filter(|end| {
            ttl_end.is_none_or(|ttl_end| ttl_end.abs_diff(*end) <= TTL_ERROR_SECONDS_MAX)
        });

        match time("next_vault_rotation").or(period_end).or(ttl_end) {
            Some(at) if at <= now || ttl.is_some_and(|ttl| ttl <= 0) => Self::Due,
            Some(at) => Self::At(at.min(UNIX_SECONDS_MAX)),
            None => Self::Unknown,
        }
    }

    /// Returns the problem and the remedy for the report.
    pub fn finding(self) -> (String, &'static str) {
        let postpone = "Postpone that rotation, and run the migration again before you move the \
            role's clients.";

        match self {
            Self::At(seconds) => {
                let time = Timestamp::from(UNIX_EPOCH + Duration::from_secs(seconds));
                (
                    format!(
                        "The source next rotates the password at {time}. The copy works until then."
                    ),
                    "Finish the handover before then, or postpone that rotation. After a rotation, \
                     run the migration again.",
                )
            }
            Self::Due => (
                "The source's rotation is due or in progress, so the copy can stop working at any \
                 moment."
                    .to_owned(),
                postpone,
            ),
            Self::Unknown => (
                "The time of the source's next rotation is unknown. The copy works until that \
                 rotation."
                    .to_owned(),
                postpone,
            ),
            Self::NotPlanned => (
                "The source plans no rotation. The copy works until one is requested there."
                    .to_owned(),
                "Do not call rotate-role on the source, or run the migration again afterwards.",
            ),
        }
    }
}
