//! The state of the attempts in progress: at most one of each kind.

use std::{sync::Arc, time::Duration};

use tenure_core::{
    barrier::shamir::Share,
    seal::{CandidateKey, ShareQuorum},
    token::ShareKind,
    types::Secret,
};
use tokio::time::Instant;

use super::collector::ShareCollector;
use crate::{limits::REKEY_RESPONSE_RETENTION_MS, seal::pgp::PgpKey};

#[derive(Default)]
pub(super) struct AttemptSlots {
    pub(super) root: Option<RekeyAttempt>,
    pub(super) recovery: Option<RekeyAttempt>,
    pub(super) token: Option<GenerateRootAttempt>,
    /// The attempt to enable recovery unseal.
    pub(super) recovery_unseal: Option<ShareCollector>,
    /// The last completed rekey, for a caller that lost its response.
    pub(super) completed: Option<CompletedRekey>,
}

impl AttemptSlots {
    pub(super) fn rekey(&mut self, kind: ShareKind) -> &mut Option<RekeyAttempt> {
        match kind {
            ShareKind::Root => &mut self.root,
            ShareKind::Recovery => &mut self.recovery,
        }
    }
}

/// A validated rekey plan, with its PGP keys parsed.
#[derive(Clone)]
pub(super) struct ValidatedRekeyPlan {
    /// The number of new shares, or 0 if a provider protects the key.
    pub(super) shares: u8,
    pub(super) threshold: u8,
    pub(super) verify: bool,
    pub(super) pgp: Arc<[PgpKey]>,
    pub(super) backup: bool,
}

/// A rekey in progress.
pub(super) struct RekeyAttempt {
    pub(super) plan: ValidatedRekeyPlan,
    pub(super) collector: ShareCollector,
    pub(super) verification: Option<PendingVerification>,
    pub(super) prepared: Option<PreparedRekey>,
}

impl RekeyAttempt {
    pub(super) fn is_expired(&self) -> bool {
        match &self.verification {
            Some(verification) => verification.collector.is_expired(),
            None => self.collector.is_expired(),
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
    pub verification_nonce: String,
    /// The fingerprints of the PGP keys that the new shares are encrypted to.
    pub fingerprints: Vec<String>,
    /// Whether a backup of the encrypted shares is stored.
    pub backup: bool,
}

/// The result of submitting a share.
#[derive(Clone)]
pub struct RekeyUpdate {
    /// The rekey's status.
    pub status: RekeyStatus,
    /// The new shares, PGP-encrypted if requested, once they are generated.
    pub shares: Option<Vec<Share>>,
    /// Whether it is unknown if the new shares took effect.
    pub in_doubt: bool,
    /// Whether the new shares take effect only when the last share is submitted again.
    pub prepared: bool,
}

/// A completed rekey. The final request can be repeated, because its response is the only copy of
/// the new shares.
pub(super) struct CompletedRekey {
    kind: ShareKind,
    nonce: String,
    /// The share that reached the threshold. A repeated request must contain it, because the
    /// original caller has this share and a client that only saw the nonce does not.
    last_share: Share,
    response: RekeyUpdate,
    completed_at: Instant,
}

impl CompletedRekey {
    pub(super) fn new(
        kind: ShareKind,
        nonce: &str,
        last_share: Share,
        response: &RekeyUpdate,
    ) -> Self {
        Self {
            kind,
            nonce: nonce.to_owned(),
            last_share,
            response: response.clone(),
            completed_at: Instant::now(),
        }
    }

    pub(super) fn is_expired(&self) -> bool {
        self.completed_at.elapsed() >= Duration::from_millis(REKEY_RESPONSE_RETENTION_MS)
    }

    pub(super) fn replay(
        &self,
        kind: ShareKind,
        share: &Share,
        nonce: &str,
    ) -> Option<RekeyUpdate> {
        let is_same = self.kind == kind && self.nonce == nonce && self.last_share == *share;
        is_same.then(|| self.response.clone())
    }
}

/// New shares that await verification.
pub(super) struct PendingVerification {
    pub(super) collector: ShareCollector,
    pub(super) key: Arc<NewKey>,
}

/// A generated key that is not in effect yet.
pub(super) struct NewKey {
    pub(super) candidate: CandidateKey,
    /// The proof that a quorum authorized the key.
    pub(super) quorum: ShareQuorum,
    /// The key's shares, PGP-encrypted if requested. Empty if a provider protects the key.
    pub(super) shares: Vec<Share>,
}

/// New shares that were returned to the last key holder, whose client has yet to confirm that it
/// delivered them. They never change, so a confirmation cannot activate shares that nobody has.
pub(super) struct PreparedRekey {
    /// The share that reached the threshold. Only its holder may read or activate the new shares.
    pub(super) last_share: Share,
    pub(super) key: Arc<NewKey>,
}

/// A generate-root attempt in progress.
pub(super) struct GenerateRootAttempt {
    pub(super) collector: ShareCollector,
    pub(super) protection: TokenProtection,
}

/// How the token is protected in the response.
#[derive(Clone)]
pub(super) enum TokenProtection {
    Otp(Secret<String>),
    Pgp(Arc<PgpKey>),
}
