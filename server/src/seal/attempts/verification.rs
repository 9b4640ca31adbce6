//! Rekey verification. The holders of the new key shares submit them one at a time, to prove that
//! they received them. The new shares take effect only after that.

use tenure_core::{
    barrier::shamir::Share,
    seal::{Candidate, Quorum, SealError},
    token::Shares,
};
use tenure_edge::listen::Applied;

use super::{Attempts, Given, check_length, no_attempt, under_way, unknown_share};
use crate::{error::Error, requester::Requester};

/// New shares that await verification.
pub(super) struct PendingVerification {
    pub(super) given: Given,
    pub(super) quorum: Quorum,
    pub(super) candidate: Candidate,
}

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

fn proof_status_of(proof: Option<&PendingVerification>) -> VerificationStatus {
    let Some(proof) = proof else {
        return VerificationStatus::default();
    };
    let (shares, threshold) = proof.candidate.split();
    VerificationStatus {
        started: true,
        nonce: proof.given.nonce.clone(),
        shares,
        threshold,
        progress: proof.given.progress(),
    }
}

impl Attempts {
    /// Returns the status of a rekey verification.
    pub fn rekey_verification(&self, of: Shares, requester: &Requester<'_>) -> VerificationStatus {
        let mut held = self.held();
        let attempt = held.rekey(of).as_ref();
        let mut status = proof_status_of(attempt.and_then(|attempt| attempt.proof.as_ref()));
        if !requester.permitted {
            status.nonce.clear();
        }
        status
    }

    /// Restarts the verification with a new nonce.
    ///
    /// # Errors
    /// No shares await verification, or the caller is not allowed to restart it.
    pub fn reset_rekey_proof(
        &self,
        of: Shares,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<VerificationStatus, Error> {
        let mut held = self.held();
        let attempt = held.rekey(of).as_mut().ok_or_else(no_attempt)?;
        let proof = attempt.proof.as_mut().ok_or_else(no_attempt)?;
        if attempt.given.nonce != nonce {
            proof.given.check_cancel(requester, nonce)?;
        }
        if proof.given.is_judged {
            return Err(under_way());
        }
        proof.given = Given::default();
        Ok(proof_status_of(Some(proof)))
    }

    /// Submits a new share. The share that reaches the threshold activates the new key, and the
    /// returned flag is then `true`.
    ///
    /// # Errors
    /// No shares await verification, the nonce is wrong, or the shares do not reconstruct the new
    /// key.
    pub async fn prove_rekey(
        &self,
        of: Shares,
        share: Share,
        nonce: &str,
    ) -> Result<(VerificationStatus, bool), Error> {
        let (mut status, complete) = {
            let mut held = self.held();
            let attempt = held.rekey(of).as_mut().ok_or_else(no_attempt)?;
            let proof = attempt.proof.as_mut().ok_or_else(no_attempt)?;
            let (_, threshold) = proof.candidate.split();
            check_length(&share, threshold)?;
            if !proof.candidate.has_share(&share) {
                return Err(unknown_share());
            }
            let complete = proof.given.add(share, nonce, threshold)?;
            if let Some(shares) = &complete
                && !proof.candidate.is_given_by(shares)
            {
                proof.given.judged();
                return Err(SealError::WrongShares.into());
            }
            let status = proof_status_of(Some(proof));
            // Take the verified candidate out, so that it is activated only once.
            let proof = match complete {
                Some(_) => attempt.proof.take(),
                None => None,
            };
            // The attempt cannot be cancelled while the key is being activated.
            attempt.given.is_judged = proof.is_some();
            let proof = proof.map(|proof| (attempt.given.nonce.clone(), proof));
            (status, proof)
        };
        let Some((attempt, proof)) = complete else {
            return Ok((status, false));
        };
        let attempts = self.clone();
        let ended = attempt.clone();
        let done = tokio::spawn(async move { attempts.end_proof(of, &ended, proof).await });
        let Ok(done) = done.await else {
            // Discard the attempt, which could otherwise neither accept shares nor be cancelled.
            let mut held = self.held();
            let slot = held.rekey(of);
            slot.take_if(|held| held.given.nonce == attempt);
            return Err(Error::internal("the rekey failed unexpectedly"));
        };
        done?;
        status.progress = status.threshold;
        Ok((status, true))
    }

    /// Activates the verified key, and removes the attempt that has this nonce.
    async fn end_proof(
        &self,
        of: Shares,
        nonce: &str,
        proof: PendingVerification,
    ) -> Result<(), Error> {
        // The holders already have their new shares, so commit even if the caller has disconnected.
        let done = self
            .put_in_force(of, proof.quorum, &proof.candidate, &|| true)
            .await;
        let mut held = self.held();
        let slot = held.rekey(of);
        match done {
            Ok(in_doubt) => {
                slot.take_if(|attempt| attempt.given.nonce == nonce);
                if in_doubt {
                    return Err(Error::active_node_lost(Applied::Maybe));
                }
                Ok(())
            }
            Err(error) => {
                // Restore the verification, so that it can be repeated.
                if let Some(attempt) = slot
                    && attempt.given.nonce == nonce
                {
                    attempt.given.judged();
                    let mut given = proof.given;
                    given.judged();
                    attempt.proof = Some(PendingVerification { given, ..proof });
                }
                Err(error)
            }
        }
    }
}
