//! The `data/` and `subkeys/` endpoints: read, write, patch, and soft deletion of the latest
//! version.

use tenure_core::{
    request_error::RequestError,
    state::{KvConfigRecord, KvVersionInfo, KvVersions, SecretOperation},
    token::ErrorKind,
    types::{Secret, Ttl, limits::KV_VERSIONS_DEFAULT},
};
use zeroize::Zeroizing;

use super::{
    DATA, DEPTH, OPTIONS, VERSION, VersionedSecret, record_change, secret_path, stored_config,
};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    framework::{coercion::is_negative, patch::check_patched},
    json,
    request::{Request, Scope},
    unknown::reject_unknown,
    unsupported,
};

/// The `cas` option: the version that must be current. 0 and `null` require that there is no
/// version.
const CAS: Field = Field::new("cas", FieldKind::Number, "");

/// The `cas_created_time` option: the `created_time` that the current version must have. Unlike a
/// version number, it tells a secret from one that replaced it.
const CAS_CREATED_TIME: Field = Field::new("cas_created_time", FieldKind::Text, "");

const KNOWN_OPTIONS: &[Field] = &[CAS, CAS_CREATED_TIME];

/// The `cas` option does not match the current version.
const CAS_MISMATCH_ERROR: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CAS_MISMATCH",
    "check-and-set parameter did not match the current version",
);

/// The `cas_created_time` option does not match the current version.
pub const REPLACED_ERROR: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CAS_MISMATCH",
    "check-and-set parameter did not match the current version's creation time",
);

/// The `cas` option is required but missing.
const CAS_REQUIRED_ERROR: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CAS_REQUIRED",
    "check-and-set parameter required for this call",
);

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let version = request.number(&VERSION)?.unwrap_or(0);
    read_version(request, version, None)
}

pub(super) fn subkeys(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let version = request.number(&VERSION)?.unwrap_or(0);
    // A depth of 0 means unlimited.
    let depth = request.number(&DEPTH)?.filter(|depth| *depth > 0);
    read_version(request, version, Some(depth.unwrap_or(u64::MAX)))
}

/// Returns a version and its metadata. For a deleted version, returns only the metadata.
/// With a `subkeys_depth`, returns the structure of the data instead of its values.
fn read_version(
    scope: &Scope<'_>,
    version: u64,
    subkeys_depth: Option<u64>,
) -> Result<Reply, RequestError> {
    let name = subkeys_depth.map_or("data", |_| "subkeys");
    let context = scope.context;
    let secret = VersionedSecret::load(scope)?.ok_or(NOT_FOUND)?;
    let info = secret.version(version).ok_or(NOT_FOUND)?;
    let metadata = secret.version_json(info);

    let data = if info.is_readable(context.now) {
        secret.data(context.view, info.version)?
    } else {
        None
    };
    let Some(data) = data else {
        return Ok(Reply {
            deleted: true,
            ..Reply::json(format!("{{\"{name}\":null,\"metadata\":{metadata}}}"))
        });
    };

    let data = text(&data)?;
    let subkeys = subkeys_depth
        .map(|depth| json::subkeys(data, depth))
        .transpose()?;
    let body = subkeys.as_ref().map_or(data, |subkeys| subkeys.as_str());

    // Allocate once, because reallocation would leave copies of the secret in memory.
    let parts = ["{\"", name, "\":", body, ",\"metadata\":", &metadata, "}"];
    Ok(Reply::json(parts.concat()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let secret = VersionedSecret::load_or_new(request)?;
    let data = request.object(&DATA)?.unwrap_or_default();
    add_version(request, secret, data)
}

pub(super) fn patch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let context = request.context;
    let secret = VersionedSecret::load(request)?.ok_or(NOT_FOUND)?;
    let latest = secret.version(0).ok_or(NOT_FOUND)?;
    let old = if latest.is_readable(context.now) {
        secret.data(context.view, latest.version)?
    } else {
        None
    };
    let changes = request.object(&DATA)?.unwrap_or_default();
    let merged = json::merge(text(&old.ok_or(NOT_FOUND)?)?, changes)?;
    check_patched(&Zeroizing::new(["{\"data\":", &merged, "}"].concat()))?;
    add_version(request, secret, &merged)
}

fn add_version(
    request: &mut Request<'_>,
    mut secret: VersionedSecret,
    data: &str,
) -> Result<Reply, RequestError> {
    let view = request.context.view;
    let now = request.context.now;
    let warning = check_options(request)?;
    let config = stored_config(request)?;
    match cas(request)? {
        Some(cas) if cas != secret.record.current => return Err(CAS_MISMATCH_ERROR),
        None if config.cas_required || secret.record.cas_required => {
            return Err(CAS_REQUIRED_ERROR);
        }
        _ => {}
    }
    check_created_time(request, &secret)?;

    if secret.is_new() {
        secret_path(request).add(view, &mut request.txn, request.random)?;
    }

    let record = &mut secret.record;
    record.current += 1;
    record.updated = now;
    let info = KvVersionInfo {
        version: record.current,
        created: now,
        deletion: delete_after(&config, record.delete_after).map(|ttl| now.saturating_add(ttl)),
        destroyed: false,
    };
    record.versions.push(info);
    let pruned = prune(&mut secret, &config);

    let key = secret.key;
    let response = secret.version_json(&info);
    secret.store(request, SecretOperation::Write, &[info.version])?;

    if let Some(&newest) = pruned.last() {
        record_change(request, SecretOperation::Prune, &[newest], info.version)?;
    }
    for version in pruned {
        request.txn.delete::<KvVersions>(&(key, version));
    }

    let data = Secret::new(data.as_bytes().to_vec());
    let barrier = view.barrier();
    let key = (key, info.version);
    request
        .txn
        .insert::<KvVersions>(barrier, &key, &data, request.random)?;

    Ok(Reply {
        warnings: Vec::from_iter(warning),
        ..Reply::json(response)
    })
}

/// Rejects unknown options, and returns a warning that names those which are empty or zero.
fn check_options(request: &Request<'_>) -> Result<Option<String>, RequestError> {
    let options = request.object(&OPTIONS)?.and_then(json::inner_object);
    let unused = options.iter().flatten();
    let unused = unused.map(|(name, value)| (&**name, *value));
    let unused = unused.filter(|(name, _)| !KNOWN_OPTIONS.iter().any(|known| known.name == *name));
    reject_unknown("option", KNOWN_OPTIONS, &[], unused.clone())?;

    let names: Vec<_> = unused.map(|(name, _)| name).collect();
    Ok(unsupported::warning("options", &names))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let now = request.context.now;
    if let Some(mut secret) = VersionedSecret::load(request)?
        && let Some(info) = secret.version_mut(0).filter(|info| info.is_readable(now))
    {
        info.deletion = Some(now);
        let version = info.version;
        secret.record.updated = now;
        secret.store(request, SecretOperation::Delete, &[version])?;
    }
    Ok(Reply::default())
}

/// Returns stored data as a string. It was validated when it was written.
fn text(data: &Secret<Vec<u8>>) -> Result<&str, RequestError> {
    std::str::from_utf8(data.expose())
        .map_err(|_| RequestError::argument("data", "the stored data is not valid UTF-8"))
}

fn cas(request: &Request<'_>) -> Result<Option<u64>, RequestError> {
    let options = request.object(&OPTIONS)?.and_then(json::inner_object);
    let cas = options.and_then(|options| options.get(CAS.name).copied());
    if cas.is_some_and(is_negative) {
        // No version has a negative number.
        return Err(CAS_MISMATCH_ERROR);
    }
    cas.map(|cas| CAS.number(cas)).transpose()
}

fn check_created_time(request: &Request<'_>, secret: &VersionedSecret) -> Result<(), RequestError> {
    let options = request.object(&OPTIONS)?.and_then(json::inner_object);
    let given = options.and_then(|options| options.get(CAS_CREATED_TIME.name).copied());
    let Some(given) = given.filter(|given| !matches!(*given, "null" | "\"\"")) else {
        return Ok(());
    };

    let expected = CAS_CREATED_TIME.text(given)?;
    match secret.version(0) {
        Some(current) if json::time(current.created) == expected => Ok(()),
        _ => Err(REPLACED_ERROR),
    }
}

/// Returns the time after which a new version is deleted: the shorter of the secret's and the
/// mount's setting, unless the mount disables deletion.
pub(super) fn delete_after(config: &KvConfigRecord, secret_ttl: Option<Ttl>) -> Option<Ttl> {
    match (config.delete_after, secret_ttl) {
        _ if config.keeps_versions => None,
        (Some(mount), Some(secret_ttl)) => Some(mount.min(secret_ttl)),
        (mount, secret_ttl) => secret_ttl.or(mount),
    }
}

/// Removes the versions beyond `max_versions` from the metadata and returns their numbers. If both
/// the mount and the secret set a limit, the greater applies.
fn prune(secret: &mut VersionedSecret, config: &KvConfigRecord) -> Vec<u64> {
    let record = &mut secret.record;
    let limit = record.max_versions.max(config.max_versions);
    let limit = u64::from(limit.unwrap_or(KV_VERSIONS_DEFAULT));
    let Some(newest_pruned) = record
        .current
        .checked_sub(limit)
        .filter(|newest_pruned| *newest_pruned > 0)
    else {
        return Vec::new();
    };
    let (pruned, retained): (Vec<_>, Vec<_>) = std::mem::take(&mut record.versions)
        .into_iter()
        .partition(|info| info.version <= newest_pruned);
    record.versions = retained;
    if !pruned.is_empty() {
        record.oldest = newest_pruned + 1;
    }
    pruned.into_iter().map(|info| info.version).collect()
}
