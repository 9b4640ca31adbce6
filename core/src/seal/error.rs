//! Errors from key operations. They never reveal which share was wrong.

use crate::{
    barrier::{BarrierError, KeyringError},
    state::ReadError,
};

/// An error from changing keys or following a key change.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The shares do not reconstruct the root key or recovery key.
    #[error("failed to reconstruct the key: at least one share is wrong; submit all shares again")]
    WrongShares,
    /// The shares were replaced after the quorum was verified.
    #[error("the shares changed while the operation was in progress; start again")]
    Stale,
    /// The cluster has no shares of this kind.
    #[error("{0}")]
    NoSuchShares(&'static str),
    /// The recovery shares cannot unseal, because that was not enabled beforehand.
    #[error(
        "recovery unseal is not enabled, so the recovery keys cannot replace the seal's key; it \
         can be enabled only while the cluster is unsealed"
    )]
    RecoveryUnsealDisabled,
    /// There is no backup of the shares.
    #[error("no backup of the encrypted shares exists")]
    NoBackup,
    /// The automatic rotation settings are invalid.
    #[error("{0}")]
    Rotation(&'static str),
    /// A required record is missing.
    #[error("required record {0} is missing")]
    Missing(&'static str),
    /// Storage could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A value could not be encrypted or decrypted.
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    /// The keyring could not be decrypted with the root key.
    #[error(transparent)]
    Keyring(#[from] KeyringError),
}
