//! The state of a password rotation, for a connection or a static role. The new password is
//! committed before it is sent to the database, and the old one is stored until it is known which
//! is in effect. An interruption therefore never loses the valid password, and a resumed rotation
//! sets the same new password.

use tenure_core::{
    refusal::Refusal,
    token::ErrorKind,
    types::{Secret, UnixMillis, limits::CREDENTIAL_ISSUE_MS_MAX},
};

use super::{statement_list, username};
use crate::{
    follow_up::RotationOutcome,
    limits::{ROTATION_RETRY_MS_MAX, ROTATION_RETRY_MS_MIN},
    postgres::Statements,
};

/// The default rotation statement.
const ROTATE: &str = r#"ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'"#;

/// An unfinished password rotation.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct PasswordChange {
    /// The new password.
    #[prost(string, tag = "1")]
    pub next: String,
    /// Until this time the current attempt may still take effect, so no other may start. 0 if no
    /// attempt is in progress.
    #[prost(uint64, tag = "2")]
    unsettled_until_ms: u64,
    /// Whether an earlier attempt may have taken effect.
    #[prost(bool, tag = "3")]
    is_repeated: bool,
    /// The number of consecutive failed attempts.
    #[prost(uint32, tag = "4")]
    failures: u32,
    /// When to retry automatically.
    #[prost(uint64, tag = "5")]
    retry_ms: u64,
    /// Whether the database confirmed that it set the new password. If so, the new password is kept
    /// even if the old one still works: a pooler may have its own user list, and a replica may lag.
    #[prost(bool, tag = "6")]
    is_set: bool,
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
        draw: impl FnOnce() -> Result<Secret<String>, Refusal>,
    ) -> Result<Secret<String>, Refusal> {
        if change
            .as_ref()
            .is_some_and(|change| change.is_unsettled(now))
        {
            return Err(pending());
        }
        let mut begun = match change.take() {
            Some(known) if !known.next.is_empty() => Self {
                is_repeated: true,
                ..known
            },
            refused => Self {
                next: draw()?.expose().clone(),
                is_repeated: false,
                ..refused.unwrap_or_default()
            },
        };
        begun.unsettled_until_ms = now.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX).get();
        let next = Secret::new(begun.next.clone());
        *change = Some(begun);
        Ok(next)
    }

    /// Returns whether an attempt may still take effect.
    pub fn is_unsettled(&self, now: UnixMillis) -> bool {
        now.get() < self.unsettled_until_ms
    }

    /// Returns whether the outcome of the attempt that started at `started_at` may still be
    /// recorded. That holds only for the latest attempt while it is unsettled; afterwards, another
    /// attempt may have started or the connection may have changed.
    pub fn is_of(&self, began: UnixMillis, now: UnixMillis) -> bool {
        let until = began.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        self.is_unsettled(now) && self.unsettled_until_ms == until.get()
    }

    /// Returns whether an automatic retry is due.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        !self.is_unsettled(now) && self.retry_ms <= now.get()
    }

    /// Returns whether this is the first attempt.
    pub fn is_first(&self) -> bool {
        !self.is_repeated
    }

    /// Records the outcome of an attempt.
    pub fn settle(
        change: &mut Option<Self>,
        password: &mut String,
        outcome: RotationOutcome,
        now: UnixMillis,
    ) {
        let Some(mut known) = change.take() else {
            return;
        };
        match outcome {
            RotationOutcome::Changed => *password = known.next,
            RotationOutcome::Unchanged if !known.is_set => {}
            RotationOutcome::Untouched if known.is_first() => {}
            RotationOutcome::Pending => *change = Some(known),
            RotationOutcome::Unchanged
            | RotationOutcome::Untouched
            | RotationOutcome::Unproven
            | RotationOutcome::Doubtful => {
                known.is_set |= outcome == RotationOutcome::Unproven;
                known.unsettled_until_ms = 0;
                known.is_repeated = true;
                known.retry_ms = now.saturating_add_ms(wait_ms(known.failures)).get();
                known.failures = known.failures.saturating_add(1);
                *change = Some(known);
            }
        }
    }
}

fn wait_ms(failures: u32) -> u64 {
    let factor = 1_u64.checked_shl(failures).unwrap_or(u64::MAX);
    ROTATION_RETRY_MS_MIN
        .saturating_mul(factor)
        .min(ROTATION_RETRY_MS_MAX)
}

/// Returns the error for a rotation in progress.
pub(super) fn pending() -> Refusal {
    Refusal::new(
        ErrorKind::FailedPrecondition,
        "ROTATION_PENDING",
        "a password rotation is in progress; try again shortly",
    )
}

/// Returns the statements that set a user's password.
///
/// # Errors
/// Fails if the user name is not safe to substitute into SQL.
pub(super) fn set_password(
    (texts, name): (&[String], &str),
    password: Secret<String>,
    is_plain: bool,
) -> Result<Statements, Refusal> {
    username::check_name(name).map_err(|problem| Refusal::argument("username", problem))?;
    let mut texts = statement_list::decode(texts);
    if texts.is_empty() {
        texts.push(ROTATE.to_owned());
    }
    Ok(Statements {
        texts,
        name: name.to_owned(),
        password: Some(password),
        is_plain,
        ttl: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis::new(1_000_000);

    fn begin(change: &mut Option<PasswordChange>, now: UnixMillis, drawn: &str) -> String {
        let next = PasswordChange::begin(change, now, || Ok(Secret::new(drawn.to_owned())));
        next.map_or_else(
            |refusal| refusal.reason.to_owned(),
            |next| next.expose().clone(),
        )
    }

    /// A resumed rotation must not generate a new password, because the database may already have
    /// the earlier one.
    #[test]
    fn whoever_goes_on_sets_the_same_password() {
        let (mut change, mut password) = (None, "old".to_owned());
        assert_eq!(begin(&mut change, NOW, "a"), "a");
        // The outcome is unknown, and the attempt may still take effect.
        let settle = |change: &mut _, password: &mut _, outcome| {
            PasswordChange::settle(change, password, outcome, NOW);
        };
        settle(&mut change, &mut password, RotationOutcome::Pending);
        assert_eq!(begin(&mut change, NOW, "b"), "ROTATION_PENDING");
        let later = NOW.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        assert_eq!(begin(&mut change, later, "b"), "a");
        // The second attempt changes nothing, but the first may have.
        settle(&mut change, &mut password, RotationOutcome::Untouched);
        let known = change.as_ref().unwrap();
        assert!(known.next == "a" && password == "old" && !known.is_due(NOW));
        assert!(known.is_due(NOW.saturating_add_ms(ROTATION_RETRY_MS_MIN)));
        assert_eq!(begin(&mut change, later, "b"), "a");
        settle(&mut change, &mut password, RotationOutcome::Changed);
        assert!(change.is_none() && password == "a");
    }

    /// A pooler may keep accepting only the old password.
    #[test]
    fn what_the_database_has_set_is_kept_until_it_is_proven() {
        let (mut change, mut password) = (None, "old".to_owned());
        begin(&mut change, NOW, "a");
        for outcome in [RotationOutcome::Unproven, RotationOutcome::Unchanged] {
            PasswordChange::settle(&mut change, &mut password, outcome, NOW);
            assert_eq!(begin(&mut change, NOW, "b"), "a", "{outcome:?}");
        }
        PasswordChange::settle(&mut change, &mut password, RotationOutcome::Changed, NOW);
        assert!(change.is_none() && password == "a");
    }

    #[test]
    fn an_attempt_that_did_nothing_leaves_nothing() {
        for outcome in [RotationOutcome::Untouched, RotationOutcome::Unchanged] {
            let (mut change, mut password) = (None, "old".to_owned());
            begin(&mut change, NOW, "a");
            PasswordChange::settle(&mut change, &mut password, outcome, NOW);
            assert!(change.is_none() && password == "old", "{outcome:?}");
        }
        assert_eq!(wait_ms(0), ROTATION_RETRY_MS_MIN);
        assert_eq!(wait_ms(200), ROTATION_RETRY_MS_MAX);
    }
}
