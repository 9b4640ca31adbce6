//! Rekey and generate-root attempts, which a threshold of key holders authorizes. An attempt exists
//! only in the active node's memory. It is discarded when the node stops being active, or when it
//! makes no progress.
//!
//! **Invariant:** nothing happens until one attempt has a threshold of the current key shares, and
//! invalid shares are never counted. No lock is held while reading or committing.

mod generate_root;
mod in_force;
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
    token::Shares,
    types::Secret,
};
use tonic::Code;

pub use self::{
    generate_root::{GenerateRootStatus, Generated},
    rekey::{RekeyPlan, RekeyStatus, Rekeyed},
    verification::VerificationStatus,
};
use super::{Provider, ROOT_KEY_BYTES, ShareRate};
use crate::{
    error::Error,
    limits::{ATTEMPT_IDLE_MS_MAX, STRANGERS_ATTEMPT_MS_MAX},
    random::SystemRandom,
    requester::Requester,
    state::{State, StateView},
};

/// This node's attempts. Clones share them.
#[derive(Clone)]
pub struct Attempts {
    held: Arc<Mutex<Held>>,
    state: State,
    /// The auto-unseal provider, if one is configured.
    provider: Option<Arc<dyn Provider>>,
    share_rate: Arc<ShareRate>,
}

#[derive(Default)]
struct Held {
    root: Option<rekey::Attempt>,
    recovery: Option<rekey::Attempt>,
    token: Option<generate_root::Attempt>,
    /// The last completed rekey, for a caller that lost its response.
    made: Option<rekey::Made>,
}

impl Held {
    fn rekey(&mut self, of: Shares) -> &mut Option<rekey::Attempt> {
        match of {
            Shares::Root => &mut self.root,
            Shares::Recovery => &mut self.recovery,
        }
    }
}

impl Attempts {
    /// Creates an empty set of attempts.
    pub fn new(
        state: State,
        provider: Option<Arc<dyn Provider>>,
        share_rate: Arc<ShareRate>,
    ) -> Self {
        Self {
            held: Arc::default(),
            state,
            provider,
            share_rate,
        }
    }

    /// Discards all attempts. Called when this node stops being active or is sealed.
    pub fn clear(&self) {
        *self.held.lock().unwrap_or_else(PoisonError::into_inner) = Held::default();
    }

    /// Locks the attempts, after dropping those that have expired.
    fn held(&self) -> MutexGuard<'_, Held> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.root.take_if(|attempt| attempt.is_idle());
        held.recovery.take_if(|attempt| attempt.is_idle());
        held.token.take_if(|attempt| attempt.given.is_idle());
        held.made.take_if(|made| made.is_over());
        held
    }
}

/// Collects key shares, one at a time, under a nonce.
struct Given {
    nonce: String,
    shares: Vec<Share>,
    /// Whether the threshold was reached and the shares are being processed.
    is_judged: bool,
    touched: Instant,
    /// When the attempt started, if it was started without an authorized token.
    begun_by_stranger: Option<Instant>,
}

impl Default for Given {
    fn default() -> Self {
        Self {
            nonce: hex::encode(random::array::<16>(&mut SystemRandom)),
            shares: Vec::new(),
            is_judged: false,
            touched: Instant::now(),
            begun_by_stranger: None,
        }
    }
}

impl Given {
    fn begun_by(requester: &Requester<'_>) -> Self {
        Self {
            begun_by_stranger: (!requester.permitted).then(Instant::now),
            ..Self::default()
        }
    }

    fn is_idle(&self) -> bool {
        let idle = self.touched.elapsed() >= Duration::from_millis(ATTEMPT_IDLE_MS_MAX);
        // An unauthenticated client must not be able to block other attempts indefinitely.
        let held = self.begun_by_stranger.is_some_and(|begun| {
            begun.elapsed() >= Duration::from_millis(STRANGERS_ATTEMPT_MS_MAX)
        });
        !self.is_judged && (idle || held)
    }

    /// Returns whether this requester may replace the attempt. An authorized caller can replace one
    /// that was started without a token.
    fn gives_way_to(&self, requester: &Requester<'_>) -> bool {
        requester.permitted && self.begun_by_stranger.is_some() && !self.is_judged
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
    fn check_not_judged(&self) -> Result<(), Error> {
        if !self.is_judged {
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
        self.check_not_judged()?;
        // A duplicate share does not count.
        if !self.shares.contains(&share) {
            self.touched = Instant::now();
            self.shares.push(share);
        }
        if self.shares.len() < usize::from(needed) {
            return Ok(None);
        }
        self.is_judged = true;
        Ok(Some(std::mem::take(&mut self.shares)))
    }

    /// Marks processing as finished, so that the attempt can continue.
    fn judged(&mut self) {
        self.is_judged = false;
        self.touched = Instant::now();
    }

    /// Checks that the caller may cancel the attempt. That needs an authorized token or the nonce,
    /// which status responses hide from unauthenticated clients.
    fn check_cancel(&self, requester: &Requester<'_>, nonce: &str) -> Result<(), Error> {
        if requester.permitted || nonce == self.nonce {
            return self.check_not_judged();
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
    let message = format!("invalid key share: it must be {bytes} bytes long for this cluster");
    Err(Error::new(Code::InvalidArgument, "INVALID_SHARE", message))
}

fn no_attempt() -> Error {
    let message = "no such attempt is in progress on the active node; start one first";
    Error::new(Code::FailedPrecondition, "NO_ATTEMPT", message)
}

fn under_way() -> Error {
    let message = "an attempt is already in progress; complete or cancel it first";
    Error::new(Code::FailedPrecondition, "ATTEMPT_UNDER_WAY", message)
}

/// What the cluster stores about its current key shares.
struct InForce {
    /// The number of shares required.
    threshold: u8,
    digests: Option<ShareDigests>,
}

impl InForce {
    /// Rejects an invalid share immediately, so that it cannot spoil the attempt.
    fn check(&self, share: &Share) -> Result<(), Error> {
        check_length(share, self.threshold)?;
        match &self.digests {
            Some(digests) if !digests.has(share) => Err(unknown_share()),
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
    async fn shares_in_force(&self, requester: &Requester<'_>) -> Result<InForce, Error> {
        let pinned = self.state.pin(true, requester.deadline).await?;
        let config = read_plain::<SealConfigs>(&pinned.state, &())?;
        Ok(InForce {
            threshold: config.ok_or_else(Error::not_initialized)?.threshold,
            digests: read_plain::<ShareDigestSets>(&pinned.state, &())?,
        })
    }

    /// Returns the current threshold.
    async fn shares_needed(&self, requester: &Requester<'_>) -> Result<u8, Error> {
        Ok(self.shares_in_force(requester).await?.threshold)
    }

    /// Returns whether a share is a current one, or a new one that awaits verification.
    pub(crate) fn knows_share(&self, share: &[u8]) -> bool {
        let share = Secret::new(share.to_vec());
        let state = self.state.node.view().map(StateView);
        let digests = state.map(|state| read_plain::<ShareDigestSets>(&state, &()));
        if let Ok(Ok(Some(digests))) = digests
            && digests.has(&share)
        {
            return true;
        }
        let held = self.held();
        let attempts = [&held.root, &held.recovery].into_iter().flatten();
        let mut proofs = attempts.filter_map(|attempt| attempt.proof.as_ref());
        proofs.any(|proof| proof.candidate.has_share(&share))
    }
}
