//! The handle to this node's attempts. `rekey`, `verification` and `generate_root` add the
//! operations.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_core::{
    state::{SealConfigs, ShareDigestSets, read_plain},
    types::Secret,
};

use super::{current_shares::CurrentShares, slots::AttemptSlots};
use crate::{
    error::Error,
    requester::Requester,
    seal::{configured::ConfiguredSeals, share_rate::ShareRateLimiter},
    state::{State, StateView},
};

/// This node's attempts. Clones share them.
#[derive(Clone)]
pub struct Attempts {
    slots: Arc<Mutex<AttemptSlots>>,
    pub(super) state: State,
    pub(super) seals: Arc<ConfiguredSeals>,
    pub(super) share_rate: Arc<ShareRateLimiter>,
}

impl Attempts {
    /// Creates an empty set of attempts.
    pub fn new(
        state: State,
        seals: Arc<ConfiguredSeals>,
        share_rate: Arc<ShareRateLimiter>,
    ) -> Self {
        Self {
            slots: Arc::default(),
            state,
            seals,
            share_rate,
        }
    }

    /// Discards all attempts. Called when this node stops being active or is sealed.
    pub fn clear(&self) {
        *self.slots.lock().unwrap_or_else(PoisonError::into_inner) = AttemptSlots::default();
    }

    /// Locks the attempts, after dropping those that have expired.
    pub(super) fn lock_slots(&self) -> MutexGuard<'_, AttemptSlots> {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.root.take_if(|attempt| attempt.is_expired());
        slots.recovery.take_if(|attempt| attempt.is_expired());
        slots
            .token
            .take_if(|attempt| attempt.collector.is_expired());
        slots
            .recovery_unseal
            .take_if(|collector| collector.is_expired());
        slots.completed.take_if(|completed| completed.is_expired());
        slots
    }

    pub(super) async fn current_shares(
        &self,
        requester: &Requester<'_>,
    ) -> Result<CurrentShares, Error> {
        let pinned = self.state.pin_confirmed(requester.deadline).await?;
        let config = read_plain::<SealConfigs>(&pinned.state, &())?;
        Ok(CurrentShares {
            threshold: config.ok_or_else(Error::not_initialized)?.threshold,
            digests: read_plain::<ShareDigestSets>(&pinned.state, &())?,
        })
    }

    /// Returns the current threshold.
    pub(super) async fn shares_needed(&self, requester: &Requester<'_>) -> Result<u8, Error> {
        Ok(self.current_shares(requester).await?.threshold)
    }

    /// Returns whether a share is a current one, or a new one that awaits verification.
    pub(crate) fn knows_share(&self, share: &[u8]) -> bool {
        let share = Secret::new(share.to_vec());
        let state = self.state.node.view().map(StateView);
        let digests = state.map(|state| read_plain::<ShareDigestSets>(&state, &()));
        if let Ok(Ok(Some(digests))) = digests
            && digests.contains(&share)
        {
            return true;
        }
        let slots = self.lock_slots();
        let mut verifications = [&slots.root, &slots.recovery]
            .into_iter()
            .flatten()
            .filter_map(|attempt| attempt.verification.as_ref());
        verifications.any(|verification| verification.key.candidate.has_share(&share))
    }
}
