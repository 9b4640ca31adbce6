//! Retries of a credential request whose first attempt was interrupted by a change of leader.
//!
//! The retry's transaction also revokes the first attempt's lease, so that attempt can no longer be
//! confirmed. Its external call may still take effect, so its revocation keeps waiting for the
//! creation deadline.

use tenure_core::{
    dedupe::DedupeError,
    lease::credential::{self, CreationOutcome},
    state::IssueAttempt,
    token,
};
use tonic::Code;

use super::{CallResponse, Planned};
use crate::{error::Error, random::SystemRandom};

/// Adds the abandonment of the `old` attempt to the plan of a retry, whose own attempt is `new`.
///
/// # Errors
/// The retry's error, or [`DedupeError::Pending`] if it has to wait until the old attempt expires.
pub(super) fn replace(
    context: token::Context<'_>,
    old: &IssueAttempt,
    new: Option<&IssueAttempt>,
    retry: Result<Planned<CallResponse>, Error>,
) -> Result<Planned<CallResponse>, Error> {
    let retry = retry.map_err(|error| match error.code {
        // The old attempt counts against lease quotas until it has been cleaned up.
        Code::ResourceExhausted => DedupeError::Pending.into(),
        _ => error,
    })?;
    // Cleaning up the old attempt would drop a new user of the same name.
    if new.is_some_and(|new| new.username.eq_ignore_ascii_case(&old.username)) {
        return Err(DedupeError::Pending.into());
    }
    let outcome = CreationOutcome::Interrupted;
    let mut txn = credential::abandon(context, &old.lease, outcome, &mut SystemRandom)?;
    txn.append(retry.txn);
    Ok(Planned {
        txn,
        response: retry.response,
    })
}
