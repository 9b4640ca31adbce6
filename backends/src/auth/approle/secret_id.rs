//! AppRole secret IDs. Each is stored under its accessor, which is its HMAC under the role's key.
//! One row thus serves lookups by secret ID and by accessor, without revealing the secret ID.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use serde_json::json;
use tenure_core::{
    random::array,
    request_error::RequestError,
    state::Urgency,
    types::{Cidrs, Meta, Secret, Ttl, UnixMillis, limits::PAGE_ROWS_MAX},
};

use super::role::{self, Role};
use crate::{
    Comparison,
    backend::Reply,
    errors::NOT_FOUND,
    expiring::Expiring,
    fields::{Field, FieldKind},
    json::{inner_object, string, time},
    limits::SECRET_ID_BYTES_MAX,
    records::Record,
    request::Request,
};

const SECRET_ID: Field = Field::new("secret_id", FieldKind::Text, "The secret ID.")
    .compared_as(Comparison::TRIMMED)
    .secret();
const METADATA: Field = Field::new(
    "metadata",
    FieldKind::Text,
    "Metadata for the secret ID and its tokens: a string that contains a JSON object of \
     strings, or comma-separated key=value pairs.",
)
.compared_as(Comparison::Expanded(metadata_pairs));
const CIDR_LIST: Field = Field::new(
    "cidr_list",
    FieldKind::Networks,
    "CIDR blocks from which the secret ID can be used. Must be a subset of the role's, \
     which apply by default.",
)
.restricts();
const TOKEN_BOUND_CIDRS: Field = Field::new(
    "token_bound_cidrs",
    FieldKind::Networks,
    "CIDR blocks from which the secret ID's tokens can be used. Must be a subset of the \
     role's, which apply by default.",
)
.restricts();
const NUM_USES: Field = Field::new(
    "num_uses",
    FieldKind::Number,
    "Number of times that the secret ID can be used. Defaults to the role's \
     secret_id_num_uses, and cannot exceed it.",
)
.restricts();
const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "TTL of the secret ID. Defaults to the role's secret_id_ttl, and cannot exceed it.",
)
.restricts();

/// The fields for generating a secret ID.
pub(super) const GENERATE_FIELDS: [Field; 5] =
    [METADATA, CIDR_LIST, TOKEN_BOUND_CIDRS, NUM_USES, TTL];
/// The fields for registering a custom secret ID.
pub(super) const CUSTOM_FIELDS: [Field; 6] = [
    SECRET_ID.required(),
    METADATA,
    CIDR_LIST,
    TOKEN_BOUND_CIDRS,
    NUM_USES,
    TTL,
];
/// The field that identifies an existing secret ID.
pub(super) const LOOKUP_FIELDS: [Field; 1] = [SECRET_ID.required()];
/// The field that identifies a secret ID by its accessor.
pub(super) const ACCESSOR: [Field; 1] = [Field::new(
    "secret_id_accessor",
    FieldKind::Text,
    "Accessor of the secret ID.",
)
.required()];

/// A stored secret ID. It is keyed by role name and accessor, so a role's secret IDs form one key
/// range.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SecretId {
    /// 0 means unlimited.
    #[prost(uint64, tag = "1")]
    pub uses_left: u64,
    /// 0 means that the secret ID never expires.
    #[prost(uint64, tag = "2")]
    ttl_s: u64,
    #[prost(uint64, tag = "3")]
    pub created_ms: u64,
    #[prost(uint64, tag = "4")]
    pub updated_ms: u64,
    #[prost(btree_map = "string, string", tag = "5")]
    pub metadata: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "6")]
    pub cidrs: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub token_cidrs: Vec<String>,
}

impl Record for SecretId {
    const KIND: u8 = 2;
}

impl Expiring for SecretId {
    fn expires_at(&self) -> Option<UnixMillis> {
        let ttl = Ttl::from_seconds(self.ttl_s)
            .ok()
            .filter(|ttl| !ttl.is_zero());
        ttl.map(|ttl| UnixMillis::new(self.created_ms).saturating_add(ttl))
    }
}

/// Formats 16 bytes as a UUID.
pub(super) fn uuid(bytes: [u8; 16]) -> String {
    let mut text = hex::encode(bytes);
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

/// Returns a secret ID's accessor: its HMAC under the role's key.
pub(super) fn accessor(key: &[u8], secret_id: &Secret<String>) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let digest = hmac::sign(&key, secret_id.expose().trim().as_bytes());
    let mut bytes = [0; 16];
    let length = bytes.len();
    bytes.copy_from_slice(&digest.as_ref()[..length]);
    uuid(bytes)
}

fn require_role(request: &Request<'_>) -> Result<Role, RequestError> {
    role::find(request)?.ok_or(NOT_FOUND)
}

/// Returns the accessor of the secret ID in the request.
fn accessor_from_secret_id(request: &Request<'_>) -> Result<String, RequestError> {
    let role = require_role(request)?;
    let secret_id = request
        .secret(&SECRET_ID)?
        .filter(|id| !id.expose().trim().is_empty())
        .ok_or_else(|| RequestError::argument(SECRET_ID.name, "this field is required"))?;
    Ok(accessor(role.key.expose(), &secret_id))
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    require_role(request)?;
    request.list_live::<SecretId>(&role::name(request))
}

pub(super) fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let secret_id = Secret::new(uuid(array(request.random)));
    register(request, &secret_id)
}

pub(super) fn register_custom(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let invalid = |problem: &str| RequestError::argument(SECRET_ID.name, problem);
    let secret_id = request
        .secret(&SECRET_ID)?
        .ok_or_else(|| invalid("this field is required"))?;
    match secret_id.expose().trim().len() {
        0 => Err(invalid("this field is required")),
        1..=SECRET_ID_BYTES_MAX => register(request, &secret_id),
        _ => Err(invalid(&format!(
            "must be at most {SECRET_ID_BYTES_MAX} bytes"
        ))),
    }
}

fn register(request: &mut Request<'_>, secret_id: &Secret<String>) -> Result<Reply, RequestError> {
    let name = role::name(request);
    let role = require_role(request)?;
    if !role.bind_secret_id {
        return Err(RequestError::invalid(
            "bind_secret_id is not set on the role, so it does not use secret IDs",
        ));
    }

    let validated_cidrs = |field: &Field, role_cidrs: &Cidrs| {
        let networks = request.networks(field)?.unwrap_or_default();
        if role::is_within(&networks, role_cidrs) {
            Ok(networks.items().to_vec())
        } else {
            Err(RequestError::argument(
                field.name,
                "must be a subset of the role's CIDR blocks",
            ))
        }
    };

    let now = request.context.now.get();
    let record = SecretId {
        uses_left: effective_num_uses(request, &role)?,
        ttl_s: effective_ttl_seconds(request, &role)?,
        created_ms: now,
        updated_ms: now,
        metadata: parse_metadata(&request.text(&METADATA)?.unwrap_or_default(), &name)?,
        cidrs: validated_cidrs(&CIDR_LIST, &role.bound_cidrs()?)?,
        token_cidrs: validated_cidrs(&TOKEN_BOUND_CIDRS, &role.token.to_params()?.bound_cidrs)?,
    };

    let accessor = accessor(role.key.expose(), secret_id);
    let record_name = (name.as_str(), accessor.as_str());
    if request.get_live::<SecretId>(record_name)?.is_some() {
        return Err(RequestError::argument(
            SECRET_ID.name,
            "is already registered",
        ));
    }
    request.put_expiring(record_name, &record)?;

    let data = json!({
        "secret_id": secret_id.expose(),
        "secret_id_accessor": accessor,
        "secret_id_num_uses": record.uses_left,
        "secret_id_ttl": record.ttl_s,
    });
    Ok(Reply {
        accessor,
        ..Reply::json(data.to_string())
    })
}

/// Returns the use limit of a new secret ID.
fn effective_num_uses(request: &Request<'_>, role: &Role) -> Result<u64, RequestError> {
    let limit = role.secret_id_num_uses;
    match request.number(&NUM_USES)? {
        None => Ok(limit),
        Some(uses) if limit == 0 || (1..=limit).contains(&uses) => Ok(uses),
        Some(_) => {
            let problem = "must not exceed the role's secret_id_num_uses";
            Err(RequestError::argument(NUM_USES.name, problem))
        }
    }
}

/// Returns the TTL of a new secret ID in seconds, capped at the mount's maximum TTL.
fn effective_ttl_seconds(request: &Request<'_>, role: &Role) -> Result<u64, RequestError> {
    let limit = role.secret_id_ttl;
    let requested = match request.duration(&TTL)?.map(Ttl::as_seconds) {
        None => limit,
        Some(ttl) if limit == 0 || (1..=limit).contains(&ttl) => ttl,
        Some(_) => {
            let problem = "must not exceed the role's secret_id_ttl";
            return Err(RequestError::argument(TTL.name, problem));
        }
    };
    let bounds = request.mount.effective_ttls(request.context.ttl);
    Ok(requested.min(bounds.max_ttl().as_seconds()))
}

/// Parses metadata as OpenBao does: a JSON object or comma-separated `key=value` pairs, optionally
/// base64-encoded.
pub(crate) fn parse_metadata(
    text: &str,
    role: &str,
) -> Result<BTreeMap<String, String>, RequestError> {
    let invalid = || {
        let problem = "must be a string that contains a JSON object of strings, or comma-separated \
             key=value pairs";
        RequestError::argument(METADATA.name, problem)
    };
    let decoded = crate::json::base64(text).and_then(|bytes| String::from_utf8(bytes).ok());
    let text = tenure_core::types::text::trim(decoded.as_deref().unwrap_or(text));
    let entries = if text.is_empty() {
        Some(BTreeMap::new())
    } else {
        parse_json_object(text).or_else(|| parse_pairs(text))
    };
    let entries = entries.ok_or_else(invalid)?;
    // A token's metadata also includes the role name, which counts against the limits.
    Meta::new(entries.clone().into_iter().chain([role_name_entry(role)]))
        .map_err(|error| RequestError::argument(METADATA.name, error))?;
    Ok(entries)
}

/// Returns metadata as `key=value` entries, or the text itself if it is invalid.
fn metadata_pairs(text: &str) -> Vec<String> {
    match parse_metadata(text, "r") {
        Ok(entries) => entries
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect(),
        Err(_) => vec![text.to_owned()],
    }
}

/// Returns the `role_name` metadata entry that every token gets.
pub(super) fn role_name_entry(role: &str) -> (String, String) {
    ("role_name".to_owned(), role.to_owned())
}

fn parse_json_object(text: &str) -> Option<BTreeMap<String, String>> {
    inner_object(text)?
        .into_iter()
        .map(|(name, value)| Some((name, string(value)?.into_owned())))
        .collect()
}

fn parse_pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let pairs = text
        .split(',')
        .map(str::trim)
        .filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| {
        let (name, value) = pair.split_once('=')?;
        let is_valid = !name.trim().is_empty() && !value.contains('=');
        is_valid.then(|| (name.trim().to_owned(), value.trim().to_owned()))
    });
    pairs.collect()
}

/// Returns the lookup response for a secret ID.
fn lookup_reply(accessor: &str, record: &SecretId) -> Reply {
    let format_time = |ms| time(UnixMillis::new(ms));
    let data = json!({
        "cidr_list": record.cidrs,
        "creation_time": format_time(record.created_ms),
        // Go's zero time means that there is no expiry.
        "expiration_time": record.expires_at().map_or("0001-01-01T00:00:00Z".to_owned(), time),
        "last_updated_time": format_time(record.updated_ms),
        "metadata": record.metadata,
        "secret_id_accessor": accessor,
        "secret_id_num_uses": record.uses_left,
        "secret_id_ttl": record.ttl_s,
        "token_bound_cidrs": record.token_cidrs,
    });
    Reply::json(data.to_string())
}

pub(super) fn look_up(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let accessor = accessor_from_secret_id(request)?;
    let found = request.get_live::<SecretId>((&role::name(request), &accessor))?;
    Ok(found.map_or_else(Reply::default, |found| lookup_reply(&accessor, &found)))
}

pub(super) fn destroy(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let accessor = accessor_from_secret_id(request)?;
    delete(request, &accessor)?;
    Ok(Reply::default())
}

fn required_accessor(request: &Request<'_>) -> Result<String, RequestError> {
    require_role(request)?;
    let accessor = request.text(&ACCESSOR[0])?.unwrap_or_default();
    if accessor.is_empty() {
        Err(RequestError::argument(
            ACCESSOR[0].name,
            "this field is required",
        ))
    } else {
        Ok(accessor)
    }
}

pub(super) fn look_up_accessor(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let accessor = required_accessor(request)?;
    let found = request.get_live::<SecretId>((&role::name(request), &accessor))?;
    Ok(lookup_reply(&accessor, &found.ok_or(NOT_FOUND)?))
}

pub(super) fn destroy_accessor(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let accessor = required_accessor(request)?;
    if delete(request, &accessor)? {
        Ok(Reply::default())
    } else {
        Err(NOT_FOUND)
    }
}

/// Deletes a secret ID. Returns false if it does not exist.
fn delete(request: &mut Request<'_>, accessor: &str) -> Result<bool, RequestError> {
    let name = role::name(request);
    let found = request.get_live::<SecretId>((&name, accessor))?;
    if let Some(found) = &found {
        request.delete_expiring((&name, accessor), found)?;
        request.txn.mark_urgent(Urgency::Revocation);
    }
    Ok(found.is_some())
}

pub(super) fn delete_expired(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete_expired::<SecretId>()
}

/// Deletes one page of expired secret IDs. The periodic task deletes the rest within a minute.
pub(super) fn tidy(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.page.limit = PAGE_ROWS_MAX;
    delete_expired(request)?;
    let warning =
        "expired secret IDs are rejected immediately and deleted automatically every minute";
    Ok(Reply {
        warnings: vec![warning.to_owned()],
        partial_status: Some(202),
        ..Reply::default()
    })
}
