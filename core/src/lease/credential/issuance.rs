//! The two commits that issue a credential. The external system creates it between them.

use std::collections::BTreeMap;

use super::{
    connection_key,
    revocation_queue::{delete_credential, requeue},
};
use crate::{
    barrier::NameChain,
    lease::{
        GrantedLease, LeaseError, Termination,
        cleanup::remove,
        entry::validate_including_issuing,
        grant::{NewLease, create_lease},
    },
    random::Random,
    state::{
        CredentialQueue, CredentialRecord, Credentials, Due, DueKind, EventKind, LeasedCredential,
        Leases, MountRecord, QueuedCredential, ReadError, RevocationStage, TimeIndex, Txn, Urgency,
    },
    token::{CallerToken, Context, Plan, TtlConfig},
    types::{MountId, Path, Secret, Ttl, TtlRequest, UnixMillis, limits::CREDENTIAL_ISSUE_MS_MAX},
};

/// Parameters of a credential to create in an external system.
pub struct NewCredential<'a> {
    /// The path of the lease.
    pub path: Path,
    /// The mount that issues the credential.
    pub mount: &'a MountRecord,
    /// The name of the mount's connection to use.
    pub connection: &'a str,
    /// Data that the backend needs to renew and revoke the credential.
    pub data: Secret<Vec<u8>>,
    /// The requested TTL. Defaults to the mount's default TTL.
    pub ttl: TtlRequest,
    /// The max TTL, further capped by the mount's.
    pub max_ttl: Option<Ttl>,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// How long after the issue deadline an interrupted creation may still take effect. Its
    /// revocation is repeated then.
    pub late_creation_ms: u64,
}

/// What became known about a credential while it was created.
#[derive(Default)]
pub struct CreationDetails {
    /// Replaces [`NewCredential::data`].
    pub data: Option<Secret<Vec<u8>>>,
    /// The lifetime that the external system gave the credential. The lease does not exceed it.
    pub ttl_max: Option<Ttl>,
}

impl CreationDetails {
    fn apply(&self, record: &mut CredentialRecord) {
        if let Some(data) = &self.data {
            record.data = data.clone();
        }
    }
}

/// Grants the lease before the credential is created. The lease is hidden until it is
/// [confirmed](confirm).
///
/// # Errors
/// Fails if the caller's token is on its last use, or a quota is exceeded.
pub fn issue(
    context: Context<'_>,
    caller: &CallerToken,
    new: NewCredential<'_>,
    random: &mut dyn Random,
) -> Result<Plan<GrantedLease>, LeaseError> {
    let connection = connection_key(context.view, new.mount.id, new.connection);
    let leased = LeasedCredential {
        mount: new.mount.id,
        connection: connection.name,
        issuing: true,
        max_ttl: new.max_ttl,
    };

    let bounds = ttl_bounds(new.mount, context.ttl, new.max_ttl);
    let lease = NewLease {
        path: new.path,
        payload: Secret::new(Vec::new()),
        ttl: new.ttl,
        bounds,
        renewable: new.renewable,
        credential: Some(leased),
    };
    let mut plan = create_lease(context, caller, lease, random)?;

    let record = CredentialRecord {
        namespace: context.namespace().clone(),
        lease: plan.response.info.id.clone(),
        mount: new.mount.id,
        connection: new.connection.to_owned(),
        token: *caller.entry().hash(),
        created: context.now,
        data: new.data,
        creation_deadline: Some(
            context
                .now
                .saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX + new.late_creation_ms),
        ),
        failures: 0,
        last_failure: None,
        queued: None,
    };
    insert_credential(context, &mut plan.txn, &record, random)?;

    Ok(plan)
}

/// Parameters of a credential that its backend creates and revokes in its own records.
pub struct LocalCredential {
    /// The path of the lease.
    pub path: Path,
    /// The mount that issues the credential.
    pub mount: MountId,
    /// Data that the backend needs to revoke the credential.
    pub data: Secret<Vec<u8>>,
    /// The credential's lifetime, which the backend has already limited.
    pub ttl: Ttl,
}

/// Grants a non-renewable lease on a credential that needs no external call, and so no second
/// commit. When the lease terminates, the credential is queued for revocation like any other.
///
/// # Errors
/// Fails if the caller's token is on its last use, or a quota is exceeded.
pub fn issue_local(
    context: Context<'_>,
    caller: &CallerToken,
    new: LocalCredential,
    random: &mut dyn Random,
) -> Result<Plan<GrantedLease>, LeaseError> {
    // A mount's local credentials share one queue, as if they had a connection without a name.
    let connection = String::new();
    let lease = NewLease {
        path: new.path,
        payload: Secret::new(Vec::new()),
        ttl: new.ttl.into(),
        bounds: TtlConfig::new(new.ttl, new.ttl).unwrap_or(*context.ttl),
        renewable: false,
        credential: Some(LeasedCredential {
            mount: new.mount,
            connection: connection_key(context.view, new.mount, &connection).name,
            issuing: false,
            max_ttl: Some(new.ttl),
        }),
    };
    let mut plan = create_lease(context, caller, lease, random)?;

    let record = CredentialRecord {
        namespace: context.namespace().clone(),
        lease: plan.response.info.id.clone(),
        mount: new.mount,
        connection,
        token: *caller.entry().hash(),
        created: context.now,
        data: new.data,
        creation_deadline: None,
        failures: 0,
        last_failure: None,
        queued: None,
    };
    insert_credential(context, &mut plan.txn, &record, random)?;

    Ok(plan)
}

/// Stores a credential whose lease is live.
fn insert_credential(
    context: Context<'_>,
    txn: &mut Txn,
    record: &CredentialRecord,
    random: &mut dyn Random,
) -> Result<(), LeaseError> {
    let barrier = context.view.barrier();
    let key = barrier.name_chain(&record.namespace, record.lease.segments());
    txn.insert::<Credentials>(barrier, &key, record, random)?;
    txn.insert_key::<CredentialQueue>(&QueuedCredential {
        connection: connection_key(context.view, record.mount, &record.connection),
        stage: RevocationStage::Live,
        at: UnixMillis::new(0),
        lease: key,
    });
    Ok(())
}

/// Grants a lease on a credential that the external system expires by itself after `ttl`. The lease
/// is not renewable, and revoking it has no effect on the credential.
///
/// # Errors
/// Fails if the caller's token is on its last use, or a quota is exceeded.
pub fn grant_self_expiring(
    context: Context<'_>,
    caller: &CallerToken,
    path: Path,
    ttl: Ttl,
    random: &mut dyn Random,
) -> Result<Plan<GrantedLease>, LeaseError> {
    let lease = NewLease {
        path,
        payload: Secret::new(Vec::new()),
        ttl: ttl.into(),
        bounds: TtlConfig::new(ttl, ttl).unwrap_or(*context.ttl),
        renewable: false,
        credential: None,
    };
    create_lease(context, caller, lease, random)
}

/// Returns the mount's default and max TTLs, capped at `max`.
fn ttl_bounds(mount: &MountRecord, system: &TtlConfig, max: Option<Ttl>) -> TtlConfig {
    let bounds = mount.effective_ttls(system);
    let max = max.map_or(bounds.max_ttl(), |max| max.min(bounds.max_ttl()));
    TtlConfig::new(bounds.default_ttl().min(max), max).unwrap_or(bounds)
}

/// The TTLs that a role sets for its credentials. Where it sets none, the mount's apply.
#[derive(Clone, Copy, Debug)]
pub struct RoleTtls {
    /// The TTL of a renewal without an increment.
    pub default: Option<Ttl>,
    /// The max TTL, further capped by the mount's.
    pub max: Option<Ttl>,
}

/// Returns the default and max TTLs of a credential's lease under the mount's current settings.
pub(in crate::lease) fn renewal_ttls(
    context: Context<'_>,
    mount: MountId,
    role: RoleTtls,
) -> Result<(Ttl, Ttl), ReadError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|found| found.id == mount);
    let bounds = mount.map_or(*context.ttl, |mount| mount.effective_ttls(context.ttl));

    let max = role
        .max
        .map_or(bounds.max_ttl(), |max| max.min(bounds.max_ttl()));
    let default = role.default.unwrap_or(bounds.default_ttl().min(max));
    Ok((default, max))
}

/// Confirms that the credential was created, and extends its lease to the full TTL from now.
/// Responds with `false` if the lease or its owner has terminated in the meantime; the transaction
/// then queues the credential for revocation.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn confirm(
    context: Context<'_>,
    key: &NameChain,
    details: &CreationDetails,
    random: &mut dyn Random,
) -> Result<Plan<bool>, LeaseError> {
    let view = context.view;
    let barrier = context.view.barrier();

    let row = view.get::<Leases>(key)?;
    let row = row.filter(|row| row.value.is_issuing());
    let valid = match row {
        Some(row) => validate_including_issuing(context, row, &mut BTreeMap::new())?,
        None => None,
    };
    let Some(mut lease) = valid else {
        let txn = abandon(context, key, ChangeOutcome::Finished, details, random)?;
        return Ok(Plan {
            txn,
            response: false,
        });
    };

    let mut txn = Txn::default();
    txn.mark_urgent(Urgency::Renewal);
    let due = |at| Due {
        at,
        kind: DueKind::Lease(key.clone()),
    };

    let record = &mut lease.row.value;
    txn.delete::<TimeIndex>(&due(record.expires));
    if let Some(ttl_max) = details.ttl_max {
        record.creation_ttl = record.creation_ttl.min(ttl_max);
    }
    let full_expiry = context.now.saturating_add(record.creation_ttl);
    let batch_token_expiry = record
        .batch
        .as_ref()
        .map_or(full_expiry, |batch| batch.expires);
    record.expires = full_expiry.min(batch_token_expiry);
    if let Some(credential) = &mut record.credential {
        credential.issuing = false;
    }
    txn.insert::<TimeIndex>(barrier, &due(record.expires), &(), random)?;
    txn.update(barrier, &lease.row, random)?;

    if let Some(mut credential) = view.get::<Credentials>(key)? {
        details.apply(&mut credential.value);
        credential.value.creation_deadline = None;
        txn.update(barrier, &credential, random)?;
    }

    txn.emit(lease.event(EventKind::Granted, context.now));
    Ok(Plan {
        txn,
        response: true,
    })
}

/// What is known about an external call that creates a credential or changes a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// The call changed nothing. After a creation, there is nothing to revoke: a credential with
    /// the same name would be an unrelated one.
    NoEffect,
    /// The call was interrupted and may still take effect.
    Interrupted,
    /// The call has finished. It may have taken effect, but cannot do so later.
    Finished,
}

/// Revokes the lease of a credential that will not be returned to the caller.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn abandon(
    context: Context<'_>,
    key: &NameChain,
    outcome: ChangeOutcome,
    details: &CreationDetails,
    random: &mut dyn Random,
) -> Result<Txn, LeaseError> {
    let view = context.view;
    let barrier = context.view.barrier();
    let mut txn = Txn::default();
    if let Some(lease) = view.get::<Leases>(key)? {
        let termination = Termination::new(EventKind::Revoked, context.now);
        remove(barrier, &mut txn, &lease, termination);
    }

    let Some(mut row) = view.get::<Credentials>(key)? else {
        return Ok(txn);
    };
    details.apply(&mut row.value);
    match outcome {
        ChangeOutcome::Interrupted if details.data.is_none() => {}
        ChangeOutcome::Interrupted => txn.update(barrier, &row, random)?,
        ChangeOutcome::NoEffect => delete_credential(view, &mut txn, &row),
        ChangeOutcome::Finished => {
            row.value.creation_deadline = None;
            // An earlier revocation attempt may be waiting for the call to finish, so make it due
            // now.
            requeue(
                view,
                &mut txn,
                &mut row,
                (RevocationStage::Revoked, context.now),
            );
            txn.update(barrier, &row, random)?;
        }
    }

    Ok(txn)
}
