//! Auto-unseal: the provider unseals the node at startup and whenever it was sealed, retrying while
//! the provider is unavailable. The provider's credentials are renewed in the background.

use std::time::Duration;

use tenure_core::{
    barrier::RootKey,
    random,
    state::{StoredRootKey, StoredRootKeys, read_plain},
};
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    CATCH_UP_WAIT, Sealer,
    provider::{ProviderError, SealProvider},
};
use crate::{
    error::Error,
    limits::{AUTO_UNSEAL_AFTER_SEAL_MS, SEAL_RETRY_MS_MAX, SEAL_RETRY_MS_MIN},
    problems::Problems,
    random::SystemRandom,
    state::StateView,
};

/// Interval at which the node's seal and leadership state is polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which an uninitialized node checks whether it has joined a cluster.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Converts a provider error into an API error.
pub fn provider_failed(error: ProviderError) -> Error {
    Error::new(Code::Unavailable, "SEAL_PROVIDER", error.to_string())
}

/// Decrypts the stored root key with a provider.
///
/// # Errors
/// The key was encrypted by another type of provider, or decryption fails.
pub async fn decrypt_stored_key(
    provider: &dyn SealProvider,
    stored: &StoredRootKey,
) -> Result<RootKey, Error> {
    if stored.provider == provider.kind() {
        return provider.decrypt_key(stored).await.map_err(provider_failed);
    }
    let message = provider_mismatch(&stored.provider, provider.kind());
    Err(Error::new(Code::FailedPrecondition, "OTHER_SEAL", message))
}

/// Encrypts the root key with a provider, and verifies that it decrypts again, because the result
/// may become the only copy.
///
/// # Errors
/// The provider fails, or decrypts to a different key.
pub async fn encrypt_and_verify(
    provider: &dyn SealProvider,
    root: &RootKey,
) -> Result<StoredRootKey, Error> {
    let stored = provider.encrypt_key(root).await.map_err(provider_failed)?;
    let decrypted = decrypt_stored_key(provider, &stored).await?;
    if decrypted == *root {
        return Ok(stored);
    }
    let message =
        "the seal provider verification failed: the decrypted root key does not match the original";
    Err(Error::new(Code::Unavailable, "SEAL_PROVIDER", message))
}

fn provider_mismatch(cluster_seal: &str, node_seal: &str) -> String {
    format!("the cluster uses seal {cluster_seal:?}, but the configuration has seal {node_seal:?}")
}

/// Exponential backoff with jitter, so that nodes that start together do not retry together.
pub(super) struct Backoff(u64);

impl Default for Backoff {
    fn default() -> Self {
        Self(SEAL_RETRY_MS_MIN)
    }
}

impl Backoff {
    pub(super) fn next(&mut self) -> Duration {
        let ms = self.0;
        self.0 = (ms * 2).min(SEAL_RETRY_MS_MAX);
        let jitter = u64::from(u16::from_be_bytes(random::array(&mut SystemRandom)));
        // Between half of the nominal delay and all of it.
        Duration::from_millis(ms / 2 + ms / 2 * jitter / u64::from(u16::MAX))
    }
}

impl Sealer {
    /// Checks that the `seal` stanza matches the seal of this node's cluster.
    ///
    /// # Errors
    /// A message for the operator, if they differ or the state cannot be read.
    pub fn check_stanza(&self) -> Result<(), String> {
        if !self.node.is_initialized() {
            return Ok(());
        }
        let stored = self.stored_root_key().map_err(|error| error.message)?;
        let config = self.config().map_err(|error| error.message)?;
        match (stored, &self.provider) {
            (Some(stored), Some(provider)) if stored.provider != provider.kind() => {
                Err(provider_mismatch(&stored.provider, provider.kind()))
            }
            (Some(stored), None) => Err(format!(
                "the cluster uses seal {:?}, but the configuration has no seal stanza",
                stored.provider
            )),
            (None, Some(provider)) if config.is_some() => Err(format!(
                "the cluster is unsealed with key shares, but the configuration has seal {:?}",
                provider.kind()
            )),
            _ => Ok(()),
        }
    }

    fn stored_root_key(&self) -> Result<Option<StoredRootKey>, Error> {
        let state = StateView(self.node.view()?);
        Ok(read_plain::<StoredRootKeys>(&state, &())?)
    }

    /// Unseals this node whenever it is sealed, renews the provider's credentials and rewraps the
    /// root key, for the life of the process. Returns at once if there is no provider.
    pub async fn auto_unseal(&self, problems: &Problems) {
        let Some(provider) = self.provider.as_deref() else {
            return;
        };
        tokio::join!(
            self.unseal_when_sealed(provider),
            self.rewrap_periodically(provider, problems),
            renew_credentials(provider),
        );
    }

    async fn unseal_when_sealed(&self, provider: &dyn SealProvider) {
        let mut backoff = Backoff::default();
        let mut was_unsealed = false;
        loop {
            if !self.keys.is_sealed() {
                was_unsealed = true;
                backoff = Backoff::default();
                sleep(POLL_INTERVAL).await;
                continue;
            }
            if std::mem::take(&mut was_unsealed) {
                tracing::info!("this node was sealed; auto-unseal will unseal it again shortly");
                sleep(Duration::from_millis(AUTO_UNSEAL_AFTER_SEAL_MS)).await;
            }
            match self.unseal_with_provider(provider).await {
                Ok(true) => {}
                Ok(false) => sleep(JOIN_POLL_INTERVAL).await,
                Err(error) => {
                    tracing::warn!(reason = error.reason, "{}", error.message);
                    sleep(backoff.next()).await;
                }
            }
        }
    }

    /// Unseals the node. Returns `false` if it does not belong to a cluster yet.
    async fn unseal_with_provider(&self, provider: &dyn SealProvider) -> Result<bool, Error> {
        // Do not run during init, which briefly marks the store as unsealed.
        let _guard = self.attempt.lock().await;
        if !self.node.is_initialized() {
            return Ok(false);
        }
        let deadline = Instant::now() + CATCH_UP_WAIT;
        let _ = self.node.read(Consistency::Quorum, deadline).await;
        let Some(stored) = self.stored_root_key()? else {
            // Either the key has not been replicated yet, or the cluster has no provider.
            return match self.config()? {
                None => Ok(false),
                Some(_) => Err(Error::new(
                    Code::FailedPrecondition,
                    "OTHER_SEAL",
                    "the cluster is unsealed with key shares; remove the seal stanza",
                )),
            };
        };
        let root = decrypt_stored_key(provider, &stored).await?;
        self.unseal_with_root_key(&root).await?;
        Ok(true)
    }
}

/// Renews the provider's credentials, also while the node is sealed: it needs them to unseal.
async fn renew_credentials(provider: &dyn SealProvider) {
    let mut backoff = Backoff::default();
    loop {
        let delay = match provider.renew().await {
            Ok(delay) => {
                backoff = Backoff::default();
                delay
            }
            Err(error) => {
                tracing::warn!(%error, "failed to renew the seal token; retrying");
                backoff.next()
            }
        };
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Fails every renewal and counts the attempts.
    #[derive(Default)]
    struct Unreachable(AtomicUsize);

    #[tonic::async_trait]
    impl SealProvider for Unreachable {
        fn kind(&self) -> &'static str {
            "unreachable"
        }

        async fn encrypt_key(&self, _: &RootKey) -> Result<StoredRootKey, ProviderError> {
            unreachable!()
        }

        async fn decrypt_key(&self, _: &StoredRootKey) -> Result<RootKey, ProviderError> {
            unreachable!()
        }

        async fn is_outdated(&self, _: &StoredRootKey) -> Result<bool, ProviderError> {
            unreachable!()
        }

        async fn renew(&self) -> Result<Duration, ProviderError> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Err(ProviderError {
                kind: self.kind(),
                problem: "connection refused".to_owned(),
            })
        }
    }

    #[tokio::test]
    async fn failed_renewals_back_off() {
        let provider = Unreachable::default();
        let started = Instant::now();
        tokio::select! {
            () = renew_credentials(&provider) => {}
            () = async {
                while provider.0.load(Ordering::Relaxed) < 5 {
                    sleep(JOIN_POLL_INTERVAL).await;
                }
            } => {}
        }
        // Four delays that double, each at least half of its nominal length.
        let shortest = Duration::from_millis(SEAL_RETRY_MS_MIN * (1 + 2 + 4 + 8) / 2);
        assert!(started.elapsed() >= shortest);
    }

    #[test]
    fn backoff_doubles_up_to_a_limit_with_jitter() {
        let mut backoff = Backoff::default();
        for round in 0..20 {
            let nominal = (SEAL_RETRY_MS_MIN << round.min(16)).min(SEAL_RETRY_MS_MAX);
            let wait = backoff.next().as_millis() as u64;
            assert!(
                (nominal / 2..=nominal).contains(&wait),
                "{round}: {wait} of {nominal}"
            );
        }
    }
}
