//! Lists the stored certificates.

use std::collections::BTreeMap;

use der::Decode;
use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, state::BackendRecord};
use x509_cert::name::Name;

use super::{
    certificate::Certificate,
    names::{AltNames, Names},
    public_key::PublicKey,
    revocation::Revocation,
    serial::Serial,
    store::{MALFORMED, StoredCertificate},
    validity::format_time,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    records,
    request::{Request, Scope},
};

/// The number of DNS names listed for each certificate. Matches OpenBao.
const DNS_NAMES_LISTED: usize = 5;

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "certs",
        list,
        "List the serial numbers of the stored certificates.",
    ),
    Endpoint::new(
        Verb::List,
        "certs/detailed",
        list_detailed,
        "List the stored certificates with their names, keys and validity.",
    ),
];

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StoredCertificate>()
}

fn list_detailed(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut key_info = BTreeMap::new();
    let reply = request.list_filtered::<StoredCertificate>(None, |row| {
        key_info.insert(row.name.clone(), details(request, row)?.to_string());
        Ok(true)
    })?;

    Ok(Reply { key_info, ..reply })
}

/// Returns a stored certificate's `key_info`.
fn details(scope: &Scope<'_>, row: &BackendRecord) -> Result<Value, RequestError> {
    let stored: StoredCertificate = records::decode(row)?;
    let certificate = Certificate::parse(&stored.der).ok_or(MALFORMED)?;
    let kind = PublicKey::parse(certificate.public_key).map(|key| key.kind);
    let (mut alt, _) = AltNames::decode(&certificate.extensions).unwrap_or_default();
    alt.dns.truncate(DNS_NAMES_LISTED);

    let mut info = json!({
        "common_name": Names::from_subject(certificate.subject).unwrap_or_default().common_name,
        "dns_names": alt.dns,
        "issuer": Name::from_der(certificate.issuer).unwrap_or_default().to_string(),
        "key_type": kind.map(|kind| kind.name()),
        "key_bits": kind.map(|kind| kind.bits()),
        "not_before": format_time(certificate.not_before.unwrap_or(0)),
        "not_after": format_time(certificate.not_after),
    });

    if !stored.acme_account.is_empty() {
        info["acme_account"] = stored.acme_account.as_str().into();
    }

    let number = Serial::parse(&row.name).ok_or(MALFORMED)?;
    if let Some(revocation) = Revocation::load(scope, &number)? {
        info["revocation_time"] = (revocation.revoked_at_ms / 1_000).into();
    }

    Ok(info)
}
