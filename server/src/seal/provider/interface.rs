//! The interface that every auto-unseal provider implements.

use std::time::Duration;

use tenure_core::{barrier::RootKey, state::StoredRootKey};

use crate::limits::{SEAL_ERROR_CHARS_MAX, SEAL_KEY_CHECK_MS};

/// Plaintext that is encrypted to find out which key the provider uses now. It is not secret.
pub(super) const PROBE: &[u8] = b"tenure";

/// A provider failure. Its text never contains a secret.
#[derive(Debug, thiserror::Error)]
#[error("seal {kind:?}: {problem}")]
pub struct ProviderError {
    /// The provider's type.
    pub kind: &'static str,
    /// What went wrong.
    pub problem: String,
}

impl ProviderError {
    /// Creates an error. `problem` may quote a remote server, so it is cut to one bounded line.
    pub(super) fn new(kind: &'static str, problem: impl std::fmt::Display) -> Self {
        let problem = problem.to_string();
        let problem = problem.split_whitespace().collect::<Vec<_>>().join(" ");
        let printable = problem.chars().filter(|c| !c.is_control());
        Self {
            kind,
            problem: printable.take(SEAL_ERROR_CHARS_MAX).collect(),
        }
    }
}

/// Encrypts and decrypts the root key.
#[tonic::async_trait]
pub trait SealProvider: Send + Sync {
    /// Returns the provider's type, as named in the configuration and the seal status.
    fn kind(&self) -> &'static str;

    /// Encrypts a root key.
    ///
    /// # Errors
    /// The provider is unreachable or rejects the request.
    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError>;

    /// Decrypts a stored root key.
    ///
    /// # Errors
    /// The provider is unreachable, rejects the request, or did not encrypt this key.
    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError>;

    /// Returns whether the provider now encrypts with a newer key than the one that wrapped
    /// `stored`. This works even if the old key can no longer decrypt.
    ///
    /// # Errors
    /// The provider is unreachable or rejects the request.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError>;

    /// Returns whether `stored` was wrapped with the key that the stanza selects for encryption, in
    /// any version. Decrypting does not prove that if the provider can also decrypt with other
    /// keys. The default is for providers that cannot.
    ///
    /// # Errors
    /// The provider is unreachable or rejects the request.
    async fn is_configured_key(&self, _stored: &StoredRootKey) -> Result<bool, ProviderError> {
        Ok(true)
    }

    /// Returns the interval between calls to [`SealProvider::is_outdated`].
    fn check_interval(&self) -> Duration {
        Duration::from_millis(SEAL_KEY_CHECK_MS)
    }

    /// Renews the provider's credentials, if it has any. Returns the delay until the next renewal.
    ///
    /// # Errors
    /// The provider is unreachable or rejects the request.
    async fn renew(&self) -> Result<Duration, ProviderError>;
}
