//! Starts a rekey and collects the current key shares for it. The `activation` and `verification`
//! modules complete the rekey.

use std::sync::Arc;

use tenure_core::{
    barrier::shamir::{self, Share},
    seal::has_shares,
    state::View,
    token::ShareKind,
    types::UnixMillis,
};
use tonic::Code;

use super::{
    collector::{ShareCollector, attempt_in_progress, no_attempt},
    registry::Attempts,
    slots::{RekeyAttempt, RekeyStatus, RekeyUpdate, ValidatedRekeyPlan},
};
use crate::{error::Error, requester::Requester, seal::pgp};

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

impl RekeyPlan {
    fn validate_for_shares(&self) -> Result<(), Error> {
        shamir::check_split(self.shares, self.threshold)
            .map_err(|error| Error::invalid_argument(error.to_string()))?;
        if self.backup && self.pgp_keys.is_empty() {
            let message = "backup requires pgp_keys, because only encrypted shares are stored";
            return Err(Error::invalid_argument(message));
        }
        Ok(())
    }

    /// Validates a rekey of a root key that an auto-unseal provider protects. Such a key has no
    /// shares, which some clients express as 1 share with a threshold of 1.
    fn validate_for_provider(&self) -> Result<(), Error> {
        let is_unsplit = matches!((self.shares, self.threshold), (0, 0) | (1, 1));
        if is_unsplit && !self.verify && !self.backup && self.pgp_keys.is_empty() {
            return Ok(());
        }
        let message = "this cluster uses auto-unseal, so its root key has no shares: a share count, \
             verification, PGP keys and backup cannot be requested";
        Err(Error::invalid_argument(message))
    }
}

impl RekeyStatus {
    /// Hides the nonces from an unauthorized caller, who could use them to cancel the attempt.
    fn redacted_for(mut self, requester: &Requester<'_>) -> Self {
        if !requester.is_authorized {
            self.nonce.clear();
            self.verification_nonce.clear();
        }
        self
    }
}

fn attempt_status(attempt: Option<&RekeyAttempt>, required: u8) -> RekeyStatus {
    let Some(attempt) = attempt else {
        return RekeyStatus {
            required,
            ..RekeyStatus::default()
        };
    };

    RekeyStatus {
        started: true,
        nonce: attempt.collector.nonce.clone(),
        shares: attempt.plan.shares,
        threshold: attempt.plan.threshold,
        progress: match attempt.prepared {
            // Only the last share must be submitted again.
            Some(_) => required.saturating_sub(1),
            None => attempt.collector.progress(),
        },
        required,
        verify: attempt.plan.verify,
        verification_nonce: attempt
            .verification
            .as_ref()
            .map_or_else(String::new, |verification| {
                verification.collector.nonce.clone()
            }),
        fingerprints: pgp::fingerprints(&attempt.plan.pgp),
        backup: attempt.plan.backup,
    }
}

fn awaiting_last_share() -> Error {
    let message = "the new key shares were generated, but their delivery was not confirmed; submit the \
         share that reached the threshold again, or cancel the rekey";
    Error::new(Code::FailedPrecondition, "ATTEMPT_UNDER_WAY", message)
}

impl Attempts {
    /// Starts a rekey.
    ///
    /// # Errors
    /// The share count, threshold or a PGP key is invalid, the cluster has no shares of this kind,
    /// or a rekey is in progress.
    pub async fn start_rekey(
        &self,
        kind: ShareKind,
        plan: RekeyPlan,
        requester: &Requester<'_>,
    ) -> Result<RekeyStatus, Error> {
        let is_taken = |slot: &Option<RekeyAttempt>| {
            let attempt = slot.as_ref();
            attempt.is_some_and(|attempt| !attempt.collector.can_be_replaced_by(requester))
        };
        if is_taken(self.lock_slots().rekey(kind)) {
            return Err(attempt_in_progress());
        }

        let plan = self.validate_rekey_plan(kind, plan, requester).await?;
        let required = self.shares_needed(requester).await?;

        let mut slots = self.lock_slots();
        let slot = slots.rekey(kind);
        if is_taken(slot) {
            return Err(attempt_in_progress());
        }

        let shares = plan.shares;
        let threshold = plan.threshold;
        let attempt = slot.insert(RekeyAttempt {
            plan,
            collector: ShareCollector::started_by(requester),
            verification: None,
            prepared: None,
        });
        tracing::info!(?kind, shares, threshold, "rekey started");
        Ok(attempt_status(Some(attempt), required))
    }

    /// Validates the plan and parses its PGP keys.
    async fn validate_rekey_plan(
        &self,
        kind: ShareKind,
        plan: RekeyPlan,
        requester: &Requester<'_>,
    ) -> Result<ValidatedRekeyPlan, Error> {
        let (has_shares, now): (bool, UnixMillis) = {
            let pinned = self.state.pin_confirmed(requester.deadline).await?;
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            let view = View::root(&pinned.state, &keys.barrier);
            (has_shares(&view, kind)?, pinned.now)
        };

        if has_shares {
            plan.validate_for_shares()?;
        } else {
            plan.validate_for_provider()?;
        }
        pgp::check_count("pgp_keys", &plan.pgp_keys, plan.shares)?;

        // Each PGP key counts against the caller's rate limit.
        for _ in &plan.pgp_keys {
            self.share_rate
                .spend(requester.remote, requester.is_authorized)?;
        }

        Ok(ValidatedRekeyPlan {
            shares: if has_shares { plan.shares } else { 0 },
            threshold: if has_shares { plan.threshold } else { 0 },
            verify: plan.verify,
            pgp: pgp::parse_keys("pgp_keys", plan.pgp_keys, plan.shares, now).await?,
            backup: plan.backup,
        })
    }

    /// Returns the status of a rekey.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn rekey_status(
        &self,
        kind: ShareKind,
        requester: &Requester<'_>,
    ) -> Result<RekeyStatus, Error> {
        let required = self.shares_needed(requester).await?;
        let status = attempt_status(self.lock_slots().rekey(kind).as_ref(), required);
        Ok(status.redacted_for(requester))
    }

    /// Cancels a rekey. Succeeds if there is none.
    ///
    /// # Errors
    /// The caller is not allowed to cancel it.
    pub fn cancel_rekey(
        &self,
        kind: ShareKind,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<(), Error> {
        let mut slots = self.lock_slots();
        let slot = slots.rekey(kind);
        if let Some(attempt) = slot {
            attempt.collector.check_cancel(requester, nonce)?;
            *slot = None;
            tracing::info!(?kind, "rekey cancelled");
        }
        Ok(())
    }

    /// Submits a current share. The share that reaches the threshold generates the new shares.
    /// With `prepare`, they take effect only when that share is submitted again without it.
    ///
    /// # Errors
    /// There is no attempt, the nonce is wrong, the share is invalid, or the shares do not
    /// reconstruct the key.
    pub async fn update_rekey(
        &self,
        kind: ShareKind,
        share: Share,
        nonce: &str,
        prepare: bool,
        requester: &Requester<'_>,
    ) -> Result<RekeyUpdate, Error> {
        let current = self.current_shares(requester).await?;
        let required = current.threshold;
        let (status, threshold_shares) = {
            let mut slots = self.lock_slots();
            let completed = slots.completed.as_ref();
            if let Some(replayed) =
                completed.and_then(|completed| completed.replay(kind, &share, nonce))
            {
                return Ok(replayed);
            }

            let attempt = slots.rekey(kind).as_mut().ok_or_else(no_attempt)?;
            if attempt.verification.is_some() {
                attempt.collector.check_nonce(nonce)?;
                return Err(attempt_in_progress());
            }

            current.check(&share)?;
            let needed = match &attempt.prepared {
                None => required,
                Some(prepared) if prepared.last_share == share => 1,
                Some(_) => {
                    attempt.collector.check_nonce(nonce)?;
                    return Err(awaiting_last_share());
                }
            };

            let threshold_shares = attempt.collector.add(share, nonce, needed)?;
            (attempt_status(Some(attempt), required), threshold_shares)
        };

        let Some(submitted) = threshold_shares else {
            return Ok(RekeyUpdate {
                status,
                shares: None,
                in_doubt: false,
                prepared: false,
            });
        };

        let status = RekeyStatus {
            progress: required,
            ..status
        };

        // Run in a separate task. If the caller disconnects before the commit is submitted, the
        // rekey is aborted. Once the commit is submitted, the rekey runs to completion. A
        // disconnect drops this `Arc`, which the task detects through its weak reference.
        let caller = Arc::new(());
        let attempts = self.clone();
        let weak_caller = Arc::downgrade(&caller);
        let attempt = nonce.to_owned();
        let task = tokio::spawn(async move {
            let result = attempts.complete_rekey(kind, &submitted, status, prepare, &weak_caller);
            let result = result.await;
            if result.is_err() {
                attempts.resume_rekey(kind, &attempt);
            }
            result
        });

        let task = task.await;
        drop(caller);
        task.unwrap_or_else(|_| {
            self.resume_rekey(kind, nonce);
            Err(Error::internal("the rekey failed unexpectedly"))
        })
    }
}
