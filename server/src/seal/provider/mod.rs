//! Auto-unseal providers, which encrypt and decrypt the root key so that nodes can unseal
//! themselves. There are three: a static key, another server's transit engine, and AWS KMS. The
//! root key is the only cluster data that a provider sees.

mod aws_kms;
mod http;
mod static_key;
mod transit;

use std::{sync::Arc, time::Duration};

use tenure_core::{barrier::RootKey, state::StoredRootKey};

use self::{aws_kms::AwsKms, static_key::StaticKey, transit::Transit};
use crate::{
    config::SealStanza,
    limits::{SEAL_ERROR_CHARS_MAX, SEAL_KEY_CHECK_MS},
};

/// Plaintext that is encrypted to find out which key the provider uses now. It is not secret.
const PROBE: &[u8] = b"tenure";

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
    fn new(kind: &'static str, problem: impl std::fmt::Display) -> Self {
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

/// Creates the provider for a `seal` stanza.
pub fn provider_from_config(stanza: &SealStanza) -> Arc<dyn SealProvider> {
    match stanza {
        SealStanza::Static(config) => Arc::new(StaticKey(config.clone())),
        SealStanza::Transit(config) => Arc::new(Transit::new(config.clone())),
        SealStanza::AwsKms(config) => Arc::new(AwsKms::new(config.clone())),
    }
}
