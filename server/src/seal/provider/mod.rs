//! Auto-unseal: a provider outside of the cluster seals the root key and opens it again, so that
//! nodes open themselves. Three kinds: a key that lies beside the node, another server's transit
//! engine, and AWS's key management service. What a provider sees of the cluster is the root key alone.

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

/// Why a provider didn't do it. The text never holds a secret.
#[derive(Debug, thiserror::Error)]
#[error("seal {kind:?}: {problem}")]
pub struct ProviderError {
    /// Kind of the provider.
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

/// Seals the root key and opens it again.
#[tonic::async_trait]
pub trait Provider: Send + Sync {
    /// Its kind, as the configuration and the status name it.
    fn kind(&self) -> &'static str;

    /// Seals a root key.
    ///
    /// # Errors
    /// It can't be reached, or refuses.
    async fn seal(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError>;

    /// Opens what it sealed.
    ///
    /// # Errors
    /// It can't be reached, refuses, or didn't seal this.
    async fn open(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError>;

    /// Returns whether the provider now encrypts with a newer key than the one that wrapped
    /// `stored`. This works even if the old key can no longer decrypt.
    ///
    /// # Errors
    /// The provider is unreachable or rejects the request.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError>;

    /// Returns the interval between calls to [`Provider::is_outdated`].
    fn check_interval(&self) -> Duration {
        Duration::from_millis(SEAL_KEY_CHECK_MS)
    }

    /// Does what keeps it usable, and says when that is due again.
    ///
    /// # Errors
    /// It can't be reached, or refuses.
    async fn keep(&self) -> Result<Duration, ProviderError>;
}

/// The provider of a configuration.
pub fn provider_of(stanza: &SealStanza) -> Arc<dyn Provider> {
    match stanza {
        SealStanza::Static(config) => Arc::new(StaticKey(config.clone())),
        SealStanza::Transit(config) => Arc::new(Transit::new(config.clone())),
        SealStanza::AwsKms(config) => Arc::new(AwsKms::new(config.clone())),
    }
}
