//! Renews and revokes credentials in external systems by dispatching to the backend that issued
//! them. The mount is looked up by ID, so it may have moved since.

use tenure_core::{
    refusal::Refusal,
    state::{BackendKey, CredentialRecord},
    token::{Context, ErrorKind},
    types::{MountId, Ttl},
};

use crate::{
    aws::EndedAwsUser,
    backend::Backend,
    postgres::{EndedUser, PostgresAnswer, PostgresServer},
    question::{Answer, Answers, Question},
    refusals::UNREACHABLE,
    request::Scope,
    secrets::{aws, database},
};

/// Describes how to revoke an external credential.
pub enum EndedCredential {
    /// A PostgreSQL user.
    Postgres(PostgresServer, EndedUser),
    /// An IAM user.
    Aws(EndedAwsUser),
}

/// A backend's functions for renewing and revoking its credentials.
struct Maker {
    backend: &'static Backend,
    /// Returns the external call that updates the expiry time, or `None` if none is needed.
    renew: fn(&Scope<'_>, &CredentialRecord, Ttl) -> Result<Option<Question>, Refusal>,
    end: fn(&Scope<'_>, &CredentialRecord) -> Result<EndedCredential, Refusal>,
}

/// The backends that issue external credentials.
static MAKERS: &[Maker] = &[
    Maker {
        backend: &database::BACKEND,
        renew: |scope, record, ttl| {
            let call = database::renew(scope, record, ttl)?;
            Ok(Some(Question::Postgres(Box::new(call))))
        },
        end: |scope, record| {
            let (server, user) = database::end(scope, record)?;
            Ok(EndedCredential::Postgres(server, user))
        },
    },
    Maker {
        backend: &aws::BACKEND,
        // IAM users have no expiry time.
        renew: |_, _, _| Ok(None),
        end: |scope, record| aws::end(scope, record).map(EndedCredential::Aws),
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
    answers: &Answers,
) -> Result<(), Refusal> {
    let question = with_maker(context, record, |maker, scope| {
        (maker.renew)(scope, record, ttl)
    })?;
    let Some(question) = question else {
        return Ok(());
    };
    match answers.ask(question)? {
        Answer::Postgres(PostgresAnswer::Done) => Ok(()),
        Answer::Postgres(PostgresAnswer::Refused(problem)) => Err(refused(problem)),
        Answer::Postgres(PostgresAnswer::Unreachable(problem)) => Err(unreachable(problem)),
        _ => Err(UNREACHABLE),
    }
}

/// Returns how to revoke a credential.
///
/// # Errors
/// Fails if its mount or connection no longer exists.
pub fn end_of(context: Context<'_>, record: &CredentialRecord) -> Result<EndedCredential, Refusal> {
    with_maker(context, record, |maker, scope| (maker.end)(scope, record))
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
) -> Result<(Vec<PostgresServer>, Option<BackendKey>), Refusal> {
    let found = at_mount(context, mount, |scope| database::servers(scope, after))?;
    found.unwrap_or_else(|| Ok((Vec::new(), None)))
}

fn with_maker<T>(
    context: Context<'_>,
    record: &CredentialRecord,
    ask: impl FnOnce(&Maker, &Scope<'_>) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let gone = || Refusal::invalid("the mount that issued the credential no longer exists");
    let asked = at_mount(context, record.mount, |scope| {
        let mut makers = MAKERS.iter();
        let maker = makers.find(|maker| maker.backend.name == scope.mount.backend);
        ask(maker.ok_or_else(gone)?, scope)
    });
    asked?.ok_or_else(gone)?
}

/// Runs `f` in the scope of the mount with this ID. Returns `None` if the mount no longer exists.
pub(crate) fn at_mount<T>(
    context: Context<'_>,
    id: MountId,
    ask: impl FnOnce(&Scope<'_>) -> T,
) -> Result<Option<T>, Refusal> {
    let mounts = context.cache.mounts.of(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == id);
    Ok(mount.map(|mount| {
        ask(&Scope {
            context,
            caller: None,
            mount,
            captures: &[],
        })
    }))
}

/// Returns the error for a request that an external system rejected.
pub(crate) fn refused(problem: &str) -> Refusal {
    let refusal = Refusal::new(ErrorKind::FailedPrecondition, "SYSTEM_REFUSED", "");
    refusal.saying(format!("the external system rejected the request: {problem}"))
}

/// Returns the error for an unreachable external system.
pub(crate) fn unreachable(problem: &str) -> Refusal {
    UNREACHABLE.saying(format!("the external system is unreachable: {problem}"))
}
