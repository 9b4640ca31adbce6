//! Commits that the node makes outside the request pipeline, such as from background tasks.

use tenure_core::state::{Txn, View};
use tenure_raft::batch::SubmitError;
use tokio::time::Instant;

use super::{Backoff, Pinned, State, Unsealed, transaction};
use crate::error::Error;

impl State {
    /// Commits the transaction that `plan` returns, and plans again after each conflict. Returns
    /// `false` if there was nothing to write. That result, like an error from `plan`, could be due
    /// to a stale state, so it is returned only after `plan` has run on a state that includes every
    /// acknowledged write.
    ///
    /// # Errors
    /// `plan` fails, or the commit does not succeed before the deadline.
    pub(crate) async fn commit(
        &self,
        deadline: Instant,
        mut plan: impl FnMut(&Pinned, &View<'_>, &Unsealed) -> Result<Option<Txn>, Error>,
    ) -> Result<bool, Error> {
        let (mut needs_quorum_read, mut backoff) = (false, Backoff::default());
        // The loop ends by the deadline, because `pin` checks it.
        loop {
            let txn = {
                let pinned = self.pin(needs_quorum_read, deadline).await?;
                let keys = self.keys.get().ok_or_else(Error::sealed)?;
                let view = View::new(&pinned.state, &keys.barrier);
                match plan(&pinned, &view, &keys) {
                    Ok(Some(txn)) => transaction(view.into_reads(), txn, &keys.barrier)?,
                    outcome if needs_quorum_read => return outcome.map(|_| false),
                    _ => {
                        needs_quorum_read = true;
                        continue;
                    }
                }
            };
            match self.node.submit(txn, deadline).await {
                Ok(_) => return Ok(true),
                Err(error) if is_retryable(&error) => backoff.wait(deadline).await,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Returns whether the same commit may succeed later. Overload must not prevent writes such as a
/// user lockout.
fn is_retryable(error: &SubmitError) -> bool {
    matches!(error, SubmitError::Conflict | SubmitError::Overloaded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_conflicts_and_overload_are_retried() {
        assert!(is_retryable(&SubmitError::Conflict) && is_retryable(&SubmitError::Overloaded));
        assert!(
            !is_retryable(&SubmitError::NotActive) && !is_retryable(&SubmitError::MaybeApplied)
        );
    }
}
