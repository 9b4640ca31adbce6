//! Renews and revokes credentials in external systems through the hooks of the backend that issued
//! them. The mount is looked up by ID, so it may have moved since.

use tenure_core::{
    lease::credential::{self, RevocationResult, RoleTtls},
    mount::with_mount,
    random::Random,
    request_error::RequestError,
    state::{CredentialRecord, Credentials, MountRecord, QueuedCredential, Txn},
    token::Context,
    types::{MountId, Ttl},
};

use crate::framework::{
    backend::Backend,
    external_call::ExternalCalls,
    hooks::{CredentialHooks, CredentialRevocation, LocalRevokeHook},
    request::{Request, Scope},
    values::Body,
};

/// Returns the current TTLs of a credential's role. `issued` are those that it was issued with.
///
/// # Errors
/// Fails if its mount no longer exists, or the role cannot be read.
pub fn credential_ttls(
    context: Context<'_>,
    record: &CredentialRecord,
    issued: RoleTtls,
) -> Result<RoleTtls, RequestError> {
    with_issuer(context, record, |hooks, scope| {
        (hooks.ttls)(scope, record, issued)
    })
}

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
    with_issuer(context, record, |hooks, scope| match hooks.renew {
        Some(renew) => renew(scope, record, ttl, calls),
        None => Ok(()),
    })
}

/// Returns how to revoke a credential.
///
/// # Errors
/// Fails if its mount or connection no longer exists.
pub fn credential_revocation(
    context: Context<'_>,
    record: &CredentialRecord,
) -> Result<CredentialRevocation, RequestError> {
    with_issuer(context, record, |hooks, scope| {
        (hooks.revoke)(scope, record)
    })
}

/// Plans the revocation of queued [local](CredentialRevocation::Local) credentials, and their
/// removal from the queue. A credential whose hook fails stays queued for a retry.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn revoke_local_credentials(
    context: Context<'_>,
    credentials: &[(QueuedCredential, LocalRevokeHook)],
    random: &mut dyn Random,
) -> Result<Txn, RequestError> {
    let mut txn = Txn::default();
    let mut results = Vec::with_capacity(credentials.len());
    let body = Body::read(&[])?;
    let calls = ExternalCalls::default();

    for (queued, revoke) in credentials {
        let revoked = match context.view.get::<Credentials>(&queued.lease)? {
            None => Ok(()),
            Some(row) => with_issuer(context, &row.value, |_, scope| {
                let mut request = Request::new(*scope, &body, &mut *random, &calls);
                revoke(&mut request, &row.value)?;
                txn.append(request.txn);
                Ok(())
            }),
        };

        let result = match revoked {
            Ok(()) => RevocationResult::Revoked(context.now),
            Err(error) => RevocationResult::Failed(error.to_string()),
        };
        results.push((queued.clone(), result));
    }

    txn.append(credential::record_results(context, &results, random)?);
    Ok(txn)
}

fn with_issuer<T>(
    context: Context<'_>,
    record: &CredentialRecord,
    f: impl FnOnce(&CredentialHooks, &Scope<'_>) -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let mount_missing =
        || RequestError::invalid("the mount that issued the credential no longer exists");
    with_hooks(context, record.mount, f)?.ok_or_else(mount_missing)?
}

/// Returns the hooks of the mount's backend, if it issues external credentials.
fn hooks(mount: &MountRecord) -> Option<&'static CredentialHooks> {
    Backend::for_mount(mount)?.credentials.as_ref()
}

/// Runs `f` with the hooks and the scope of the mount with this ID, in the mount's namespace. Returns
/// `None` if the mount no longer exists or has no hooks.
pub(crate) fn with_hooks<T>(
    context: Context<'_>,
    id: MountId,
    f: impl FnOnce(&CredentialHooks, &Scope<'_>) -> T,
) -> Result<Option<T>, RequestError> {
    let result = with_mount(context, id, |context, mount| {
        hooks(mount).map(|hooks| f(hooks, &Scope::for_mount(context, mount)))
    })?;
    Ok(result.flatten())
}
