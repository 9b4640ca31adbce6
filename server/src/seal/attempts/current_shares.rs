//! Checks a submitted share against what the cluster stores about its current shares.

use tenure_core::{barrier::shamir::Share, state::ShareDigests};
use tonic::Code;

use crate::error::Error;

/// The size of the root key, in bytes.
const ROOT_KEY_BYTES: usize = 32;

/// Checks that a share has the right length for this threshold.
pub fn check_length(share: &Share, threshold: u8) -> Result<(), Error> {
    let bytes = if threshold == 1 {
        ROOT_KEY_BYTES
    } else {
        ROOT_KEY_BYTES + 1
    };
    if share.expose().len() == bytes {
        return Ok(());
    }
    let message = format!(
        "invalid key share: it must be {bytes} bytes long for this cluster. It may be incomplete, \
         or belong to another cluster"
    );
    Err(Error::new(Code::InvalidArgument, "INVALID_SHARE", message))
}

/// What the cluster stores about its current key shares.
pub(super) struct CurrentShares {
    /// The number of shares required.
    pub(super) threshold: u8,
    pub(super) digests: Option<ShareDigests>,
}

impl CurrentShares {
    /// Rejects an invalid share immediately, so that it cannot spoil the attempt.
    pub(super) fn check(&self, share: &Share) -> Result<(), Error> {
        check_length(share, self.threshold)?;
        match &self.digests {
            Some(digests) if !digests.contains(share) => Err(unknown_share()),
            _ => Ok(()),
        }
    }
}

/// Returns the error for a share that has the right length but does not belong to the cluster.
pub fn unknown_share() -> Error {
    let message = "invalid key share: it does not belong to this cluster. It was ignored, and \
         previously submitted shares still count";
    Error::new(Code::InvalidArgument, "INVALID_SHARE", message)
}
