//! Encryption to OpenPGP public keys. This crate never decrypts, signs or handles a private key. It
//! is a separate crate because the OpenPGP types are slow to compile.

mod key;

pub use key::PgpKey;

/// Maximum size of an OpenPGP public key in bytes. Enough for a 16,384-bit key with a few
/// signatures.
pub const PGP_KEY_BYTES_MAX: usize = 32 * 1_024;
/// Maximum number of signatures on a key. Each self-signature has to be verified.
pub const PGP_SIGNATURES_MAX: usize = 32;

/// The reason a PGP key cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PgpError {
    /// The key exceeds [`PGP_KEY_BYTES_MAX`].
    #[error("PGP key must be at most {PGP_KEY_BYTES_MAX} bytes")]
    TooLong,
    /// The key exceeds [`PGP_SIGNATURES_MAX`].
    #[error("PGP key must have at most {PGP_SIGNATURES_MAX} signatures; export a minimal key")]
    TooManySignatures,
    /// The key cannot be parsed.
    #[error("not a valid binary or armored OpenPGP public key")]
    Malformed,
    /// The key is revoked or expired, or has no valid self-signature.
    #[error("PGP key is revoked or expired, or has no valid self-signature")]
    NotValid,
    /// Neither the primary key nor a subkey is valid for encryption.
    #[error("PGP key has no valid encryption key or subkey")]
    NoEncryption,
    /// Encryption failed.
    #[error("failed to encrypt to the PGP key")]
    Failed,
}
