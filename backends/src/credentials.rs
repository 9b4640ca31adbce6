//! Renews and revokes credentials in external systems by dispatching to the backend that issued
//! them. The mount is looked up by ID, so it may have moved since.

use tenure_core::{
    request_error::RequestError,
    state::{BackendKey, CredentialRecord},
    token::{Context, ErrorKind},
    types::{MountId, Ttl},
};

use crate::{
    aws::AwsUserRevocation,
    backend::Backend,
    database::{DatabaseOutcome, DatabaseServer, DatabaseUserRevocation},
    external_call::{ExternalCall, ExternalCalls, ExternalResult},
    refusals::UNREACHABLE,
    request::Scope,
    secrets::{aws, database},
};

/// Describes how to revoke an external credential.
pub enum CredentialRevocation {
    /// A database user.
    Database(DatabaseServer, DatabaseUserRevocation),
    /// An IAM user.
    Aws(AwsUserRevocation),
}

/// A backend's functions for renewing and revoking its credentials.
struct CredentialIssuer {
    backend: &'static Backend,
    /// Returns the external call that updates the expiry time, or `None` if none is needed.
    renew: fn(&Scope<'_>, &CredentialRecord, Ttl) -> Result<Option<ExternalCall>, RequestError>,
    revocation: fn(&Scope<'_>, &CredentialRecord) -> Result<CredentialRevocation, RequestError>,
}

/// The backends that issue external credentials.
static ISSUERS: &[CredentialIssuer] = &[
    CredentialIssuer {
        backend: &database::BACKEND,
        renew: |scope, record, ttl| {
            let call = database::renew(scope, record, ttl)?;
            Ok(Some(ExternalCall::Database(Box::new(call))))
        },
        revocation: |scope, record| {
            let (server, user) = database::revocation(scope, record)?;
            Ok(CredentialRevocation::Database(server, user))
        },
    },
    CredentialIssuer {
        backend: &aws::BACKEND,
        // IAM users have no expiry time.
        renew: |_, _, _| Ok(None),
        revocation: |scope, record| aws::revocation(scope, record).map(CredentialRevocation::Aws),
    },
];

/// Updates a credential's expiry time in the external system when its lease is renewed.
///
/// # Errors
/// Fails if the call is pending (see [`ExternalCalls::call`]), or if the external system rejects it
/// or is unreachable.
pub fn renew_credential(
    context: Context<'_>,
    record: &CredentialRecord,
    ttl: Ttl,
    calls: &ExternalCalls,
) -> Result<(), RequestError> {
    let external_call = with_issuer(context, record, |issuer, scope| {
        (issuer.renew)(scope, record, ttl)
    })?;
    let Some(external_call) = external_call else {
        return Ok(());
    };
    match calls.call(external_call)? {
        ExternalResult::Database(DatabaseOutcome::Done) => Ok(()),
        ExternalResult::Database(DatabaseOutcome::Refused(problem)) => {
            Err(external_rejection(problem))
        }
        ExternalResult::Database(DatabaseOutcome::Unreachable(problem)) => {
            Err(external_unreachable(problem))
        }
        _ => Err(UNREACHABLE),
    }
}

/// Returns how to revoke a credential.
///
/// # Errors
/// Fails if its mount or connection no longer exists.
pub fn credential_revocation(
    context: Context<'_>,
    record: &CredentialRecord,
) -> Result<CredentialRevocation, RequestError> {
    with_issuer(context, record, |issuer, scope| {
        (issuer.revocation)(scope, record)
    })
}

/// Returns the connections in one page of a mount's records, and the cursor for the next page, if
/// any.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn connections(
    context: Context<'_>,
    mount: MountId,
    after: Option<BackendKey>,
) -> Result<(Vec<DatabaseServer>, Option<BackendKey>), RequestError> {
    let found = with_mount_scope(context, mount, |scope| database::servers(scope, after))?;
    found.unwrap_or_else(|| Ok((Vec::new(), None)))
}

fn with_issuer<T>(
    context: Context<'_>,
    record: &CredentialRecord,
    f: impl FnOnce(&CredentialIssuer, &Scope<'_>) -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let gone = || RequestError::invalid("the mount that issued the credential no longer exists");
    let result = with_mount_scope(context, record.mount, |scope| {
        let mut issuers = ISSUERS.iter();
        let issuer = issuers.find(|issuer| issuer.backend.name == scope.mount.backend);
        f(issuer.ok_or_else(gone)?, scope)
    });
    result?.ok_or_else(gone)?
}

/// Runs `f` in the scope of the mount with this ID. Returns `None` if the mount no longer exists.
pub(crate) fn with_mount_scope<T>(
    context: Context<'_>,
    id: MountId,
    f: impl FnOnce(&Scope<'_>) -> T,
) -> Result<Option<T>, RequestError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == id);
    Ok(mount.map(|mount| {
        f(&Scope {
            context,
            caller: None,
            mount,
            captures: &[],
        })
    }))
}

/// Returns the error for a request that an external system rejected.
pub(crate) fn external_rejection(problem: &str) -> RequestError {
    let refusal = RequestError::new(ErrorKind::FailedPrecondition, "SYSTEM_REFUSED", "");
    refusal.with_message(format!(
        "the external system rejected the request: {problem}"
    ))
}

/// Returns the error for an unreachable external system.
pub(crate) fn external_unreachable(problem: &str) -> RequestError {
    UNREACHABLE.with_message(format!("the external system is unreachable: {problem}"))
}
