//! Rekey verification. The holders of the new key shares submit them one at a time, to prove that
//! they received them. The new shares take effect only after that.

use tenure_core::{barrier::shamir::Share, seal::SealError, token::ShareKind};
use tenure_edge::listen::Applied;

use super::{
    collector::{ShareCollector, attempt_in_progress, no_attempt},
    current_shares::{check_length, unknown_share},
    registry::Attempts,
    slots::PendingVerification,
};
use crate::{error::Error, requester::Requester};

/// The status of a rekey verification.
#[derive(Clone, Debug, Default)]
pub struct VerificationStatus {
    /// Whether new shares await verification.
    pub started: bool,
    /// The verification nonce.
    pub nonce: String,
    /// The number of new shares.
    pub shares: u8,
    /// The number of new shares required.
    pub threshold: u8,
    /// The number of new shares submitted.
    pub progress: u8,
}

fn verification_status(verification: Option<&PendingVerification>) -> VerificationStatus {
    let Some(verification) = verification else {
        return VerificationStatus::default();
    };
    let (shares, threshold) = verification.key.candidate.shares_and_threshold();
    VerificationStatus {
        started: true,
        nonce: verification.collector.nonce.clone(),
        shares,
        threshold,
        progress: verification.collector.progress(),
    }
}

impl Attempts {
    /// Returns the status of a rekey verification.
    pub fn rekey_verification(
        &self,
        kind: ShareKind,
        requester: &Requester<'_>,
    ) -> VerificationStatus {
        let mut slots = self.lock_slots();
        let attempt = slots.rekey(kind).as_ref();
        let mut status =
            verification_status(attempt.and_then(|attempt| attempt.verification.as_ref()));
        if !requester.is_authorized {
            status.nonce.clear();
        }
        status
    }

    /// Restarts the verification with a new nonce.
    ///
    /// # Errors
    /// No shares await verification, or the caller is not allowed to restart it.
    pub fn restart_rekey_verification(
        &self,
        kind: ShareKind,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<VerificationStatus, Error> {
        let mut slots = self.lock_slots();
        let attempt = slots.rekey(kind).as_mut().ok_or_else(no_attempt)?;
        let verification = attempt.verification.as_mut().ok_or_else(no_attempt)?;
        if attempt.collector.nonce != nonce {
            verification.collector.check_cancel(requester, nonce)?;
        }
        if verification.collector.is_processing {
            return Err(attempt_in_progress());
        }
        verification.collector = ShareCollector::default();
        Ok(verification_status(Some(verification)))
    }

    /// Submits a new share. The share that reaches the threshold activates the new key, and the
    /// returned flag is then `true`.
    ///
    /// # Errors
    /// No shares await verification, the nonce is wrong, or the shares do not reconstruct the new
    /// key.
    pub async fn verify_rekey(
        &self,
        kind: ShareKind,
        share: Share,
        nonce: &str,
    ) -> Result<(VerificationStatus, bool), Error> {
        let (mut status, complete) = {
            let mut slots = self.lock_slots();
            let attempt = slots.rekey(kind).as_mut().ok_or_else(no_attempt)?;
            let verification = attempt.verification.as_mut().ok_or_else(no_attempt)?;
            let (_, threshold) = verification.key.candidate.shares_and_threshold();
            check_length(&share, threshold)?;
            if !verification.key.candidate.has_share(&share) {
                return Err(unknown_share());
            }

            let complete = verification.collector.add(share, nonce, threshold)?;
            if let Some(shares) = &complete
                && !verification.key.candidate.matches_shares(shares)
            {
                verification.collector.finish_processing();
                return Err(SealError::WrongShares.into());
            }

            let status = verification_status(Some(verification));
            // Take the verified candidate out, so that it is activated only once.
            let verification = match complete {
                Some(_) => attempt.verification.take(),
                None => None,
            };
            // The attempt cannot be cancelled while the key is being activated.
            attempt.collector.is_processing = verification.is_some();
            let verification =
                verification.map(|verification| (attempt.collector.nonce.clone(), verification));
            (status, verification)
        };

        let Some((attempt, verification)) = complete else {
            return Ok((status, false));
        };

        let attempts = self.clone();
        let attempt_nonce = attempt.clone();
        let result = tokio::spawn(async move {
            attempts
                .finish_verification(kind, &attempt_nonce, verification)
                .await
        });
        let Ok(result) = result.await else {
            // The task panicked and left the attempt marked as processing. Discard the attempt,
            // which could otherwise neither accept shares nor be cancelled.
            let mut slots = self.lock_slots();
            let slot = slots.rekey(kind);
            slot.take_if(|slots| slots.collector.nonce == attempt);
            return Err(Error::internal("the rekey failed unexpectedly"));
        };
        result?;

        status.progress = status.threshold;
        Ok((status, true))
    }

    /// Activates the verified key, and removes the attempt that has this nonce.
    async fn finish_verification(
        &self,
        kind: ShareKind,
        nonce: &str,
        verification: PendingVerification,
    ) -> Result<(), Error> {
        // The holders already have their new shares, so commit even if the caller has disconnected.
        let result = self.activate_key(kind, &verification.key, &|| true).await;

        let mut slots = self.lock_slots();
        let slot = slots.rekey(kind);
        match result {
            Ok(in_doubt) => {
                slot.take_if(|attempt| attempt.collector.nonce == nonce);
                if in_doubt {
                    return Err(Error::active_node_lost(Applied::Maybe));
                }
                Ok(())
            }
            Err(error) => {
                // Restore the verification, so that it can be repeated.
                if let Some(attempt) = slot
                    && attempt.collector.nonce == nonce
                {
                    attempt.collector.finish_processing();
                    let mut collector = verification.collector;
                    collector.finish_processing();
                    attempt.verification = Some(PendingVerification {
                        collector,
                        ..verification
                    });
                }
                Err(error)
            }
        }
    }
}
