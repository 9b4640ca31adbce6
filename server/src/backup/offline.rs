//! Unseals a snapshot without a node, with key shares or with its seal provider.
//!
//! **Invariant:** a quorum is proven by the key that the shares reconstruct. The share digests are
//! not authenticated, so they prove nothing here.

use std::sync::Arc;

use bytes::Bytes;
use tenure_core::{
    barrier::{
        Barrier, Keyring, KeyringError, RootKey,
        shamir::{self, Share},
    },
    seal::{SealError, ShareQuorum, recovery},
    state::{Keyrings, SealConfig, ShareDigests, View, read_plain},
};

use super::keyring::SealRecords;
use crate::{
    config::SealStanzas,
    seal::provider_from_config,
    state::{SealInfo, Unsealed},
};

/// The reason that a snapshot could not be unsealed. It never contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum UnsealError {
    /// The snapshot could never be unsealed.
    #[error("the snapshot has no keyring or no seal configuration")]
    NoKeyring,
    /// The shares do not reconstruct the snapshot's key.
    #[error(
        "the key shares do not decrypt the snapshot: a share is wrong, or the snapshot's keyring is \
         damaged. A snapshot needs the shares from the time it was saved"
    )]
    WrongShares,
    /// The configuration lacks the snapshot's type of provider.
    #[error("the snapshot uses seal {0:?}, but the configuration has no seal stanza of that type")]
    OtherSeal(String),
    /// The configuration has a provider, but the snapshot has none.
    #[error(
        "the snapshot uses seal \"shamir\", but the configuration has another seal; omit -config, \
         and enter the key shares"
    )]
    NeedsShares,
    /// Only the provider can decrypt the root key.
    #[error(
        "the snapshot uses seal {0:?} without recovery unseal, so key shares cannot decrypt it; \
         pass a file with that seal stanza as -config"
    )]
    NeedsProvider(String),
    /// The provider is unreachable, or does not have the snapshot's key.
    #[error("the snapshot uses seal {kind:?} with key ID {key_id:?}, which failed: {problem}")]
    Provider {
        /// The snapshot's seal type.
        kind: String,
        /// The provider key that encrypted the root key.
        key_id: String,
        /// The provider's error.
        problem: String,
    },
    /// A seal record cannot be used.
    #[error("the snapshot's seal records are unusable: {0}")]
    Damaged(String),
}

impl From<SealError> for UnsealError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::WrongShares => Self::WrongShares,
            other => damaged(other),
        }
    }
}

fn damaged(error: impl std::fmt::Display) -> UnsealError {
    UnsealError::Damaged(error.to_string())
}

/// The decrypted keys of a snapshot.
pub struct SnapshotKeys {
    unsealed: Unsealed,
    has_quorum: bool,
}

impl SnapshotKeys {
    /// Returns whether a quorum of unseal or recovery shares was proven. If not, only the seal
    /// provider was used.
    pub fn has_quorum(&self) -> bool {
        self.has_quorum
    }

    /// Returns the barrier that decrypts the snapshot's rows.
    pub fn barrier(&self) -> &Arc<Barrier> {
        &self.unsealed.barrier
    }

    /// Returns the keys in the form that a node holds them.
    pub fn into_unsealed(self) -> Unsealed {
        self.unsealed
    }
}

/// The seal of a snapshot.
pub struct SnapshotSeal {
    records: SealRecords,
    info: SealInfo,
    keyring: Bytes,
}

impl SnapshotSeal {
    /// Reads the seal from the records of a complete file.
    ///
    /// # Errors
    /// A record is missing or malformed.
    pub fn new(records: SealRecords) -> Result<Self, UnsealError> {
        let info = SealInfo::from_state(&records).map_err(damaged)?;
        let keyring = read_plain::<Keyrings>(&records, &()).map_err(damaged)?;
        let (info, keyring) = info.zip(keyring).ok_or(UnsealError::NoKeyring)?;

        Ok(Self {
            records,
            info,
            keyring,
        })
    }

    /// Returns the seal type, as named in the configuration.
    pub fn kind(&self) -> &str {
        let stored = self.info.stored.as_ref();
        stored.map_or("shamir", |stored| stored.provider.as_str())
    }

    /// Returns the share count and threshold.
    pub fn config(&self) -> SealConfig {
        self.info.config
    }

    /// Returns the digests that identify a wrong share, if the snapshot has them.
    pub fn digests(&self) -> Option<&ShareDigests> {
        self.info.digests.as_ref()
    }

    /// Returns the stanzas to unseal with, or `None` if key shares must unseal the snapshot.
    ///
    /// # Errors
    /// The snapshot needs a provider, but there is no configuration.
    pub fn select_provider<'a>(
        &self,
        config: Option<&'a SealStanzas>,
    ) -> Result<Option<&'a SealStanzas>, UnsealError> {
        if self.info.stored.is_none() {
            return Ok(config.filter(|stanzas| stanzas.enabled.is_some()));
        }
        if config.is_none() && !recovery::is_enabled(&self.records)? {
            return Err(UnsealError::NeedsProvider(self.kind().to_owned()));
        }

        Ok(config)
    }

    /// Unseals with unseal shares or, if recovery unseal was enabled, with recovery shares.
    ///
    /// # Errors
    /// The shares are wrong, or cannot unseal this snapshot.
    pub fn unseal_with_shares(&self, shares: &[Share]) -> Result<SnapshotKeys, UnsealError> {
        self.select_provider(None)?;

        let combined = shamir::combine(shares).map_err(|_| UnsealError::WrongShares)?;
        let key = RootKey::from_slice(combined.expose()).ok_or(UnsealError::WrongShares)?;
        let root = match self.info.stored {
            Some(_) => recovery::recover_root_key(&self.records, &key)?,
            None => key,
        };

        Ok(SnapshotKeys {
            unsealed: self.open_keyring(&root)?,
            has_quorum: true,
        })
    }

    /// Unseals with a stanza of the snapshot's seal type. A disabled stanza is tried last, because
    /// the snapshot may predate a migration. The provider is only asked to decrypt.
    ///
    /// # Errors
    /// No stanza has that type, or the provider fails.
    pub async fn unseal_with_provider(
        &self,
        stanzas: &SealStanzas,
    ) -> Result<SnapshotKeys, UnsealError> {
        let stored = self.info.stored.as_ref().ok_or(UnsealError::NeedsShares)?;

        let mut problems = Vec::new();
        for stanza in stanzas.enabled.iter().chain(&stanzas.disabled) {
            let provider = provider_from_config(stanza);
            if provider.kind() != stored.provider {
                continue;
            }

            match provider.decrypt_key(stored).await {
                Ok(root) => {
                    return Ok(SnapshotKeys {
                        unsealed: self.open_keyring(&root)?,
                        has_quorum: false,
                    });
                }
                Err(error) => problems.push(error.problem),
            }
        }

        if problems.is_empty() {
            return Err(UnsealError::OtherSeal(stored.provider.clone()));
        }
        Err(UnsealError::Provider {
            kind: stored.provider.clone(),
            key_id: stored.key_id.clone(),
            problem: problems.join("; "),
        })
    }

    /// Checks recovery shares against the recovery key, which the provider's `keys` decrypt.
    ///
    /// # Errors
    /// The shares are wrong.
    pub fn prove_quorum(
        &self,
        mut keys: SnapshotKeys,
        shares: &[Share],
    ) -> Result<SnapshotKeys, UnsealError> {
        ShareQuorum::verify(&View::root(&self.records, keys.barrier()), shares)?;
        keys.has_quorum = true;

        Ok(keys)
    }

    fn open_keyring(&self, root: &RootKey) -> Result<Unsealed, UnsealError> {
        let keyring = Keyring::open(root, &self.keyring).map_err(|error| match error {
            KeyringError::WrongKey if self.info.stored.is_none() => UnsealError::WrongShares,
            KeyringError::WrongKey => damaged("the root key does not decrypt the keyring"),
            other => damaged(other),
        })?;

        Unsealed::new(root, &keyring, self.info.clone()).map_err(damaged)
    }
}
