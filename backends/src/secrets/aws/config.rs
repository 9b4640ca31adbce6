//! `config/root` and `config/lease`: the root credentials, AWS endpoints and lease settings.

use serde_json::json;
use tenure_core::{
    cluster_version::is_at_least,
    request_error::RequestError,
    types::{ClusterVersion, Ttl},
};
use tenure_url::HttpUrl;

use super::{
    creds,
    rotation::RotationIntent,
    stored_config::{LeaseConfig, RootConfig, optional_ttl},
};
use crate::{
    aws::{AwsCall, AwsOperation},
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    json,
    limits::AWS_RETRIES_MAX,
    request::Request,
};

const ACCESS_KEY: Field = Field::new(
    "access_key",
    FieldKind::Text,
    "Access key ID of an IAM user that can create and delete users. If unset, the node uses \
     credentials from its environment, the AWS configuration files, or its instance or pod.",
);
const SECRET_KEY: Field = Field::new(
    "secret_key",
    FieldKind::Text,
    "Secret access key for access_key.",
)
.secret();
const REGION: Field = Field::new(
    "region",
    FieldKind::Text,
    "AWS region for API calls. It also selects the AWS partition. Defaults to the region in the \
     node's environment or AWS profile.",
);
pub(crate) const IAM_ENDPOINT: Field = Field::new(
    "iam_endpoint",
    FieldKind::Text,
    "Custom IAM endpoint. Defaults to the AWS endpoint.",
);
pub(crate) const STS_ENDPOINT: Field = Field::new(
    "sts_endpoint",
    FieldKind::Text,
    "Custom STS endpoint. Defaults to the AWS endpoint.",
);
pub(crate) const STS_REGION: Field = Field::new(
    "sts_region",
    FieldKind::Text,
    "AWS region for STS calls. In the secrets engine, it defaults to region.",
);
pub(crate) const RETRIES: Field = Field::new(
    "max_retries",
    FieldKind::Text,
    "Maximum number of retries after a transient AWS error, or -1 for the default.",
);
const FALLBACK_ENDPOINTS: Field = Field::new(
    "sts_fallback_endpoints",
    FieldKind::StringList,
    "Stored without effect: only sts_endpoint is called.",
);
const FALLBACK_REGIONS: Field = Field::new(
    "sts_fallback_regions",
    FieldKind::StringList,
    "Stored without effect: only sts_region is used.",
);
const TEMPLATE: Field = Field::new(
    "username_template",
    FieldKind::Text,
    "Go template that generates the names of new users and sessions.",
);

pub(super) const ROOT_FIELDS: &[Field] = &[
    ACCESS_KEY,
    SECRET_KEY,
    REGION,
    IAM_ENDPOINT,
    STS_ENDPOINT,
    STS_REGION,
    FALLBACK_ENDPOINTS,
    FALLBACK_REGIONS,
    RETRIES,
    TEMPLATE,
];

const LEASE: Field = Field::new(
    "lease",
    FieldKind::Duration,
    "Default TTL of a lease. If 0, the mount's default TTL applies.",
)
.required();
const LEASE_MAX: Field = Field::new(
    "lease_max",
    FieldKind::Duration,
    "Maximum lifetime of a lease, including renewals. If 0, the mount's maximum TTL applies.",
)
.required();

pub(super) const LEASE_FIELDS: &[Field] = &[LEASE, LEASE_MAX];

pub(super) fn read_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let root = request.get::<RootConfig>("")?.ok_or(NOT_FOUND)?;
    let data = json!({
        ACCESS_KEY.name: root.access_key,
        REGION.name: root.region,
        IAM_ENDPOINT.name: root.iam_endpoint,
        STS_ENDPOINT.name: root.sts_endpoint,
        STS_REGION.name: root.sts_region,
        FALLBACK_ENDPOINTS.name: root.fallback_endpoints,
        FALLBACK_REGIONS.name: root.fallback_regions,
        RETRIES.name: retries_for_response(root.retries_max),
        TEMPLATE.name: root.template(),
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut root = RootConfig::load(request)?;
    let old_key = root.access_key.clone();
    update_keys(
        request,
        (&ACCESS_KEY, &mut root.access_key),
        (&SECRET_KEY, &mut root.secret_key),
    )?;
    for (field, stored) in [
        (&REGION, &mut root.region),
        (&STS_REGION, &mut root.sts_region),
    ] {
        update_region(request, field, stored)?;
    }
    let mut warnings = Vec::new();
    for (field, stored) in [
        (&IAM_ENDPOINT, &mut root.iam_endpoint),
        (&STS_ENDPOINT, &mut root.sts_endpoint),
    ] {
        warnings.extend(update_endpoint(request, field, stored)?);
    }
    for (field, stored) in [
        (&FALLBACK_ENDPOINTS, &mut root.fallback_endpoints),
        (&FALLBACK_REGIONS, &mut root.fallback_regions),
    ] {
        let value = request.string_list(field)?;
        warnings.extend(store_without_effect(request, field, value, stored));
    }
    if let Some(retries) = parse_max_retries(request)? {
        root.retries_max = retries;
    }
    if let Some(template) = request.text(&TEMPLATE)? {
        root.username_template = template;
        creds::check_template(TEMPLATE.name, root.template(), request)?;
    }
    if root.access_key != old_key {
        check_account(request, &root)?;
        // An unfinished rotation concerned the previous key, so its intent record is obsolete.
        request.delete::<RotationIntent>("");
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
        account: root.account(),
        operation: AwsOperation::AwaitKeyPropagation,
    })?;
    match identity.get("Account") == Some(users_account.as_str()) {
        true => Ok(()),
        false => Err(RequestError::argument(
            ACCESS_KEY.name,
            "IAM users issued in another account still exist; revoke their leases first",
        )),
    }
}

/// Updates an access key ID and its secret, which must be set together.
pub(crate) fn update_keys(
    request: &Request<'_>,
    (id_field, id): (&Field, &mut String),
    (secret_field, secret): (&Field, &mut String),
) -> Result<(), RequestError> {
    let (new_id, new_secret) = (request.text(id_field)?, request.text(secret_field)?);
    if let Some(new_id) = new_id {
        if new_id != *id && new_secret.is_none() {
            secret.clear();
        }
        *id = new_id;
    }
    if let Some(new_secret) = new_secret {
        *secret = new_secret;
    }
    let is_graphic = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    for (field, text) in [(id_field, &*id), (secret_field, &*secret)] {
        if !is_graphic(text) {
            return Err(RequestError::argument(
                field.name,
                "contains invalid characters",
            ));
        }
    }
    match (id.is_empty(), secret.is_empty()) {
        (true, false) => Err(RequestError::argument(
            id_field.name,
            "is required when the secret key is set",
        )),
        (false, true) => Err(RequestError::argument(
            secret_field.name,
            "is required when the access key is set",
        )),
        _ => Ok(()),
    }
}

/// Updates a region. It becomes part of host names, so its characters are restricted.
pub(crate) fn update_region(
    request: &Request<'_>,
    field: &Field,
    stored: &mut String,
) -> Result<(), RequestError> {
    let Some(region) = request.text(field)? else {
        return Ok(());
    };
    let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if region.len() > 64 || !region.chars().all(is_valid) {
        let problem = "must be at most 64 lower-case letters, digits and dashes";
        return Err(RequestError::argument(field.name, problem));
    }
    *stored = region;
    Ok(())
}

/// Updates a service endpoint. Returns a warning if it uses plain HTTP to a non-loopback address.
pub(crate) fn update_endpoint(
    request: &Request<'_>,
    field: &Field,
    stored: &mut String,
) -> Result<Option<String>, RequestError> {
    let Some(url) = request.text(field)? else {
        return Ok(None);
    };
    if url.is_empty() {
        stored.clear();
        return Ok(None);
    }
    // A bare host means HTTPS, as in the AWS SDKs.
    let parsed = HttpUrl::parse_or_https(&url).and_then(HttpUrl::require_no_path);
    let parsed = parsed.map_err(|problem| RequestError::argument(field.name, problem))?;
    // Nodes before version 3 need the scheme.
    *stored = match url.contains("://") || is_at_least(request.context.view, ClusterVersion::V3) {
        true => url,
        false => parsed.base(),
    };
    Ok((!parsed.is_tls() && !parsed.is_loopback()).then(|| {
        format!(
            "{}: the endpoint does not use TLS, so anyone on the network path can read and \
             forge its responses",
            field.name
        )
    }))
}

/// Stores a setting that Tenure does not use, so that tools read back what they wrote. Returns a
/// warning unless the value is empty.
pub(crate) fn store_without_effect<T: Default + PartialEq>(
    request: &Request<'_>,
    field: &Field,
    value: Option<T>,
    stored: &mut T,
) -> Option<String> {
    let value = value?;
    let warning = (value != T::default()).then(|| format!("{} has no effect", field.name));
    if is_at_least(request.context.view, ClusterVersion::V3) {
        *stored = value;
    }
    warning
}

/// Returns the `max_retries` field. `Some(None)` selects the default.
pub(crate) fn parse_max_retries(
    request: &Request<'_>,
) -> Result<Option<Option<u32>>, RequestError> {
    let Some(text) = request.text(&RETRIES)? else {
        return Ok(None);
    };
    if text == "-1" || text.is_empty() {
        return Ok(Some(None));
    }
    let number = text
        .parse()
        .ok()
        .filter(|number| *number <= AWS_RETRIES_MAX);
    let problem = format!("must be 0 to {AWS_RETRIES_MAX}, or -1 for the default");
    let number = number.ok_or_else(|| RequestError::argument(RETRIES.name, problem))?;
    Ok(Some(Some(number)))
}

pub(crate) fn retries_for_response(retries: Option<u32>) -> i64 {
    retries.map_or(-1, i64::from)
}

pub(super) fn read_lease(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let lease = request.get::<LeaseConfig>("")?.ok_or(NOT_FOUND)?;
    let time = |seconds| json::go_duration(Some(optional_ttl(seconds).unwrap_or(Ttl::ZERO)));
    let data = json!({ LEASE.name: time(lease.default_s), LEASE_MAX.name: time(lease.max_s) });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write_lease(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut lease = LeaseConfig::default();
    for (field, seconds) in [
        (&LEASE, &mut lease.default_s),
        (&LEASE_MAX, &mut lease.max_s),
    ] {
        if request.is_negative(field) {
            return Err(RequestError::argument(field.name, "must not be negative"));
        }
        *seconds = request.duration(field)?.map_or(0, Ttl::as_seconds);
    }
    if lease.max_s > 0 && lease.default_s > lease.max_s {
        return Err(RequestError::argument(
            LEASE.name,
            "must not exceed lease_max",
        ));
    }
    request.put("", &lease)?;
    Ok(Reply::default())
}
