//! Executes one attempt to rotate a password, and commits its outcome.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tenure_backends::{
    database::{DatabaseOperation, DatabaseOutcome},
    finish_rotation,
    follow_up::{FinishedAttempt, Rotation, RotationOutcome, RotationStatus},
};
use tenure_core::{lease::credential::ChangeOutcome, types::limits::CREDENTIAL_ISSUE_MS_MAX};
use tenure_edge::listen::Applied;
use tokio::time::Instant;
use tonic::Code;

use crate::{
    effects::{
        credentials::{CredentialManager, TxnPlanner, commit},
        driver::PasswordUpdate,
    },
    error::Error,
    limits::{DATABASE_ISSUE_BEGIN_MS_MAX, DATABASE_STATEMENT_MS_MAX},
    reason,
    state::State,
};

/// The time reserved for the commit that records an attempt's outcome.
const FINAL_COMMIT_MS: u64 = 2_000;

/// Sets the new password in the external system, and commits which password is now in effect.
///
/// # Errors
/// The new password is not in effect, or the outcome is unknown.
pub async fn rotate(
    state: &State,
    credentials: &CredentialManager,
    rotation: &Rotation,
) -> Result<(), Error> {
    let result = attempt(state, credentials, rotation).await;
    if result.is_err() {
        credentials.rotations.count_failure();
    }

    result
}

async fn attempt(
    state: &State,
    credentials: &CredentialManager,
    rotation: &Rotation,
) -> Result<(), Error> {
    let node = &state.node;
    let server = &rotation.call.server;
    let driver = credentials
        .drivers
        .database(server)
        .map_err(Error::internal)?;

    // A rotation attempt has the same time limits as issuing a credential: one for starting the
    // statements, and one for the whole attempt.
    let start_deadline_ms = rotation.started_at.get() + DATABASE_ISSUE_BEGIN_MS_MAX;
    // Send the statements only while this node is active and the start deadline has not passed.
    // Otherwise another node may have resumed the rotation.
    let may_start = || node.is_active() && node.cluster_time_ms() <= start_deadline_ms;

    // The attempt, including the verification logins, must finish before another attempt may start.
    let attempt_deadline = rotation
        .started_at
        .get()
        .saturating_add(CREDENTIAL_ISSUE_MS_MAX - FINAL_COMMIT_MS);
    let attempt_deadline = Instant::now()
        + Duration::from_millis(attempt_deadline.saturating_sub(node.cluster_time_ms()));
    let statement_deadline =
        Instant::now() + Duration::from_millis(DATABASE_STATEMENT_MS_MAX + 2_000);

    // There are no statements if the operation is `LogIn`. Such an attempt sets no password, and
    // only determines the outcome of an earlier attempt.
    let statements = rotation.call.operation.statements();
    let to_update = if rotation.target.is_root {
        PasswordUpdate::Admin
    } else {
        PasswordUpdate::StaticRole
    };
    let update = statements.map(to_update);
    let (result, statement_outcome) = driver
        .set_password(server, update, &may_start, statement_deadline)
        .await;
    let is_done = matches!(
        result,
        DatabaseOutcome::Done | DatabaseOutcome::PartlyDone(_)
    );
    let is_incomplete_switch = matches!(result, DatabaseOutcome::PartlyDone(_))
        && rotation.status_if_interrupted == RotationStatus::SwitchPending;

    // `probes` is set if only logging in with the old and the new password can show which one is in
    // effect.
    let outcome = match (&rotation.probes, statement_outcome) {
        (_, ChangeOutcome::NoEffect) => RotationOutcome::NotApplied,
        (_, ChangeOutcome::Interrupted) => RotationOutcome::Pending,
        // The statements that did not run may be needed for a login, so do not switch users yet.
        (None, ChangeOutcome::Finished) if is_incomplete_switch => RotationOutcome::Unknown,
        (None, ChangeOutcome::Finished) if is_done => RotationOutcome::Changed,
        (None, ChangeOutcome::Finished) => RotationOutcome::NotApplied,
        (Some(probes), ChangeOutcome::Finished) => {
            let accepts_new = driver.accepts_password(&probes.new, attempt_deadline).await;
            let accepts_old = driver.accepts_password(&probes.old, attempt_deadline).await;
            let was_set = is_done && rotation.call.operation != DatabaseOperation::LogIn;
            verified_outcome(was_set, accepts_old, accepts_new)
        }
    };

    let failure = to_caller_result(rotation, result, outcome).err();
    let finished = FinishedAttempt {
        target: &rotation.target,
        started_at: rotation.started_at,
        outcome,
        error: failure.as_ref().map(|error| error.message.as_str()),
    };
    let status = record_outcome(state, rotation, finished).await?;

    match failure {
        None => Ok(()),
        Some(error) if outcome == RotationOutcome::Changed => Err(error),
        Some(error) => Err(with_status(error, status)),
    }
}

/// Adds to the error of a failed attempt whether the password may still change.
pub fn with_status(mut error: Error, status: RotationStatus) -> Error {
    error.message = format!("{}; {status}", error.message);
    if status.may_be_applied() {
        error.applied = Applied::Maybe;
    }

    error
}

/// Commits an attempt's outcome, together with the idempotency record of its request.
async fn record_outcome(
    state: &State,
    rotation: &Rotation,
    attempt: FinishedAttempt<'_>,
) -> Result<RotationStatus, Error> {
    let is_success = attempt.outcome == RotationOutcome::Changed && attempt.error.is_none();
    let status = Mutex::new(None);
    let finish: TxnPlanner<'_> = &|context, random| {
        let (txn, recorded) = finish_rotation(context, attempt, random)?.unzip();
        *status.lock().unwrap_or_else(PoisonError::into_inner) = recorded;
        let mut txn = txn.unwrap_or_default();

        // If this attempt ends the rotation, it also responds for an interrupted request.
        let has_ended = recorded.is_some_and(|status| !status.may_be_applied());
        let own = rotation.request.as_ref();
        let linked = if has_ended {
            rotation
                .work_link(context.view)
                .take(context.view, &mut txn)?
        } else {
            None
        };
        let linked = linked.filter(|linked| own.is_none_or(|own| !own.is_same_as(linked)));

        for request in own.into_iter().chain(&linked) {
            if is_success && has_ended {
                let result = request.response.clone();
                request.finish(context.view, &mut txn, result, context.now, random)?;
            } else {
                request.abandon(context.view, &mut txn)?;
            }
        }

        Ok(txn)
    };

    let unrecorded = |error| with_status(error, rotation.status_if_interrupted);
    let committed = commit(state, finish).await;
    committed.map_err(Error::after_commit).map_err(unrecorded)?;

    let status = status.into_inner().unwrap_or_else(PoisonError::into_inner);
    status.ok_or_else(|| {
        let message = "the password rotation timed out";
        unrecorded(Error::new(
            Code::FailedPrecondition,
            "ROTATION_PENDING",
            message,
        ))
    })
}

/// Converts the database's response and the recorded outcome into the result for the caller.
fn to_caller_result(
    rotation: &Rotation,
    result: DatabaseOutcome,
    outcome: RotationOutcome,
) -> Result<(), Error> {
    match result {
        DatabaseOutcome::PartlyDone(problem)
            if rotation.status_if_interrupted != RotationStatus::SwitchPending =>
        {
            Err(rejection(&format!(
                "{problem}; an earlier statement has changed the password, and Tenure has stored it"
            )))
        }
        _ if outcome == RotationOutcome::Changed => Ok(()),
        DatabaseOutcome::Done if rotation.call.operation != DatabaseOperation::LogIn => {
            Err(rejection("failed to log in with the new password"))
        }
        result => to_result(result),
    }
}

/// Converts a database's failure into an error.
pub(super) fn to_result(outcome: DatabaseOutcome) -> Result<(), Error> {
    match outcome {
        DatabaseOutcome::Done => Ok(()),
        DatabaseOutcome::Refused(problem) | DatabaseOutcome::PartlyDone(problem) => {
            Err(rejection(&problem))
        }
        DatabaseOutcome::Unreachable(problem) => {
            let message = format!("failed to reach the external system: {problem}");
            Err(Error::new(
                Code::Unavailable,
                reason::SYSTEM_UNREACHABLE,
                message,
            ))
        }
    }
}

fn rejection(problem: &str) -> Error {
    let message = format!("the external system rejected the request: {problem}");
    Error::new(Code::FailedPrecondition, "SYSTEM_REFUSED", message)
}

/// Determines which password is in effect, from whether the database accepts the old and the new
/// one, and whether this attempt set the new one. A database that requires no password accepts
/// both.
fn verified_outcome(
    was_set: bool,
    accepts_old: Option<bool>,
    accepts_new: Option<bool>,
) -> RotationOutcome {
    match (accepts_old, accepts_new) {
        (_, Some(true)) if was_set => RotationOutcome::Changed,
        // The new password was set but could not be verified: a connection pooler may use its own
        // password list, and a replica may lag.
        _ if was_set => RotationOutcome::Unverified,
        (Some(false), Some(true)) => RotationOutcome::Changed,
        (Some(true), Some(false)) => RotationOutcome::Unchanged,
        _ => RotationOutcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A password that the database reported as set is kept even if only the old one can log in.
    #[test]
    fn no_password_is_discarded_until_the_other_is_verified() {
        let (yes, no) = (Some(true), Some(false));
        for (was_set, accepts_old, accepts_new, expected) in [
            (true, no, yes, RotationOutcome::Changed),
            (true, yes, no, RotationOutcome::Unverified),
            (true, no, None, RotationOutcome::Unverified),
            (true, no, no, RotationOutcome::Unverified),
            (true, yes, yes, RotationOutcome::Changed),
            (false, yes, no, RotationOutcome::Unchanged),
            (false, yes, yes, RotationOutcome::Unknown),
            (false, no, yes, RotationOutcome::Changed),
            (false, yes, None, RotationOutcome::Unknown),
        ] {
            assert_eq!(
                verified_outcome(was_set, accepts_old, accepts_new),
                expected,
                "{was_set} {accepts_old:?} {accepts_new:?}"
            );
        }
    }
}
