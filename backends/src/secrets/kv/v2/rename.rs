//! The `move/` endpoint, which renames a secret with its versions and metadata in one transaction.
//! It never overwrites a secret, and never leaves the mount.

use tenure_core::{
    event::{reschedule_deletions, scheduled_deletions},
    names::NamePath,
    request_error::RequestError,
    state::{KvMetadatas, KvVersionInfo, KvVersions, SecretOperation, Txn},
    token::ErrorKind,
    types::Path,
};

use super::{
    DESTINATION, DRY_RUN, VersionedSecret,
    data::delete_after,
    move_access::{MoveAuthorizer, MoveSubject},
    secret_path, stored_config,
};
use crate::{backend::Reply, errors::NOT_FOUND, limits::KV_MOVE_BYTES_MAX, request::Request};

const HISTORY_TOO_LARGE: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "TOO_LARGE",
    "the secret's history is too large to move in one commit, which holds about 2 MiB; destroy \
     old versions first",
);

/// The metadata lists a version that has no row. A move would hide that loss.
const VERSION_MISSING: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "the data of one of the secret's versions is missing; destroy that version first",
);

/// Moves the secret at the request's path. A dry run plans the same writes, and discards them.
pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let destination = destination(request)?;
    let is_dry_run = request.boolean(&DRY_RUN)?.unwrap_or(false);
    let secret = load_source(request, &destination)?;

    let view = request.context.view;
    let segments: Vec<_> = destination.segments().collect();
    let new_path = NamePath::new(view.barrier(), request.mount.id, &segments);
    if VersionedSecret::load_by_key(request, new_path.key())?.is_some() {
        return Err(RequestError::argument(
            DESTINATION.name,
            "a secret with this name already exists, even if it has no readable version; choose \
             another name, or merge the two secrets and delete the source",
        ));
    }

    secret.delete(request)?;
    secret_path(request).rename(&new_path, view, &mut request.txn, request.random)?;
    copy(request, &secret, &new_path)?;
    record_arrival(request, &secret, &destination)?;

    // The transaction holds only this handler's writes.
    if is_dry_run {
        request.txn = Txn::default();
    }
    Ok(Reply::default())
}

/// Returns the new name.
fn destination(request: &Request<'_>) -> Result<Path, RequestError> {
    let name = request.text(&DESTINATION)?.unwrap_or_default();
    if name == request.name("path") {
        let problem = "must differ from the secret's current name";
        return Err(RequestError::argument(DESTINATION.name, problem));
    }

    Path::parse(&name).map_err(|error| RequestError::argument(DESTINATION.name, error))
}

/// Returns the secret to move, if the caller may move it. A caller without access to both names
/// does not learn whether either exists.
fn load_source(request: &Request<'_>, destination: &Path) -> Result<VersionedSecret, RequestError> {
    let source = request.name("path");
    let authorizer = MoveAuthorizer::new(request, &source, destination.as_str())?;
    authorizer.require(MoveSubject::Source)?;
    authorizer.require(MoveSubject::Destination)?;

    let secret = VersionedSecret::load(request)?.ok_or(NOT_FOUND)?;

    let is_deleted =
        |info: &KvVersionInfo| !info.destroyed && !info.is_readable(request.context.now);
    if secret.record.versions.iter().any(is_deleted) {
        authorizer.require(MoveSubject::SourceWithDeletedVersion)?;
    }

    if outlives_a_copy(request, &secret)? {
        authorizer.require(MoveSubject::DestinationWithLongLivedVersion)?;
    }

    Ok(secret)
}

/// Returns whether a version stays readable for longer than the mount allows for a new one.
fn outlives_a_copy(request: &Request<'_>, secret: &VersionedSecret) -> Result<bool, RequestError> {
    let Some(ttl) = delete_after(&stored_config(request)?, None) else {
        return Ok(false);
    };

    let deletion = request.context.now.saturating_add(ttl);
    let mut versions = secret.record.versions.iter();
    Ok(versions.any(|info| info.is_readable(deletion)))
}

/// Writes the secret's rows under the new name. Ciphertext is bound to its key, so each version is
/// encrypted again. The new create revision tells watchers that earlier events of this name
/// concern another secret.
fn copy(
    request: &mut Request<'_>,
    secret: &VersionedSecret,
    new_path: &NamePath<'_>,
) -> Result<(), RequestError> {
    let context = request.context;
    let barrier = context.view.barrier();
    let key = new_path.key();
    let versions = &secret.record.versions;
    let txn = &mut request.txn;

    txn.insert::<KvMetadatas>(barrier, &key, &secret.record, request.random)?;

    let scheduled = scheduled_deletions(versions, context.now);
    reschedule_deletions(txn, new_path, &[], &scheduled);

    // The versions come last, so that each check covers all writes, and a history of a gigabyte is
    // rejected before it is in memory.
    for info in versions.iter().filter(|info| !info.destroyed) {
        let data = secret.data(context.view, info.version)?;
        let data = data.ok_or(VERSION_MISSING)?;
        txn.insert::<KvVersions>(barrier, &(key, info.version), &data, request.random)?;

        if txn.size_bytes() > KV_MOVE_BYTES_MAX {
            return Err(HISTORY_TOO_LARGE);
        }
    }

    Ok(())
}

/// Records the new name's events for watchers: its metadata, and its latest version if readable.
fn record_arrival(
    request: &mut Request<'_>,
    secret: &VersionedSecret,
    destination: &Path,
) -> Result<(), RequestError> {
    let scope = request.scope;
    let txn = &mut request.txn;
    let name = destination.as_str();
    let latest = secret.record.current;

    scope.record_change(txn, name, SecretOperation::Metadata, &[], latest)?;

    let is_readable = |info: &KvVersionInfo| info.is_readable(scope.context.now);
    if secret.version(latest).is_some_and(is_readable) {
        scope.record_change(txn, name, SecretOperation::Write, &[latest], latest)?;
    }

    Ok(())
}
