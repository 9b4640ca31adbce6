//! `config/root` and `config/lease`: the root credentials, AWS endpoints and lease settings.

use tenure_core::request_error::RequestError;

use super::{
    creds,
    replaced_key::ReplacedKey,
    rotation::RotationIntent,
    settings,
    stored_config::{LeaseConfig, RootConfig},
};
use crate::{
    NodeResource,
    aws::{AwsCall, AwsOperation},
    backend::Reply,
    declare::Declared,
    errors::NOT_FOUND,
    request::Request,
};

pub(super) fn read_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(request.get::<RootConfig>("")?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut root = RootConfig::load(request)?;
    let fields = RootConfig::FIELD;
    let old_key = root.access_key.clone();
    root.update(request)?;

    let secret = (fields.secret_key, &mut root.secret_key);
    settings::check_keys(
        request,
        &old_key,
        (fields.access_key, &root.access_key),
        secret,
    )?;
    if root.access_key.is_empty() {
        NodeResource::AwsCredentials
            .require(request.node_access())
            .map_err(|problem| RequestError::argument(fields.access_key.name, problem))?;
    }
    if request.text(&fields.username_template)?.is_some() {
        creds::check_template(fields.username_template.name, root.template(), request)?;
    }

    let endpoints = [fields.iam_endpoint, fields.sts_endpoint];
    let without_effect = [fields.sts_fallback_endpoints, fields.sts_fallback_regions];
    let mut warnings = settings::warnings(request, &endpoints, &without_effect)?;

    if root.access_key != old_key {
        check_account(request, &root)?;
        // An unfinished rotation concerned the previous key, so its intent record is obsolete.
        request.delete::<RotationIntent>("");

        // The new key may be unable to list the keys of the previous key's user.
        let replaced = request.get::<ReplacedKey>("")?;
        warnings.extend(replaced.map(|replaced| replaced.unconfirmed_warning()));
    }

    request.put("", &root)?;
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}

/// Rejects a key from another account while issued IAM users exist, because they could no longer be
/// deleted.
fn check_account(request: &Request<'_>, root: &RootConfig) -> Result<(), RequestError> {
    let Some(users_account) = creds::issued_users_account(request)? else {
        return Ok(());
    };
    // Use only the new key, since the old one may be deleted. The new key may still be propagating.
    let identity = request.call_aws(AwsCall {
        account: root.account(request),
        operation: AwsOperation::AwaitKeyPropagation,
    })?;
    if identity.get("Account") == Some(users_account.as_str()) {
        Ok(())
    } else {
        Err(RequestError::argument(
            RootConfig::FIELD.access_key.name,
            "IAM users issued in another account still exist; revoke their leases first",
        ))
    }
}

pub(super) fn read_lease(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(request.get::<LeaseConfig>("")?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write_lease(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = LeaseConfig::with_defaults();
    config.update(request)?;
    if config.lease_max > 0 && config.lease > config.lease_max {
        let field = LeaseConfig::FIELD.lease.name;
        return Err(RequestError::argument(field, "must not exceed lease_max"));
    }
    request.put("", &config)?;
    Ok(Reply::default())
}
