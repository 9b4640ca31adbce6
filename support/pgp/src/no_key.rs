//! Replaces `key.rs` in builds without OpenPGP support. Parsing any key returns an error.

use crate::PgpError;

/// An OpenPGP public key. It cannot be constructed in this build.
pub enum PgpKey {}

impl PgpKey {
    /// Rejects every key.
    ///
    /// # Errors
    /// Always [`PgpError::NotBuiltIn`].
    pub fn parse(_: &[u8], _: u64) -> Result<Self, PgpError> {
        Err(PgpError::NotBuiltIn)
    }

    /// Returns the key's fingerprint, in hex.
    pub fn fingerprint(&self) -> &str {
        match *self {}
    }

    /// Encrypts the plaintext into an OpenPGP message.
    ///
    /// # Errors
    /// Never fails, because no key can exist.
    pub fn encrypt(&self, _: &[u8]) -> Result<Vec<u8>, PgpError> {
        match *self {}
    }
}
