//! The expiration hold: after a restore or a recovery, expired records are not deleted until an
//! operator resumes expiration.

use tenure_core::{
    state::{ExpirationHolds, read_plain},
    types::UnixMillis,
};

use crate::{error::Error, state::StateView};

/// Returns the time since which expiration has been held, or `None` if it is not held.
///
/// A restore holds expiration, because leases in the snapshot may have been renewed or revoked
/// since it was taken. Expired records are still rejected on use, but are not deleted until an
/// operator resumes expiration. Revocation cleanup, deletion of old events and idempotency records,
/// and quota counting continue.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn expiration_hold(state: &StateView) -> Result<Option<UnixMillis>, Error> {
    Ok(read_plain::<ExpirationHolds>(state, &())?)
}
