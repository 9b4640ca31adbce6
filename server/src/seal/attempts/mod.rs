//! Rekey and generate-root attempts, which a threshold of key holders authorizes. An attempt exists
//! only in the active node's memory. It is discarded when the node stops being active, or when it
//! makes no progress.
//!
//! **Invariant:** nothing happens until one attempt has a threshold of the current key shares, and
//! invalid shares are never counted. No lock is held while reading or committing.

mod activation;
mod generate_root;
mod rekey;
mod verification;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tenure_core::{
    barrier::shamir::Share,
    random,
    state::{SealConfigs, ShareDigestSets, ShareDigests, read_plain},
    token::ShareKind,
    types::Secret,
};
use tonic::Code;

pub use self::{
    generate_root::{GenerateRootStatus, GenerateRootUpdate},
    rekey::{RekeyPlan, RekeyStatus, RekeyUpdate},
    verification::VerificationStatus,
};
use super::{ROOT_KEY_BYTES, SealProvider, ShareRateLimiter};
use crate::{
    error::Error,
    limits::{ATTEMPT_IDLE_MS_MAX, UNAUTHENTICATED_ATTEMPT_MS_MAX},
    random::SystemRandom,
    requester::Requester,
    state::{State, StateView},
};

/// This node's attempts. Clones share them.
#[derive(Clone)]
pub struct Attempts {
    slots: Arc<Mutex<AttemptSlots>>,
    state: State,
    /// The auto-unseal provider, if one is configured.
    provider: Option<Arc<dyn SealProvider>>,
    share_rate: Arc<ShareRateLimiter>,
}

#[derive(Default)]
struct AttemptSlots {
    root: Option<rekey::RekeyAttempt>,
    recovery: Option<rekey::RekeyAttempt>,
    token: Option<generate_root::GenerateRootAttempt>,
    /// The last completed rekey, for a caller that lost its response.
    completed: Option<rekey::CompletedRekey>,
}

impl AttemptSlots {
    fn rekey(&mut self, kind: ShareKind) -> &mut Option<rekey::RekeyAttempt> {
        match kind {
            ShareKind::Root => &mut self.root,
            ShareKind::Recovery => &mut self.recovery,
        }
    }
}

impl Attempts {
    /// Creates an empty set of attempts.
    pub fn new(
        state: State,
        provider: Option<Arc<dyn SealProvider>>,
        share_rate: Arc<ShareRateLimiter>,
    ) -> Self {
        Self {
            slots: Arc::default(),
            state,
            provider,
            share_rate,
        }
    }

    /// Discards all attempts. Called when this node stops being active or is sealed.
    pub fn clear(&self) {
        *self.slots.lock().unwrap_or_else(PoisonError::into_inner) = AttemptSlots::default();
    }

    /// Locks the attempts, after dropping those that have expired.
    fn lock_slots(&self) -> MutexGuard<'_, AttemptSlots> {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.root.take_if(|attempt| attempt.is_expired());
        slots.recovery.take_if(|attempt| attempt.is_expired());
        slots
            .token
            .take_if(|attempt| attempt.collector.is_expired());
        slots.completed.take_if(|completed| completed.is_expired());
        slots
    }
}

/// Collects key shares, one at a time, under a nonce.
struct ShareCollector {
    nonce: String,
    shares: Vec<Share>,
    /// Whether the threshold was reached and the shares are being processed.
    is_processing: bool,
    last_progress: Instant,
    /// When the attempt started, if it was started without an authorized token.
    unauthenticated_since: Option<Instant>,
}

impl Default for ShareCollector {
    fn default() -> Self {
        Self {
            nonce: hex::encode(random::array::<16>(&mut SystemRandom)),
            shares: Vec::new(),
            is_processing: false,
            last_progress: Instant::now(),
            unauthenticated_since: None,
        }
    }
}

impl ShareCollector {
    fn started_by(requester: &Requester<'_>) -> Self {
        Self {
            unauthenticated_since: (!requester.permitted).then(Instant::now),
            ..Self::default()
        }
    }

    fn is_expired(&self) -> bool {
        let idle = self.last_progress.elapsed() >= Duration::from_millis(ATTEMPT_IDLE_MS_MAX);
        // An unauthenticated client must not be able to block other attempts indefinitely.
        let is_overdue = self.unauthenticated_since.is_some_and(|started| {
            started.elapsed() >= Duration::from_millis(UNAUTHENTICATED_ATTEMPT_MS_MAX)
        });
        !self.is_processing && (idle || is_overdue)
    }

    /// Returns whether this requester may replace the attempt. An authorized caller can replace one
    /// that was started without a token.
    fn can_be_replaced_by(&self, requester: &Requester<'_>) -> bool {
        requester.permitted && self.unauthenticated_since.is_some() && !self.is_processing
    }

    fn progress(&self) -> u8 {
        u8::try_from(self.shares.len()).unwrap_or(u8::MAX)
    }

    fn check_nonce(&self, nonce: &str) -> Result<(), Error> {
        if self.nonce == nonce {
            return Ok(());
        }
        let message = "the nonce does not match the attempt in progress";
        Err(Error::new(Code::InvalidArgument, "WRONG_NONCE", message))
    }

    /// Fails while the shares are being verified or committed. The attempt then accepts no shares
    /// and cannot be cancelled.
    fn check_not_processing(&self) -> Result<(), Error> {
        if !self.is_processing {
            return Ok(());
        }
        let message = "the threshold of key shares was reached, and they are being verified";
        Err(Error::new(
            Code::FailedPrecondition,
            "BEING_JUDGED",
            message,
        ))
    }

    /// Adds a share. When `needed` is reached, removes and returns all shares for verification.
    fn add(&mut self, share: Share, nonce: &str, needed: u8) -> Result<Option<Vec<Share>>, Error> {
        self.check_nonce(nonce)?;
        self.check_not_processing()?;
        // A duplicate share does not count.
        if !self.shares.contains(&share) {
            self.last_progress = Instant::now();
            self.shares.push(share);
        }
        if self.shares.len() < usize::from(needed) {
            return Ok(None);
        }
        self.is_processing = true;
        Ok(Some(std::mem::take(&mut self.shares)))
    }

    /// Marks processing as finished, so that the attempt can continue.
    fn finish_processing(&mut self) {
        self.is_processing = false;
        self.last_progress = Instant::now();
    }

    /// Checks that the caller may cancel the attempt. That needs an authorized token or the nonce,
    /// which status responses hide from unauthenticated clients.
    fn check_cancel(&self, requester: &Requester<'_>, nonce: &str) -> Result<(), Error> {
        if requester.permitted || nonce == self.nonce {
            return self.check_not_processing();
        }
        let message = "cancelling an attempt requires an authorized token or the attempt's nonce";
        Err(Error::new(Code::InvalidArgument, "WRONG_NONCE", message))
    }
}

/// Checks that a share has the right length for this threshold.
pub(super) fn check_length(share: &Share, threshold: u8) -> Result<(), Error> {
    let bytes = if threshold == 1 {
        ROOT_KEY_BYTES
    } else {
        ROOT_KEY_BYTES + 1
    };
    if share.expose().len() == bytes {
        return Ok(());
    }
    let message = format!(
        "invalid key share: it must be {bytes} bytes long for this cluster. It may be incomplete, \
         or belong to another cluster"
    );
    Err(Error::new(Code::InvalidArgument, "INVALID_SHARE", message))
}

fn no_attempt() -> Error {
    let message = "no such attempt is in progress on the active node; start one first";
    Error::new(Code::FailedPrecondition, "NO_ATTEMPT", message)
}

fn attempt_in_progress() -> Error {
    let message = "an attempt is already in progress; complete or cancel it first";
    Error::new(Code::FailedPrecondition, "ATTEMPT_UNDER_WAY", message)
}

/// What the cluster stores about its current key shares.
struct CurrentShares {
    /// The number of shares required.
    threshold: u8,
    digests: Option<ShareDigests>,
}

impl CurrentShares {
    /// Rejects an invalid share immediately, so that it cannot spoil the attempt.
    fn check(&self, share: &Share) -> Result<(), Error> {
        check_length(share, self.threshold)?;
        match &self.digests {
            Some(digests) if !digests.contains(share) => Err(unknown_share()),
            _ => Ok(()),
        }
    }
}

/// Returns the error for a share that has the right length but does not belong to the cluster.
pub(super) fn unknown_share() -> Error {
    let message = "invalid key share: it does not belong to this cluster. It was ignored, and \
         previously submitted shares still count";
    Error::new(Code::InvalidArgument, "INVALID_SHARE", message)
}

impl Attempts {
    async fn current_shares(&self, requester: &Requester<'_>) -> Result<CurrentShares, Error> {
        let pinned = self.state.pin(true, requester.deadline).await?;
        let config = read_plain::<SealConfigs>(&pinned.state, &())?;
        Ok(CurrentShares {
            threshold: config.ok_or_else(Error::not_initialized)?.threshold,
            digests: read_plain::<ShareDigestSets>(&pinned.state, &())?,
        })
    }

    /// Returns the current threshold.
    async fn shares_needed(&self, requester: &Requester<'_>) -> Result<u8, Error> {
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
        let attempts = [&slots.root, &slots.recovery].into_iter().flatten();
        let mut verifications = attempts.filter_map(|attempt| attempt.verification.as_ref());
        verifications.any(|verification| verification.candidate.has_share(&share))
    }
}
