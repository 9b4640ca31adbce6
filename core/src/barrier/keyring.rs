//! The root key and the keyring that it protects. Keys are zeroized on drop and leave memory only
//! in encrypted form.

use std::collections::BTreeMap;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    aead::{AeadKey, KEY_BYTES, NONCE_BYTES},
    sealed::{CiphertextHeader, ROOT_TERM},
};
use crate::{
    random::{Random, array},
    types::{Secret, UnixMillis},
};

/// The keyring format that this build writes, and the newest that it can read.
const FORMAT: u32 = 1;
/// Associated data, so that nothing else encrypted with the root key can be used as a keyring.
const KEYRING_CONTEXT: &[u8] = b"tenure keyring v1";

type Key = Secret<[u8; KEY_BYTES]>;

/// The key that the unseal shares reconstruct. It encrypts only the keyring.
#[derive(Clone, PartialEq, Eq)]
pub struct RootKey(Key);

impl RootKey {
    /// Generates a random root key.
    pub fn generate(random: &mut dyn Random) -> Self {
        Self(Secret::new(array(random)))
    }

    /// Creates a root key from combined shares or a stored record. Returns `None` if the length is
    /// wrong.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(|key| Self(Secret::new(key)))
    }

    /// Returns the raw key, for splitting into shares or encrypting under the barrier.
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        self.0.expose()
    }
}

/// An error from decrypting the keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// Authentication failed: either a share was wrong or the record was modified. The two cases
    /// cannot be distinguished.
    #[error("failed to decrypt the keyring: at least one share is wrong")]
    WrongKey,
    /// The keyring was written by a newer version.
    #[error("unsupported keyring format {0}: this build supports formats up to {FORMAT}")]
    Newer(u32),
    /// The data is not a valid keyring.
    #[error("the keyring is malformed")]
    Malformed,
}

#[derive(Clone)]
struct BarrierKey {
    key: Key,
    created: UnixMillis,
    /// The state's revision when the key was created.
    since_revision: u64,
}

/// Barrier keys by term, and the keys that never rotate.
pub struct Keyring {
    barrier: BTreeMap<u32, BarrierKey>,
    pub(super) names: Key,
    pub(super) tokens: Key,
    pub(super) batch: Key,
    pub(super) audit: Key,
    pub(super) dedupe: Key,
}

impl Keyring {
    /// Generates a keyring whose only barrier key has term 1.
    pub fn generate(now: UnixMillis, random: &mut dyn Random) -> Self {
        let mut key = || Secret::new(array(random));
        let first = BarrierKey {
            key: key(),
            created: now,
            since_revision: 0,
        };
        Self {
            names: key(),
            tokens: key(),
            batch: key(),
            audit: key(),
            dedupe: key(),
            barrier: BTreeMap::from([(1, first)]),
        }
    }

    /// Returns a copy with a new barrier key, which encrypts writes after `since_revision`.
    #[must_use]
    pub fn rotated(&self, now: UnixMillis, since_revision: u64, random: &mut dyn Random) -> Self {
        let mut barrier = self.barrier.clone();
        let next = BarrierKey {
            key: Secret::new(array(random)),
            created: now,
            since_revision,
        };
        barrier.insert(self.term().saturating_add(1), next);
        Self {
            barrier,
            names: self.names.clone(),
            tokens: self.tokens.clone(),
            batch: self.batch.clone(),
            audit: self.audit.clone(),
            dedupe: self.dedupe.clone(),
        }
    }

    /// Returns the newest term, whose key encrypts new writes.
    pub fn term(&self) -> u32 {
        self.barrier
            .last_key_value()
            .map_or(ROOT_TERM, |(&term, _)| term)
    }

    /// Returns the creation time of the newest barrier key.
    pub fn term_created(&self) -> UnixMillis {
        self.barrier
            .last_key_value()
            .map_or(UnixMillis::default(), |(_, key)| key.created)
    }

    /// Returns the revision at which the newest barrier key was created.
    pub fn term_since(&self) -> u64 {
        self.barrier
            .last_key_value()
            .map_or(0, |(_, key)| key.since_revision)
    }

    /// Returns the key that encrypts batch tokens.
    pub fn batch_key(&self) -> &Secret<[u8; KEY_BYTES]> {
        &self.batch
    }

    /// Returns the key from which audit HMAC keys are derived.
    pub fn audit_key(&self) -> &Secret<[u8; KEY_BYTES]> {
        &self.audit
    }

    pub(super) fn barrier_keys(&self) -> impl Iterator<Item = (u32, &Key)> {
        self.barrier.iter().map(|(&term, key)| (term, &key.key))
    }

    /// Encodes the keyring and encrypts it with the root key.
    pub fn seal(&self, root: &RootKey, random: &mut dyn Random) -> Result<Vec<u8>, KeyringError> {
        let bytes = |key: &Key| key.expose().to_vec();
        let plaintext = proto::Keyring {
            format: FORMAT,
            barrier: self
                .barrier
                .iter()
                .map(|(&term, key)| proto::BarrierKey {
                    term,
                    key: bytes(&key.key),
                    created_ms: key.created.get(),
                    since_revision: key.since_revision,
                })
                .collect(),
            names_key: bytes(&self.names),
            token_key: bytes(&self.tokens),
            batch_key: bytes(&self.batch),
            audit_key: bytes(&self.audit),
            dedupe_key: bytes(&self.dedupe),
        };
        let plaintext = Zeroizing::new(plaintext.encode_to_vec());

        let nonce: [u8; NONCE_BYTES] = array(random);
        let mut out = CiphertextHeader {
            term: ROOT_TERM,
            nonce: &nonce,
        }
        .start_buffer(plaintext.len());
        AeadKey::new(root.expose())
            .and_then(|key| key.seal(&nonce, KEYRING_CONTEXT, &plaintext, &mut out))
            .map_err(|_| KeyringError::Malformed)?;

        Ok(out)
    }

    /// Decrypts a keyring. Success also verifies that `root` is the correct root key.
    pub fn open(root: &RootKey, sealed: &[u8]) -> Result<Self, KeyringError> {
        let (layout, ciphertext) =
            CiphertextHeader::parse_root(sealed).ok_or(KeyringError::Malformed)?;
        let plaintext = AeadKey::new(root.expose())
            .and_then(|key| key.open(layout.nonce, KEYRING_CONTEXT, ciphertext))
            .map_err(|_| KeyringError::WrongKey)?;
        let plaintext =
            proto::Keyring::decode(plaintext.as_slice()).map_err(|_| KeyringError::Malformed)?;
        if plaintext.format > FORMAT {
            return Err(KeyringError::Newer(plaintext.format));
        }
        Self::from_proto(&plaintext).ok_or(KeyringError::Malformed)
    }

    fn from_proto(plaintext: &proto::Keyring) -> Option<Self> {
        let key = |bytes: &[u8]| -> Option<Key> { bytes.try_into().ok().map(Secret::new) };

        let mut barrier = BTreeMap::new();
        for entry in &plaintext.barrier {
            let created = UnixMillis::new(entry.created_ms);
            let duplicate = barrier.insert(
                entry.term,
                BarrierKey {
                    key: key(&entry.key)?,
                    created,
                    since_revision: entry.since_revision,
                },
            );
            if entry.term == ROOT_TERM || duplicate.is_some() {
                return None;
            }
        }
        if barrier.is_empty() {
            return None;
        }

        Some(Self {
            barrier,
            names: key(&plaintext.names_key)?,
            tokens: key(&plaintext.token_key)?,
            batch: key(&plaintext.batch_key)?,
            audit: key(&plaintext.audit_key)?,
            dedupe: key(&plaintext.dedupe_key)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    #[test]
    fn decrypts_only_with_its_root_key() {
        let mut random = TestRandom::new(3);
        let root = RootKey::generate(&mut random);
        let keyring = Keyring::generate(UnixMillis::new(5), &mut random);
        let sealed = keyring.seal(&root, &mut random).unwrap();
        let opened = Keyring::open(&root, &sealed).unwrap();
        assert!(opened.names == keyring.names && opened.dedupe == keyring.dedupe);
        assert_eq!(
            (opened.term(), opened.term_created()),
            (1, UnixMillis::new(5))
        );

        let other = RootKey::generate(&mut random);
        assert_eq!(
            Keyring::open(&other, &sealed).err(),
            Some(KeyringError::WrongKey)
        );
        for bit in 0..sealed.len() * 8 {
            let mut forged = sealed.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(Keyring::open(&root, &forged).is_err(), "bit {bit}");
        }
        assert_eq!(
            Keyring::open(&root, b"").err(),
            Some(KeyringError::Malformed)
        );
    }

    #[test]
    fn rotation_keeps_all_keys() {
        let mut random = TestRandom::new(4);
        let root = RootKey::generate(&mut random);
        let first = Keyring::generate(UnixMillis::new(1), &mut random);
        let second = first.rotated(UnixMillis::new(2), 7, &mut random);
        assert_eq!((first.term(), second.term()), (1, 2));
        assert!(second.names == first.names);
        let sealed = second.seal(&root, &mut random).unwrap();
        let opened = Keyring::open(&root, &sealed).unwrap();
        let keys = |keyring: &Keyring| -> Vec<_> {
            keyring
                .barrier_keys()
                .map(|(term, key)| (term, *key.expose()))
                .collect()
        };
        assert_eq!(keys(&opened), keys(&second));
        assert_eq!(keys(&opened)[0], keys(&first)[0]);
        assert_eq!((first.term_since(), opened.term_since()), (0, 7));
    }

    #[test]
    fn newer_format_is_rejected() {
        let mut random = TestRandom::new(5);
        let root = RootKey::generate(&mut random);
        let mut plaintext = proto::Keyring::default();
        plaintext.format = 2;
        let plaintext = plaintext.encode_to_vec();
        let nonce = [0; NONCE_BYTES];
        let mut sealed = CiphertextHeader {
            term: ROOT_TERM,
            nonce: &nonce,
        }
        .start_buffer(plaintext.len());
        let key = AeadKey::new(root.expose()).unwrap();
        key.seal(&nonce, KEYRING_CONTEXT, &plaintext, &mut sealed)
            .unwrap();
        assert_eq!(
            Keyring::open(&root, &sealed).err(),
            Some(KeyringError::Newer(2))
        );
    }
}
