//! Lease renewal. The new expiry time is measured from now. A terminated lease is never revived.

use super::{
    LeaseError, LeaseInfo, LeasePrecondition, RenewLease, credential, entry::resolve,
    grant::batch_token_cap_warning, token_lease,
};
use crate::{
    random::Random,
    state::{CredentialRecord, Credentials, Due, DueKind, EventKind, TimeIndex, Txn, Urgency},
    token::{Permit, Plan, extend},
};

/// A renewed lease.
#[derive(Clone, Debug)]
pub struct RenewedLease {
    /// The lease, with its new expiry time.
    pub info: LeaseInfo,
    /// Warnings about differences between the request and the renewal.
    pub warnings: Vec<String>,
    /// The lease's external credential, if any. The external system must accept the renewal before
    /// it is committed.
    pub credential: Option<CredentialRecord>,
}

/// Renews a lease.
pub fn renew(
    permit: &Permit<'_, RenewLease>,
    random: &mut dyn Random,
) -> Result<Plan<RenewedLease>, LeaseError> {
    let context = permit.context;
    let RenewLease(id, increment) = &permit.action;
    if id.is_token_lease() {
        token_lease::resolve(permit, id)?;
        return Err(LeasePrecondition::TokenLease.into());
    }
    let mut lease = resolve(permit, id)?;
    let caller_hash = *permit.caller.entry().hash();
    if permit.caller.is_last_use() && lease.row.value.owners().any(|token| token == caller_hash) {
        // The last use revokes the caller's token in this same transaction. That also revokes the
        // lease, which belongs to the caller or to one of the caller's batch tokens.
        return Err(LeasePrecondition::LastUse.into());
    }
    let record = &mut lease.row.value;
    if !record.renewable {
        return Err(LeasePrecondition::NotRenewable.into());
    }
    let mut warnings = Vec::new();
    record.last_increment = increment.requested().or(record.last_increment);
    let requested = record.last_increment.unwrap_or(record.creation_ttl);
    let max = match &record.credential {
        None => context.ttl.max_ttl(),
        Some(credential) => credential::max_ttl(context, credential)?,
    };
    let new_expiry = extend(requested, max, record.created, context.now, &mut warnings)
        .ok_or(LeasePrecondition::MaxTtlReached)?;
    let mut new_expiry = new_expiry;
    if let Some(batch_token_expiry) = record.batch.as_ref().map(|batch| batch.expires)
        && batch_token_expiry < new_expiry
    {
        new_expiry = batch_token_expiry;
        warnings.push(batch_token_cap_warning(
            batch_token_expiry.remaining(context.now),
        ));
    }
    let barrier = context.view.barrier();
    let due = |at| Due {
        at,
        kind: DueKind::Lease(lease.row.key.clone()),
    };
    let mut txn = Txn::default();
    txn.mark_urgent(Urgency::Renewal);
    txn.delete::<TimeIndex>(&due(record.expires));
    txn.insert::<TimeIndex>(barrier, &due(new_expiry), &(), random)?;
    record.expires = new_expiry;
    record.last_renewal = Some(context.now);
    txn.update(barrier, &lease.row, random)?;
    txn.emit(lease.event(EventKind::Renewed, context.now));
    let credential = match lease.row.value.credential {
        None => None,
        Some(_) => context.view.get::<Credentials>(&lease.row.key)?,
    };
    let info = LeaseInfo::new(lease, context.now);
    Ok(Plan {
        txn,
        response: RenewedLease {
            info,
            warnings,
            credential: credential.map(|row| row.value),
        },
    })
}
