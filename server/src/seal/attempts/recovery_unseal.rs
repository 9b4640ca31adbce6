//! Enables recovery unseal once a threshold of recovery shares approves, and disables it.

use std::sync::Arc;

use tenure_core::{
    barrier::{RootKey, shamir::Share},
    seal::{SealError, ShareQuorum, recovery},
    state::{SealConfigs, View},
};

use super::{
    collector::{ShareCollector, attempt_in_progress, no_attempt},
    registry::Attempts,
};
use crate::{
    error::Error,
    random::SystemRandom,
    requester::Requester,
    seal::{durability::persist_key_changes, provider::encrypt_and_verify},
};

/// Whether recovery unseal is enabled, and the progress of enabling it.
#[derive(Clone, Debug)]
pub struct RecoveryUnsealStatus {
    /// Whether it is enabled.
    pub enabled: bool,
    /// The nonce of the attempt to enable it, if one is in progress.
    pub nonce: Option<String>,
    /// The number of shares submitted.
    pub progress: u8,
    /// The number of shares required.
    pub required: u8,
}

impl Attempts {
    /// Returns the setting and the attempt's progress.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn recovery_unseal_status(
        &self,
        requester: &Requester<'_>,
    ) -> Result<RecoveryUnsealStatus, Error> {
        let required = self.shares_needed(requester).await?;
        let enabled = self.has_recovery_unseal(requester).await?;
        let slots = self.lock_slots();
        let attempt = slots.recovery_unseal.as_ref();
        Ok(RecoveryUnsealStatus {
            enabled,
            nonce: attempt.map(|attempt| attempt.nonce.clone()),
            progress: attempt.map_or(0, ShareCollector::progress),
            required,
        })
    }

    async fn has_recovery_unseal(&self, requester: &Requester<'_>) -> Result<bool, Error> {
        let pinned = self.state.pin_confirmed(requester.deadline).await?;
        Ok(recovery::is_enabled(&pinned.state)?)
    }

    /// Starts an attempt to enable recovery unseal, unless it is enabled.
    ///
    /// # Errors
    /// An attempt is in progress, the cluster does not use auto-unseal, or its version is too low.
    pub async fn start_recovery_unseal(
        &self,
        requester: &Requester<'_>,
    ) -> Result<RecoveryUnsealStatus, Error> {
        self.check_supports_recovery_unseal(requester).await?;
        if !self.has_recovery_unseal(requester).await? {
            let mut slots = self.lock_slots();
            if slots.recovery_unseal.is_some() {
                return Err(attempt_in_progress());
            }
            slots.recovery_unseal = Some(ShareCollector::started_by(requester));
        }
        self.recovery_unseal_status(requester).await
    }

    /// Submits a recovery share. The share that reaches the threshold enables recovery unseal, and
    /// ends the attempt even if that fails.
    ///
    /// # Errors
    /// There is no attempt, the nonce is wrong, the share is invalid, or the commit fails.
    pub async fn update_recovery_unseal(
        &self,
        share: Share,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<RecoveryUnsealStatus, Error> {
        let current = self.current_shares(requester).await?;
        let complete = {
            let mut slots = self.lock_slots();
            let attempt = slots.recovery_unseal.as_mut().ok_or_else(no_attempt)?;
            current.check(&share)?;
            let complete = attempt.add(share, nonce, current.threshold)?;
            slots.recovery_unseal.take_if(|_| complete.is_some());
            complete
        };

        if let Some(shares) = complete {
            let committed = self.state.commit(requester.deadline, |root| {
                let quorum = ShareQuorum::verify(root.view, &shares)?;
                Ok(Some(recovery::enable(
                    root.view,
                    &quorum,
                    &mut SystemRandom,
                )?))
            });
            committed.await?;
            persist_key_changes(&self.state.node).await;
            tracing::warn!(
                "recovery unseal is enabled: a quorum of recovery keys can decrypt the cluster's \
                 data and snapshots"
            );
        }

        self.recovery_unseal_status(requester).await
    }

    /// Cancels the attempt. Succeeds if there is none.
    pub fn cancel_recovery_unseal(&self) {
        self.lock_slots().recovery_unseal = None;
    }

    /// Disables recovery unseal, cancels an attempt to enable it, and replaces the barrier key and
    /// the root key. Standbys then seal, and their provider unseals them.
    ///
    /// # Errors
    /// The cluster does not use auto-unseal, the seal provider fails, or the commit does.
    pub async fn disable_recovery_unseal(&self, requester: &Requester<'_>) -> Result<(), Error> {
        self.cancel_recovery_unseal();
        self.check_supports_recovery_unseal(requester).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        self.seals.confirm(&keys.seal_info).await?;

        let provider = self.seals.provider.as_deref().ok_or(SealError::Stale)?;
        let root = Arc::new(RootKey::generate(&mut SystemRandom));
        let stored = encrypt_and_verify(provider, &root).await?;
        self.state.keys.expect_root_key(&root);

        let disabled = self.state.commit(requester.deadline, |context| {
            // A migration may have replaced the provider that encrypted the new root key.
            let config = context.view.get::<SealConfigs>(&())?.map(|row| row.value);
            if config != Some(keys.seal_info.config) {
                return Err(SealError::Stale.into());
            }
            let txn =
                recovery::disable(context.view, &root, &stored, context.now, &mut SystemRandom)?;
            Ok(Some(txn))
        });
        disabled.await?;

        persist_key_changes(&self.state.node).await;
        tracing::info!(
            "recovery unseal is disabled; the barrier key and the root key are replaced"
        );
        Ok(())
    }

    async fn check_supports_recovery_unseal(&self, requester: &Requester<'_>) -> Result<(), Error> {
        let pinned = self.state.pin_confirmed(requester.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        Ok(recovery::check_can_enable(&View::root(
            &pinned.state,
            &keys.barrier,
        ))?)
    }
}
