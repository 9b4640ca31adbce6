//! Grants leases to the caller's token, on a client-supplied resource or on an external credential.

use super::{
    GrantLease, LeaseError, LeaseInfo, LeasePrecondition,
    entry::{ValidLease, depend_on_prefix_tombstones},
};
use crate::{
    namespace, quota,
    random::Random,
    state::{
        BatchLeases, Due, DueKind, EventKind, LeaseRecord, LeasedCredential, Leases, LeasesByToken,
        Row, TimeIndex, Txn,
    },
    token::{self, CallerToken, Context, Permit, Plan, RequestedTtls, TtlConfig},
    types::{
        LeaseId, Path, Secret, Ttl, TtlRequest,
        limits::{CREDENTIAL_ISSUE_MS_MAX, LEASE_PAYLOAD_BYTES_MAX},
    },
};

/// Parameters of a lease grant. The path comes from the action.
#[derive(Clone, Debug)]
pub struct GrantRequest {
    /// Opaque data that describes the leased resource.
    pub payload: Secret<Vec<u8>>,
    /// The requested TTL.
    pub ttl: TtlRequest,
    /// Whether the lease can be renewed.
    pub renewable: bool,
}

/// A newly granted lease.
#[derive(Clone, Debug)]
pub struct GrantedLease {
    /// The lease.
    pub info: LeaseInfo,
    /// Warnings about differences between the request and the grant.
    pub warnings: Vec<String>,
}

/// Parameters for creating any kind of lease.
pub(super) struct NewLease {
    pub(super) path: Path,
    pub(super) payload: Secret<Vec<u8>>,
    pub(super) ttl: TtlRequest,
    pub(super) bounds: TtlConfig,
    pub(super) renewable: bool,
    pub(super) credential: Option<LeasedCredential>,
}

/// Grants a lease, which is valid only as long as the caller's token is. The lease's TTL is not
/// capped at the token's, because the token can be renewed. A batch token cannot be renewed, so its
/// expiry time does cap the lease's TTL.
pub fn grant(
    permit: &Permit<'_, GrantLease>,
    request: GrantRequest,
    random: &mut dyn Random,
) -> Result<Plan<GrantedLease>, LeaseError> {
    if request.payload.expose().len() > LEASE_PAYLOAD_BYTES_MAX {
        return Err(LeaseError::argument(
            "payload",
            format!("must be at most {LEASE_PAYLOAD_BYTES_MAX} bytes"),
        ));
    }
    let new = NewLease {
        path: permit.action.0.clone(),
        payload: request.payload,
        ttl: request.ttl,
        bounds: *permit.context.ttl,
        renewable: request.renewable,
        credential: None,
    };
    create_lease(permit.context, &permit.caller, new, random)
}

/// Creates a lease for the caller's token. A credential that is still being issued gets only a
/// short lease, which expires like any other unless the credential is confirmed.
pub(super) fn create_lease(
    context: Context<'_>,
    caller: &CallerToken,
    new: NewLease,
    random: &mut dyn Random,
) -> Result<Plan<GrantedLease>, LeaseError> {
    if caller.is_last_use() {
        return Err(LeasePrecondition::LastUse.into());
    }

    if !namespace::is_open(context)? {
        return Err(LeasePrecondition::NamespaceClosing.into());
    }

    let requested_ttls = RequestedTtls {
        ttl: new.ttl,
        ..RequestedTtls::default()
    };
    let mut granted = token::grant(&new.bounds, requested_ttls, context.now);
    let mut ttl = granted.ttl.unwrap_or(new.bounds.default_ttl());

    let entry = caller.entry();
    let batch = entry.is_batch().then(|| token::batch_owner_of(entry));
    let mut expires = context.now.saturating_add(ttl);
    if let Some(batch_token_expiry) = batch.as_ref().map(|batch| batch.expires)
        && batch_token_expiry < expires
    {
        expires = batch_token_expiry;
        ttl = batch_token_expiry.remaining(context.now);
        granted.warnings.push(batch_token_cap_warning(ttl));
    }

    let view = context.view;
    let barrier = context.view.barrier();
    let owner = caller.entry();
    let mut record = LeaseRecord {
        namespace: context.namespace().clone(),
        id: LeaseId::issue(new.path, random).in_namespace(context.view.namespace().id()),
        payload: new.payload,
        token: *owner.hash(),
        created: context.now,
        expires,
        creation_ttl: ttl,
        renewable: new.renewable,
        last_renewal: None,
        last_increment: None,
        batch,
        credential: new.credential,
    };

    let is_issuing = record.is_issuing();
    if is_issuing {
        record.expires = context.now.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
    }

    let key = barrier.name_chain(&record.namespace, record.id.segments());
    depend_on_prefix_tombstones(context, &key);
    if view.get::<Leases>(&key)?.is_some() {
        return Err(LeaseError::argument(
            "path",
            "the generated lease ID is already in use; retry the request",
        ));
    }

    let mut txn = Txn::default();
    quota::admit_lease(context, &mut txn, &key, record.id.path())?;
    txn.insert::<Leases>(barrier, &key, &record, random)?;
    for token in record.owners() {
        txn.insert::<LeasesByToken>(barrier, &(token, key.clone()), &(), random)?;
    }
    if let Some(source_path) = record.batch_source_path(barrier) {
        txn.insert::<BatchLeases>(barrier, &(source_path, key.clone()), &(), random)?;
    }

    let due = Due {
        at: record.expires,
        kind: DueKind::Lease(key.clone()),
    };
    txn.insert::<TimeIndex>(barrier, &due, &(), random)?;

    record.expires = expires;
    let row = Row {
        key,
        value: record,
        create_revision: 0,
        mod_revision: 0,
    };
    let owner = owner.record();
    let lease = ValidLease {
        row,
        accessor: owner.accessor.clone(),
        name: owner.display_name.clone(),
        role: owner.role.clone(),
        token_expires: caller.entry().valid_until(),
    };

    if !is_issuing {
        txn.emit(lease.event(EventKind::Granted, context.now));
    }

    Ok(Plan {
        txn,
        response: GrantedLease {
            info: LeaseInfo::new(lease, context.now),
            warnings: granted.warnings,
        },
    })
}

/// Returns the warning for a lease whose TTL was capped by its batch token.
pub(super) fn batch_token_cap_warning(left: Ttl) -> String {
    format!("the lease expires with its batch token, in {left}")
}
