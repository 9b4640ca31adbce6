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
    /// `None` until the first complete list has arrived.
    pub trust: Option<Arc<Trust>>,
    pub svid: Option<Arc<Svid>>,
    /// Set from a denial of the agent's identity until the next one is issued.
    pub is_denied: bool,
}

impl State {
    pub fn sequence(&self) -> Option<u64> {
        self.trust.as_ref().map(|trust| trust.sequence)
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
