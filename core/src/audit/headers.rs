//! Manages the HTTP request headers that audit records include. None is included by default.

use std::collections::BTreeMap;

use super::ManageAudit;
use crate::{
    random::Random,
    request_error::RequestError,
    state::{AuditedHeaders, Row, Txn, View},
    token::{Permit, Plan},
    types::{
        Path,
        limits::{AUDITED_HEADER_BYTES_MAX, AUDITED_HEADERS_MAX},
    },
};

/// Headers that carry tokens and can never be audited.
const FORBIDDEN_HEADERS: [&str; 4] = [
    "authorization",
    "cookie",
    "proxy-authorization",
    "x-vault-token",
];

fn load(view: &View<'_>) -> Result<Row<AuditedHeaders>, RequestError> {
    Ok(view.get::<AuditedHeaders>(&())?.unwrap_or(Row {
        key: (),
        value: BTreeMap::new(),
        create_revision: 0,
        mod_revision: 0,
    }))
}

fn store(
    view: &View<'_>,
    row: &Row<AuditedHeaders>,
    random: &mut dyn Random,
) -> Result<Plan<()>, RequestError> {
    let mut txn = Txn::default();
    match row.create_revision {
        0 => txn.insert::<AuditedHeaders>(view.barrier(), &(), &row.value, random)?,
        _ => txn.update::<AuditedHeaders>(view.barrier(), row, random)?,
    }
    Ok(Plan { txn, response: () })
}

/// Validates a header name and returns it in lower case, as it is stored.
fn normalize_name(path: &Path) -> Result<String, RequestError> {
    let name = path.as_str().to_ascii_lowercase();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if name.len() > AUDITED_HEADER_BYTES_MAX || !name.bytes().all(is_allowed) {
        let problem = format!(
            "must be at most {AUDITED_HEADER_BYTES_MAX} letters, digits, hyphens or underscores"
        );
        return Err(RequestError::argument("name", problem));
    }
    if FORBIDDEN_HEADERS.contains(&name.as_str()) {
        return Err(RequestError::argument(
            "name",
            "this header carries a token and cannot be audited",
        ));
    }
    Ok(name)
}

/// Adds a header to audit records, as an HMAC if `hashed` is true and otherwise in plaintext.
///
/// # Errors
/// The name is invalid, the header carries tokens, or the limit on audited headers is reached.
pub fn write_header(
    permit: &Permit<'_, ManageAudit>,
    header: &Path,
    hashed: bool,
    random: &mut dyn Random,
) -> Result<Plan<()>, RequestError> {
    let view = permit.context().view;
    let header = normalize_name(header)?;
    let mut row = load(view)?;
    row.value.insert(header, hashed);
    if row.value.len() > AUDITED_HEADERS_MAX {
        let problem =
            format!("the limit of {AUDITED_HEADERS_MAX} audited headers has been reached");
        return Err(RequestError::argument("name", problem));
    }
    store(view, &row, random)
}

/// Returns the audited headers, each with whether its value is hashed.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn read_headers(
    permit: &Permit<'_, ManageAudit>,
) -> Result<BTreeMap<String, bool>, RequestError> {
    Ok(load(permit.context().view)?.value)
}

/// Stops auditing a header. Succeeds even if the header is not audited.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn delete_header(
    permit: &Permit<'_, ManageAudit>,
    header: &Path,
    random: &mut dyn Random,
) -> Result<Plan<()>, RequestError> {
    let view = permit.context().view;
    let mut row = load(view)?;
    let name = header.as_str().to_ascii_lowercase();
    match row.value.remove(&name) {
        Some(_) => store(view, &row, random),
        None => Ok(Plan {
            txn: Txn::default(),
            response: (),
        }),
    }
}
