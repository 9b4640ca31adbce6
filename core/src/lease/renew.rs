//! Lease renewal. The new expiry time is measured from now. A terminated lease is never revived.

use super::{
    LeaseError, LeaseInfo, LeasePrecondition, RenewLease,
    credential::{self, RoleTtls},
    entry::{ValidLease, resolve},
    grant::batch_token_cap_warning,
    token_lease,
};
use crate::{
    random::Random,
    state::{CredentialRecord, Credentials, Due, DueKind, EventKind, TimeIndex, Txn, Urgency},
    token::{Permit, Plan, extend},
    types::Ttl,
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

/// Renews a lease. If it has a credential, `current_ttls` receives the TTLs that it was issued with,
/// and returns those that its role has now.
pub fn renew<E: From<LeaseError>>(
    permit: &Permit<'_, RenewLease>,
    current_ttls: impl FnOnce(&CredentialRecord, RoleTtls) -> Result<RoleTtls, E>,
    random: &mut dyn Random,
) -> Result<Plan<RenewedLease>, E> {
    let context = permit.context;
    let (lease, credential) = resolve_renewable(permit)?;
    let record = &lease.row.value;

    let ttls = match &record.credential {
        None => (record.creation_ttl, context.ttl.max_ttl()),
        Some(leased) => {
            let issued = RoleTtls {
                default: Some(record.creation_ttl),
                max: leased.max_ttl,
            };
            let role = match &credential {
                Some(credential) => current_ttls(credential, issued)?,
                None => issued,
            };

            context
                .in_namespace(&record.namespace, |context| {
                    credential::renewal_ttls(context, leased.mount, role)
                })
                .map_err(LeaseError::from)?
        }
    };

    Ok(extend_lease(permit, lease, credential, ttls, random)?)
}

/// Returns a lease that the caller can renew, and its credential.
fn resolve_renewable(
    permit: &Permit<'_, RenewLease>,
) -> Result<(ValidLease, Option<CredentialRecord>), LeaseError> {
    let RenewLease(id, _) = &permit.action;
    if id.is_token_lease() {
        token_lease::resolve(permit, id)?;
        return Err(LeasePrecondition::TokenLease.into());
    }

    let lease = resolve(permit, id)?;
    let caller_hash = *permit.caller.entry().hash();
    if permit.caller.is_last_use() && lease.row.value.owners().any(|token| token == caller_hash) {
        // The last use revokes the caller's token in this same transaction. That also revokes the
        // lease, which belongs to the caller or to one of the caller's batch tokens.
        return Err(LeasePrecondition::LastUse.into());
    }

    if !lease.row.value.renewable {
        return Err(LeasePrecondition::NotRenewable.into());
    }

    let credential = match lease.row.value.credential {
        None => None,
        Some(_) => permit.context.view.get::<Credentials>(&lease.row.key)?,
    };
    Ok((lease, credential.map(|row| row.value)))
}

/// Plans the lease's new expiry time.
fn extend_lease(
    permit: &Permit<'_, RenewLease>,
    mut lease: ValidLease,
    credential: Option<CredentialRecord>,
    (default, max): (Ttl, Ttl),
    random: &mut dyn Random,
) -> Result<Plan<RenewedLease>, LeaseError> {
    let context = permit.context;
    let RenewLease(_, increment) = &permit.action;
    let record = &mut lease.row.value;
    record.last_increment = increment.requested().or(record.last_increment);

    let mut warnings = Vec::new();
    let requested = record.last_increment.unwrap_or(default);
    let mut new_expiry = extend(requested, max, record.created, context.now, &mut warnings)
        .ok_or(LeasePrecondition::MaxTtlReached)?;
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

    let info = LeaseInfo::new(lease, context.now);
    Ok(Plan {
        txn,
        response: RenewedLease {
            info,
            warnings,
            credential,
        },
    })
}
