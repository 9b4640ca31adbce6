//! Cache keys. They are HMACs under a per-process secret, so a logged key reveals nothing about the
//! token or password in the request.

use std::fmt;

use aws_lc_rs::{hmac, rand::SystemRandom};
use tenure_client::Secret;

/// The HMAC of a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Key([u8; 32]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The HMAC of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenHash(Key);

/// Derives cache keys.
pub struct KeyHasher(hmac::Key);

impl KeyHasher {
    /// Generates a new secret.
    ///
    /// # Errors
    /// The random source failed.
    pub fn new() -> std::io::Result<Self> {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new())
            .map_err(|_| std::io::Error::other("failed to generate random bytes"))?;
        Ok(Self(key))
    }

    /// Returns the key of a request that consists of `parts`.
    pub fn for_request(&self, parts: &[&[u8]]) -> Key {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(b"request");
        for part in parts {
            // Prefix each part with its length, so that the boundaries are unambiguous.
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut key = [0; 32];
        key.copy_from_slice(context.sign().as_ref());
        Key(key)
    }

    /// Returns the hash of a token.
    pub fn for_token(&self, token: &Secret) -> TokenHash {
        TokenHash(self.for_request(&[b"token", token.expose().as_bytes()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_boundaries_affect_the_key() {
        let keys = KeyHasher::new().unwrap();
        let key = keys.for_request(&[b"GET", b"/v1/a"]);
        assert_eq!(key, keys.for_request(&[b"GET", b"/v1/a"]));
        assert_ne!(key, keys.for_request(&[b"GET/", b"v1/a"]));
        assert_ne!(
            key,
            KeyHasher::new().unwrap().for_request(&[b"GET", b"/v1/a"])
        );
    }
}
