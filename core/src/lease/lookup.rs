//! Lease lookup. Read-only.

use super::{LeaseError, LeaseInfo, LookupLease, entry::resolve, pending_revocation, token_lease};
use crate::token::{ErrorKind, Permit};

/// Looks up a lease, including a terminated one whose external credential is not yet revoked. Only
/// the owning token receives the payload.
pub fn lookup(permit: &Permit<'_, LookupLease>) -> Result<LeaseInfo, LeaseError> {
    if permit.action.0.is_token_lease() {
        let token = token_lease::resolve(permit, &permit.action.0)?;
        return Ok(token_lease::info(permit, permit.action.0.clone(), &token));
    }
    let lease = match resolve(permit, &permit.action.0) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return pending_revocation::find(permit, &permit.action.0)?.ok_or(error);
        }
        lease => lease?,
    };
    let payload = lease
        .is_owned_by(&permit.caller)
        .then(|| lease.row.value.payload.clone());
    Ok(LeaseInfo {
        payload,
        ..LeaseInfo::new(lease, permit.context.now)
    })
}
