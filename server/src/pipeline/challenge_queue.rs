//! Limits the ACME challenges that are validated at once, so that the slow hosts of one account or
//! mount do not delay the others. The rest wait, because a proxy orders all its sites together.

use tenure_core::types::MountId;
use tokio::sync::Semaphore;

use super::{Context, bind_turns::SharedByKey, call_pool::CallPool};
use crate::{
    error::Error,
    limits::{
        ACME_ACCOUNT_CHALLENGES_MAX, ACME_CHALLENGES_MAX, ACME_CHALLENGES_WAITING_MAX,
        ACME_MOUNT_CHALLENGES_MAX,
    },
};

/// The challenges that run or wait on this node.
pub(super) struct ChallengeQueue {
    pool: CallPool,
    mounts: SharedByKey<MountId, Semaphore>,
    accounts: SharedByKey<(MountId, String), Semaphore>,
}

impl ChallengeQueue {
    pub fn new() -> Self {
        let rejection = "too many ACME challenges are waiting; try again later";
        Self {
            pool: CallPool::new(ACME_CHALLENGES_MAX, ACME_CHALLENGES_WAITING_MAX, rejection),
            mounts: SharedByKey::default(),
            accounts: SharedByKey::default(),
        }
    }

    /// Waits for a challenge's turn, which lasts until the result is dropped.
    ///
    /// # Errors
    /// The queue is full, or the deadline passes.
    pub async fn wait(
        &self,
        mount: MountId,
        account: &str,
        context: &Context,
    ) -> Result<impl Send + use<>, Error> {
        let slot = self.pool.enter(false, context)?;
        let deadline = context.deadline;

        // The narrowest limit comes first, so that a waiting challenge holds no wider one.
        let limit = || Semaphore::new(ACME_ACCOUNT_CHALLENGES_MAX);
        let account = self.accounts.get((mount, account.to_owned()), limit);
        let account = slot.acquire(account, deadline).await?;
        let mount = self
            .mounts
            .get(mount, || Semaphore::new(ACME_MOUNT_CHALLENGES_MAX));
        let mount = slot.acquire(mount, deadline).await?;
        let connection = self.pool.connection(&slot, deadline).await?;

        Ok((slot, account, mount, connection))
    }
}

#[cfg(test)]
mod tests;
