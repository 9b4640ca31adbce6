//! Commits that the node makes outside the request pipeline, such as from background tasks.

use tenure_core::{
    state::{Txn, View},
    token::Context,
};
use tenure_raft::batch::SubmitError;
use tokio::time::Instant;

use super::{ConflictRetries, Prepared, State, Submitter};
use crate::error::Error;

impl State {
    /// Commits the transaction that `plan` returns, and plans again after each conflict. Returns
    /// `false` if there was nothing to write. That result, like an error from `plan`, could be due
    /// to a stale state, so it is returned only after `plan` has run on a state that includes every
    /// acknowledged write. After a conflict, `plan` may run on uncommitted writes.
    ///
    /// # Errors
    /// `plan` fails, or the commit does not succeed before the deadline.
    pub(crate) async fn commit(
        &self,
        deadline: Instant,
        mut plan: impl FnMut(Context<'_>) -> Result<Option<Txn>, Error>,
    ) -> Result<bool, Error> {
        let mut submitter = Submitter::new(self, None, deadline);
        let mut needs_quorum_read = false;
        let mut on_latest_state = false;
        let mut overload_backoff = ConflictRetries::default();

        // The loop ends by the deadline, because `pin` checks it.
        loop {
            let (prepared, basis) = {
                let pinned = if on_latest_state {
                    submitter.pin_latest().await?
                } else {
                    self.pin(needs_quorum_read, deadline).await?
                };
                let keys = self.keys.get().ok_or_else(Error::sealed)?;
                let view = View::root(&pinned.state, &keys.barrier);
                let outcome = plan(pinned.context(&view, &keys, &self.ttl.load(), &(), None));

                let reads = view.into_reads();
                let basis = pinned.state.0.basis();
                let prepared = match outcome {
                    Ok(Some(txn)) => Some(Prepared::new(reads, txn, basis, &keys.barrier)?),
                    outcome if needs_quorum_read && !on_latest_state => {
                        return outcome.map(|_| false);
                    }
                    _ => None,
                };
                (prepared, basis)
            };

            let Some(prepared) = prepared else {
                submitter.discard(basis).await;
                (needs_quorum_read, on_latest_state) = (true, false);
                continue;
            };

            match submitter.submit(prepared).await {
                Ok(_) => return Ok(true),
                Err(SubmitError::Conflict) => on_latest_state = true,
                // Overload must not prevent writes such as a user lockout.
                Err(SubmitError::Overloaded) => overload_backoff.wait(deadline).await,
                Err(error) => return Err(error.into()),
            }
        }
    }
}
