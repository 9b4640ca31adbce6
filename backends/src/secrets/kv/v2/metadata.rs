//! The `metadata/` endpoints: a secret's version history and settings.

use std::collections::BTreeMap;

use serde_json::{Map, json};
use tenure_core::{
    request_error::RequestError,
    state::SecretOperation,
    token::ErrorKind,
    types::{Meta, limits::META_KEY_BYTES_MAX},
};
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

use super::{
    CAS_REQUIRED, CUSTOM_METADATA, DELETE_VERSION_AFTER, METADATA_CAS, METADATA_CAS_REQUIRED,
    VersionedSecret, max_versions, secret::version_times, secret_path, stored_config,
};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    json::{go_duration, time},
    request::Request,
};

/// `metadata_cas` does not match the current metadata version.
const MISMATCH: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CAS_MISMATCH",
    "metadata check-and-set parameter does not match the current version",
);

/// `metadata_cas` is required but missing.
const REQUIRED: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CAS_REQUIRED",
    "metadata check-and-set parameter required for this call",
);

/// Returns a secret's metadata.
pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let secret = VersionedSecret::load(request)?.ok_or(NOT_FOUND)?;
    Ok(Reply::json(to_json(&secret)))
}

/// Returns a secret's metadata as the text of a JSON object.
pub(super) fn to_json(secret: &VersionedSecret) -> String {
    let record = &secret.record;
    let versions: Map<_, _> = record
        .versions
        .iter()
        .map(|info| (info.version.to_string(), version_times(info)))
        .collect();

    let data = json!({
        "cas_required": record.cas_required,
        "created_time": time(record.created),
        "current_metadata_version": record.metadata_version,
        "current_version": record.current,
        "custom_metadata": secret.custom_metadata_json(),
        "delete_version_after": go_duration(record.delete_after),
        "max_versions": record.max_versions.unwrap_or(0),
        "metadata_cas_required": record.metadata_cas_required,
        "oldest_version": record.oldest,
        "updated_time": time(record.updated),
        "versions": versions,
    });
    data.to_string()
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut secret = VersionedSecret::load_or_new(request)?;
    check_cas(request, &secret)?;
    apply_settings(request, &mut secret)?;
    if let Some(entries) = request.map(&CUSTOM_METADATA)? {
        let entry = |(key, value): (_, Option<String>)| Some((key, value?));
        let entries: Option<Vec<_>> = entries.into_iter().map(entry).collect();
        let entries = entries.ok_or_else(|| {
            RequestError::argument(CUSTOM_METADATA.name, "values must be strings")
        })?;
        for (key, value) in &entries {
            check_custom_entry(key, value)?;
        }
        secret.record.custom = parse_custom_metadata(entries)?;
    }
    store(request, secret)
}

pub(super) fn patch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut secret = VersionedSecret::load(request)?.ok_or(NOT_FOUND)?;
    check_cas(request, &secret)?;

    // `null` resets a field. `apply_settings` handles that for the other fields.
    if request.is_null(&DELETE_VERSION_AFTER) {
        secret.record.delete_after = None;
    }
    apply_settings(request, &mut secret)?;

    if request.is_null(&CUSTOM_METADATA) {
        secret.record.custom = Meta::default();
    }
    if let Some(changes) = request.map(&CUSTOM_METADATA)? {
        let mut entries: BTreeMap<_, _> = secret
            .record
            .custom
            .iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        for (key, value) in changes {
            match value {
                None => drop(entries.remove(&key)),
                Some(value) => {
                    check_custom_entry(&key, &value)?;
                    entries.insert(key, value);
                }
            }
        }
        secret.record.custom = parse_custom_metadata(entries)?;
    }

    store(request, secret)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(secret) = VersionedSecret::load(request)? {
        secret.delete(request)?;
        secret_path(request).remove(request.context.view, &mut request.txn, request.random)?;
    }
    Ok(Reply::default())
}

/// Checks `metadata_cas` against the current metadata version.
fn check_cas(request: &Request<'_>, secret: &VersionedSecret) -> Result<(), RequestError> {
    let record = &secret.record;
    match request.number(&METADATA_CAS)? {
        Some(cas) if cas == record.metadata_version => Ok(()),
        Some(_) => Err(MISMATCH),
        None if record.metadata_cas_required => Err(REQUIRED),
        None if stored_config(request)?.metadata_cas_required => Err(REQUIRED),
        None => Ok(()),
    }
}

/// Applies the request's fields, except `custom_metadata`.
fn apply_settings(request: &Request<'_>, secret: &mut VersionedSecret) -> Result<(), RequestError> {
    let record = &mut secret.record;
    if let Some(max) = max_versions(request)? {
        record.max_versions = max;
    }
    if let Some(required) = request.boolean(&CAS_REQUIRED)? {
        record.cas_required = required;
    }
    if let Some(required) = request.boolean(&METADATA_CAS_REQUIRED)? {
        record.metadata_cas_required = required;
    }
    if let Some(after) = request.duration(&DELETE_VERSION_AFTER)? {
        record.delete_after = Some(after).filter(|after| !after.is_zero());
    }
    Ok(())
}

/// Applies Vault's rules to an entry of a request. Stored entries are exempt, because earlier
/// releases accepted more.
fn check_custom_entry(key: &str, value: &str) -> Result<(), RequestError> {
    let is_printable = |character: char| match character.general_category_group() {
        GeneralCategoryGroup::Other => false,
        GeneralCategoryGroup::Separator => character == ' ',
        _ => true,
    };
    let problem = if !key.chars().all(is_printable) {
        "contains unprintable characters"
    } else if value.is_empty() {
        "has an empty value"
    } else if !value.chars().all(is_printable) {
        "has a value with unprintable characters, such as a line break"
    } else {
        return Ok(());
    };
    let key: String = key.chars().take(META_KEY_BYTES_MAX).collect();
    Err(invalid_custom_metadata(format!("key {key:?} {problem}")))
}

/// Returns an error that starts with the same words as Vault's.
fn invalid_custom_metadata(problem: impl std::fmt::Display) -> RequestError {
    RequestError::invalid(format!("custom_metadata validation failed: {problem}"))
}

fn parse_custom_metadata(
    entries: impl IntoIterator<Item = (String, String)>,
) -> Result<Meta, RequestError> {
    Meta::new(entries).map_err(invalid_custom_metadata)
}

fn store(request: &mut Request<'_>, mut secret: VersionedSecret) -> Result<Reply, RequestError> {
    let view = request.context.view;
    if secret.is_new() {
        secret_path(request).add(view, &mut request.txn, request.random)?;
    }
    secret.record.updated = request.context.now;
    secret.record.metadata_version += 1;
    secret.store(request, SecretOperation::Metadata, &[])?;
    Ok(Reply::default())
}
