//! The change of a password that stays: that of a connection, or of a static role. The next one is on disk before the
//! database hears of it, and the old one is kept until it is known which of them is in force. So whatever breaks off,
//! the right one isn't lost, and whoever goes on sets the same one.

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

/// Sets a password.
const ROTATE: &str = r#"ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'"#;

/// A change that isn't over.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct PasswordChange {
    /// The next password.
    #[prost(string, tag = "1")]
    pub next: String,
    /// Until then an attempt may take effect, and nobody makes another one; 0: none is under way.
    #[prost(uint64, tag = "2")]
    unsettled_until_ms: u64,
    /// An attempt before this one may have taken effect.
    #[prost(bool, tag = "3")]
    is_repeated: bool,
    /// Attempts in a row that failed.
    #[prost(uint32, tag = "4")]
    failures: u32,
    /// When the next one is made without a caller.
    #[prost(uint64, tag = "5")]
    retry_ms: u64,
    /// The database has said that the next one is set. Then it isn't given up because the old one is still taken: a pooler
    /// may judge by a list of its own, and a replica may lag.
    #[prost(bool, tag = "6")]
    is_set: bool,
}

impl PasswordChange {
    /// Begins an attempt: the next password is drawn, unless an attempt before this one has its own.
    ///
    /// # Errors
    /// An attempt is under way.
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

    /// Whether an attempt may still take effect.
    pub fn is_unsettled(&self, now: UnixMillis) -> bool {
        now.get() < self.unsettled_until_ms
    }

    /// Whether what came of the attempt that began then may still be noted: it is the last one, and no other one may have
    /// begun since, nor may the connection have been changed.
    pub fn is_of(&self, began: UnixMillis, now: UnixMillis) -> bool {
        let until = began.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        self.is_unsettled(now) && self.unsettled_until_ms == until.get()
    }

    /// Whether it is time to go on with it without a caller.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        !self.is_unsettled(now) && self.retry_ms <= now.get()
    }

    /// Whether nobody has tried it before this attempt.
    pub fn is_first(&self) -> bool {
        !self.is_repeated
    }

    /// Takes note of what came of an attempt.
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

/// The password is being changed.
pub(super) fn pending() -> Refusal {
    Refusal::new(
        ErrorKind::FailedPrecondition,
        "ROTATION_PENDING",
        "the password is being changed: try again a little later",
    )
}

/// What sets the password of a user.
///
/// # Errors
/// Its name can't stand in statements.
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

    /// Planted bug: an attempt draws a password of its own though one before it has told the database another. Caught:
    /// "b" was to be set.
    #[test]
    fn whoever_goes_on_sets_the_same_password() {
        let (mut change, mut password) = (None, "old".to_owned());
        assert_eq!(begin(&mut change, NOW, "a"), "a");
        // Nobody knows what came of it, and it may still come.
        let settle = |change: &mut _, password: &mut _, outcome| {
            PasswordChange::settle(change, password, outcome, NOW);
        };
        settle(&mut change, &mut password, RotationOutcome::Pending);
        assert_eq!(begin(&mut change, NOW, "b"), "ROTATION_PENDING");
        let later = NOW.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
        assert_eq!(begin(&mut change, later, "b"), "a");
        // The second attempt does nothing, but the first one may have.
        settle(&mut change, &mut password, RotationOutcome::Untouched);
        let known = change.as_ref().unwrap();
        assert!(known.next == "a" && password == "old" && !known.is_due(NOW));
        assert!(known.is_due(NOW.saturating_add_ms(ROTATION_RETRY_MS_MIN)));
        assert_eq!(begin(&mut change, later, "b"), "a");
        settle(&mut change, &mut password, RotationOutcome::Changed);
        assert!(change.is_none() && password == "a");
    }

    /// A pooler may go on taking the old password alone.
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
