//! The key that encrypts batch tokens. The ciphertext is the token itself, and only the client
//! stores it. The key never rotates, and this module treats the payload as opaque.

use zeroize::Zeroizing;

use super::aead::{AeadError, AeadKey, KEY_BYTES, NONCE_BYTES, TAG_BYTES};
use crate::{
    random::{Random, array},
    types::Secret,
};

/// The first byte of an encrypted token. It identifies the layout, cipher and payload format.
const FORMAT: u8 = 1;
/// Associated data, so that nothing else encrypted with this key can be used as a token. The key is
/// unique to the cluster, so tokens from other clusters are rejected too.
const CONTEXT: &[u8] = b"tenure batch token v1";
/// The number of bytes that encryption adds to a token's payload.
pub const BATCH_OVERHEAD_BYTES: usize = 1 + NONCE_BYTES + TAG_BYTES;

/// Encrypts and decrypts batch tokens.
pub struct BatchKey(AeadKey);

impl BatchKey {
    pub(super) fn new(key: &Secret<[u8; KEY_BYTES]>) -> Result<Self, AeadError> {
        AeadKey::new(key.expose()).map(Self)
    }

    /// Encrypts a payload as `[format][nonce][ciphertext and tag]`. Returns `None` if the cipher
    /// fails, which is not expected to happen.
    pub fn seal(&self, plaintext: &[u8], random: &mut dyn Random) -> Option<Vec<u8>> {
        let nonce: [u8; NONCE_BYTES] = array(random);
        let mut out = Vec::with_capacity(BATCH_OVERHEAD_BYTES + plaintext.len());
        out.push(FORMAT);
        out.extend_from_slice(&nonce);
        self.0.seal(&nonce, CONTEXT, plaintext, &mut out).ok()?;
        Some(out)
    }

    /// Decrypts a token. Returns `None` unless [`Self::seal`] produced it with this key. The caller
    /// must limit the input length.
    pub fn open(&self, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (&format, rest) = sealed.split_first()?;
        let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_BYTES>()?;
        if format != FORMAT {
            return None;
        }
        self.0.open(nonce, CONTEXT, ciphertext).ok()
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        barrier::{Barrier, Keyring},
        testing::TestRandom,
        types::{Secret, UnixMillis},
    };

    use super::BatchKey;

    /// Clients hold tokens in this format, so it must remain readable until they expire.
    #[test]
    fn token_format_is_stable() {
        let key = BatchKey::new(&Secret::new([7; 32])).unwrap();
        let sealed = "01c15c0289ec2d0a9167ec8e65a18debbe5e5532fbeea293f80d0a61d58e2fb92e128ee3944ae1950c9e4d661fe7";
        let sealed = hex::decode(sealed).unwrap();
        let mut random = TestRandom::new(1);
        assert_eq!(key.seal(b"token", &mut random).unwrap(), sealed);
        assert_eq!(key.open(&sealed).unwrap().as_slice(), b"token");
    }

    #[test]
    fn forged_and_foreign_tokens_are_rejected() {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let barrier = Barrier::new(&keyring).unwrap();
        let sealed = barrier.batch().seal(b"token", &mut random).unwrap();
        assert_eq!(barrier.batch().open(&sealed).unwrap().as_slice(), b"token");
        for bit in 0..sealed.len() * 8 {
            let mut forged = sealed.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(barrier.batch().open(&forged).is_none(), "bit {bit}");
        }
        for length in 0..sealed.len() {
            assert!(barrier.batch().open(&sealed[..length]).is_none());
        }
        let other = Keyring::generate(UnixMillis::new(0), &mut random);
        assert!(
            Barrier::new(&other)
                .unwrap()
                .batch()
                .open(&sealed)
                .is_none()
        );
        // Tokens work across a key rotation, in both directions.
        let rotated = Barrier::new(&keyring.rotated(UnixMillis::new(1), 1, &mut random)).unwrap();
        assert!(rotated.batch().open(&sealed).is_some());
        let newer = rotated.batch().seal(b"token", &mut random).unwrap();
        assert!(barrier.batch().open(&newer).is_some());
        // An encrypted storage value is not a valid token.
        let stored = barrier.seal(b"place", b"token", &mut random).unwrap();
        assert!(barrier.batch().open(&stored).is_none());
    }
}
