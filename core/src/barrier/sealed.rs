//! Encrypts stored values as `[format u8][term be u32][nonce 24][ciphertext and tag]`. The storage
//! key is the associated data, so a value cannot be moved to another key.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use super::{
    aead::{AeadKey, NONCE_BYTES, TAG_BYTES},
    audit::AuditKey,
    batch::BatchKey,
    keyring::Keyring,
    names::{AccessorHash, Domain, HashKey, NameChain, NameHash, RequestHash, TokenHash},
};
use crate::{
    random::{Random, array},
    types::{Accessor, Namespace, TokenId, limits::SEALED_VALUE_BYTES_MAX},
};

/// The version of the ciphertext layout.
const FORMAT: u8 = 1;
/// The reserved term that identifies the root key.
pub(super) const ROOT_TERM: u32 = 0;
const HEADER_BYTES: usize = 1 + 4 + NONCE_BYTES;

/// The header that precedes the ciphertext.
pub(super) struct CiphertextHeader<'a> {
    pub(super) term: u32,
    pub(super) nonce: &'a [u8; NONCE_BYTES],
}

impl<'a> CiphertextHeader<'a> {
    /// Returns a buffer that contains the header and has capacity for the ciphertext.
    pub(super) fn start_buffer(&self, plaintext_bytes: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_BYTES + plaintext_bytes + TAG_BYTES);
        out.push(FORMAT);
        out.extend_from_slice(&self.term.to_be_bytes());
        out.extend_from_slice(self.nonce);
        out
    }

    /// Splits a value into header and ciphertext. Returns `None` for an unknown layout.
    pub(super) fn parse(sealed: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&format, rest) = sealed.split_first()?;
        let (term, rest) = rest.split_first_chunk::<4>()?;
        let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_BYTES>()?;
        (format == FORMAT).then_some((
            Self {
                term: u32::from_be_bytes(*term),
                nonce,
            },
            ciphertext,
        ))
    }

    /// Like [`Self::parse`], but requires the root term, so that every header byte is verified.
    pub(super) fn parse_root(sealed: &'a [u8]) -> Option<(Self, &'a [u8])> {
        Self::parse(sealed).filter(|(layout, _)| layout.term == ROOT_TERM)
    }
}

/// An error from encrypting or decrypting a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    /// The value was modified, moved, or encrypted with another key.
    #[error("the value could not be authenticated")]
    Forged,
    /// The value is not in a format that this build can read.
    #[error("the encrypted value has a format that this build does not support")]
    Layout,
    /// The value's key term is not in the keyring, which is therefore out of date.
    #[error("the value is encrypted with key term {0}, which is not in the keyring")]
    UnknownTerm(u32),
    /// The plaintext exceeds the size limit.
    #[error("the value exceeds the limit of {SEALED_VALUE_BYTES_MAX} bytes")]
    TooLarge,
    /// The cipher rejected a key.
    #[error("the keyring contains an unusable key")]
    Key,
}

/// Encrypts values, decrypts values and hashes names with a keyring's keys.
pub struct Barrier {
    keys: BTreeMap<u32, AeadKey>,
    term: u32,
    names: HashKey,
    tokens: HashKey,
    dedupe: HashKey,
    audit: HashKey,
    batch: BatchKey,
}

impl Barrier {
    /// Initializes the ciphers and HMAC keys from `keyring`.
    pub fn new(keyring: &Keyring) -> Result<Self, BarrierError> {
        let mut keys = BTreeMap::new();
        for (term, key) in keyring.barrier_keys() {
            keys.insert(
                term,
                AeadKey::new(key.expose()).map_err(|_| BarrierError::Key)?,
            );
        }
        Ok(Self {
            keys,
            term: keyring.term(),
            names: HashKey::new(&keyring.names),
            tokens: HashKey::new(&keyring.tokens),
            dedupe: HashKey::new(&keyring.dedupe),
            audit: HashKey::new(&keyring.audit),
            batch: BatchKey::new(&keyring.batch).map_err(|_| BarrierError::Key)?,
        })
    }

    /// Returns the key term used for new writes.
    pub fn term(&self) -> u32 {
        self.term
    }

    /// Encrypts `plaintext` and binds it to `storage_key`.
    pub fn seal(
        &self,
        storage_key: &[u8],
        plaintext: &[u8],
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, BarrierError> {
        self.seal_under(self.term, storage_key, plaintext, random)
    }

    /// Like [`Self::seal`], but uses the key of `term`, so that nodes with an older keyring can
    /// read the value.
    pub fn seal_under(
        &self,
        term: u32,
        storage_key: &[u8],
        plaintext: &[u8],
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, BarrierError> {
        if plaintext.len() > SEALED_VALUE_BYTES_MAX {
            return Err(BarrierError::TooLarge);
        }
        let key = self
            .keys
            .get(&term)
            .ok_or(BarrierError::UnknownTerm(term))?;
        let nonce: [u8; NONCE_BYTES] = array(random);
        let mut out = CiphertextHeader {
            term,
            nonce: &nonce,
        }
        .start_buffer(plaintext.len());
        key.seal(&nonce, storage_key, plaintext, &mut out)
            .map_err(|_| BarrierError::Key)?;
        Ok(out)
    }

    /// Decrypts a value that was encrypted for `storage_key`.
    pub fn open(
        &self,
        storage_key: &[u8],
        sealed: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, BarrierError> {
        let (layout, ciphertext) = CiphertextHeader::parse(sealed).ok_or(BarrierError::Layout)?;
        let key = self
            .keys
            .get(&layout.term)
            .ok_or(BarrierError::UnknownTerm(layout.term))?;
        key.open(layout.nonce, storage_key, ciphertext)
            .map_err(|_| BarrierError::Forged)
    }

    /// Returns the hash of `segment` under `parent`.
    pub fn name_hash(&self, parent: &NameHash, segment: &str) -> NameHash {
        self.names.name(parent, segment)
    }

    /// Returns the hash chain of the segments of a path in `namespace`.
    pub fn name_chain<'n>(
        &self,
        namespace: &Namespace,
        names: impl Iterator<Item = &'n str>,
    ) -> NameChain {
        NameChain::hash(&self.names, namespace, names)
    }

    /// Returns the hash of a token ID.
    pub fn token_hash(&self, id: &TokenId) -> TokenHash {
        self.tokens.token(id)
    }

    /// Derives the root token of a self-initialization from its stored seed.
    pub fn self_init_token(&self, seed: &[u8; 32]) -> TokenId {
        /// HMAC in counter mode.
        struct Stream<'a>(&'a HashKey, &'a [u8], u64);
        impl Random for Stream<'_> {
            fn fill(&mut self, bytes: &mut [u8]) {
                for chunk in bytes.chunks_mut(32) {
                    self.2 += 1;
                    let parts = [self.1, &self.2.to_be_bytes()];
                    let block = Zeroizing::new(self.0.hash(Domain::SelfInitToken, &parts));
                    chunk.copy_from_slice(&block[..chunk.len()]);
                }
            }
        }
        TokenId::issue(&mut Stream(&self.tokens, seed, 0))
    }

    /// Returns the key that signs fences. No rotation or rekey changes it, so both sides of a
    /// recovery have the same one.
    pub fn fence_key(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.tokens.hash(Domain::Fence, &[]))
    }

    /// Returns the hash of an accessor.
    pub fn accessor_hash(&self, accessor: &Accessor) -> AccessorHash {
        self.tokens.accessor(accessor)
    }

    /// Returns the key that encrypts batch tokens.
    pub fn batch(&self) -> &BatchKey {
        &self.batch
    }

    /// Derives the HMAC key of the named audit device.
    pub fn audit_key(&self, device: &str) -> AuditKey {
        AuditKey::new(&self.audit.hash(Domain::AuditDevice, &[device.as_bytes()]))
    }

    /// Returns the hash in the last segment of a token's lease ID. It cannot be computed without
    /// the key, and reveals neither the token nor its accessor.
    pub fn token_lease_hash(&self, token: &TokenHash) -> NameHash {
        self.tokens.token_lease(token)
    }

    /// Returns the hash of a caller's request ID.
    pub fn request_hash(&self, caller: &TokenHash, request_id: &str) -> RequestHash {
        RequestHash(
            self.dedupe
                .hash(Domain::Request, &[&caller.0, request_id.as_bytes()]),
        )
    }

    /// Returns the hash of resumable work. It takes the place of a request's, with a caller that no
    /// token has.
    pub fn work_hash(&self, name: &[u8]) -> RequestHash {
        RequestHash(
            self.dedupe
                .hash(Domain::Request, &[&[0; TokenHash::BYTES], name]),
        )
    }

    /// Returns the fingerprint that binds a request ID to its method and raw body.
    pub fn request_fingerprint(&self, caller: &TokenHash, method: &str, body: &[u8]) -> [u8; 32] {
        self.dedupe
            .hash(Domain::Fingerprint, &[&caller.0, method.as_bytes(), body])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing::TestRandom, types::UnixMillis};

    #[test]
    fn value_decrypts_only_under_its_storage_key() {
        let mut random = TestRandom::new(1);
        let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap();
        let sealed = barrier.seal(b"here", b"secret", &mut random).unwrap();
        assert_eq!(
            barrier.open(b"here", &sealed).unwrap().as_slice(),
            b"secret"
        );
        assert_eq!(barrier.open(b"there", &sealed), Err(BarrierError::Forged));
        assert_ne!(
            barrier.seal(b"here", b"secret", &mut random).unwrap(),
            sealed
        );
        for bit in 0..sealed.len() * 8 {
            let mut forged = sealed.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(barrier.open(b"here", &forged).is_err(), "bit {bit}");
        }
        for length in 0..sealed.len() {
            assert!(barrier.open(b"here", &sealed[..length]).is_err());
        }
    }

    #[test]
    fn older_terms_still_decrypt() {
        let mut random = TestRandom::new(2);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let before = Barrier::new(&keyring).unwrap();
        let after = Barrier::new(&keyring.rotated(UnixMillis::new(1), 1, &mut random)).unwrap();
        let old = before.seal(b"k", b"v", &mut random).unwrap();
        let new = after.seal(b"k", b"v", &mut random).unwrap();
        assert!(after.open(b"k", &old).is_ok());
        assert_eq!(before.open(b"k", &new), Err(BarrierError::UnknownTerm(2)));
        // Changing the term in the header fails authentication.
        let mut forged = old.clone();
        forged[4] = 2;
        assert_eq!(after.open(b"k", &forged), Err(BarrierError::Forged));
    }
}
