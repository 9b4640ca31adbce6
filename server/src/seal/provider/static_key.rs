//! The `seal "static"` provider. It uses a 32-byte key from a file, the environment or the
//! configuration. The key is read on each use and never cached.

use std::time::Duration;

use tenure_core::{
    barrier::RootKey,
    seal::{open_stored, seal_stored},
    state::StoredRootKey,
};

use super::interface::{ProviderError, SealProvider};
use crate::{
    config::{KeySource, StaticSeal},
    random::SystemRandom,
};

const KIND: &str = "static";
/// There is nothing to renew, so this interval is arbitrary.
const RENEW_INTERVAL: Duration = Duration::from_secs(3600);

/// The static key provider.
pub struct StaticKey(pub StaticSeal);

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

#[tonic::async_trait]
impl SealProvider for StaticKey {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        let key = self.0.current_key.key().map_err(provider_error)?;
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: self.0.current_key_id.clone(),
            sealed: seal_stored(&key, root, &mut SystemRandom).map_err(provider_error)?,
        })
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let key = self
            .key_source(&stored.key_id)?
            .key()
            .map_err(provider_error)?;
        open_stored(&key, &stored.sealed).map_err(|_| {
            provider_error(format!(
                "failed to decrypt the root key: key {:?} is not the one that encrypted it",
                stored.key_id
            ))
        })
    }

    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        // An unknown key ID is an error and does not count as outdated: a node with a newer
        // configuration may have wrapped the root key, and rewrapping would undo that.
        self.key_source(&stored.key_id)?;
        Ok(stored.key_id != self.0.current_key_id)
    }

    async fn is_configured_key(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        Ok(stored.key_id == self.0.current_key_id)
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        Ok(RENEW_INTERVAL)
    }
}

impl StaticKey {
    fn key_source(&self, key_id: &str) -> Result<&KeySource, ProviderError> {
        if self.0.current_key_id == key_id {
            return Ok(&self.0.current_key);
        }
        match &self.0.previous {
            Some((previous_id, previous)) if previous_id == key_id => Ok(previous),
            _ => Err(provider_error(format!(
                "the root key is encrypted with key {key_id:?}, which is neither \
                 current_key_id nor previous_key_id"
            ))),
        }
    }
}
