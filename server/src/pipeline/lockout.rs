//! User lockout. Each login attempt is counted under the name that it used, and a user with too
//! many failures is locked out by committing a lockout record. The backends define the rules.

use std::{sync::Arc, time::Duration};

use tenure_backends::{FailedLogins, LoginAttempt, external_call::ExternalCalls, lock};
use tenure_core::types::UnixMillis;
use tokio::time::Instant;

use super::{Pipeline, bind_turns::BindTurn};
use crate::{error::Error, random::SystemRandom, state::State};

/// The timeout for committing a lockout. If the commit fails, the user is still locked, but only on
/// this node.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

impl Pipeline {
    /// Counts the outcome of a call, if it was a login. A resulting lockout is committed in the
    /// background, because the response time would otherwise reveal whether the user exists.
    pub(super) fn count_login(&self, external_results: &ExternalCalls, error: Option<&Error>) {
        let error_reason = error.map(|error| error.reason);
        let now = UnixMillis::new(self.state.node.cluster_time_ms());
        if let Some(turn) = BindTurn::held_by(external_results) {
            turn.set_uncounted_failure(false);
        }
        let Some(attempt) = external_results.login.record_outcome(error_reason, now) else {
            return;
        };

        let state = self.state.clone();
        let failed_logins = Arc::clone(&self.external_work.failed_logins);
        tokio::spawn(async move {
            if let Err(error) = lock_user(&state, &failed_logins, &attempt).await {
                tracing::warn!(
                    reason = error.reason,
                    mount = attempt.mount_path,
                    name = attempt.display_name,
                    "failed to store a lockout; it applies only on this node"
                );
            }
        });
    }
}

async fn lock_user(
    state: &State,
    failed_logins: &FailedLogins,
    attempt: &LoginAttempt,
) -> Result<(), Error> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let locked = state.commit(deadline, |context| {
        let txn = lock(context, attempt, failed_logins, &mut SystemRandom)?;
        Ok(Some(txn).filter(|txn| !txn.is_empty()))
    });
    if locked.await? {
        tracing::info!(
            mount = attempt.mount_path,
            name = attempt.display_name,
            "locked out after too many failed logins"
        );
        failed_logins.mark_stored(attempt.hash, state.node.view()?.revision());
    }
    Ok(())
}
