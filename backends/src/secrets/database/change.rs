//! The state of a password rotation, for a connection or a static role. The new password is
//! committed before it is sent to the database, and the old one is stored until it is known which
//! is in effect.
//!
//! Tenure logs in with a connection's password, so it must never lose the valid one: a resumed rotation
//! sets the same new password. A static role's new password is not served before the rotation has
//! succeeded, so each attempt generates another one. A database with a password history would reject
//! every repetition.

use tenure_backoff::Backoff;
use tenure_core::{
    request_error::RequestError,
    token::ErrorKind,
    types::{Secret, UnixMillis, limits::CREDENTIAL_ISSUE_MS_MAX},
};

use super::{connection::Connection, statement_list};
use crate::{
    database::Statements,
    follow_up::RotationOutcome,
    limits::{ROTATION_RETRY_MS_MAX, ROTATION_RETRY_MS_MIN},
};

/// An unfinished password rotation.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct PasswordChange {
    /// The new password.
    #[prost(string, tag = "1")]
    pub new_password: String,
    /// Until this time the current attempt may still take effect, so no other may start. 0 if no
    /// attempt is in progress.
    #[prost(uint64, tag = "2")]
    in_flight_until_ms: u64,
    /// Whether an earlier attempt may have taken effect.
    #[prost(bool, tag = "3")]
    has_earlier_attempt: bool,
    /// The number of consecutive failed attempts.
    #[prost(uint32, tag = "4")]
    failures: u32,
    /// When to retry automatically.
    #[prost(uint64, tag = "5")]
    retry_at_ms: u64,
    /// Whether the database confirmed that it set the new password. If so, the new password is kept
    /// even if the old one still works: a connection pooler may have its own user list, and a
    /// replica may lag.
    #[prost(bool, tag = "6")]
    is_confirmed_by_database: bool,
}

impl PasswordChange {
    /// Starts an attempt and returns the new password. It is generated unless an earlier attempt
    /// already has one.
    ///
    /// # Errors
    /// Fails if an attempt is in progress.
    pub fn begin(
        change: &mut Option<Self>,
        now: UnixMillis,
        generate: impl FnOnce() -> Result<Secret<String>, RequestError>,
    ) -> Result<Secret<String>, RequestError> {
        if change
            .as_ref()
            .is_some_and(|change| change.is_in_flight(now))
        {
            return Err(rotation_pending_error());
        }

        let mut attempt = match change.take() {
            Some(existing) if !existing.new_password.is_empty() => Self {
                has_earlier_attempt: true,
                ..existing
            },
            previous => Self {
                new_password: generate()?.expose().clone(),
                has_earlier_attempt: false,
                ..previous.unwrap_or_default()
            },
        };
        attempt.in_flight_until_ms = now.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX).get();

        let new_password = Secret::new(attempt.new_password.clone());
        *change = Some(attempt);
        Ok(new_password)
    }

    /// Like [`Self::begin`], but replaces the password of an earlier attempt. If none can be generated,
    /// that password is sent again, because it may be the only way to a known one.
    pub fn begin_with_new_password(
        change: &mut Option<Self>,
        now: UnixMillis,
        generated: Result<Secret<String>, RequestError>,
    ) -> Result<Secret<String>, RequestError> {
        let replacement = generated.as_ref().ok().cloned();
        let begun = Self::begin(change, now, || generated)?;

        let new_password = replacement.unwrap_or(begun);
        if let Some(attempt) = change {
            attempt.new_password.clone_from(new_password.expose());
        }
        Ok(new_password)
    }

    /// Returns whether an attempt may still take effect.
    pub fn is_in_flight(&self, now: UnixMillis) -> bool {
        now.get() < self.in_flight_until_ms
    }

    /// Returns whether the outcome of the attempt that started at `started_at` may still be
    /// recorded. That is true only for the latest attempt while it is in flight; afterwards,
    /// another attempt may have started or the connection may have changed.
    pub fn is_current_attempt(&self, started_at: UnixMillis, now: UnixMillis) -> bool {
        let until = started_at.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        self.is_in_flight(now) && self.in_flight_until_ms == until.get()
    }

    /// Returns whether an automatic retry is due.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        !self.is_in_flight(now) && self.retry_at_ms <= now.get()
    }

    /// Returns the time since which the rotation has been waiting for its next attempt.
    pub fn waiting_since(&self) -> UnixMillis {
        UnixMillis::new(self.in_flight_until_ms.max(self.retry_at_ms))
    }

    /// Returns whether this is the first attempt.
    pub fn is_first_attempt(&self) -> bool {
        !self.has_earlier_attempt
    }

    /// Records the outcome of an attempt.
    pub fn record_outcome(
        change: &mut Option<Self>,
        password: &mut String,
        outcome: RotationOutcome,
        now: UnixMillis,
    ) {
        let Some(mut existing) = change.take() else {
            return;
        };

        match outcome {
            RotationOutcome::Changed => *password = existing.new_password,
            RotationOutcome::Unchanged if !existing.is_confirmed_by_database => {}
            RotationOutcome::NotApplied if existing.is_first_attempt() => {}
            RotationOutcome::Pending => *change = Some(existing),
            RotationOutcome::Unchanged
            | RotationOutcome::NotApplied
            | RotationOutcome::Unverified
            | RotationOutcome::Unknown => {
                existing.is_confirmed_by_database |= outcome == RotationOutcome::Unverified;
                existing.in_flight_until_ms = 0;
                existing.has_earlier_attempt = true;
                existing.retry_at_ms = now.saturating_add_ms(backoff_ms(existing.failures)).get();
                existing.failures = existing.failures.saturating_add(1);
                *change = Some(existing);
            }
        }
    }
}

fn backoff_ms(failures: u32) -> u64 {
    let backoff = Backoff::from_millis(ROTATION_RETRY_MS_MIN, ROTATION_RETRY_MS_MAX, 0);
    u64::try_from(backoff.step(failures).as_millis()).unwrap_or(u64::MAX)
}

/// Returns the error for a rotation in progress.
pub(super) fn rotation_pending_error() -> RequestError {
    RequestError::new(
        ErrorKind::FailedPrecondition,
        "ROTATION_PENDING",
        "a password rotation is in progress; try again shortly",
    )
}

/// Rejects custom statements that cannot set the new password. With a mistyped placeholder, the
/// database would make that text the password.
fn check_sets_password(templates: &[String]) -> Result<(), RequestError> {
    let statements = statement_list::decode(templates);
    if statements.is_empty() || statements.iter().any(|sql| sql.contains("{{password}}")) {
        return Ok(());
    }

    Err(RequestError::invalid(
        "the rotation statements do not contain {{password}}",
    ))
}

/// Like [`check_sets_password`], and also rejects any other mistyped placeholder.
pub(super) fn check_new_statements(templates: &[String]) -> Result<(), RequestError> {
    check_sets_password(templates)?;

    for sql in statement_list::decode(templates) {
        let mut names = sql
            .split("{{")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("}}")?.0));
        if names.any(is_unknown_placeholder) {
            return Err(RequestError::invalid(
                "the rotation statements have an unknown placeholder; write exactly {{name}} and {{password}}",
            ));
        }
    }

    Ok(())
}

/// Returns false for other text in double braces, such as an array of numbers.
fn is_unknown_placeholder(name: &str) -> bool {
    let is_word = name
        .chars()
        .all(|c| c.is_ascii_alphabetic() || " ._".contains(c));
    is_word && !["", "name", "username", "password", "expiration"].contains(&name)
}

/// Returns the statements that set a user's password.
///
/// # Errors
/// Fails if the user name is not safe to substitute into SQL, or the statements set no password.
pub(super) fn set_password(
    connection: &Connection,
    (templates, name): (&[String], &str),
    password: Secret<String>,
) -> Result<Statements, RequestError> {
    connection
        .plugin()
        .check_username(name)
        .map_err(|problem| RequestError::argument("username", problem))?;
    check_sets_password(templates)?;

    Ok(Statements {
        templates: statement_list::decode(templates),
        name: name.to_owned(),
        password: Some(password),
        sends_plaintext_password: connection.sends_plaintext_password,
        ttl: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis::new(1_000_000);

    fn begin(change: &mut Option<PasswordChange>, now: UnixMillis, generated: &str) -> String {
        let new_password =
            PasswordChange::begin(change, now, || Ok(Secret::new(generated.to_owned())));
        new_password.map_or_else(
            |error| error.reason.to_owned(),
            |new_password| new_password.expose().clone(),
        )
    }

    /// A resumed rotation of a connection must not generate a new password, because the database
    /// may already have the earlier one.
    #[test]
    fn resumed_rotation_sets_same_password() {
        let (mut change, mut password) = (None, "old".to_owned());
        assert_eq!(begin(&mut change, NOW, "a"), "a");
        // The outcome is unknown, and the attempt may still take effect.
        let record_outcome = |change: &mut _, password: &mut _, outcome| {
            PasswordChange::record_outcome(change, password, outcome, NOW);
        };
        record_outcome(&mut change, &mut password, RotationOutcome::Pending);
        assert_eq!(begin(&mut change, NOW, "b"), "ROTATION_PENDING");
        let later = NOW.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        assert_eq!(begin(&mut change, later, "b"), "a");
        // The second attempt changes nothing, but the first may have.
        record_outcome(&mut change, &mut password, RotationOutcome::NotApplied);
        let existing = change.as_ref().unwrap();
        assert!(existing.new_password == "a" && password == "old" && !existing.is_due(NOW));
        assert!(existing.is_due(NOW.saturating_add_ms(ROTATION_RETRY_MS_MIN)));
        assert_eq!(begin(&mut change, later, "b"), "a");
        record_outcome(&mut change, &mut password, RotationOutcome::Changed);
        assert!(change.is_none() && password == "a");
    }

    /// A connection pooler may keep accepting only the old password.
    #[test]
    fn confirmed_password_is_kept_until_verified() {
        let (mut change, mut password) = (None, "old".to_owned());
        begin(&mut change, NOW, "a");
        for outcome in [RotationOutcome::Unverified, RotationOutcome::Unchanged] {
            PasswordChange::record_outcome(&mut change, &mut password, outcome, NOW);
            assert_eq!(begin(&mut change, NOW, "b"), "a", "{outcome:?}");
        }
        PasswordChange::record_outcome(&mut change, &mut password, RotationOutcome::Changed, NOW);
        assert!(change.is_none() && password == "a");
    }

    #[test]
    fn ineffective_first_attempt_leaves_no_state() {
        for outcome in [RotationOutcome::NotApplied, RotationOutcome::Unchanged] {
            let (mut change, mut password) = (None, "old".to_owned());
            begin(&mut change, NOW, "a");
            PasswordChange::record_outcome(&mut change, &mut password, outcome, NOW);
            assert!(change.is_none() && password == "old", "{outcome:?}");
        }
        assert_eq!(backoff_ms(0), ROTATION_RETRY_MS_MIN);
        assert_eq!(backoff_ms(200), ROTATION_RETRY_MS_MAX);
    }
}
