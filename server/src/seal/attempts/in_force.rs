//! Completes a rekey once the threshold is reached: generates the new key, and activates it either
//! immediately or after its shares have been verified.

use std::{sync::Weak, time::Duration};

use tenure_core::{
    barrier::{RootKey, shamir::Share},
    seal::{Candidate, Quorum, has_shares, rekey},
    state::{EncryptedShare, SharesBackup, View},
    token::Shares,
};
use tenure_edge::listen::Applied;
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};

use super::{
    Attempts, Given, no_attempt,
    rekey::{Made, Plan, RekeyStatus, Rekeyed},
    verification::PendingVerification,
};
use crate::{
    error::Error,
    limits::{REKEY_ANSWER_KEPT_MS, REKEY_COMMIT_MS_MAX},
    random::SystemRandom,
    seal::{auto_unseal::seal_checked, pgp},
    state::StateView,
};

/// The polling interval while resolving a commit whose outcome is unknown.
pub(super) const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);

impl Attempts {
    pub(super) async fn complete_rekey(
        &self,
        of: Shares,
        given: &[Share],
        nonce: &str,
        mut status: RekeyStatus,
        caller: &Weak<()>,
    ) -> Result<Rekeyed, Error> {
        let (candidate, quorum, plan, shares) = self.make_candidate(of, given, nonce).await?;
        if plan.verify {
            let mut held = self.held();
            let attempt = held.rekey(of).as_mut().filter(|a| a.given.nonce == nonce);
            let attempt = attempt.ok_or_else(no_attempt)?;
            attempt.given.judged();
            let proof = Given::default();
            status.proof_nonce = proof.nonce.clone();
            attempt.proof = Some(PendingVerification {
                given: proof,
                quorum,
                candidate,
            });
            return Ok(Rekeyed {
                status,
                shares: Some(shares),
                in_doubt: false,
            });
        }
        let waits = || caller.strong_count() > 0;
        let in_doubt = self.put_in_force(of, quorum, &candidate, &waits).await?;
        let answer = Rekeyed {
            status,
            shares: Some(shares),
            in_doubt,
        };
        self.end_rekey(of, nonce, given, &answer);
        Ok(answer)
    }

    /// Generates a new key and its shares, PGP-encrypted if requested.
    async fn make_candidate(
        &self,
        of: Shares,
        given: &[Share],
        nonce: &str,
    ) -> Result<(Candidate, Quorum, Plan, Vec<Share>), Error> {
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let (quorum, has_shares) = {
            let pinned = self.state.pin(true, deadline).await?;
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            let view = View::new(&pinned.state, &keys.barrier);
            (Quorum::prove(&view, given)?, has_shares(&view, of)?)
        };
        let plan = {
            let mut held = self.held();
            let attempt = held.rekey(of).as_ref().filter(|a| a.given.nonce == nonce);
            attempt.ok_or_else(no_attempt)?.plan.clone()
        };
        if !has_shares {
            let provider = self.provider.as_deref();
            let provider =
                provider.ok_or_else(|| Error::internal("this node has no seal provider"))?;
            let root = RootKey::generate(&mut SystemRandom);
            let stored = seal_checked(provider, &root).await?;
            let candidate = Candidate::of_provider(root, stored);
            return Ok((candidate, quorum, plan, Vec::new()));
        }
        let (mut candidate, shares) =
            Candidate::generate(of, plan.shares, plan.threshold, &mut SystemRandom)
                .map_err(|error| Error::internal(error.to_string()))?;
        let shares = pgp::shown(&plan.pgp, shares)?;
        if plan.backup {
            let pairs = pgp::fingerprints(&plan.pgp).into_iter().zip(&shares);
            let shares = pairs.map(|(fingerprint, message)| EncryptedShare {
                fingerprint,
                message: message.expose().clone(),
            });
            candidate.keep(SharesBackup {
                nonce: nonce.to_owned(),
                shares: shares.collect(),
            });
        }
        Ok((candidate, quorum, plan, shares))
    }

    /// Commits the new key, unless the caller has stopped waiting for its shares. Returns `true` if
    /// it is unknown whether the commit was applied.
    pub(super) async fn put_in_force(
        &self,
        of: Shares,
        quorum: Quorum,
        candidate: &Candidate,
        waits: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, Error> {
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let committed = self.state.commit(deadline, |pinned, view, _| {
            let txn = rekey(view, &quorum, candidate, pinned.now, &mut SystemRandom)?;
            if !waits() {
                let message = "the caller disconnected before receiving the new key shares; the old \
                     ones remain valid";
                return Err(Error::internal(message));
            }
            Ok(Some(txn))
        });
        match committed.await {
            Ok(_) => {
                tracing::info!(?of, "rekey completed; the new key is active");
                Ok(false)
            }
            Err(error) if error.applied == Applied::Maybe => {
                Ok(!self.is_in_force(candidate, deadline).await)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits until a commit whose outcome is unknown is visible. Returns false at the deadline.
    async fn is_in_force(&self, candidate: &Candidate, deadline: Instant) -> bool {
        while Instant::now() < deadline {
            if let Ok((view, _)) = self.state.node.read(Consistency::Quorum, deadline).await
                && let Some(keys) = self.state.keys.get()
            {
                let state = StateView(view);
                let view = View::new(&state, &keys.barrier);
                if candidate.is_in_force(&view).unwrap_or(false) {
                    return true;
                }
            }
            sleep(LOOK_AGAIN_AFTER).await;
        }
        tracing::error!(
            "it is unknown whether the new key is active; keep both the old and the new key \
             shares"
        );
        false
    }

    pub(super) fn rekey_goes_on(&self, of: Shares, nonce: &str) {
        if let Some(attempt) = self.held().rekey(of)
            && attempt.given.nonce == nonce
        {
            attempt.given.judged();
        }
    }

    /// Removes a completed attempt, and retains its response for a while.
    fn end_rekey(&self, of: Shares, nonce: &str, given: &[Share], answer: &Rekeyed) {
        let mut held = self.held();
        held.rekey(of)
            .take_if(|attempt| attempt.given.nonce == nonce);
        let Some(last) = given.last() else { return };
        held.made = Some(Made::new(of, nonce, last.clone(), answer));
        drop(held);
        let attempts = self.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(REKEY_ANSWER_KEPT_MS)).await;
            // Locking the slots drops the expired response.
            drop(attempts.held());
        });
    }
}
