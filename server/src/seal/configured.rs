//! The seals in this node's configuration, and how they relate to the seal of its cluster.
//!
//! **Invariant:** a node wraps keys for the cluster only with a provider that has decrypted the
//! cluster's root key since the last migration. If that migration happened while the node was
//! unsealed, the provider must also be configured with the new key. A node that still runs with the
//! old configuration therefore cannot undo a migration, even between two keys of one provider.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_core::state::StoredRootKey;
use tonic::Code;

use super::provider::{
    SealProvider, decrypt_stored_key, provider_failed, provider_from_config, provider_mismatch,
};
use crate::{config::SealStanzas, error::Error, state::SealInfo};

/// The providers of a node's `seal` stanzas.
#[derive(Default)]
pub struct ConfiguredSeals {
    /// The auto-unseal provider. If `None`, the node is configured for key shares.
    pub(super) provider: Option<Arc<dyn SealProvider>>,
    /// The provider that the cluster migrates from.
    pub(super) disabled: Option<Arc<dyn SealProvider>>,
    /// The cluster's seal as of the last time that `provider` was known to be the cluster's
    /// provider.
    confirmed: Mutex<Option<SealInfo>>,
}

/// How the configuration relates to the cluster's seal.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SealMatch {
    /// The cluster uses the configured seal type.
    Same,
    /// The cluster uses another seal, from which this node can migrate.
    Migration,
    /// The cluster uses a provider that is not configured. Holds the error message for the
    /// operator.
    Mismatch(String),
}

impl SealMatch {
    /// Fails unless the cluster uses the configured seal type.
    pub(super) fn require_same(self) -> Result<(), Error> {
        let (reason, message) = match self {
            Self::Same => return Ok(()),
            Self::Migration => (
                "SEAL_MIGRATION_PENDING",
                "this node is configured for a seal that the cluster does not use; complete the \
                 seal migration with `tenure operator unseal -migrate`, or restart the node with \
                 the cluster's seal configuration"
                    .to_owned(),
            ),
            Self::Mismatch(message) => ("OTHER_SEAL", message),
        };
        Err(Error::new(Code::FailedPrecondition, reason, message))
    }
}

impl ConfiguredSeals {
    /// Creates the providers. None of them is contacted.
    pub fn from_config(stanzas: &SealStanzas) -> Self {
        Self {
            provider: stanzas.enabled.as_ref().map(provider_from_config),
            disabled: stanzas.disabled.as_ref().map(provider_from_config),
            confirmed: Mutex::default(),
        }
    }

    /// Compares the configuration with the cluster's seal.
    pub(super) fn compare(&self, cluster: &SealInfo) -> SealMatch {
        let Some(stored) = &cluster.stored else {
            return match self.provider {
                Some(_) => SealMatch::Migration,
                None => SealMatch::Same,
            };
        };

        let [enabled, disabled] = [&self.provider, &self.disabled]
            .map(|provider| provider.as_ref().map(|provider| provider.kind()));
        let kind = stored.provider.as_str();
        if enabled == Some(kind) && (disabled != enabled || self.is_confirmed(cluster)) {
            return SealMatch::Same;
        }
        if disabled == Some(kind) {
            return SealMatch::Migration;
        }

        SealMatch::Mismatch(match enabled {
            Some(enabled) => format!(
                "{}; to migrate, also keep the cluster's seal stanza, with disabled = true",
                provider_mismatch(kind, enabled)
            ),
            None => format!(
                "the cluster uses seal {kind:?}, but the configuration has no seal stanza of that \
                 type; add that stanza. To migrate to key shares, also set disabled = true in it"
            ),
        })
    }

    /// Returns whether the root key was wrapped with the disabled stanza's key, and not with the
    /// enabled one's. Such a migration is pending even if the enabled provider can decrypt the root
    /// key, as AWS KMS does with any key that the node may use.
    ///
    /// # Errors
    /// A provider is unreachable or rejects the request.
    pub(super) async fn has_disabled_key(&self, stored: &StoredRootKey) -> Result<bool, Error> {
        let (Some(new), Some(old)) = (&self.provider, &self.disabled) else {
            return Ok(false);
        };
        if [new.kind(), old.kind()] != [stored.provider.as_str(); 2]
            || new
                .is_configured_key(stored)
                .await
                .map_err(provider_failed)?
        {
            return Ok(false);
        }
        old.is_configured_key(stored).await.map_err(provider_failed)
    }

    /// Records that the provider has decrypted this seal's root key.
    pub(super) fn set_confirmed(&self, cluster: &SealInfo) {
        *self.confirmed() = Some(cluster.clone());
    }

    /// Returns whether the configured provider is known to be the one that the cluster uses.
    ///
    /// A rekey or a rewrap changes only one of the share configuration and the stored root key, so
    /// an earlier confirmation still holds. A migration changes both, which voids the confirmation.
    pub(super) fn is_confirmed(&self, cluster: &SealInfo) -> bool {
        let mut confirmed = self.confirmed();
        let is_kept = confirmed
            .as_ref()
            .is_some_and(|known| known.config == cluster.config || known.stored == cluster.stored);
        *confirmed = is_kept.then(|| cluster.clone());
        is_kept
    }

    /// Checks that the configured seal is the cluster's. Contacts the provider only if that is not
    /// known yet.
    pub(super) async fn confirm(&self, cluster: &SealInfo) -> Result<(), Error> {
        if let (Some(provider), Some(stored)) = (&self.provider, &cluster.stored)
            && provider.kind() == stored.provider
            && !self.is_confirmed(cluster)
        {
            if let Err(error) = check_wrapped_by(provider.as_ref(), stored).await {
                // The error must not be UNAVAILABLE, which clients retry: a client would resend the
                // last share of a rekey, and never see this error.
                let message = format!(
                    "this node's seal does not protect the cluster's root key; its seal stanza may \
                     predate a seal migration: {}",
                    error.message
                );
                return SealMatch::Mismatch(message).require_same();
            }
            self.set_confirmed(cluster);
        }
        self.compare(cluster).require_same()
    }

    fn confirmed(&self) -> MutexGuard<'_, Option<SealInfo>> {
        self.confirmed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks that the provider decrypts `stored`, and is configured with the key that wrapped it.
async fn check_wrapped_by(
    provider: &dyn SealProvider,
    stored: &StoredRootKey,
) -> Result<(), Error> {
    decrypt_stored_key(provider, stored).await?;
    if provider
        .is_configured_key(stored)
        .await
        .map_err(provider_failed)?
    {
        return Ok(());
    }
    let message = format!("the cluster uses key {:?}", stored.key_id);
    Err(Error::new(Code::FailedPrecondition, "OTHER_SEAL", message))
}

#[cfg(test)]
impl ConfiguredSeals {
    pub(super) fn with_provider(provider: Arc<dyn SealProvider>) -> Self {
        Self {
            provider: Some(provider),
            ..Self::default()
        }
    }
}
