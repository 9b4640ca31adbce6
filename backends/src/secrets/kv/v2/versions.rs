//! The `delete/`, `undelete/` and `destroy/` endpoints, which act on versions by number. Missing
//! versions are ignored, and a destroyed version stays destroyed.

use tenure_core::{
    request_error::RequestError,
    state::{KvVersionInfo, KvVersions, SecretOperation},
    types::{UnixMillis, limits::KV_VERSIONS_MAX},
};

use super::{VERSIONS, VersionedSecret};
use crate::{backend::Reply, request::Request};

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update_versions(request, SecretOperation::Delete, |version, now| {
        let is_readable = version.is_readable(now);
        if is_readable {
            version.deletion = Some(now);
        }
        is_readable
    })
}

pub(super) fn undelete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update_versions(request, SecretOperation::Undelete, |version, _| {
        version.deletion.take().is_some()
    })
}

pub(super) fn destroy(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update_versions(request, SecretOperation::Destroy, |version, _| {
        version.destroyed = true;
        true
    })
}

/// Applies `change` to each requested version. `change` returns whether it modified the version.
fn update_versions(
    request: &mut Request<'_>,
    operation: SecretOperation,
    change: fn(&mut KvVersionInfo, UnixMillis) -> bool,
) -> Result<Reply, RequestError> {
    let numbers = numbers(request)?;
    let now = request.context.now;
    let Some(mut secret) = VersionedSecret::load(request)? else {
        return Ok(Reply::default());
    };

    let mut changed = Vec::new();
    let mut destroyed = Vec::new();
    for number in numbers.into_iter().filter(|number| *number > 0) {
        let version = secret.version_mut(number);
        let Some(version) = version.filter(|version| !version.destroyed) else {
            continue;
        };
        if change(version, now) {
            changed.push(number);
        }
        if version.destroyed {
            destroyed.push(number);
        }
    }

    if !changed.is_empty() {
        secret.record.updated = now;
        let key = secret.key;
        secret.store(request, operation, &changed)?;
        for number in destroyed {
            request.txn.delete::<KvVersions>(&(key, number));
        }
    }

    Ok(Reply::default())
}

/// Returns the requested version numbers, without duplicates.
fn numbers(request: &Request<'_>) -> Result<Vec<u64>, RequestError> {
    let mut numbers = request.numbers(&VERSIONS)?.unwrap_or_default();
    numbers.sort_unstable();
    numbers.dedup();
    let invalid = |problem| Err(RequestError::argument(VERSIONS.name, problem));
    match numbers.len() {
        0 => invalid("must contain at least one version"),
        many if many > KV_VERSIONS_MAX as usize => invalid("too many versions"),
        _ => Ok(numbers),
    }
}
