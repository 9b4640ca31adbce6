//! Starts a rekey and collects the current key shares for it. `activation` and `verification`
//! complete it.

use std::{sync::Arc, time::Duration};

use tenure_core::{
    barrier::shamir::{self, Share},
    seal::has_shares,
    state::View,
    token::Shares,
    types::UnixMillis,
};
use tokio::time::Instant;

use super::{Attempts, Given, no_attempt, under_way, verification::PendingVerification};
use crate::{
    error::Error,
    limits::REKEY_ANSWER_KEPT_MS,
    requester::Requester,
    seal::pgp::{self, PgpKey},
};

/// The parameters of a rekey request.
#[derive(Clone, Debug, Default)]
pub struct RekeyPlan {
    /// The number of new shares.
    pub shares: u8,
    /// The number of new shares required to reconstruct the key.
    pub threshold: u8,
    /// Whether the new shares must be verified before they take effect.
    pub verify: bool,
    /// OpenPGP public keys to encrypt the new shares to: one per share, or none.
    pub pgp_keys: Vec<Vec<u8>>,
    /// Whether to store a backup of the encrypted shares.
    pub backup: bool,
}

/// A validated [`RekeyPlan`], with its PGP keys parsed.
#[derive(Clone)]
pub(super) struct Plan {
    /// The number of new shares, or 0 if a provider protects the key.
    pub(super) shares: u8,
    pub(super) threshold: u8,
    pub(super) verify: bool,
    pub(super) pgp: Arc<[PgpKey]>,
    pub(super) backup: bool,
}

impl RekeyPlan {
    fn of_shares(&self) -> Result<(), Error> {
        shamir::check_split(self.shares, self.threshold)
            .map_err(|error| Error::invalid_argument(error.to_string()))?;
        if self.backup && self.pgp_keys.is_empty() {
            let message = "backup requires pgp_keys, because only encrypted shares are stored";
            return Err(Error::invalid_argument(message));
        }
        Ok(())
    }

    /// Validates a rekey of a root key that a provider protects. It has no shares, which some
    /// clients express as 1 of 1.
    fn of_provider(&self) -> Result<(), Error> {
        let is_whole = matches!((self.shares, self.threshold), (0, 0) | (1, 1));
        if is_whole && !self.verify && !self.backup && self.pgp_keys.is_empty() {
            return Ok(());
        }
        let message = "this cluster uses auto-unseal, so its root key has no shares: a share count, \
             verification, PGP keys and backup cannot be requested";
        Err(Error::invalid_argument(message))
    }
}

/// A rekey in progress.
pub(super) struct Attempt {
    pub(super) plan: Plan,
    pub(super) given: Given,
    pub(super) proof: Option<PendingVerification>,
}

impl Attempt {
    pub(super) fn is_idle(&self) -> bool {
        match &self.proof {
            Some(proof) => proof.given.is_idle(),
            None => self.given.is_idle(),
        }
    }
}

/// The status of a rekey.
#[derive(Clone, Debug, Default)]
pub struct RekeyStatus {
    /// Whether a rekey is in progress.
    pub started: bool,
    /// The attempt's nonce.
    pub nonce: String,
    /// The number of new shares.
    pub shares: u8,
    /// The number of new shares required to reconstruct the key.
    pub threshold: u8,
    /// The number of current shares submitted.
    pub progress: u8,
    /// The number of current shares required.
    pub required: u8,
    /// Whether the new shares must be verified.
    pub verify: bool,
    /// The verification nonce, once the new shares await verification.
    pub proof_nonce: String,
    /// The fingerprints of the PGP keys that the new shares are encrypted to.
    pub fingerprints: Vec<String>,
    /// Whether a backup of the encrypted shares is stored.
    pub backup: bool,
}

impl RekeyStatus {
    /// Hides the nonces from an unauthorized caller, who could use them to cancel the attempt.
    fn seen_by(mut self, requester: &Requester<'_>) -> Self {
        if !requester.permitted {
            self.nonce.clear();
            self.proof_nonce.clear();
        }
        self
    }
}

/// The result of submitting a share.
#[derive(Clone)]
pub struct Rekeyed {
    /// The rekey's status.
    pub status: RekeyStatus,
    /// The new shares, PGP-encrypted if requested, once they are generated.
    pub shares: Option<Vec<Share>>,
    /// Whether it is unknown if the new shares took effect.
    pub in_doubt: bool,
}

/// A completed rekey. The final request can be repeated, because its response is the only copy of
/// the new shares.
pub(super) struct Made {
    of: Shares,
    nonce: String,
    /// The share that reached the threshold. The original caller has it, but a client that only saw
    /// the nonce does not.
    last: Share,
    answer: Rekeyed,
    at: Instant,
}

impl Made {
    pub(super) fn new(of: Shares, nonce: &str, last: Share, answer: &Rekeyed) -> Self {
        Self {
            of,
            nonce: nonce.to_owned(),
            last,
            answer: answer.clone(),
            at: Instant::now(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.at.elapsed() >= Duration::from_millis(REKEY_ANSWER_KEPT_MS)
    }

    fn again(&self, of: Shares, share: &Share, nonce: &str) -> Option<Rekeyed> {
        let is_same = self.of == of && self.nonce == nonce && self.last == *share;
        is_same.then(|| self.answer.clone())
    }
}

fn status_of(attempt: Option<&Attempt>, required: u8) -> RekeyStatus {
    let Some(attempt) = attempt else {
        return RekeyStatus {
            required,
            ..RekeyStatus::default()
        };
    };
    RekeyStatus {
        started: true,
        nonce: attempt.given.nonce.clone(),
        shares: attempt.plan.shares,
        threshold: attempt.plan.threshold,
        progress: attempt.given.progress(),
        required,
        verify: attempt.plan.verify,
        proof_nonce: attempt
            .proof
            .as_ref()
            .map_or_else(String::new, |proof| proof.given.nonce.clone()),
        fingerprints: pgp::fingerprints(&attempt.plan.pgp),
        backup: attempt.plan.backup,
    }
}

impl Attempts {
    /// Starts a rekey.
    ///
    /// # Errors
    /// The share count, threshold or a PGP key is invalid, the cluster has no shares of this kind,
    /// or a rekey is in progress.
    pub async fn start_rekey(
        &self,
        of: Shares,
        plan: RekeyPlan,
        requester: &Requester<'_>,
    ) -> Result<RekeyStatus, Error> {
        let is_taken = |slot: &Option<Attempt>| {
            let attempt = slot.as_ref();
            attempt.is_some_and(|attempt| !attempt.given.gives_way_to(requester))
        };
        if is_taken(self.held().rekey(of)) {
            return Err(under_way());
        }
        let plan = self.rekey_plan(of, plan, requester).await?;
        let required = self.shares_needed(requester).await?;
        let mut held = self.held();
        let slot = held.rekey(of);
        if is_taken(slot) {
            return Err(under_way());
        }
        let (shares, threshold) = (plan.shares, plan.threshold);
        let attempt = slot.insert(Attempt {
            plan,
            given: Given::begun_by(requester),
            proof: None,
        });
        tracing::info!(?of, shares, threshold, "rekey started");
        Ok(status_of(Some(attempt), required))
    }

    /// Validates the plan and parses its PGP keys.
    async fn rekey_plan(
        &self,
        of: Shares,
        plan: RekeyPlan,
        requester: &Requester<'_>,
    ) -> Result<Plan, Error> {
        let (has_shares, now): (bool, UnixMillis) = {
            let pinned = self.state.pin(true, requester.deadline).await?;
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            let view = View::new(&pinned.state, &keys.barrier);
            (has_shares(&view, of)?, pinned.now)
        };
        if has_shares {
            plan.of_shares()?;
        } else {
            plan.of_provider()?;
        }
        pgp::check_count("pgp_keys", &plan.pgp_keys, plan.shares)?;
        for _ in &plan.pgp_keys {
            self.share_rate
                .spend(requester.remote, requester.permitted)?;
        }
        Ok(Plan {
            shares: if has_shares { plan.shares } else { 0 },
            threshold: if has_shares { plan.threshold } else { 0 },
            verify: plan.verify,
            pgp: pgp::keys_of("pgp_keys", plan.pgp_keys, plan.shares, now).await?,
            backup: plan.backup,
        })
    }

    /// Returns the status of a rekey.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn rekey_status(
        &self,
        of: Shares,
        requester: &Requester<'_>,
    ) -> Result<RekeyStatus, Error> {
        let required = self.shares_needed(requester).await?;
        let status = status_of(self.held().rekey(of).as_ref(), required);
        Ok(status.seen_by(requester))
    }

    /// Cancels a rekey. Succeeds if there is none.
    ///
    /// # Errors
    /// The caller is not allowed to cancel it.
    pub fn cancel_rekey(
        &self,
        of: Shares,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<(), Error> {
        let mut held = self.held();
        let slot = held.rekey(of);
        if let Some(attempt) = slot {
            attempt.given.check_cancel(requester, nonce)?;
            *slot = None;
            tracing::info!(?of, "rekey cancelled");
        }
        Ok(())
    }

    /// Submits a current share. The share that reaches the threshold generates the new shares.
    ///
    /// # Errors
    /// There is no attempt, the nonce is wrong, the share is invalid, or the shares do not
    /// reconstruct the key.
    pub async fn update_rekey(
        &self,
        of: Shares,
        share: Share,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<Rekeyed, Error> {
        let in_force = self.shares_in_force(requester).await?;
        let required = in_force.threshold;
        let (status, complete) = {
            let mut held = self.held();
            let made = held.made.as_ref();
            if let Some(again) = made.and_then(|made| made.again(of, &share, nonce)) {
                return Ok(again);
            }
            let attempt = held.rekey(of).as_mut().ok_or_else(no_attempt)?;
            if attempt.proof.is_some() {
                attempt.given.check_nonce(nonce)?;
                return Err(under_way());
            }
            in_force.check(&share)?;
            let complete = attempt.given.add(share, nonce, required)?;
            (status_of(Some(attempt), required), complete)
        };
        let Some(given) = complete else {
            return Ok(Rekeyed {
                status,
                shares: None,
                in_doubt: false,
            });
        };
        let status = RekeyStatus {
            progress: required,
            ..status
        };
        // Run in a separate task. If the caller disconnects before the commit is submitted, the
        // rekey is aborted. After that, it runs to completion.
        let caller = Arc::new(());
        let (attempts, waits) = (self.clone(), Arc::downgrade(&caller));
        let attempt = nonce.to_owned();
        let judged = tokio::spawn(async move {
            let done = attempts.complete_rekey(of, &given, &attempt, status, &waits);
            let done = done.await;
            if done.is_err() {
                attempts.rekey_goes_on(of, &attempt);
            }
            done
        });
        let judged = judged.await;
        drop(caller);
        judged.unwrap_or_else(|_| {
            self.rekey_goes_on(of, nonce);
            Err(Error::internal("the rekey failed unexpectedly"))
        })
    }
}
