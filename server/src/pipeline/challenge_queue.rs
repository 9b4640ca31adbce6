//! Limits the ACME challenges that are validated at once, so that the slow hosts of one account or
//! mount do not delay the others. The rest wait, because a proxy orders all its sites together.

use std::time::Duration;

use tenure_core::types::MountId;
use tokio::{sync::Semaphore, time::timeout};

use super::{
    Context,
    bind_turns::SharedByKey,
    call_pool::{CallPool, overloaded},
};
use crate::{
    error::Error,
    limits::{
        ACME_ACCOUNT_CHALLENGES_MAX, ACME_CHALLENGE_WAIT_MS_MAX, ACME_CHALLENGES_MAX,
        ACME_CHALLENGES_WAITING_MAX, ACME_MOUNT_CHALLENGES_MAX,
    },
};

const REJECTION: &str = "too many ACME challenges are waiting; try again later";

/// The challenges that run or wait on this node.
pub(super) struct ChallengeQueue {
    pool: CallPool,
    mounts: SharedByKey<MountId, Semaphore>,
    accounts: SharedByKey<(MountId, String), Semaphore>,
}

impl ChallengeQueue {
    pub fn new() -> Self {
        Self {
            pool: CallPool::new(ACME_CHALLENGES_MAX, ACME_CHALLENGES_WAITING_MAX, REJECTION),
            mounts: SharedByKey::default(),
            accounts: SharedByKey::default(),
        }
    }

    /// Waits for a challenge's turn, which lasts until the result is dropped.
    ///
    /// # Errors
    /// The queue is full or too slow, or the deadline passes.
    pub async fn wait(
        &self,
        mount: MountId,
        account: &str,
        context: &Context,
    ) -> Result<impl Send + use<>, Error> {
        let slot = self.pool.enter(false, context)?;
        let deadline = context.deadline;

        // The narrowest limit comes first, so that a waiting challenge holds no wider one.
        let permits = async {
            let limit = || Semaphore::new(ACME_ACCOUNT_CHALLENGES_MAX);
            let account = self.accounts.get((mount, account.to_owned()), limit);
            let account = slot.acquire(account, deadline).await?;
            let limit = || Semaphore::new(ACME_MOUNT_CHALLENGES_MAX);
            let mount = slot
                .acquire(self.mounts.get(mount, limit), deadline)
                .await?;
            Ok::<_, Error>((account, mount, self.pool.connection(&slot, deadline).await?))
        };

        let permits = timeout(Duration::from_millis(ACME_CHALLENGE_WAIT_MS_MAX), permits).await;
        Ok((permits.map_err(|_| overloaded(REJECTION))??, slot))
    }
}

#[cfg(test)]
mod tests;
