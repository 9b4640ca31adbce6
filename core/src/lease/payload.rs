//! Access to lease payloads. A token with `read` on `sys/leases/payload/<id>` can read the payload
//! of a lease that it does not own, and can include that lease in list and watch results.

use super::{LeaseError, LeaseInfo, ReadPayload, action::payload_path, entry::find};
use crate::{
    policy::{Acl, Operation},
    token::{Context, Permit},
    types::{LeaseId, Secret},
};

/// Returns whether the ACL allows reading the lease's payload.
pub(crate) fn is_readable(acl: &Acl, id: &LeaseId) -> bool {
    let path = payload_path(id);
    let permit = acl.decide(&path, Operation::Read, None).into_permit();
    // The policy must not require response wrapping.
    permit.is_ok_and(|permit| permit.wrapping().allows(None))
}

/// Returns a lease with its payload, regardless of its owner. The owner's accessor is withheld.
///
/// # Errors
/// Fails if the lease does not exist or is a token lease, which has no payload.
pub fn payload(permit: &Permit<'_, ReadPayload>) -> Result<LeaseInfo, LeaseError> {
    let context = permit.context;
    let lease = find(context, &permit.action.0)?.ok_or(LeaseError::NotFound)?;
    Ok(LeaseInfo {
        payload: Some(lease.row.value.payload.clone()),
        owner_accessor: None,
        ..LeaseInfo::new(lease, context.now)
    })
}

/// Returns the lease's payload if the lease is valid.
pub(crate) fn find_payload(
    context: Context<'_>,
    id: &LeaseId,
) -> Result<Option<Secret<Vec<u8>>>, LeaseError> {
    Ok(find(context, id)?.map(|lease| lease.row.value.payload))
}
