//! The current identity and trust list, which `source` publishes to `api` and `files`.

use std::sync::Arc;

use zeroize::Zeroizing;

use super::leaf::Leaf;
use super::trust::Trust;

/// An X.509 identity with its private key.
pub(super) struct Svid {
    pub leaf: Leaf,
    /// PKCS #8 DER.
    pub key: Zeroizing<Vec<u8>>,
}

#[derive(Clone, Default)]
pub(super) struct State {
    /// `None` until the first complete list has arrived, and while a policy denies its read.
    pub trust: Option<Arc<Trust>>,
    pub svid: Option<Arc<Svid>>,
    /// Set from a denial of the agent's identity until the next one is issued.
    pub is_denied: bool,
    /// The SPIFFE ID of the latest identity, which may have been withdrawn.
    pub last_id: Option<String>,
}

impl State {
    pub fn sequence(&self) -> Option<u64> {
        self.trust.as_ref().map(|trust| trust.sequence)
    }

    /// Takes a new identity. It stays denied if the list was lost during its mint.
    pub fn accept(&mut self, svid: Arc<Svid>) {
        self.is_denied = self.trust.is_none();
        self.last_id = Some(svid.leaf.subject.spiffe_id.clone());
        self.svid = Some(svid);
    }

    /// Denies the agent and discards its list, because it can no longer learn of denials.
    pub fn lose_trust(&mut self) {
        self.trust = None;
        self.is_denied = true;
    }

    /// Returns whether a change of the list is a reason to mint before the backoff has elapsed.
    pub fn may_be_issued(&self) -> bool {
        match (&self.trust, &self.last_id) {
            (Some(trust), Some(id)) => !trust.denies_id(id, trust.sequence),
            _ => !self.is_denied,
        }
    }

    /// Returns why a certificate must no longer be used, if there is a reason.
    pub fn rejection(&self, leaf: &Leaf) -> Option<&'static str> {
        match &self.trust {
            _ if self.is_denied => Some("it is denied"),
            _ if leaf.remaining().is_zero() => Some("it has expired"),
            Some(trust) if trust.denies(&leaf.subject) => Some("it is denied"),
            Some(trust) if !trust.has_issuer(&leaf.issuer_key_id) => Some("its CA was removed"),
            _ => None,
        }
    }

    /// Drops the identity and its key if it must no longer be used.
    pub fn withdraw_if_rejected(&mut self) {
        let Some(svid) = &self.svid else { return };
        let Some(reason) = self.rejection(&svid.leaf) else {
            return;
        };
        let subject = &svid.leaf.subject;
        tracing::warn!(id = subject.spiffe_id, reason, "withdrawing the identity");
        self.is_denied |= self.trust.iter().any(|trust| trust.denies(subject));
        self.svid = None;
    }
}
