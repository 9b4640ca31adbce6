//! Completes a rekey once the threshold is reached: generates the new key, and activates it
//! immediately, after its shares have been delivered, or after they have been verified.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tenure_core::{
    barrier::{RootKey, shamir::Share},
    seal::{CandidateKey, SealError, ShareQuorum, has_shares, rekey},
    state::{EncryptedShare, SharesBackup, View},
    token::ShareKind,
};
use tenure_edge::listen::Applied;
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};

use super::{
    collector::{ShareCollector, no_attempt},
    registry::Attempts,
    slots::{
        CompletedRekey, NewKey, PendingVerification, PreparedRekey, RekeyAttempt, RekeyStatus,
        RekeyUpdate,
    },
};
use crate::{
    error::Error,
    limits::{REKEY_COMMIT_MS_MAX, REKEY_RESPONSE_RETENTION_MS},
    random::SystemRandom,
    seal::{durability::persist_key_changes, pgp, provider::encrypt_and_verify},
    state::StateView,
};

/// The polling interval while resolving a commit whose outcome is unknown.
pub(super) const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Attempts {
    /// Generates the new key once a threshold of the current shares has been submitted, unless it
    /// is already prepared. Activates the key, unless the plan requires verification first, or the
    /// caller wants only to `prepare` it. `caller` has a strong reference for as long as the client
    /// is waiting for the response.
    pub(super) async fn complete_rekey(
        &self,
        kind: ShareKind,
        submitted: &[Share],
        status: RekeyStatus,
        prepare: bool,
        caller: &Weak<()>,
    ) -> Result<RekeyUpdate, Error> {
        let nonce = &status.nonce.clone();
        let last_share = submitted.last().ok_or_else(no_attempt)?.clone();

        let prepared_key = self.with_rekey(kind, nonce, |attempt| {
            let prepared = attempt.prepared.as_ref();
            prepared.map(|prepared| Arc::clone(&prepared.key))
        })?;
        let key = match prepared_key {
            Some(key) => key,
            None => Arc::new(self.generate_key(kind, submitted, nonce).await?),
        };

        let mut response = RekeyUpdate {
            status,
            shares: Some(key.shares.clone()),
            in_doubt: false,
            prepared: false,
        };

        if response.status.verify {
            let collector = ShareCollector::default();
            response.status.verification_nonce = collector.nonce.clone();
            self.with_rekey(kind, nonce, |attempt| {
                attempt.collector.finish_processing();
                attempt.verification = Some(PendingVerification { collector, key });
            })?;
        } else if prepare && !key.shares.is_empty() {
            response.prepared = true;
            self.with_rekey(kind, nonce, |attempt| {
                attempt.collector.finish_processing();
                attempt.prepared = Some(PreparedRekey { last_share, key });
            })?;
        } else {
            let is_caller_waiting = || caller.strong_count() > 0;
            response.in_doubt = self.activate_key(kind, &key, &is_caller_waiting).await?;
            self.finish_rekey(kind, nonce, last_share, &response);
        }

        Ok(response)
    }

    /// Calls `access` with the attempt that has this nonce. Fails if the attempt no longer exists.
    fn with_rekey<T>(
        &self,
        kind: ShareKind,
        nonce: &str,
        access: impl FnOnce(&mut RekeyAttempt) -> T,
    ) -> Result<T, Error> {
        let mut slots = self.lock_slots();
        let attempt = slots.rekey(kind).as_mut();
        attempt
            .filter(|attempt| attempt.collector.nonce == nonce)
            .map(access)
            .ok_or_else(no_attempt)
    }

    /// Generates a new key and its shares, PGP-encrypted if requested.
    async fn generate_key(
        &self,
        kind: ShareKind,
        submitted: &[Share],
        nonce: &str,
    ) -> Result<NewKey, Error> {
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let (quorum, has_shares, seal_info) = {
            let pinned = self.state.pin_confirmed(deadline).await?;
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            let view = View::root(&pinned.state, &keys.barrier);
            (
                ShareQuorum::verify(&view, submitted)?,
                has_shares(&view, kind)?,
                keys.seal_info.clone(),
            )
        };

        let plan = self.with_rekey(kind, nonce, |attempt| attempt.plan.clone())?;

        // The plan and the seal disagree on whether the key has shares, so the seal was migrated
        // after the rekey started.
        if has_shares != (plan.shares > 0) {
            return Err(SealError::Stale.into());
        }

        if !has_shares {
            self.seals.confirm(&seal_info).await?;
            let provider = self.seals.provider.as_deref();
            let provider =
                provider.ok_or_else(|| Error::internal("this node has no seal provider"))?;

            let root = RootKey::generate(&mut SystemRandom);
            let stored = encrypt_and_verify(provider, &root).await?;
            let candidate = CandidateKey::from_provider(root, stored);
            return Ok(NewKey {
                candidate,
                quorum,
                shares: Vec::new(),
            });
        }

        let (mut candidate, shares) =
            CandidateKey::generate(kind, plan.shares, plan.threshold, &mut SystemRandom)
                .map_err(|error| Error::internal(error.to_string()))?;
        let shares = pgp::encrypt_shares(&plan.pgp, shares)?;

        if plan.backup {
            let pairs = pgp::fingerprints(&plan.pgp).into_iter().zip(&shares);
            let shares = pairs.map(|(fingerprint, message)| EncryptedShare {
                fingerprint,
                message: message.expose().clone(),
            });
            candidate.set_backup(SharesBackup {
                nonce: nonce.to_owned(),
                shares: shares.collect(),
            });
        }

        Ok(NewKey {
            candidate,
            quorum,
            shares,
        })
    }

    /// Commits the new key, unless the caller has stopped waiting for its shares. Returns `true` if
    /// it is unknown whether the commit was applied.
    pub(super) async fn activate_key(
        &self,
        kind: ShareKind,
        key: &NewKey,
        is_caller_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, Error> {
        let NewKey {
            candidate, quorum, ..
        } = key;
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let committed = self.state.commit(deadline, |root| {
            let txn = rekey(root.view, quorum, candidate, root.now, &mut SystemRandom)?;
            if !is_caller_waiting() {
                let message = "the caller disconnected before receiving the new key shares; the old \
                     ones remain valid";
                return Err(Error::internal(message));
            }
            Ok(Some(txn))
        });

        let is_active = match committed.await {
            Ok(_) => true,
            Err(error) if error.applied == Applied::Maybe => {
                self.wait_until_active(candidate, deadline).await
            }
            Err(error) => return Err(error),
        };

        if is_active {
            persist_key_changes(&self.state.node).await;
            tracing::info!(?kind, "rekey completed; the new key is active");
        }
        Ok(!is_active)
    }

    /// Waits until a commit whose outcome is unknown is visible. Returns false at the deadline.
    async fn wait_until_active(&self, candidate: &CandidateKey, deadline: Instant) -> bool {
        while Instant::now() < deadline {
            if let Ok((view, _)) = self.state.node.read(Consistency::Quorum, deadline).await
                && let Some(keys) = self.state.keys.get()
            {
                let state = StateView(view);
                let view = View::root(&state, &keys.barrier);
                if candidate.is_installed(&view).unwrap_or(false) {
                    return true;
                }
            }
            sleep(COMMIT_POLL_INTERVAL).await;
        }
        tracing::error!(
            "it is unknown whether the new key is active; keep both the old and the new key \
             shares"
        );
        false
    }

    pub(super) fn resume_rekey(&self, kind: ShareKind, nonce: &str) {
        if let Some(attempt) = self.lock_slots().rekey(kind)
            && attempt.collector.nonce == nonce
        {
            attempt.collector.finish_processing();
        }
    }

    /// Removes a completed attempt, and retains its response for a while.
    fn finish_rekey(
        &self,
        kind: ShareKind,
        nonce: &str,
        last_share: Share,
        response: &RekeyUpdate,
    ) {
        let mut slots = self.lock_slots();
        slots
            .rekey(kind)
            .take_if(|attempt| attempt.collector.nonce == nonce);
        slots.completed = Some(CompletedRekey::new(kind, nonce, last_share, response));
        drop(slots);
        let attempts = self.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(REKEY_RESPONSE_RETENTION_MS)).await;
            // `lock_slots` drops whatever has expired, which now includes this response.
            drop(attempts.lock_slots());
        });
    }
}
