//! Signs and verifies notices, receipts and histories.

use aws_lc_rs::hmac;
use bytes::Bytes;
use prost::Message;
use tenure_proto::internal::{FenceNotice, FenceReceipt, RecoveryHistory};

const TAG_BYTES: usize = 32;

/// A message that can be signed. Its domain keeps one kind from passing as another.
pub(crate) trait Signed: Message + Default {
    const DOMAIN: &[u8];
}

impl Signed for FenceNotice {
    const DOMAIN: &[u8] = b"N";
}

impl Signed for FenceReceipt {
    const DOMAIN: &[u8] = b"R";
}

impl Signed for RecoveryHistory {
    const DOMAIN: &[u8] = b"H";
}

/// A key that only unsealed nodes have, so that a stolen disk can neither fence nor confirm.
#[derive(Clone)]
pub struct FenceKey(hmac::Key);

impl FenceKey {
    /// Creates the key from a secret that has no other use.
    pub fn new(secret: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    pub(crate) fn sign<M: Signed>(&self, message: &M) -> Bytes {
        let encoded = message.encode_to_vec();
        let tag = hmac::sign(&self.0, &[M::DOMAIN, &encoded].concat());

        [&encoded, tag.as_ref()].concat().into()
    }

    /// Returns the message if this key signed it.
    pub(crate) fn verify<M: Signed>(&self, signed: &[u8]) -> Option<M> {
        let (encoded, tag) = signed.split_last_chunk::<TAG_BYTES>()?;
        hmac::verify(&self.0, &[M::DOMAIN, encoded].concat(), tag).ok()?;

        M::decode(encoded).ok()
    }
}

/// Decodes a notice without checking its signature.
pub(crate) fn decode_unverified(signed: &[u8]) -> Option<FenceNotice> {
    let (encoded, _) = signed.split_last_chunk::<TAG_BYTES>()?;
    FenceNotice::decode(encoded).ok()
}
