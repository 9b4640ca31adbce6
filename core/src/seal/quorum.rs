//! Verifies that a quorum of key holders approved an operation. The result is only success or
//! failure.

use super::SealError;
use crate::{
    barrier::{
        RootKey,
        shamir::{self, Share},
    },
    state::{RecoveryKeys, RootKeys, SealConfigs, Table, View},
};

/// Proof that enough valid key shares were presented. It records the revision of the seal
/// configuration, so it becomes invalid when the shares are replaced. Only [`ShareQuorum::verify`]
/// creates one.
#[derive(Clone, Copy, Debug)]
pub struct ShareQuorum {
    shares_revision: u64,
}

impl ShareQuorum {
    /// Checks that `shares` reconstruct the key from [`shared_key`].
    ///
    /// # Errors
    /// The shares are wrong, or storage cannot be read.
    pub fn verify(view: &View<'_>, shares: &[Share]) -> Result<Self, SealError> {
        let shares_revision = shares_revision(view)?;
        let expected = shared_key(view)?;
        let combined = shamir::combine(shares).map_err(|_| SealError::WrongShares)?;
        let reconstructed = RootKey::from_slice(combined.expose()).ok_or(SealError::WrongShares)?;
        if reconstructed == expected {
            Ok(Self { shares_revision })
        } else {
            Err(SealError::WrongShares)
        }
    }

    /// Checks that the shares have not been replaced since this quorum was verified.
    pub(super) fn check(&self, view: &View<'_>) -> Result<(), SealError> {
        if shares_revision(view)? == self.shares_revision {
            Ok(())
        } else {
            Err(SealError::Stale)
        }
    }
}

fn shares_revision(view: &View<'_>) -> Result<u64, SealError> {
    view.mod_revision::<SealConfigs>(&())?
        .ok_or(SealError::Missing(SealConfigs::NAME))
}

/// Returns the key that the cluster's shares reconstruct: the recovery key if there is one,
/// otherwise the root key.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn shared_key(view: &View<'_>) -> Result<RootKey, SealError> {
    if let Some(recovery) = view.get::<RecoveryKeys>(&())? {
        return Ok(recovery.value);
    }
    let root = view.get::<RootKeys>(&())?;
    Ok(root.ok_or(SealError::Missing(RootKeys::NAME))?.value)
}
